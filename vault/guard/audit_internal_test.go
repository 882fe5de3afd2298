package guard

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// Every test of this package finds out if a rule for use looks at something whose change decisions do not see.
func init() {
	audit = func(g *Guard, s *fsm.State, req Request) {
		if _, err := g.decide(s, req); err != nil {
			panic(fmt.Sprintf("a remembered permission would be refused now: %v. What the rule looks at must be compared in decision.holds", err))
		}
	}
}

// Unaudited is for tests that count allocations; the returned function ends it.
func Unaudited() func() {
	kept := audit
	audit = nil
	return func() { audit = kept }
}

// TestEveryErrorIsJudged: whether a refusal is recorded, asked again of the leader, and known as the key's own follows from three lists.
func TestEveryErrorIsJudged(t *testing.T) {
	// These say nothing about the key's state.
	others := []string{"ErrNotFound", "ErrWrongKey", "ErrNoLease", "ErrFenced", "ErrUnavailable", "ErrNotForwarded", "ErrRulesChanged"}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, name := range files {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			vars, ok := d.(*ast.GenDecl)
			if !ok || vars.Tok != token.VAR || strings.HasSuffix(name, "_test.go") {
				continue
			}
			for _, spec := range vars.Specs {
				for _, id := range spec.(*ast.ValueSpec).Names {
					if !strings.HasPrefix(id.Name, "Err") {
						continue
					}
					found++
					if forbids := id.Name == "ErrKeyState" || id.Name == "ErrNeedsApproval"; forbids == slices.Contains(others, id.Name) {
						t.Errorf("%s: is a key's state or class in the way? Then it belongs into forbidding, and here; else among the others", id.Name)
					}
				}
			}
		}
	}
	if found < 5 || len(forbidding) != 2 {
		t.Errorf("%d errors, %d of them forbid", found, len(forbidding))
	}
}

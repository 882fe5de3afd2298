package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// The sums are those of strconv.Quote, of the case mappings and of strings.EqualFold in Go 1.26, which built the earlier releases.
func TestEveryRuneIsTreatedAsEarlierReleasesDid(t *testing.T) {
	leastEqual := func(r rune) string {
		least := r
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			if equalFold(string(r), string(other)) {
				least = min(least, other)
			}
		}
		return string(least)
	}
	for want, treat := range map[string]func(rune) string{
		"43460c814caca905": func(r rune) string { return quote(string(r)) },
		"17676ac4546d5fbd": func(r rune) string { return fmt.Sprint(string(foldRune(r)), unicode.IsSpace(r), unicode.IsControl(r)) },
		"cdc60e08e4d94f19": leastEqual,
	} {
		var all []byte
		for r := range rune(unicode.MaxRune + 1) {
			all = append(all, treat(r)...)
		}
		if sum := sha256.Sum256(all); hex.EncodeToString(sum[:8]) != want {
			t.Errorf("the sum is %x, want %s: this Go's Unicode tables would change what old entries do", sum[:8], want)
		}
	}
}

// A refusal is neither stored nor hashed, so only its message may use the verb.
func TestNothingThatIsStoredIsQuotedByGosTables(t *testing.T) {
	refusals := []string{"invalid", "refuse", "denyUse", "panic", "Errorf"}
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") || path == "unicode.go" {
			continue
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(node ast.Node) bool {
			quotes := false
			switch n := node.(type) {
			case *ast.CallExpr:
				quotes = calledName(n) == "Quote"
				if slices.Contains(refusals, calledName(n)) {
					return false
				}
			case *ast.BasicLit:
				quotes = strings.Contains(n.Value, "%q")
			}
			if quotes {
				t.Errorf("%s: use the function quote, which does not depend on the Go release", files.Position(node.Pos()))
			}
			return true
		})
	}
}

func calledName(call *ast.CallExpr) string {
	switch f := call.Fun.(type) {
	case *ast.Ident:
		return f.Name
	case *ast.SelectorExpr:
		return f.Sel.Name
	}
	return ""
}

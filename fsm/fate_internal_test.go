package fsm

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The diagram in fate.go is complete only while no other file changes these fields of a version.
func TestOnlyTheTransitionsChangeAVersionsFate(t *testing.T) {
	fields := []string{"SignOff", "NamedAt", "Kept", "Spared", "Held", "DestroyIfFinished", "DestroyUnlessKept", "InUseOverridden",
		"DestroyUnlessAsked", "Objection", "DeclaredUnneeded"}
	want := []string{
		"basis.go", // changes a copy that is only hashed
		"clock.go", // Cluster.Kept
		"fate.go", "fatelevels.go",
	}
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var assigning []string
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		isFateField := func(e ast.Expr) bool {
			selector, is := e.(*ast.SelectorExpr)
			return is && slices.Contains(fields, selector.Sel.Name)
		}
		for node := range ast.Preorder(file) {
			if assignment, is := node.(*ast.AssignStmt); is && slices.ContainsFunc(assignment.Lhs, isFateField) {
				assigning = append(assigning, path)
				break
			}
		}
	}
	if !slices.Equal(assigning, want) {
		t.Errorf("%q assign to the fields %q, and only %q may", assigning, fields, want)
	}
}

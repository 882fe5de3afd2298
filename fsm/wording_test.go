package fsm_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// wordingReaders returns the functions of a file that read the text of a refusal or of an error, other than to make another one of it.
func wordingReaders(file *ast.File) (names []string) {
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}
		reads := false
		var visit func(ast.Node) bool
		visit = func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.SelectorExpr:
				reads = reads || n.Sel.Name == "Message" || n.Sel.Name == "message"
			case *ast.CallExpr:
				callee := types.ExprString(n.Fun)
				if slices.Contains([]string{"refuse", "invalid", "panic", "fmt.Errorf"}, callee) {
					return false
				}
				namesAnError := slices.ContainsFunc(n.Args, func(arg ast.Expr) bool { return types.ExprString(arg) == "err" })
				reads = reads || strings.HasSuffix(callee, ".Error") || strings.HasPrefix(callee, "fmt.") && namesAnError
				if method, ok := n.Fun.(*ast.SelectorExpr); ok { // methods called message return what is signed
					ast.Inspect(method.X, visit)
					for _, arg := range n.Args {
						ast.Inspect(arg, visit)
					}
					return false
				}
			}
			return true
		}
		if ast.Inspect(f, visit); reads {
			names = append(names, f.Name.Name)
		}
	}
	return names
}

// The wording of a refusal may change between releases and replay may not, so no refusal's text may reach the state or an event.
// Refused requests are not remembered, and a change request stores only texts of its own.
func TestTheWordingOfRefusalsStaysOutOfTheState(t *testing.T) {
	allowed := []string{
		"Error",       // of a refusal
		"classify",    // for the caller of Vet
		"noteRefusal", // for the error of a backup
		"refused",     // makes a Result, which is stored only if it is no refusal
		// These quote refusals in the event that holds a key. That happens once, on the node that restores a backup, and no other node
		// applies it again: the new epoch starts from a snapshot.
		"repeat", "replayTransition",
		"try", // for the output of a restore
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var readers []string
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		readers = append(readers, wordingReaders(file)...)
	}
	if diff := cmp.Diff(allowed, slices.Sorted(slices.Values(readers))); diff != "" {
		t.Errorf("functions that read the text of a refusal (-allowed +found); an event or the state needs a text of its own:\n%s", diff)
	}
}

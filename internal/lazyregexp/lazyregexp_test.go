package lazyregexp_test

import (
	"bytes"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

func TestAPatternIsCompiledAtItsFirstUse(t *testing.T) {
	invalid := lazyregexp.New(`(`)
	defer func() {
		if recover() == nil {
			t.Error("an invalid pattern was used without a panic")
		}
	}()
	invalid.MatchString("")
}

// TestEveryPatternCompiles finds the mistakes that regexp.MustCompile would find when the program starts.
func TestEveryPatternCompiles(t *testing.T) {
	positions := token.NewFileSet()
	checked := 0
	for dir, files := range importers(t, positions) {
		config := types.Config{Error: func(error) {}}
		pkg, _ := config.Check(dir, positions, files, nil) // it fails without the imports, but still evaluates constants
		for _, file := range files {
			for node := range ast.Preorder(file) {
				call, is := node.(*ast.CallExpr)
				if !is || types.ExprString(call.Fun) != "lazyregexp.New" {
					continue
				}
				checked++
				where := positions.Position(call.Pos())
				pattern, err := types.Eval(positions, pkg, call.Pos(), types.ExprString(call.Args[0]))
				if err != nil || pattern.Value == nil || pattern.Value.Kind() != constant.String {
					t.Errorf("%s: declare the pattern's constants in this file, or use sync.OnceValue", where)
				} else if _, err := regexp.Compile(constant.StringVal(pattern.Value)); err != nil {
					t.Errorf("%s: %v", where, err)
				}
			}
		}
	}
	if checked == 0 {
		t.Error("no pattern was found")
	}
}

// importers returns the program's files that import lazyregexp, by directory.
func importers(t *testing.T, positions *token.FileSet) map[string][]*ast.File {
	t.Helper()
	tree := os.DirFS("../..")
	found := map[string][]*ast.File{}
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && strings.HasPrefix(d.Name(), "."):
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil || !bytes.Contains(source, []byte(`/internal/lazyregexp"`)) {
			return err
		}
		file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
		found[filepath.Dir(name)] = append(found[filepath.Dir(name)], file)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

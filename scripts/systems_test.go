package scripts_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// importsOf resolves the imports of one package. The standard library imports its vendored packages under other paths.
type importsOf struct {
	checked map[string]*types.Package
	renamed map[string]string
}

func (i importsOf) Import(path string) (*types.Package, error) {
	return i.checked[cmp.Or(i.renamed[path], path)], nil
}

// typeErrors checks the program for another system from its source, which takes seconds where compiling takes minutes.
// Of other modules it reads only the declarations.
func typeErrors(t *testing.T, goos, goarch string) (all []error) {
	t.Helper()
	cmd := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap", module+"cmd/conclave")
	cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+goarch), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	fset, checked := token.NewFileSet(), map[string]*types.Package{"unsafe": types.Unsafe}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); { // dependencies come first
		var p struct {
			ImportPath, Dir string
			GoFiles         []string
			ImportMap       map[string]string
		}
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if checked[p.ImportPath] != nil {
			continue
		}
		if _, err := os.ReadDir(p.Dir); err != nil { // so that Go's test cache notices a new file
			t.Fatal(err)
		}
		files := make([]*ast.File, len(p.GoFiles))
		for i, name := range p.GoFiles {
			if files[i], err = parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution); err != nil {
				t.Fatal(err)
			}
		}
		checker := types.Config{
			Importer: importsOf{checked, p.ImportMap}, Sizes: types.SizesFor("gc", goarch),
			IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, module), Error: func(err error) { all = append(all, err) },
		}
		checked[p.ImportPath], _ = checker.Check(p.ImportPath, fset, files, nil) // Error has got them
	}
	return all
}

func TestTheProgramIsWellTypedOnEverySystem(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("slow")
	}
	for _, target := range []string{"windows/amd64", "windows/arm64", "darwin/amd64", "darwin/arm64"} {
		t.Run(target, func(t *testing.T) {
			goos, goarch, _ := strings.Cut(target, "/")
			for _, err := range typeErrors(t, goos, goarch) {
				t.Error(err)
			}
		})
	}
}

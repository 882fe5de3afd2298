// Racetests chooses the tests that run with the race detector, which finds nothing unless goroutines meet.
//
//	go run ./scripts/racetests DIRECTORY…
//
// It prints a line for each directory that has such tests:
//
//   - If the product's code in the directory or below it starts goroutines, any test can reach them, and the line has only the directory.
//   - Otherwise the directory is followed by the tests that start goroutines, themselves or through other declarations in its test files.
//
// The goroutines of a vault that a test only calls do not count, because the tests of vault, transport and the node run them with the
// detector. Declarations are matched by their names, so a common name can choose too many tests, but never too few.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"log"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

func main() {
	for _, dir := range os.Args[1:] {
		all, tests, err := chooseTests(os.DirFS(dir))
		if err != nil {
			log.Fatalf("%s: %v", dir, err)
		}
		if all || len(tests) > 0 {
			fmt.Println(strings.Join(append([]string{dir}, tests...), " "))
		}
	}
}

// chooseTests reports that all tests of the package at the top of dir need the detector, or else returns those that do.
func chooseTests(dir fs.FS) (all bool, tests []string, err error) {
	var testFiles []*ast.File
	err = fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		isTest := strings.HasSuffix(name, "_test.go")
		switch {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == "testdata":
			return fs.SkipDir
		case path.Ext(name) != ".go" || isTest && path.Dir(name) != ".":
			return nil
		}
		source, err := fs.ReadFile(dir, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		if isTest {
			testFiles = append(testFiles, file)
		} else if startsGoroutine(file) {
			all = true
		}
		return nil
	})
	if err != nil {
		return false, nil, err
	}
	starters := goroutineStarters(testFiles)
	if all || slices.Contains(starters, "TestMain") || slices.Contains(starters, "init") {
		return true, nil, nil
	}
	testName := regexp.MustCompile(`^(Test|Fuzz|Example)`)
	return false, slices.DeleteFunc(starters, func(name string) bool { return !testName.MatchString(name) }), nil
}

// startsGoroutine reports whether code has a go statement, or uses the Go of a group or the AfterFunc of time or context.
func startsGoroutine(code ast.Node) bool {
	for node := range ast.Preorder(code) {
		switch node := node.(type) {
		case *ast.GoStmt:
			return true
		case *ast.SelectorExpr:
			if slices.Contains([]string{"Go", "TryGo", "AfterFunc"}, node.Sel.Name) {
				return true
			}
		}
	}
	return false
}

// goroutineStarters returns the sorted names of the functions, methods and variables that start a goroutine, or mention one that does.
func goroutineStarters(files []*ast.File) []string {
	var starters []string
	mentionedBy := map[string][]string{}
	declare := func(name string, code ast.Node) {
		if startsGoroutine(code) {
			starters = append(starters, name)
		}
		for node := range ast.Preorder(code) {
			if mention, ok := node.(*ast.Ident); ok {
				mentionedBy[mention.Name] = append(mentionedBy[mention.Name], name)
			}
		}
	}
	for _, file := range files {
		for _, decl := range file.Decls {
			switch decl := decl.(type) {
			case *ast.FuncDecl:
				declare(decl.Name.Name, decl)
			case *ast.GenDecl:
				for _, spec := range decl.Specs {
					if variables, ok := spec.(*ast.ValueSpec); ok {
						for _, name := range variables.Names {
							declare(name.Name, variables)
						}
					}
				}
			}
		}
	}
	for i := 0; i < len(starters); i++ {
		for _, name := range mentionedBy[starters[i]] {
			if name != "_" && !slices.Contains(starters, name) {
				starters = append(starters, name)
			}
		}
	}
	slices.Sort(starters)
	return slices.Compact(starters)
}

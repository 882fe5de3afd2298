package scripts_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestTheTestCommandChecksEachGuaranteeOfTheSecurityModel(t *testing.T) {
	t.Parallel()
	page := readFile(t, "../docs/design/security-model.md")
	citesWhatExists(t, page)
	_, section, found := strings.Cut(page, "| Guarantee | Tests |\n|---|---|\n")
	if !found {
		t.Fatal("the page has no table of guarantees")
	}
	table, _, _ := strings.Cut(section, "\n\n")
	quick := testedBy(t, `"${quick[@]}"`)
	for row := range strings.Lines(table) {
		if !slices.ContainsFunc(codeSpans(row), testName.MatchString) {
			t.Errorf("no test is named in %s", row)
		}
		var dir string
		var functions map[string]*ast.FuncDecl
		for _, span := range codeSpans(row[strings.LastIndex(row, " | "):]) {
			if !testName.MatchString(span) {
				dir, functions = span, testFunctions(t, span)
				continue
			}
			if !slices.Contains(quick, dir) {
				t.Errorf("./scripts/test.sh does not run %s: add %s to core in scripts/test/parts.sh", span, dir)
			}
			if short, chooses := shortTests(functions["TestMain"]); chooses && !slices.Contains(short, span) {
				t.Errorf("./scripts/test.sh does not run %s: name it in the TestMain of %s", span, dir)
			}
			if name := skipper(functions, span, map[string]bool{}); name != "" {
				t.Errorf("%s checks a guarantee, so %s must not skip it", span, name)
			}
		}
	}
}

func TestCIRunsTheShortTestsOfEveryPackage(t *testing.T) {
	t.Parallel()
	ci := readFile(t, "../.ci/run")
	if !strings.Contains(ci, "\n./scripts/test.sh\n") || !regexp.MustCompile(`\n./scripts/test.sh .*\bshort `).MatchString(ci) {
		t.Error(".ci/run must run the test command, and the part short")
	}
	tested := testedBy(t, `"${quick[@]}" short`)
	for _, p := range packages(t) {
		if dir := strings.TrimPrefix(p.ImportPath, module); !slices.Contains(tested, dir) {
			t.Errorf("no part of .ci/run has the short tests of %s", dir)
		}
	}
}

// Otherwise a plain "go test ./..." runs them, and can exceed its time limit.
func TestLongTestsRunOnlyOnRequest(t *testing.T) {
	t.Parallel()
	long, gated := map[string]bool{}, map[string]bool{}
	for file, source := range goFiles(t, ".") {
		if dir := path.Dir(file); strings.HasSuffix(file, "_test.go") && !within(dir, "interop", "cmd/conclave-acme") {
			long[dir] = long[dir] || strings.Contains(source, "testing.Short()") || strings.Contains(source, "testscript.Run(")
			gated[dir] = gated[dir] || strings.Contains(source, "\nfunc TestMain(") && strings.Contains(source, "testgate.Long(")
		}
	}
	for dir := range long {
		if long[dir] && !gated[dir] {
			t.Errorf("%s has long tests, so it needs: func TestMain(m *testing.M) { os.Exit(testgate.Long(m).Run()) }", dir)
		}
	}
}

// testedBy returns the directories that the parts give to go test. It runs nothing but go list.
func testedBy(t *testing.T, parts string) (dirs []string) {
	t.Helper()
	script := `for file in table parts; do . scripts/test/$file.sh; done
		go() { case $1 in test) echo "$@" ;; list) command go "$@" ;; esac; }
		part_format() { :; }; part_generated() { :; }
		for name in ` + parts + `; do part_$name; done`
	for word := range strings.FieldsSeq(checkout(t).bash(t, script)) {
		if dir, ok := strings.CutPrefix(word, "./"); ok {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// testFunctions returns the functions of a package's tests by name, without methods.
func testFunctions(t *testing.T, dir string) map[string]*ast.FuncDecl {
	t.Helper()
	functions := map[string]*ast.FuncDecl{}
	for name, source := range goFiles(t, dir) {
		if path.Dir(name) != dir || !strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil {
				functions[f.Name.Name] = f
			}
		}
	}
	return functions
}

// calls returns the calls in a function, which may be nil.
func calls(f *ast.FuncDecl) (all []*ast.CallExpr) {
	if f == nil {
		return nil
	}
	for node := range ast.Preorder(f) {
		if call, ok := node.(*ast.CallExpr); ok {
			all = append(all, call)
		}
	}
	return all
}

// shortTests returns the tests that a TestMain passes to testgate's AllBut, and whether it calls that.
func shortTests(main *ast.FuncDecl) (names []string, chooses bool) {
	for _, call := range calls(main) {
		if method, ok := call.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "AllBut" {
			for _, arg := range call.Args {
				if name, ok := arg.(*ast.BasicLit); ok {
					names = append(names, strings.Trim(name.Value, `"`))
				}
			}
			return names, true
		}
	}
	return nil, false
}

// skipper returns the function that can skip a test: the test itself, or one that it calls. It returns "" if there is none.
func skipper(functions map[string]*ast.FuncDecl, name string, seen map[string]bool) string {
	if seen[name] {
		return ""
	}
	seen[name] = true
	for _, call := range calls(functions[name]) {
		switch callee := call.Fun.(type) {
		case *ast.SelectorExpr:
			if slices.Contains([]string{"Skip", "Skipf", "SkipNow"}, callee.Sel.Name) {
				return name
			}
		case *ast.Ident:
			if found := skipper(functions, callee.Name, seen); found != "" {
				return found
			}
		}
	}
	return ""
}

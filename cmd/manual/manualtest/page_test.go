package manualtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual"
)

// TestEveryCommandIsRunOrMarked reads which commands the tests ask for. That they take all of those is checked when they run.
func TestEveryCommandIsRunOrMarked(t *testing.T) {
	asked := map[string]bool{} // by page and line
	where := func(p *Page) string { return fmt.Sprintf("%s:%d", p.Name, p.first().at) }
	for _, call := range calls(t) {
		p := load(t, call[1])
		switch call[0] {
		case "Says":
			asked[where(p.skipTo(call[2]))] = true
			continue
		case "Excerpt":
			p.excerpt(call[2], call[3])
		default:
			p.excerpt("", "")
		}
		for ; p.Peek() != ""; p.Line() {
			asked[where(p)] = true
		}
	}
	for _, page := range manual.Topics() {
		for _, b := range load(t, nameOf(page)).blocks {
			var left []string
			for p := (&Page{nameOf(page), t, []block{b}}); p.Peek() != ""; p.Line() {
				if !asked[where(p)] {
					left = append(left, where(p)+": "+p.Peek())
				}
			}
			if b.notRun == "" && len(left) > 0 {
				t.Errorf("run these in a test, or put <!-- not run: the reason --> above their block:\n%s", strings.Join(left, "\n"))
			} else if b.notRun != "" && len(left) == 0 {
				t.Errorf("%s:%d: the block is run, so remove its mark", nameOf(page), b.at)
			}
		}
	}
}

// calls returns the function and the constant arguments of each call that asks for commands. Page is the interop rig's Open.
func calls(t *testing.T) (all [][]string) {
	t.Helper()
	needs := map[string]int{"Open": 1, "Page": 1, "Says": 2, "Excerpt": 3}
	var nodes []ast.Node
	for _, pattern := range []string{
		"cmd/e2e", "cmd/e2e/*", "cmd/internal/node/autobackup", "cmd/internal/commands", "cmd/internal/commands/custody", "interop/*",
	} {
		names, err := filepath.Glob(filepath.Join("..", "..", "..", pattern, "*_test.go"))
		if err != nil || len(names) == 0 {
			t.Fatalf("no tests in %s: %v", pattern, err)
		}
		for _, name := range names {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			nodes = slices.AppendSeq(nodes, ast.Preorder(file))
		}
	}
	for _, node := range nodes {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		function, ok := call.Fun.(*ast.SelectorExpr)
		if !ok || function.Sel.Name != "Page" && types.ExprString(function.X) != "manualtest" {
			continue
		}
		found, n := []string{function.Sel.Name}, needs[function.Sel.Name]
		if n == 0 || len(call.Args) <= n {
			continue
		}
		for _, arg := range call.Args[1 : 1+n] {
			literal, ok := arg.(*ast.BasicLit)
			if !ok {
				t.Fatalf("%s: write %s as a string literal, so that this test can read it", types.ExprString(call), types.ExprString(arg))
			}
			text, err := strconv.Unquote(literal.Value)
			if err != nil {
				t.Fatal(err)
			}
			found = append(found, text)
		}
		all = append(all, found)
	}
	return all
}

// recorder is a test that only notes its failures.
type recorder struct {
	testing.TB
	errors string
	end    func()
}

func (r *recorder) Cleanup(f func())                  { r.end = f }
func (r *recorder) Errorf(format string, args ...any) { r.errors += fmt.Sprintf(format, args...) } // any: as in testing.TB

func TestACommandThatIsLeftFailsTheTest(t *testing.T) {
	const text = "```\nconclave a\nconclave b \"x y\" # why\n```\n<!-- not run: reason -->\n```sh\nrm\n```\n" +
		"  ```yaml\n  k:\n    v\n  ```\n```\nconclave c\n\nconclave d\nconclave e\n```\n"
	blocks, err := parse(text)
	if err != nil {
		t.Fatal(err)
	}
	r := &recorder{TB: t}
	p := (&Page{"p.md", r, blocks}).excerpt("b", "e").demand()
	args, file := p.Args("b", "x", "z"), p.Take("yaml")
	r.end()
	if !slices.Equal(args, []string{"b", "z y"}) || file != "k:\n  v\n" || !strings.HasSuffix(r.errors, "not run:\nconclave c\nconclave d") {
		t.Errorf("arguments %q, file %q, errors %q", args, file, r.errors)
	}
}

func TestBadMarksAreRefused(t *testing.T) {
	for _, text := range []string{
		"<!-- not run: -->\n```\na\n```\n", "<!-- not run: r -->\n\n```\na\n```\n", "<!-- not run: r -->\n```yaml\na\n```\n",
		"<!-- not run: r -->", "```\na\n",
	} {
		if _, err := parse(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

package scripts_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// hole stands for a value in a text: a formatting verb, or an operand of + that is not a literal.
const hole = "•"

const programs = "conclave|openssl|chmod|chown|install -d|mkdir|mv|rm|cp|runuser|sudo|systemctl|ssh-keygen|gpg|curl|kubectl"

var (
	formatVerb = regexp.MustCompile(`%[-+#.\d\[\]]*[a-z]`)
	// A command runs from its program's name to the next punctuation mark, or to a word that no command has.
	commandStart = regexp.MustCompile("(^|[•\"\\s(`])(" + programs + ") |^•? --[a-z]")
	commandEnd   = regexp.MustCompile("[,;:.]( |$)|[()`\n]|  | (and|or|the|a|is|has|on|in|to|with|for|shows|says|lists|prints) ")
)

// withHoles returns the text of a string expression, with holes.
func withHoles(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value) // a number gives no text
		return formatVerb.ReplaceAllString(text, hole)
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return withHoles(e.X) + withHoles(e.Y)
		}
	case *ast.CallExpr:
		if callsBuilder(e) {
			return "\nconclave BUILT" // so that nothing can be appended to it
		}
	}
	return hole
}

func callsBuilder(call *ast.CallExpr) bool {
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	pkg, ok := selector.X.(*ast.Ident)
	return selector.Sel.Name == "With" || ok && pkg.Name == "suggest" && slices.Contains([]string{"Command", "Args"}, selector.Sel.Name)
}

// handBuilt visits each command in a file that gets a value without package suggest.
func handBuilt(file ast.Node, visit func(at ast.Node, command string)) {
	judged := map[ast.Node]bool{}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			if callsBuilder(n) && len(n.Args) > 0 {
				_, judged[n.Args[0]] = n.Args[0].(*ast.BasicLit)
			}
			return true
		case *ast.BinaryExpr:
			judged[n.X], judged[n.Y] = true, true
		case *ast.BasicLit:
		default:
			return true
		}
		if judged[n] {
			return true
		}
		text := withHoles(n.(ast.Expr))
		for _, at := range commandStart.FindAllStringIndex(text, -1) {
			if rest := commandEnd.Split(text[at[1]-1:], 2)[0]; strings.Contains(rest, hole) {
				visit(n, strings.TrimSpace(text[at[0]:at[1]-1]+rest))
			}
		}
		return true
	})
}

// notSuggested are the texts that only look like a command with a value, by file and beginning, with the reason.
var notSuggested = map[[2]string]string{
	{"fsm/grants.go", "--"}: "the detail of an event, which is frozen",
	{"vault/audit/archive/read.go", "conclave archive checkpoint 1"}: "the associated data of stored files",
	{"cmd/internal/cloudimport/clouds.go", "--protection-level"}:     "a sentence that offers two constants",
	{"transport/console/words.go", "conclave •"}:                     "sets a finished command apart from its sentence",
}

func TestCommandsAreBuiltInOnePlace(t *testing.T) {
	for _, p := range packages(t) {
		pkg := strings.TrimPrefix(p.ImportPath, module)
		if within(pkg, "cmd/e2e", "cmd/manual", "scripts") || strings.HasSuffix(pkg, "test") { // no user's text reaches these
			continue
		}
		for _, name := range slices.Concat(p.GoFiles, p.CgoFiles, p.IgnoredGoFiles) {
			if strings.HasSuffix(name, "_test.go") || strings.HasSuffix(name, ".pb.go") {
				continue
			}
			files := token.NewFileSet()
			file, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			handBuilt(file, func(at ast.Node, command string) {
				for known := range notSuggested {
					if known[0] == pkg+"/"+name && strings.HasPrefix(command, known[1]) {
						return
					}
				}
				t.Errorf("%s: build %q with suggest.Command", files.Position(at.Pos()), command)
			})
		}
	}
	pages, err := filepath.Glob("../transport/console/pages/*.html")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages of the console: %v", err)
	}
	for _, path := range pages {
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if found := regexp.MustCompile(`[>\s]conclave [^<\n]*\{\{`).Find(page); found != nil {
			t.Errorf("%s: build %q with the template function command", path, found)
		}
	}
}

func TestTheCheckFindsCommandsThatAreBuiltByHand(t *testing.T) {
	for source, want := range map[string]bool{
		`"conclave key show " + name`:                                    true,
		`fmt.Errorf("it is held (conclave key "+"release %[1]q)", name)`: true,
		`command + " --reason " + why`:                                   true,
		`suggest.Command("conclave key show " + name)`:                   true,
		`suggest.Command("conclave grant %s", who) + " user " + key`:     true,
		`"run: " + suggest.Command("conclave key show %s", name)`:        false,
		`fmt.Errorf("see conclave key list; %s is not there", name)`:     false,
	} {
		expression, err := parser.ParseExpr(source)
		if err != nil {
			t.Fatal(err)
		}
		found := false
		if handBuilt(expression, func(ast.Node, string) { found = true }); found != want {
			t.Errorf("%s: found is %t", source, found)
		}
	}
}

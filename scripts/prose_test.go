package scripts_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// mayMatchProse lists the functions that may look into a message, a reason or a detail, under the reason why they must.
var mayMatchProse = map[string][]string{
	"documented keywords": {
		"fsm/revocation.go ParseRevocation", "transport/transit/keys.go below",
		"transport/transit/keyconfig.go softDeleted", "transport/transit/keyconfig.go minEncryptionWasSet",
	},
	"a stored or signed text is the only record of the fact": {
		"transport/advice/logline/wording.go issuedNames", "transport/advice/logline/wording.go selector",
		"fsm/ending.go DeactivatedByDate", "fsm/transfer.go Owner", "cmd/internal/recovery/dropped.go HasReason",
		"fsm/requestnotes.go ReadNotes", "fsm/transfer.go References", "transport/advice/approval/report.go report",
	},
	"released nodes send the fact only as text": {
		"cmd/internal/commands/report/olderholder.go completeOlderHolder", "vault/identity/members/status.go hideDetails",
		"transport/advice/approval/oldnodes.go splitWhy", "cmd/internal/cli/previous.go saysRevoked",
		"transport/console/calendar.go Badge",
	},
	"a library or another product has no typed error": {
		"cluster/store/store.go Absent", "cmd/conclave-acme/request.go explain", "cmd/internal/yamlfile/parse.go Parse",
		"hsm/pkcs11/ckr.go codeName", "vault/audit/feed/webhook/elasticsearch.go bulkReceipt", "vault/audit/feed/webhook/webhook.go post",
		"internal/textfile/causes.go RequestError", "internal/textfile/containers.go openPKCS7",
		"internal/textfile/containers.go openPKCS8", "internal/textfile/jwk.go openJWK",
		"cmd/internal/commands/access/loginflow.go Token", "transport/rest/decodeerror.go fieldError",
	},
	"gRPC's ErrorInfo calls its code a reason":  {"cluster/server.go saysRemoved"},
	"it withholds a text that repeats a secret": {"vault/identity/oidc/relay.go answer"},
	"it only chooses the wording of an error, by a part that no user writes": {
		"cmd/internal/commands/backups/verify.go verify", "cmd/internal/node/nodesocket/health.go unable",
	},
}

var (
	// proseName matches the names of the variables, fields and getters that hold text for people.
	proseName = regexp.MustCompile(`(?i:message|reason|details?|why|trouble|motive|description|suspendedfor)$|^(Get)?(What|Error)$`)
	// matcher matches the functions whose first argument is searched, split or rewritten. The last group is of package regexp.
	matcher = regexp.MustCompile(`^(strings\.(Contains|Has|Cut|(Last)?Index|Trim(Pre|Suf)fix|Split|Fields|Replace|EqualFold)|fmt\.Sscan)` +
		`|\.(Match|Find(All)?|ReplaceAll)String\w*$`)
	// layout matches the literals that only join or break lines of text.
	layout = regexp.MustCompile(`^"(|[;:,]? |\\n)"$`)
	// wrapper matches the functions whose result is still the text of their argument.
	wrapper = regexp.MustCompile(`^(string|fmt\.Sprint|strings\.(To\w+|TrimSpace)|quote\.\w+|cli\.(OneLine|TextOf))$`)
)

// proseFinder finds matches on prose in one function. It goes by names, and follows assignments but not calls.
type proseFinder struct {
	pkg       string
	constants map[string]bool // see stringConstants
	copies    map[string]bool // the variables to which prose was assigned
}

func (p proseFinder) isProse(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return proseName.MatchString(e.Name) || p.copies[e.Name]
	case *ast.SelectorExpr:
		return proseName.MatchString(e.Sel.Name)
	case *ast.IndexExpr:
		return p.isProse(e.X)
	case *ast.BinaryExpr:
		return e.Op == token.ADD && (p.isProse(e.X) || p.isProse(e.Y))
	case *ast.CallExpr:
		if wrapper.MatchString(types.ExprString(e.Fun)) {
			return slices.ContainsFunc(e.Args, p.isProse)
		}
		return len(e.Args) == 0 && p.isProse(e.Fun)
	}
	return false
}

// isWording reports whether an expression is a fixed text. Comparing two variables only finds repetitions.
func (p proseFinder) isWording(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return e.Kind == token.STRING && e.Value != `""`
	case *ast.Ident:
		return p.constants[p.pkg+"."+e.Name]
	case *ast.SelectorExpr:
		return p.constants[types.ExprString(e)]
	}
	return sentinelText.MatchString(types.ExprString(e))
}

var sentinelText = regexp.MustCompile(`\b[eE]rr[A-Z]\w*\.Error\(\)$`)

func (p proseFinder) matches(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			if name, is := n.Lhs[i].(*ast.Ident); is && p.isProse(value) {
				p.copies[name.Name] = true
			}
		}
	case *ast.CallExpr:
		name := types.ExprString(n.Fun)
		if len(n.Args) == 0 || !matcher.MatchString(name) || strings.HasPrefix(name, "strings.") && strings.HasSuffix(name, "Func") {
			return false
		}
		last := types.ExprString(n.Args[min(1, len(n.Args)-1)])
		// Dropping a prefix, such as a library's name, decides nothing unless the prefix is a field's name.
		tidies := (name == "strings.TrimPrefix" && !strings.Contains(last, "=")) ||
			((name == "strings.TrimSuffix" || name == "strings.ReplaceAll") && layout.MatchString(last))
		return !tidies && (p.isProse(n.Args[0]) || strings.Contains(last, ".Error()"))
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && (p.isProse(n.X) && p.isWording(n.Y) || p.isProse(n.Y) && p.isWording(n.X))
	case *ast.SwitchStmt:
		return p.isProse(n.Tag) && slices.ContainsFunc(n.Body.List, func(s ast.Stmt) bool {
			clause, is := s.(*ast.CaseClause)
			return is && slices.ContainsFunc(clause.List, p.isWording)
		})
	}
	return false
}

// stringConstants returns the names of the untyped string constants, each behind its package's name.
func stringConstants(files map[string]*ast.File) map[string]bool {
	all := map[string]bool{}
	for _, file := range files {
		for n := range ast.Preorder(file) {
			if spec, is := n.(*ast.ValueSpec); is && spec.Type == nil {
				for i, value := range spec.Values {
					if text, is := value.(*ast.BasicLit); is && text.Kind == token.STRING {
						all[file.Name.Name+"."+spec.Names[i].Name] = true
					}
				}
			}
		}
	}
	return all
}

// proseMatches returns "FILE FUNCTION" for each function that matches on prose.
func proseMatches(files map[string]*ast.File) map[string]bool {
	found, constants := map[string]bool{}, stringConstants(files)
	for path, file := range files {
		for _, decl := range file.Decls {
			where, p := path, proseFinder{file.Name.Name, constants, map[string]bool{}}
			if f, is := decl.(*ast.FuncDecl); is {
				where += " " + f.Name.Name
			}
			for n := range ast.Preorder(decl) {
				if p.matches(n) {
					found[where] = true
				}
			}
		}
	}
	return found
}

func TestNothingMatchesOnProse(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: parses the whole program")
	}
	files, notProduct := map[string]*ast.File{}, regexp.MustCompile(`^(\..+|interop|scripts|cmd/e2e)$|test(data)?$|(_test|\.pb)\.go$`)
	err := fs.WalkDir(os.DirFS(".."), ".", func(path string, d fs.DirEntry, err error) error {
		switch skip := notProduct.MatchString(path); {
		case err != nil:
		case skip && d.IsDir():
			return fs.SkipDir
		case !skip && strings.HasSuffix(path, ".go"):
			files[path], err = parser.ParseFile(token.NewFileSet(), "../"+path, nil, parser.SkipObjectResolution)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	found := proseMatches(files)
	for _, functions := range mayMatchProse {
		for _, where := range functions {
			if !found[where] {
				t.Errorf("%s no longer needs its exception", where)
			}
			delete(found, where)
		}
	}
	for where := range found {
		t.Errorf("%s matches on a message, a reason or a detail: use a field, errors.Is or fsm.Event.Fields", where)
	}
}

func TestMatchesOnProseAreRecognised(t *testing.T) {
	for statement, want := range map[string]bool{
		`strings.HasSuffix(v.GetReason(), mark)`:                      true,
		`s := strings.ToLower(err.Error()); strings.Contains(s, "x")`: true,
		`pattern.FindStringSubmatch(e.Detail)`:                        true,
		`fmt.Sscanf(e.To+" "+e.Detail, "%d", &n)`:                     true,
		`_ = mark == v.Reason`:                                        true,
		`_ = d.Reason == errKey.Error()`:                              true,
		`switch r.Message { case "x": }`:                              true,
		`_ = v.Reason == "" || v.Reason == w.Reason`:                  false,
		`strings.TrimPrefix(why+"; "+more, "; ")`:                     false,
		`strings.HasPrefix(e.Subject, "key/")`:                        false,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", `package p; const mark = "m"; func f() {`+statement+`}`, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := proseMatches(map[string]*ast.File{"p.go": file})["p.go f"]; got != want {
			t.Errorf("%s: %t", statement, got)
		}
	}
}

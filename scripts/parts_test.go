package scripts_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// sandbox is a directory with a copy of the test scripts, and one package in each of the core directories.
type sandbox string

func newSandbox(t *testing.T) sandbox {
	t.Helper()
	s := sandbox(t.TempDir())
	if err := os.CopyFS(filepath.Join(string(s), "scripts", "test"), os.DirFS("test")); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("test.sh")
	if err != nil {
		t.Fatal(err)
	}
	s.add(t, "scripts/test.sh", string(text))
	for _, dir := range []string{"cluster", "fsm", "hsm", "vault", "transport"} {
		s.add(t, dir+"/doc.go", "package "+dir+"\n")
	}
	return s
}

// add appends text to a file, which need not exist.
func (s sandbox) add(t *testing.T, name, text string) {
	t.Helper()
	name = filepath.Join(string(s), name)
	before, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		err = os.MkdirAll(filepath.Dir(name), 0o755)
	}
	if err := errors.Join(err, os.WriteFile(name, append(before, text...), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// bash returns what a script prints on standard output. Git sees neither the user's configuration nor an enclosing repository.
func (s sandbox) bash(t *testing.T, script string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command("bash", "-e", "-c", script)
	cmd.Dir, cmd.Stderr = string(s), &stderr
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "GIT_") }),
		"GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_NOSYSTEM=1", "GIT_CEILING_DIRECTORIES="+filepath.Dir(string(s)))
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return string(out)
}

// plan returns the names of the parts that `test.sh plan` prints.
func (s sandbox) plan(t *testing.T, args string) string {
	t.Helper()
	var names []string
	for line := range strings.Lines(s.bash(t, "bash scripts/test.sh plan "+args)) {
		names = append(names, strings.Fields(line)[0])
	}
	return strings.Join(names, " ")
}

func (s sandbox) commit(t *testing.T, age time.Duration, file string) {
	t.Helper()
	s.add(t, file, "changed\n")
	s.bash(t, fmt.Sprintf(`git init -q; git add -A
		GIT_COMMITTER_DATE='@%d +0000' git -c user.name=test -c user.email=test@example.com commit -qm change`, time.Now().Add(-age).Unix()))
}

func TestAChangeSelectsItsParts(t *testing.T) {
	t.Parallel()
	s := newSandbox(t)
	for files, want := range map[string]string{
		"README.md fsm/DESIGN.md":                      "",
		"fsm/key.go cmd/internal/commands/keys/key.go": "vet static lint replay full e2e chaos upgrade migrate compose dear race",
		"vault/keys_test.go":                           "vet static lint dear race",
		"transport/kms/kms.go":                         "vet static lint full e2e chaos upgrade compose dear race kubernetes",
		"transport/vaultpb/vault.proto":                "generate api full e2e chaos upgrade compose race modules",
		"cmd/internal/legacy/state.go":                 "vet static lint e2e chaos upgrade migrate compose dear",
		"cmd/e2e/releases/releases.go":                 "vet static lint replay e2e upgrade migrate dear",
		"docs/guides/sops.md":                          "e2e dear sops",
		"interop/acme/certbot_test.go":                 "lint modules certbot",
		"interop/tools/cosign/go.mod":                  "modules cosign",
		"scripts/package/helm/templates/service.yml":   "helm",
	} {
		if got := s.plan(t, "-- "+files); got != want {
			t.Errorf("%s\n got: %s\nwant: %s", files, got, want)
		}
	}
}

func TestAHeavyProductIsNeverSelected(t *testing.T) {
	t.Parallel()
	s := newSandbox(t)
	s.add(t, "scripts/test/products.sh", "product heavy Heavy package=interop/new only=all\nproduct light Light package=interop/new\n")
	for _, file := range []string{"interop/new/new_test.go", "scripts/test.sh"} {
		if got := strings.Fields(s.plan(t, "-- "+file)); slices.Contains(got, "heavy") || !slices.Contains(got, "light") {
			t.Errorf("%s selects %s", file, got)
		}
	}
}

// A test that skips itself under -short and is not found would never run.
func TestSlowTestsAreFound(t *testing.T) {
	t.Parallel()
	function := func(name, reason string) string {
		return fmt.Sprintf("func %s(t *testing.T) {\n\tt.Parallel()\n\tif testing.%s {\n\t\t%s\n\t}\n}\n", name, "Short()", reason)
	}
	const list = `. scripts/test/parts.sh; module=m; slow_tests 2>&1 || echo failed`
	s := newSandbox(t)
	s.add(t, "fsm/a_test.go", function("TestSlow", `t.Skip("slow")`)+function("TestShorter", "rounds = 1")+
		"func TestOther(t *testing.T) {\n\tt.Skip()\n}\n"+function("TestRaced", `t.Skip("the part race runs it")`))
	s.add(t, "cmd/e2e/a_test.go", function("TestEndToEnd", "t.SkipNow()"))
	s.add(t, "cmd/a/a_test.go", "func TestScripts(t *testing.T) {\n}\n")
	s.add(t, "cmd/a/testdata/long.txtar", "# a comment\n[short] skip slow\n")
	s.add(t, "cmd/a/testdata/quick.txtar", "exec true\n")
	if got, want := s.bash(t, list), "m/cmd/a TestScripts/long\nm/fsm TestSlow\n"; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
	s.add(t, "hsm/a_test.go", function("helper", "t.SkipNow()"))
	s.add(t, "vault/testdata/orphan.txtar", "[short] skip\n")
	got := s.bash(t, list)
	for _, want := range []string{"hsm/a_test.go:4: ", "vault/testdata/orphan.txtar: ", "failed"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in:\n%s", want, got)
		}
	}
}

func TestTheChangeIsTheLastDayOfWork(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	s := newSandbox(t)
	selects := func(when, want string) {
		t.Helper()
		if got := s.plan(t, ""); got != want {
			t.Errorf("%s\n got: %s\nwant: %s", when, got, want)
		}
	}
	everything := s.plan(t, "-- .ci/run")
	selects("without a repository", everything)
	s.commit(t, 30*day, "README.md")
	selects("without an earlier commit", everything)
	s.commit(t, 20*day, "scripts/chaos.sh")
	s.commit(t, 10*day+time.Hour, "scripts/package/helm/Chart.yaml")
	s.commit(t, 25*day, "README.md") // made with a wrong clock
	s.commit(t, 10*day, "SECURITY.md")
	selects("ten days after the last commit", "release helm")
	s.add(t, "docker-compose.yml", "not committed\n")
	selects("with a new file", "release compose helm")
	s.bash(t, "git update-ref refs/remotes/origin/HEAD HEAD~4")
	selects("on a branch that began earlier", "release chaos compose helm")
}

// productRows returns the table of test/products.sh: for each product, the words of each field.
func productRows(t *testing.T) map[string]map[string][]string {
	t.Helper()
	rows := map[string]map[string][]string{}
	const script = `declare -A what; . scripts/test/products.sh; for key in "${!row[@]}"; do echo "${key/./ } ${row[$key]}"; done`
	for line := range strings.Lines(newSandbox(t).bash(t, script)) {
		words := strings.Fields(line)
		if rows[words[0]] == nil {
			rows[words[0]] = map[string][]string{}
		}
		rows[words[0]][words[1]] = words[2:]
	}
	return rows
}

var (
	testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`)
	manualPage   = regexp.MustCompile(`["/]([a-z0-9-]+)\.md"`)
)

// A test without a row would never run, and a page that its row lacks could change without being tested.
func TestEveryInteropTestHasOnePart(t *testing.T) {
	t.Parallel()
	rows, files := productRows(t), goFiles(t, "interop")
	if len(files) == 0 {
		t.Fatal("interop has no Go files")
	}
	for file, source := range files {
		var pages []string
		owners := map[string][]string{}
		tests := testFunction.FindAllStringSubmatch(source, -1)
		for product, row := range rows {
			if !slices.Contains(row["package"], path.Dir(file)) {
				continue
			}
			for _, test := range tests {
				if row["tests"] == nil || slices.Contains(row["tests"], test[1]) {
					owners[test[1]] = append(owners[test[1]], product)
					pages = append(pages, row["pages"]...)
				}
			}
		}
		for _, test := range tests {
			if len(owners[test[1]]) != 1 {
				t.Errorf("%s: %s needs one row in scripts/test/products.sh, and has %q", file, test[1], owners[test[1]])
			}
		}
		for _, page := range manualPage.FindAllStringSubmatch(source, -1) {
			if len(tests) > 0 && !slices.Contains(pages, page[1]) {
				t.Errorf("%s reads %s.md, which its row in scripts/test/products.sh does not list", file, page[1])
			}
		}
	}
}

// A path or a test that was renamed would silently stop selecting or running anything.
func TestProductRowsNameWhatExists(t *testing.T) {
	t.Parallel()
	patterns := map[string]string{"package": "%s/*_test.go", "covers": "%s*", "pages": "docs/*/%s.md", "tools": "interop/tools/%s/go.mod"}
	for product, row := range productRows(t) {
		if len(row["package"]) != 1 {
			t.Fatalf("%s needs one package", product)
		}
		for field, pattern := range patterns {
			for _, word := range row[field] {
				if found, err := filepath.Glob("../" + fmt.Sprintf(pattern, word)); len(found) == 0 {
					t.Errorf("%s: %s names %s, which does not exist (%v)", product, field, word, err)
				}
			}
		}
		missing := slices.Concat(row["tests"], row["containers"])
		for file, source := range goFiles(t, row["package"][0]) {
			missing = slices.DeleteFunc(missing, func(test string) bool {
				return path.Dir(file) == row["package"][0] && strings.Contains(source, "\nfunc "+test+"(")
			})
		}
		if len(missing) > 0 {
			t.Errorf("%s names tests that its package does not have: %s", product, missing)
		}
	}
}

// The part "dear" refuses to run if a skip in this checkout belongs to no test. The quick run reports that much sooner.
func TestEverySkipInTheCheckoutIsFound(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"cluster", "cmd", "fsm", "hsm", "transport", "vault"} {
		// Go's test cache notices changes only in directories that the test process reads.
		if err := filepath.WalkDir(filepath.Join("..", dir), func(_ string, _ os.DirEntry, err error) error { return err }); err != nil {
			t.Fatal(err)
		}
	}
	if got := sandbox("..").bash(t, `. scripts/test/parts.sh; slow_tests`); !strings.Contains(got, "/fsm Test") {
		t.Errorf("the slow tests of fsm are missing in:\n%s", got)
	}
}

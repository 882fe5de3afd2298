package scripts_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
)

// sandbox is a directory in which the tests run scripts.
type sandbox string

// newSandbox returns a git repository with the real runner, a small module and a table of its own. The module's program imports lib.
// Each part notes in ../ran that it ran, and then runs the script ../NAME.sh if a test has written one.
// The gate's first rule has the parts program and product, and its second rule has suite. The first commit is the previous release.
func newSandbox(t *testing.T) sandbox {
	t.Helper()
	testgate.NeedProgram(t, "git")
	s := sandbox(filepath.Join(t.TempDir(), "checkout"))
	for _, name := range []string{
		"test.sh", "fuzz.sh", "patches.sh", "release.sh", "../.gitattributes",
		"test/table.sh", "test/results.sh", "test/gate.sh", "test/released.sh", "test/run.sh",
	} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		s.add(t, "scripts/"+name, string(text))
	}
	for name, text := range map[string]string{
		"go.mod":                   "module example.com/m\n\ngo 1.27\n",
		"program/main.go":          "package main\n\nimport _ \"example.com/m/lib\"\n",
		"lib/lib.go":               "package lib\n",
		"lib/lib_test.go":          "package lib\n",
		".ci/run":                  "./scripts/test.sh\n",
		"scripts/packages.sh":      "",
		"scripts/test/products.sh": "",
		"scripts/test/parts.sh": `
			act() { echo $1 >>../ran; [ ! -e ../$1.sh ] || . ../$1.sh; }
			quick=(program)
			promises=(product)
			part program P
			part suite S
			part product K
			for name in "${every[@]}"; do eval "part_$name() { act $name; }"; done
			`,
		"protocol/server.go": "package protocol\n",
	} {
		s.add(t, name, text)
	}
	s.bash(t, "chmod +x scripts/*.sh; git init -q")
	s.commit(t)
	s.freeze(t)
	return s
}

// freeze makes the current commit the previous release.
func (s sandbox) freeze(t *testing.T) {
	t.Helper()
	s.add(t, "cmd/e2e/releases/releases.txt", "0.1 "+s.head(t)+" 2 1\n")
	s.commit(t)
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
		"GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_NOSYSTEM=1", "GIT_CEILING_DIRECTORIES="+filepath.Dir(string(s)),
		"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.com", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.com")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return string(out)
}

// commit commits the checkout, with a source that no earlier commit has.
func (s sandbox) commit(t *testing.T) {
	t.Helper()
	s.bash(t, "echo change >>../changes; cp ../changes .; git add -A; git commit -q -m change")
}

// machine gives a command a record of results that belongs to this test, and none of the settings of the run that called the test.
const (
	machine = `env -u GOFLAGS -u CONCLAVE_LONG -u CONCLAVE_RELEASES -u CONCLAVE_SEED GOCACHE=$PWD/../cache `
	runner  = machine + `scripts/test.sh `
	// share records the results in a commit that changes nothing else.
	share = runner + "record; git add test-results.txt; git commit -q -m results; "
)

// slowSandbox begins a test that runs the runner several times.
func slowSandbox(t *testing.T) sandbox {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	return newSandbox(t)
}

// runs checks which parts a command runs and its exit code, and returns its output.
func (s sandbox) runs(t *testing.T, command, want string) string {
	t.Helper()
	out := s.bash(t, "rm -f ../ran; set +e; "+command+" 2>&1; echo exit $? >>../ran")
	if got := strings.Join(strings.Fields(s.bash(t, "cat ../ran")), " "); got != want {
		t.Errorf("%s\n got: %s\nwant: %s\n%s", command, got, want, out)
	}
	return out
}

func outputHas(t *testing.T, out, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(out) {
		t.Errorf("%q is missing in:\n%s", pattern, out)
	}
}

// head returns the commit as the report shows it.
func (s sandbox) head(t *testing.T) string {
	t.Helper()
	return s.bash(t, "git rev-parse HEAD")[:8]
}

func TestNamedPartsRunWhateverHappenedBefore(t *testing.T) {
	s := slowSandbox(t)
	s.bash(t, runner+"all")
	s.runs(t, runner+"product quick product", "product program exit 0")
	s.add(t, "../program.sh", "false; true")
	outputHas(t, s.runs(t, runner+"--seed=7 program suite", "program suite exit 1"), `test.sh --seed 7 program\n`)
	s.runs(t, "rm -rf .git ../program.sh; "+runner, "program exit 0")
}

func TestTheLastLinesNameTheFailedTests(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "lib/lib_test.go", `import "testing"
		func TestSound(*testing.T) {}
		func TestFaulty(t *testing.T) { t.Run("case", func(t *testing.T) { t.Fail() }) }`)
	s.add(t, "protocol/server_test.go", `package protocol
		import ("testing"; "time")
		func TestHangs(*testing.T) { time.Sleep(time.Hour) }`)
	s.add(t, "program/main_test.go", "package main\nvar _ int = true\n")
	s.commit(t)
	cache := strings.TrimSpace(s.bash(t, "go env GOCACHE")) // the sandbox's own is empty
	s.add(t, "../suite.sh", "export GOCACHE='"+cache+"'; go test -vet=off ./lib ./program || go test -vet=off -timeout 2s ./protocol")
	s.add(t, "../product.sh", "echo the server did not start; false")
	const failures = `
== failed
suite: example.com/m/lib TestFaulty
suite: example.com/m/lib TestFaulty/case
suite: example.com/m/program \[build failed\]
suite: example.com/m/protocol TestHangs \(timed out\)
product: the server did not start
`
	outputHas(t, s.runs(t, runner+"suite program product", "suite program product exit 1"), failures+`To repeat[^\n]*\n$`)
	outputHas(t, s.runs(t, runner+"all", "suite product exit 1"), failures+`$`)
	if out := s.runs(t, runner+"program", "program exit 0"); strings.Contains(out, "failed") {
		t.Errorf("a run that passed says:\n%s", out)
	}
}

func TestANamedPartCountsIfItTestedTheCommit(t *testing.T) {
	s := slowSandbox(t)
	s.bash(t, runner+"program")
	s.bash(t, "touch new; "+runner+"suite; rm new")
	s.bash(t, machine+"CONCLAVE_RELEASES=older scripts/test.sh product")
	s.bash(t, machine+"GOFLAGS=-run=TestOne scripts/test.sh product")
	s.runs(t, machine+"GOFLAGS=-short scripts/test.sh all", "exit 2")
	s.runs(t, runner+"all", "suite product exit 0")
}

func TestTheGateNeedsASourceThatStaysTheSame(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../suite.sh", "rm ../suite.sh; touch lib/new.go")
	outputHas(t, s.runs(t, runner+"all", "suite exit 2"), "lib/new.go")
	outputHas(t, s.runs(t, runner+"all", "exit 2"), "not committed")
	s.runs(t, "rm lib/new.go; "+runner+"all", "suite program product exit 0")
	s.runs(t, "echo >>go.mod; "+runner+"report", "exit 1")
	s.commit(t)
	s.add(t, "../program.sh", "git checkout -q HEAD^")
	s.runs(t, runner+"all", "program exit 2")
	s.runs(t, "rm -rf .git; "+runner+"all", "exit 2")
}

func TestABrokenPackageHidesNoOther(t *testing.T) {
	t.Parallel()
	s := newSandbox(t)
	s.add(t, "real.sh", checkout(t).bash(t, "cat scripts/test/table.sh scripts/test/parts.sh"))
	s.add(t, "program/wrong.go", "package wrong\n")
	if got := s.bash(t, ". ./real.sh; module=example.com/m; packages"); !strings.HasSuffix(got, "./lib\n./program\n./protocol\n") {
		t.Errorf("the parts would test:\n%s", got)
	}
}

func TestAnInterruptedRunStopsItsProcessesAndContinues(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../suite.sh", "rm ../suite.sh; flock ../held bash -c 'echo >../started; exec sleep 9999'")
	s.runs(t, "mkfifo ../started; "+runner+"all & read <../started; kill $!; wait $!", "suite exit 130")
	s.bash(t, "flock -w 60 ../held true")
	outputHas(t, s.runs(t, runner+"report", "exit 1"), `suite .*stopped\nproduct .*not started`)
	s.runs(t, runner+"all", "suite program product exit 0")
}

// Without the variable, internal/testgate would let a part skip the long tests.
func TestAPartTellsItsTestsItsName(t *testing.T) {
	t.Parallel()
	s := newSandbox(t)
	s.add(t, "../suite.sh", "echo $CONCLAVE_PART >>../ran")
	s.runs(t, runner+"suite", "suite suite exit 0")
}

func TestTheRunnerRefusesWrongArguments(t *testing.T) {
	s := slowSandbox(t)
	for _, wrong := range []string{"nothing", "--seed 0", "--seed x", "--seed", "all suite", "suite report", "record suite", "--seed 7 all"} {
		if got := s.bash(t, runner+wrong+" 2>/dev/null || echo $?"); got != "2\n" {
			t.Errorf("test.sh %s: %q, and not exit code 2", wrong, got)
		}
	}
}

func TestTheFuzzerFindsAndPrintsAFailingInput(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("slow")
	}
	s := newSandbox(t)
	s.add(t, "lib/fuzz_test.go", "package lib\nimport \"testing\"\n"+
		`func FuzzSound(f *testing.F) { f.Add(""); f.Fuzz(func(*testing.T, string) {}) }`+"\n"+
		`func FuzzFaulty(f *testing.F) { f.Add(false); f.Fuzz(func(t *testing.T, b bool) { if b { t.Fail() } }) }`+"\n")
	out := s.bash(t, "if FUZZ_SECONDS=1 scripts/fuzz.sh lib; then exit 1; fi")
	for _, want := range []string{"ok    example.com/m/lib FuzzSound", "\nbool(true)\n", "1 passed, 1 failed"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing in:\n%s", want, out)
		}
	}
}

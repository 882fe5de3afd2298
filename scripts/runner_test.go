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
)

// sandbox is a directory in which the tests run scripts.
type sandbox string

// newSandbox returns a git repository with the real runner, a small module and a table of its own. The module's program imports lib.
// Each part notes in ../ran that it ran, and then runs the script ../NAME.sh if a test has written one.
func newSandbox(t *testing.T) sandbox {
	t.Helper()
	s := sandbox(filepath.Join(t.TempDir(), "checkout"))
	for _, name := range []string{
		"test.sh", "fuzz.sh", "release.sh", "test/table.sh", "test/inputs.sh", "test/results.sh", "test/run.sh",
	} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		s.add(t, "scripts/"+name, string(text))
	}
	for name, text := range map[string]string{
		"go.mod":                   "module example.com/m\n\ngo 1.26\n",
		"program/main.go":          "package main\n\nimport _ \"example.com/m/lib\"\n",
		"lib/lib.go":               "package lib\n",
		"lib/lib_test.go":          "package lib\n",
		"scripts/packages.sh":      "",
		"scripts/test/products.sh": "",
		"scripts/test/parts.sh": `
			act() { echo $1 >>../ran; [ ! -e ../$1.sh ] || . ../$1.sh; }
			part program P programs=./program files=program/
			part suite S suites=./lib
			part product K covers=protocol/
			part fixed F tier=gate files=go.mod
			for name in "${every[@]}"; do eval "part_$name() { act $name; }"; done
			`,
		"protocol/server.go": "package protocol\n",
	} {
		s.add(t, name, text)
	}
	s.bash(t, "chmod +x scripts/*.sh; git init -q")
	s.commit(t)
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

func (s sandbox) commit(t *testing.T) {
	t.Helper()
	s.bash(t, "git add -A; git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m change")
}

// machine gives a command a record of results that belongs to this test, and none of the settings of the run that called the test.
const (
	machine = `env -u CI -u CONCLAVE_SEED GOCACHE=$PWD/../cache `
	runner  = machine + `scripts/test.sh `
	ci      = machine + `CI=true scripts/test.sh --budget 3000 gate due spare`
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

// onANewMachine edits the committed results with an awk program, and forgets the machine's own.
func (s sandbox) onANewMachine(t *testing.T, edit string) {
	t.Helper()
	s.bash(t, "rm -r ../cache; awk '"+edit+" 1' scripts/test/results.txt >../edited; mv ../edited scripts/test/results.txt")
}

func outputHas(t *testing.T, out, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(out) {
		t.Errorf("%q is missing in:\n%s", pattern, out)
	}
}

// plans checks the names of the parts that `test.sh plan` prints.
func (s sandbox) plans(t *testing.T, when, args, want string) {
	t.Helper()
	if got := strings.Join(strings.Fields(s.bash(t, runner+"plan "+args+" | cut -c 1-18")), " "); got != want {
		t.Errorf("%s\n got: %s\nwant: %s", when, got, want)
	}
}

func TestAPartIsDueUntilItHasPassedWithItsInputs(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../program.sh", "false; true")
	s.runs(t, runner+"due", "program suite product fixed exit 1")
	s.runs(t, "rm ../program.sh; "+runner+"due", "program exit 0")
	s.commit(t)
	s.bash(t, "git clone -q . ../elsewhere/clone")
	sandbox(filepath.Join(string(s), "../elsewhere/clone")).plans(t, "on a new machine", "due", "")
	s.add(t, "lib/DESIGN.md", "text\n")
	s.add(t, "scripts/test/parts.sh", "# a comment\n")
	s.plans(t, "after a change of other files", "due", "")
	s.add(t, "lib/testdata/new", "not committed\n")
	s.plans(t, "with new test data", "due", "suite")
	s.add(t, "lib/lib.go", "// changed\n")
	s.plans(t, "after a change of an imported package", "due", "program suite")
	s.add(t, "../program.sh", "echo >>lib/lib.go")
	s.bash(t, "cp lib/lib.go ..; "+runner+"program; rm ../program.sh; cp ../lib.go lib")
	s.plans(t, "after an edit during the run", "due", "program suite")
	s.bash(t, runner+"due; rm lib/lib_test.go")
	s.plans(t, "after a test was deleted", "due", "suite")
	s.add(t, "scripts/test/parts.sh", "part_product() { :; }\n")
	s.plans(t, "after a change of what a part runs", "due", "product suite")
	s.bash(t, "rm -rf .git; "+runner+"due")
	s.plans(t, "without git", "due", "program suite product fixed")
	s.plans(t, "for a named file", "-- ./lib/deleted.go", "program suite")
	s.plans(t, "for the absolute path of a directory", "-- $PWD/program", "program")
}

func TestABrokenPackageHidesNoOther(t *testing.T) {
	t.Parallel()
	s := newSandbox(t)
	s.add(t, "real.sh", checkout(t).bash(t, "cat scripts/test/table.sh scripts/test/parts.sh"))
	s.add(t, "program/wrong.go", "package wrong\n")
	if got := s.bash(t, ". ./real.sh; module=example.com/m; packages"); !strings.HasSuffix(got, "./lib\n./program\n./protocol\n") {
		t.Errorf("the quick run would test:\n%s", got)
	}
}

func TestCIRunsTheGateThenFailedThenChangedThenOldParts(t *testing.T) {
	s := slowSandbox(t)
	s.bash(t, runner+"all")
	s.onANewMachine(t, `/^suite/ { $6 = "2001-01-01T00:00:00Z" } /^product/ { $6 = "2002-01-01T00:00:00Z" }`)
	s.runs(t, ci, "fixed suite product program exit 0")
	s.onANewMachine(t, `/^suite/ { $3 = "FAILED" }`)
	s.add(t, "program/main.go", "// changed\n")
	s.add(t, "protocol/server.go", "// changed\n")
	s.commit(t)
	s.runs(t, ci, "fixed suite product program exit 0")
	s.bash(t, "git diff --exit-code")
}

func TestAFailureOutlivesUnrelatedCommits(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../product.sh", "! grep fault protocol/server.go")
	s.bash(t, runner+"all")
	s.onANewMachine(t, `/^(program|suite)/ { $4 = 9999 } /^product/ { $6 = "2999-01-01T00:00:00Z" }`)
	s.add(t, "protocol/server.go", "// fault\n")
	s.commit(t)
	s.runs(t, ci, "fixed product exit 1")
	s.add(t, "lib/lib.go", "// unrelated\n")
	s.commit(t)
	outputHas(t, s.runs(t, ci, "fixed product exit 1"), `left out.*\n +program +changed.*\n +suite +changed`)
	s.runs(t, "rm -r ../cache; "+ci, "fixed product exit 1")
	s.add(t, "../fixed.sh", "sleep 1") // the gate uses up the budget
	s.runs(t, ci+" --budget 1", "fixed exit 1")
}

func TestOnlyAPassWithTheSameSeedClearsAFailure(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../product.sh", `[ "$CONCLAVE_SEED" != 7 ]`)
	for _, args := range []string{"--seed=7", "--seed 2", ""} {
		outputHas(t, s.runs(t, runner+args+" product", "product exit 1"), `test.sh --seed 7 product\n`)
	}
	s.bash(t, `echo "product 0 passed 1 1 $(date -u +%FT%TZ)" >scripts/test/results.txt`) // another machine's, with another seed
	s.runs(t, runner+"product", "product exit 1")
	s.runs(t, "echo 'echo it: NOT RUN' >../product.sh; "+runner+"product", "product exit 1")
	s.runs(t, "rm ../product.sh; "+runner+"product", "product exit 0")
}

func TestTheBudgetStopsAPartWithItsProcesses(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../product.sh", "flock ../held sleep 9999")
	outputHas(t, s.bash(t, runner+"--budget 3 product; flock -w 60 ../held true"), `left out.*\n +product +never`)
}

func TestAnInterruptedRunContinues(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "../suite.sh", "rm ../suite.sh; echo >../started; exec sleep 9999")
	s.runs(t, "mkfifo ../started; "+runner+"due & read <../started; kill $!; wait $!", "program suite exit 130")
	s.onANewMachine(t, "{ $4 = 0 }") // durations order the parts that never ran
	s.runs(t, runner+"due", "suite product fixed exit 0")
	s.add(t, "../suite.sh", "echo 'panic: boom'; echo >../started; exec sleep 9999")
	s.runs(t, runner+"suite & read <../started; kill $!; wait $!", "suite exit 130")
	s.plans(t, "after it was interrupted with a failure printed", "due", "suite")
}

func TestAReleaseRefusesWhileAPartIsDue(t *testing.T) {
	s := slowSandbox(t)
	s.add(t, "cmd/internal/process/version/VERSION", "9.9\n")
	release := func() string {
		s.commit(t)
		return s.bash(t, "git tag -f v9.9.0; "+machine+"CONCLAVE_RELEASE_KEY=go.mod scripts/release.sh --target deb 2>&1 || true")
	}
	s.add(t, "../program.sh", "false")
	s.add(t, "../suite.sh", "echo 'containers: NOT RUN'")
	s.runs(t, runner+"program suite product", "program suite product exit 1")
	s.add(t, "protocol/server.go", "// changed\n")
	out := release()
	for _, want := range []string{"program +FAILED", "suite +NOT-RUN", "product +changed", "fixed +gate +never"} {
		outputHas(t, out, want)
	}
	s.bash(t, "test ! -e dist; rm ../*.sh; "+runner+"due")
	outputHas(t, release(), "release: known vulnerabilities") // the first step after the checks
}

func TestTheRunnerRefusesWrongArguments(t *testing.T) {
	s := slowSandbox(t)
	for _, wrong := range []string{"nothing", "--seed 0", "--seed x", "--seed", "--budget=", "--budget 5m"} {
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

package scripts_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// sandbox is a directory in which the tests run scripts.
type sandbox string

// newSandbox returns a git repository with the real runner, a small module and a table of its own. The module's program imports lib.
func newSandbox(t *testing.T) sandbox {
	t.Helper()
	s := sandbox(filepath.Join(t.TempDir(), "checkout"))
	for _, name := range []string{"test.sh", "fuzz.sh", "test/table.sh", "test/inputs.sh", "test/run.sh"} {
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
			renice() { :; } # on a busy machine, the lowest priority would take minutes
			part program P tier=changed programs=./program
			part_program() { [ ! -e ../broken ]; [ ! -e ../editing ] || echo >>lib/lib.go; }
			part suite S tier=changed lane=back suites=./lib
			part_suite() { echo "the seed is $CONCLAVE_SEED"; [ ! -e ../broken-behind ]; }
			for n in 1 2 3; do part turn-$n T slice=$n; done`,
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

// runner calls test.sh with a record of green runs that belongs to this test.
const runner = `GOCACHE=$PWD/../cache scripts/test.sh `

// plans checks the names of the parts that `test.sh plan` prints.
func (s sandbox) plans(t *testing.T, when, args, want string) {
	t.Helper()
	if got := strings.Join(strings.Fields(s.bash(t, runner+"plan "+args+" | cut -c 1-18")), " "); got != want {
		t.Errorf("%s\n got: %s\nwant: %s", when, got, want)
	}
}

func TestAPartRunsUntilItHasPassedWithItsInputs(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("slow")
	}
	s := newSandbox(t)
	s.plans(t, "without a record", "changed", "program suite")
	s.bash(t, "touch ../broken; if "+runner+"changed; then exit 1; fi; rm ../broken")
	s.plans(t, "after a failure", "changed", "program")
	s.bash(t, runner+"changed; git clone -q . ../clone")
	sandbox(filepath.Join(string(s), "..", "clone")).plans(t, "in a fresh clone after a green run", "changed", "")
	s.plans(t, "with another seed", "--seed 2 changed", "program suite")
	s.add(t, "lib/DESIGN.md", "text\n")
	s.add(t, "other/other.go", "package other\n")
	s.plans(t, "after a change of other files", "changed", "")
	s.add(t, "lib/testdata/new", "not committed\n")
	s.plans(t, "with new test data", "changed", "suite")
	s.add(t, "lib/lib.go", "// changed\n")
	s.plans(t, "after a change of an imported package", "changed", "program suite")
	s.bash(t, "cp lib/lib.go ..; touch ../editing; "+runner+"program; rm ../editing; cp ../lib.go lib")
	s.plans(t, "after an edit during the run", "changed", "program suite")
	s.bash(t, runner+"changed; rm lib/lib_test.go")
	s.plans(t, "after a test was deleted", "changed", "suite")
	s.bash(t, "rm -rf .git")
	s.plans(t, "without git", "changed", "program suite")
	s.plans(t, "for a named file", "-- ./lib/deleted.go", "program suite")
	s.plans(t, "for the absolute path of a directory", "-- $PWD/program", "program")
}

func TestABrokenPackageHidesNoOther(t *testing.T) {
	t.Parallel()
	s := newSandbox(t)
	s.add(t, "real.sh", checkout(t).bash(t, "cat scripts/test/table.sh scripts/test/parts.sh"))
	s.add(t, "program/wrong.go", "package wrong\n")
	if got := s.bash(t, ". ./real.sh; module=example.com/m; packages"); !strings.HasSuffix(got, "./lib\n./program\n") {
		t.Errorf("the quick run would test:\n%s", got)
	}
}

func TestAFailureInTheBackgroundFailsTheRunAndNamesItsSeed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	out := newSandbox(t).bash(t, "touch ../broken-behind; if "+runner+"--seed 7 changed; then exit 1; fi")
	for _, want := range []string{"the seed is 7\n", "./scripts/test.sh --seed 7 suite\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing in:\n%s", want, out)
		}
	}
}

func TestTheCommitChoosesTheSlice(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	s := newSandbox(t)
	for range 3 {
		s.commit(t)
		hash, err := strconv.ParseUint(s.bash(t, "git rev-parse HEAD")[:8], 16, 64)
		if err != nil {
			t.Fatal(err)
		}
		s.plans(t, "by the hash", "slice", fmt.Sprint("turn-", hash%3+1))
	}
	s.plans(t, "by number", "slice=2", "turn-2")
	for _, wrong := range []string{"slice=4", "slice=", "'slice=*'", "nothing", "--seed 0", "--seed x", "--seed"} {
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

package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// The go command deletes the program that it ran, and does not pass signals on. A terminal sends Ctrl-C to the whole process group.
func TestTheReadmeStartsAClusterFromACheckout(t *testing.T) {
	t.Parallel()
	const buildTime = 10 * time.Minute // allows for an empty cache
	_, blocks, _ := strings.Cut(string(read(t, "../../README.md")), "```\n")
	command, _, _ := strings.Cut(blocks, "\n```")
	state := t.TempDir()
	dir := filepath.Join(state, "conclave", "dev")
	reader := caller{env: map[string]string{}, dir: t.TempDir()}
	for start, use := range []string{"conclave key create kept --algorithm ed25519", "echo hello | conclave sign kept"} {
		cmd := exec.Command("bash", "-c", "exec "+command)
		cmd.Dir, cmd.Env = "../..", append(os.Environ(), "XDG_STATE_HOME="+state)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		process, err := harness.Start(cmd)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if process.Running() {
				_ = syscall.Kill(-process.Pid(), syscall.SIGKILL) // the nodes end with dev
			}
		})
		if err := process.Await(t.Context(), buildTime+formTime, readyLine); err != nil {
			t.Fatal(err)
		}
		d := &devCluster{process: process, cluster: cluster{dir: dir}}
		if err := d.look(); err != nil {
			t.Fatal(err)
		}
		if said := process.Stderr(); strings.Contains(said, "the existing cluster") != (start > 0) {
			t.Errorf("start %d says:\n%s", start+1, said)
		}
		pids := d.pids()
		reader.bash(t, ". "+dir+"/env.sh\ntest $(command -v conclave) = "+dir+"/bin/conclave\n"+use)

		if err := syscall.Kill(-process.Pid(), syscall.SIGINT); err != nil {
			t.Fatal(err)
		}
		// The go command prints "exit status" or "signal" if the program fails.
		if _, err := process.Wait(stopTime); err != nil || !strings.HasSuffix(process.Stderr(), "the same cluster again\n") {
			t.Errorf("after Ctrl-C: %v\n%s", err, process.Stderr())
		}
		if d.gone(t, pids); len(pids) != 3 {
			t.Errorf("the nodes were %v", pids)
		}
	}
}

// TestQuickStart runs the page in a shell that starts without credentials, and checks the exit codes and output that it promises.
// It then runs the README's examples, which must print the lines that they show, in that order.
func TestQuickStart(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a cluster of its own")
	}
	t.Parallel()
	const defaultDir = "~/.local/state/conclave/dev"
	c := dev(t)
	script := manualtest.Open(t, "quick-start.md", defaultDir, c.dir).Script()
	refused := regexp.MustCompile(`(?m)^(.*)# fails with exit code (\d+)$`)
	script = refused.ReplaceAllString(script, `code=0; ${1} || code=$$?; test $$code = ${2}`)
	reader := caller{env: map[string]string{}, dir: t.TempDir()}
	reader.bash(t, "{\n"+script+"\n} >output\ngrep -x 'Verified OK' output\ngrep -x hello output")
	reader.bash(t, `grep -E '"signature": ?"[A-Za-z0-9+/]{80}' output`)
	reader.bash(t, `grep -E '"signature": ?"vault:v1:' output`)

	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	commands, shown := consoleExamples(string(readme))
	if len(shown) == 0 {
		t.Fatal("the README has no example with output")
	}
	reader.bash(t, "{\n"+strings.ReplaceAll(commands, defaultDir, c.dir)+"} 2>&1 | tee output")
	output, err := os.ReadFile(filepath.Join(reader.dir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	printed := strings.Split(string(output), "\n")
	for _, want := range shown {
		i := slices.IndexFunc(printed, func(got string) bool { return slices.Equal(stableWords(got), stableWords(want)) })
		if i < 0 {
			t.Fatalf("the README shows %q, but its examples printed:\n%s", want, output)
		}
		printed = printed[i+1:]
	}
}

// consoleExamples splits a page's console blocks into a script and the lines of output that they show.
func consoleExamples(page string) (script string, shown []string) {
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(page, -1) {
		for line := range strings.Lines(block[1]) {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				script += command
			} else {
				shown = append(shown, line)
			}
		}
	}
	return script, shown
}

var timeOrNode = regexp.MustCompile(`\b(now|\d\w+ ago|\d{4}-\d\d-\d\d \d\d:\d\d|n\d)\b`)

// stableWords returns a line's words, with a placeholder for the times and node names, which differ between runs.
func stableWords(line string) []string {
	return strings.Fields(timeOrNode.ReplaceAllString(line, "_"))
}

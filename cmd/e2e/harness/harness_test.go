package harness_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// parentVariable makes the test binary start one process, print its ID, and wait for it.
const parentVariable = "HARNESS_TEST_PARENT"

func TestMain(m *testing.M) {
	if word := os.Getenv(parentVariable); word != "" {
		p, err := harness.Start(harness.Shell{}.Command("bash", "-c", `exec -a "$0" sleep 600`, word))
		if err == nil {
			fmt.Println(p.Pid())
			_, err = p.Wait(harness.Patience)
		}
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// background starts a script, and waits until it has written "up".
func background(t *testing.T, script string) *harness.Process {
	t.Helper()
	p, err := harness.Start(harness.Shell{}.Command("bash", "-c", script))
	must(t, err)
	t.Cleanup(p.Kill)
	must(t, p.Await(t.Context(), harness.Patience, "up"))
	return p
}

func awaitAlive(t *testing.T, pid int, word string, want bool) {
	t.Helper()
	harness.Eventually(t, harness.Patience, fmt.Sprintf("process %d", pid), func() error {
		if got := harness.Alive(pid, word); got != want {
			return fmt.Errorf("alive: %t", got)
		}
		return nil
	})
}

func TestAScriptGetsItsConditionsAndReturnsItsResult(t *testing.T) {
	base := harness.Shell{Dir: "/", Env: append(make([]string, 0, 4), "A=0"), Stdin: []byte("in")}
	s, _ := base.With("A=1"), base.With("A=2")
	got, err := s.Script(t.Context(), `echo "$A $PWD ${HOME:-none} $(</dev/stdin)"; echo no >&2; (exit 3) | true; echo more`)
	if want := (harness.Result{Code: 3, Stdout: "1 / none in\n", Stderr: "no\n"}); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	if _, err := s.Output(t.Context(), "sh", "-c", `echo "why $A" >&2; exit 4`); err == nil || !strings.Contains(err.Error(), "4: why 1") {
		t.Errorf("a command that fails: %v", err)
	}
	if _, err := s.Run(t.Context(), filepath.Join(t.TempDir(), "absent")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a program that does not exist: %v", err)
	}
	if _, err := (harness.Shell{Limit: time.Millisecond}).Run(t.Context(), "sleep", "600"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a command that does not exit: %v", err)
	}
}

func TestACancelledScriptTakesItsChildrenAlong(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dir, done := t.TempDir(), make(chan error, 1)
	go func() {
		_, err := harness.Shell{Dir: dir}.With("WORD="+dir).Script(ctx, `(exec -a "$WORD" sleep 600) & echo $! >pid; wait`)
		done <- err
	}()
	var pid int
	harness.Eventually(t, harness.Patience, "the child's ID", func() (err error) {
		pid, err = harness.ReadPid(dir)
		return err
	})
	awaitAlive(t, pid, dir, true)
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	awaitAlive(t, pid, dir, false)
}

func TestAProcessDiesWithItsParent(t *testing.T) {
	word := t.TempDir()
	parent, err := harness.Start(harness.Shell{}.With(parentVariable + "=" + word).Command(os.Args[0]))
	must(t, err)
	t.Cleanup(parent.Kill)
	must(t, parent.Await(t.Context(), harness.Patience, "\n"))
	pid, err := strconv.Atoi(strings.TrimSpace(parent.Stdout()))
	must(t, err)
	awaitAlive(t, pid, word+"\x00600", true)
	parent.Kill()
	awaitAlive(t, pid, word, false)
}

func TestStop(t *testing.T) {
	p := background(t, `trap 'exit 7' TERM; echo up; while sleep 0.01; do :; done`)
	if code, err := p.Stop(harness.Patience); code != 7 || err != nil {
		t.Errorf("a process that obeys: exit code %d, %v", code, err)
	}
	if err := p.Signal(syscall.SIGTERM); !errors.Is(err, os.ErrProcessDone) {
		t.Errorf("a signal after the exit: %v", err)
	}
	p = background(t, `trap '' TERM; echo up; exec sleep 600`)
	if _, err := p.Stop(time.Millisecond); err == nil || p.Running() {
		t.Errorf("a process that ignores SIGTERM: %v, running: %t", err, p.Running())
	}
}

func TestSendAndPaused(t *testing.T) {
	p := background(t, `echo up; exec sleep 600`)
	awaitAlive(t, p.Pid(), "sleep\x00600", true)
	if harness.Send(p.Pid(), "another word", syscall.SIGSTOP) == nil || harness.Paused(p.Pid()) == nil {
		t.Fatal("a process without the word was signalled, or counts as paused")
	}
	must(t, harness.Send(p.Pid(), "sleep", syscall.SIGSTOP))
	harness.Eventually(t, harness.Patience, "the pause", func() error { return harness.Paused(p.Pid()) })
}

func TestAwaitIgnoresEarlierProcessesInTheSameLog(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	must(t, os.WriteFile(log, []byte("ready\n"), 0o600))
	p, err := harness.StartLogged(harness.Shell{}.Command("sh", "-c", "echo broken >&2; exit 5"), log)
	must(t, err)
	if err := p.Await(t.Context(), harness.Patience, "ready"); err == nil || !strings.Contains(err.Error(), "exited with code 5") {
		t.Errorf("got %v", err)
	}
	if text, err := os.ReadFile(log); string(text) != "ready\nbroken\n" || p.Output() != "broken\n" {
		t.Errorf("the log is %q (%v), and the output is %q", text, err, p.Output())
	}
}

func TestPollReturnsTheLastError(t *testing.T) {
	if err := harness.Poll(t.Context(), 0, "never", func(context.Context) error { return os.ErrClosed }); !errors.Is(err, os.ErrClosed) {
		t.Errorf("got %v", err)
	}
}

func TestProgramComesFromTheVariable(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, name := range []string{"conclave", "other"} {
		must(t, os.WriteFile(name, nil, 0o600))
	}
	for _, path := range []string{dir + "/conclave", dir + "/other", dir + "/absent/conclave", "conclave"} {
		valid := path == dir+"/conclave"
		t.Setenv(harness.ProgramVariable, path)
		if got, err := harness.Program(t.Context()); valid != (err == nil) || (valid && got != path) {
			t.Errorf("%s: got %q, %v", path, got, err)
		}
	}
}

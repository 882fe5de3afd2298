package rig

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// Shell runs commands with bash, as one user at one terminal would: what a command exports, and where it goes, holds for the next.
type Shell struct {
	Dir  string // the home, and where it begins
	own  string // for its own files
	mu   sync.Mutex
	env  []string
	at   string
	jobs []int // process groups that may still have members
}

// NewShell has an empty home, and nothing of the test's environment but PATH.
func NewShell(t testing.TB) *Shell {
	t.Helper()
	dir, err := os.MkdirTemp("", "rig-") // short, since sockets live there
	if err != nil {
		t.Fatal(err)
	}
	s := &Shell{Dir: dir, at: dir, own: t.TempDir(), env: []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LANG=C.UTF-8"}}
	t.Cleanup(func() {
		for _, group := range s.jobs {
			_ = syscall.Kill(-group, syscall.SIGKILL)
		}
		_ = os.RemoveAll(dir)
	})
	return s
}

// Terminal is a second shell of the same user, for a command that waits. It begins where this one is now.
func (s *Shell) Terminal(t testing.TB) *Shell {
	other := NewShell(t)
	s.mu.Lock()
	defer s.mu.Unlock()
	other.Dir, other.at, other.env = s.Dir, s.at, s.env
	return other
}

// Install puts programs that tools/ pins on the PATH.
func (s *Shell) Install(t testing.TB, tools ...string) {
	t.Helper()
	for _, name := range tools {
		s.Run(t, `export PATH="`+filepath.Dir(Tool(t, name))+`:$PATH"`)
	}
}

// Run returns what the commands print on standard output. The first one that fails ends the test.
func (s *Shell) Run(t testing.TB, script string) string {
	t.Helper()
	out, err := s.Try(script)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Refuses returns the error of commands that must fail, with all that they printed.
func (s *Shell) Refuses(t testing.TB, script string) string {
	t.Helper()
	out, err := s.Try(script)
	if err == nil {
		t.Fatalf("%s: it succeeded: %s", script, out)
	}
	return strings.TrimPrefix(err.Error(), script)
}

// Try is Run with an error, in which there is an *exec.ExitError. What the commands leave in the background runs until the test ends.
func (s *Shell) Try(script string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	dir, err := os.MkdirTemp(s.own, "")
	if err != nil {
		return "", err
	}
	cmd := s.command(fmt.Sprintf("exec >%[1]s/out 2>%[1]s/err\n%s\nenv -0 >%[1]s/env", dir, script))
	p, err := harness.Start(cmd)
	if err != nil {
		return "", err
	}
	code, err := p.Wait(patience)
	if err != nil {
		p.Kill()
	} else if code != 0 {
		err = &exec.ExitError{ProcessState: cmd.ProcessState}
	}
	if syscall.Kill(-p.Pid(), 0) == nil {
		s.jobs = append(s.jobs, p.Pid())
	}
	read := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(dir, name))
		return string(b)
	}
	if err != nil {
		return read("out"), fmt.Errorf("%s: %w\n%s%s", script, err, read("out"), read("err"))
	}
	if env := read("env"); env != "" {
		s.env = strings.Split(strings.TrimSuffix(env, "\x00"), "\x00")
		s.at = s.lookup("PWD")
	}
	return read("out"), nil
}

func (s *Shell) command(script string) *exec.Cmd {
	cmd := harness.Shell{Dir: s.at, Env: s.env}.Command("bash", "-e", "-o", "pipefail", "-c", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// Getenv reads a variable that the shell exports.
func (s *Shell) Getenv(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lookup(name)
}

func (s *Shell) lookup(name string) string {
	for _, v := range s.env {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// Process is a command in the background.
type Process struct {
	Stop func() // with SIGTERM, and waits; the end of the test does it too
	out  harness.Buffer
}

// Background starts a command and does not wait. Begin it with exec, so that Stop reaches the program.
func (s *Shell) Background(t testing.TB, script string) *Process {
	t.Helper()
	s.mu.Lock()
	p, cmd := &Process{}, s.command(script)
	s.mu.Unlock()
	cmd.Stdout, cmd.Stderr = p, p // one pipe keeps the order of the two streams
	process, err := harness.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	p.Stop = func() { _, _ = process.Stop(15 * time.Second) } // if it takes longer, it is killed
	t.Cleanup(func() {
		if p.Stop(); t.Failed() {
			out := p.Output()
			t.Logf("%s:\n%s", script, out[max(0, len(out)-800):])
		}
	})
	return p
}

// Write implements io.Writer.
func (p *Process) Write(b []byte) (int, error) { return p.out.Write(b) }

// Output is what it has printed so far, on both streams.
func (p *Process) Output() string { return p.out.String() }

// Page is a page of the manual whose commands run in a shell.
type Page struct {
	*manualtest.Page
	t     testing.TB
	shell *Shell
}

// Page opens a page. Changed are pairs of what the page writes and what is meant here. The test fails if it leaves a command out.
func (s *Shell) Page(t testing.TB, name string, changed ...string) *Page {
	t.Helper()
	return &Page{Page: manualtest.Open(t, name, changed...), t: t, shell: s}
}

// Codes by which the shell says that there was no program to fail.
const notRun, notFound = 126, 127

var failing = regexp.MustCompile(`# (?:fails|exit (\d+))`)

// Play runs a block of a page, a line at a time, and returns what it printed on standard output. A line whose comment begins with "fails" or "exit N" must end so.
func (s *Shell) Play(commands string) (printed string, _ error) {
	for line := range strings.Lines(strings.ReplaceAll(commands, "\\\n", "")) {
		out, err := s.Try(line)
		var exit *exec.ExitError
		switch m := failing.FindStringSubmatch(line); {
		case m == nil && err != nil:
			return printed, err
		case m != nil && (!errors.As(err, &exit) || exit.ExitCode() == notRun || exit.ExitCode() == notFound || m[1] != "" && m[1] != strconv.Itoa(exit.ExitCode())):
			return printed, fmt.Errorf("%s: it does not end as the page says: %v", line, err)
		}
		printed += out
	}
	return printed, nil
}

// In has the page go on in somebody else's shell.
func (p *Page) In(s *Shell) *Page {
	p.shell = s
	return p
}

// Next plays the next block of commands, which must contain the given words.
func (p *Page) Next(contains string) (printed string) {
	p.t.Helper()
	text := p.Take("")
	if !strings.Contains(text, contains) {
		p.t.Fatalf("%s: the next commands do not say %q:\n%s", p.Name, contains, text)
	}
	printed, err := p.shell.Play(text)
	if err != nil {
		p.t.Fatalf("%s: %v", p.Name, err)
	}
	return printed
}

// Rest runs all commands that are left.
func (p *Page) Rest() (printed string) {
	p.t.Helper()
	for p.Peek() != "" {
		printed += p.Next("")
	}
	return printed
}

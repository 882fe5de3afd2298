package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// sitter is a person at a terminal of 80 × 24, with a folder of his own and nothing in the environment.
type sitter struct {
	t       *testing.T
	dir     string
	program string // the one for Windows, under Wine; empty: the one under test

	cmd    *harness.Process
	keys   *os.File
	closed chan struct{}

	mu     sync.Mutex
	screen string // all that the command has written
	read   int    // of that
}

func newSitter(t *testing.T) *sitter { return &sitter{t: t, dir: t.TempDir()} }

func (o *sitter) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

// runs starts a command.
func (o *sitter) runs(args ...string) *sitter {
	o.t.Helper()
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	o.must(err)
	o.must(unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0))
	o.must(unix.IoctlSetWinsize(int(keys.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 80}))
	n, err := unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN)
	o.must(err)
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	o.must(err)
	defer tty.Close()
	cmd, closed := exec.Command(cmp.Or(o.program, program), args...), make(chan struct{})
	cmd.Dir, cmd.Env = o.dir, []string{"HOME=" + o.dir, "TMPDIR=" + o.dir, "NO_COLOR=1"}
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = tty, tty, tty, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	process, err := harness.Start(cmd)
	o.must(err)
	o.t.Cleanup(process.Kill)
	o.cmd, o.keys, o.closed, o.screen, o.read = process, keys, closed, "", 0
	go func() {
		defer close(closed)
		defer keys.Close()
		for b := make([]byte, 4096); ; {
			n, err := keys.Read(b)
			if err != nil {
				return
			}
			o.mu.Lock()
			o.screen += strings.ReplaceAll(string(b[:n]), "\r", "")
			if o.program != "" {
				o.screen = wineDrawing.Replace(o.screen)
			}
			o.mu.Unlock()
		}
	}()
	return o
}

// sees waits for a text, wherever its lines are broken, and returns what was written since the last one.
func (o *sitter) sees(text string) (since string) {
	o.t.Helper()
	want := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(text), " ", `\s+`))
	eventually(o.t, harness.Patience, fmt.Sprintf("the screen shows %q", text), func() error {
		o.mu.Lock()
		defer o.mu.Unlock()
		at := want.FindStringIndex(o.screen[o.read:])
		if at == nil {
			return errors.New("it shows:\n" + o.screen)
		}
		since, o.read = o.screen[o.read:o.read+at[1]], o.read+at[1]
		return nil
	})
	return since
}

var beforeClearing = regexp.MustCompile(`(?s)^.*\x1b\[3J`)

// answers waits for the end of a question, which must fit the screen, and returns it.
func (o *sitter) answers(question, answer string) string {
	o.t.Helper()
	asked := beforeClearing.ReplaceAllString(o.sees(question), "")
	if lines := strings.Split(asked, "\n"); len(lines) > 26 || slices.ContainsFunc(lines, func(l string) bool { return utf8.RuneCountInString(l) > 80 }) {
		o.t.Errorf("this does not fit:\n%s", asked)
	}
	_, err := o.keys.WriteString(answer + "\r")
	o.must(err)
	return asked
}

func (o *sitter) ends(code int, saying ...string) {
	o.t.Helper()
	for _, text := range saying {
		o.sees(text)
	}
	got, err := o.cmd.Wait(harness.Patience)
	if err == nil {
		<-o.closed
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil || got != code || strings.Contains(o.screen, carolsPhrase) {
		o.t.Fatalf("exit code %d (%v), want %d and no passphrase:\n%s", got, err, code, o.screen)
	}
}

func (o *sitter) opens() *sitter {
	o.t.Helper()
	o.answers(".identity: ", carolsPhrase)
	return o
}

func (o *sitter) choosesPassphrase() {
	o.t.Helper()
	o.answers("what you type: ", "")
	o.answers(yesOrNo, "no")
	o.answers("what you type: ", carolsPhrase)
	o.answers("The same again: ", carolsPhrase)
}

func (o *sitter) introduces(person, superior string) {
	o.t.Helper()
	o.answers("Your full name: ", person)
	o.answers("work for: ", "Example Ltd")
	o.answers("nobody: ", superior)
	o.answers(yesOrNo, "yes")
	o.choosesPassphrase()
}

func wordsIn(t *testing.T, text string) string {
	t.Helper()
	found := ceremonyWords.FindStringSubmatch(text)
	if found == nil {
		t.Fatalf("no words in:\n%s", text)
	}
	return found[1] + " " + found[2]
}

const yesOrNo = "Type yes or no: "

// TestNewCustodians: three people with their invitations and the manual, and nothing else.
func TestNewCustodians(t *testing.T) {
	t.Parallel()
	c := unfounded(t, "ceremony")
	c.found(t)
	c.joinRest(t)
	c.admin.dir = t.TempDir()
	c.admin.ok(t, manualtest.Says(t, "first-cluster.md#manual-setup", "ceremony invite")...)
	people := map[string]*sitter{}
	for name, superior := range map[string]string{"alice": "Max Boss", "bob": "boss, max", "carol": "nobody"} {
		o := newSitter(t)
		people[name] = o
		move(t, filepath.Join(c.admin.dir, name+".invite"), filepath.Join(o.dir, name+".invite"))
		o.runs(manualtest.Says(t, "new-custodian.md", "custodian accept", "alice", name)...).introduces(name+" Example", superior)
		o.ends(0, "Send "+name+".card")
		move(t, filepath.Join(o.dir, name+".card"), filepath.Join(c.admin.dir, name+".card"))
	}
	alice, bob, carol := people["alice"], people["bob"], people["carol"]
	generate := func(name string) *sitter {
		return people[name].runs(manualtest.Says(t, "new-custodian.md", "ceremony generate", "alice", name)...)
	}
	alice.runs("ceremony", "generate", "--identity", "alice.invite").ends(2, "is an invitation")
	alice.runs("ceremony", "generate", "--identity", "alice.identity", "--batch").ends(2, "--passphrase-file")

	open := manualtest.Says(t, "first-cluster.md#manual-setup", "ceremony generate --threshold")
	if o := c.admin.run(t, open...); o.code == 0 || !strings.Contains(o.errors, "alice, bob are all under") {
		t.Fatal(o)
	}
	words := wordsIn(t, c.admin.ok(t, append(open, "--exception", "we are three people")...).out)
	for _, n := range c.nodes {
		if got := c.admin.field(t, "words.0", "health", "--config", n.config()); got != words {
			t.Errorf("%s shows %q, and the ceremony %q", n.id, got, words)
		}
	}
	generate("alice").answers(".identity: ", "not the passphrase")
	alice.sees("try again")
	asked := alice.opens().answers(yesOrNo, "yes")
	for _, want := range []string{words[:strings.Index(words, " ")], "bob Example, Example Ltd; reports to boss, max", "any 2 of them", "m1, m2, m3", "we are three people"} {
		if !strings.Contains(asked, want) {
			t.Errorf("no %q in:\n%s", want, asked)
		}
	}
	alice.sees("waiting for bob, carol, until")
	alice.must(alice.cmd.Signal(syscall.SIGKILL)) // the laptop is closed
	alice.ends(-1)
	generate("bob").opens().answers(yesOrNo, "yes")
	generate("carol").opens().answers(yesOrNo, "yes")
	generate("alice").opens() // she is not asked again
	for name, o := range people {
		o.ends(0, "Your share is now in "+name+".identity", "worthless", "passphrase somewhere else", "conclave unseal")
	}
	alice.runs(manualtest.Says(t, "new-custodian.md", "unseal")...).opens().ends(0, "1 more of the custodians (bob, carol) must run this, until")

	b := manualtest.Open(t, "ceremonies.md#minutes")
	carol.runs(append(b.Args("ceremony minutes"), "--identity", "carol.identity")...).opens().ends(0, "genesis.html")
	carol.runs(b.Args("ceremony verify-minutes", "alice", "carol")...).opens().ends(0, "The minutes are good")
	c.admin.ok(t, "ceremony", "verify-minutes", filepath.Join(carol.dir, "genesis.json"), "--roster", words)
	for _, want := range []string{"Zurich, room 4", "we are three people", "3.7.6", "carol Example"} {
		if !strings.Contains(string(read(t, filepath.Join(carol.dir, "genesis.html"))), want) {
			t.Errorf("the page lacks %q", want)
		}
	}

	bob.losesAllButPaper()
	c.stop(t, c.nodes[1])
	c.stop(t, c.nodes[2])
	carol.runs("unseal", "--identity", "carol.identity").opens().sees("Too few nodes are running (down: m2, m3)")
	carol.must(carol.cmd.Signal(syscall.SIGSTOP)) // else she gives her share as soon as two nodes run, and the third gets none
	c.start(t, c.nodes[1])
	c.start(t, c.nodes[2])
	c.back(t)
	carol.must(carol.cmd.Signal(syscall.SIGCONT))
	carol.sees("(alice, bob) must run this")
	bob.runs("unseal", "--identity", "again.identity").opens().ends(0, "Unsealed: m1, m2, m3")
}

var paperLine = regexp.MustCompile(`(?m)^ +\d+  ((?:[a-z]+ ){7}[a-z]+)$`)

// mistyped is a line with another check word. Any other mistake passes the check of a line once in 2048 times.
func mistyped(line string) string {
	cut := strings.LastIndex(line, " ")
	if line[cut:] == " zoo" {
		return line[:cut] + " act"
	}
	return line[:cut] + " zoo"
}

func (o *sitter) losesAllButPaper() {
	b := manualtest.Open(o.t, "new-custodian.md#paper")
	o.runs(b.Args("custodian paper", "alice", "bob")...).opens().answers(yesOrNo, "yes")
	paper := paperLine.FindAllStringSubmatch(o.answers("press Enter: ", ""), -1)
	types := func() {
		o.answers("Line 1: ", mistyped(paper[0][1]))
		o.sees("line 1 has a wrong checksum")
		for i, line := range paper {
			o.answers(fmt.Sprintf("Line %d: ", i+1), regexp.MustCompile(`([a-z]{4})[a-z]+`).ReplaceAllString(line[1], "$1"))
		}
	}
	types()
	o.ends(0, "The paper is right")
	o.must(os.Remove(filepath.Join(o.dir, "bob.identity")))
	o.runs(b.Args("custodian from-paper", "alice", "bob")...)
	types()
	o.choosesPassphrase()
	o.ends(0, "has your share")
	o.runs(b.Args("custodian accept", "alice", "bob")...).opens().ends(0, "now finds the cluster")
	o.runs(b.Args("ceremony drill")...).opens().ends(0, "proved possession")
}

// TestARehearsal: who signs for a stranger's card hears of it, and nothing is left behind.
func TestARehearsal(t *testing.T) {
	t.Parallel()
	o := newSitter(t).runs(manualtest.Says(t, "new-custodian.md", "rehearse")...)
	turn := func() *sitter {
		o.sees("Press Enter to run that: ")
		_, err := o.keys.WriteString("\r")
		o.must(err)
		return o
	}
	turn().introduces("Nora Nervous", "Bob Example")
	turn().opens().answers(yesOrNo, "yes")
	turn().opens().answers(yesOrNo, "no")
	turn().opens().answers(yesOrNo, "yes")
	turn().opens()
	turn().opens().answers(yesOrNo, "yes")
	o.ends(0, "What went well", "You unsealed the cluster", "You replaced a custodian", "What to remember", "You signed although Carol", "at try 2")
	if left, err := filepath.Glob(filepath.Join(o.dir, "conclave-*")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	o.runs("rehearse", "--batch").ends(0, "What went well", "You did not sign while")
}

package e2e_test

import (
	"debug/elf"
	"debug/gosym"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// Machine code for amd64, to replace the beginning of a function.
var (
	writesToNil   = []byte{0x31, 0xc9, 0x89, 0x09} // xor ecx, ecx; mov [rcx], ecx
	returnsAtOnce = []byte{0xc3}
)

// patched returns a copy of a program in which a function begins with other code. That takes far less time than another build.
func patched(t *testing.T, original, function string, code []byte) string {
	t.Helper()
	f, err := elf.Open(original)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	lines, err := f.Section(".gopclntab").Data()
	if err != nil {
		t.Fatal(err)
	}
	text := f.Section(".text")
	start := text.Addr
	symbols, _ := f.Symbols() // an external linker may put C code first
	if i := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == "runtime.text" }); i >= 0 {
		start = symbols[i].Value
	}
	table, err := gosym.NewTable(nil, gosym.NewLineTable(lines, start))
	if err != nil {
		t.Fatal(err)
	}
	found := table.LookupFunc("github.com/conclave-vault/conclave/" + function)
	if found == nil {
		t.Fatalf("%s has no function %s", original, function)
	}
	image := read(t, original)
	copy(image[found.Entry-text.Addr+text.Offset:], code)
	// Another process writes the program, because a child of a parallel test could inherit the open file and make it busy.
	path := filepath.Join(t.TempDir(), "conclave")
	if out, err := exec.Command("install", file(t, image), path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return path
}

// restartWith restarts all nodes with a program, and unseals them.
func (c *ownCluster) restartWith(t *testing.T, build string) {
	t.Helper()
	for _, n := range c.nodes {
		c.stop(t, n)
		n.program = build
		c.start(t, n)
		c.back(t)
	}
	c.unseal(t, "alice", "bob")
	c.signsEverywhere(t)
}

// TestACommandThatPanics is first caught by the preview. Without the preview it stops the cluster, which the runbook recovers.
func TestACommandThatPanics(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("the planted fault is machine code for amd64")
	}
	t.Parallel()
	c := own(t, "ceremony")
	c.asOnThePages(t)
	update := []string{"key", "update", "shop", "--label", "team=other"}
	faulty := patched(t, program, "fsm.UpdateKey.apply", writesToNil)
	faulty = patched(t, faulty, "fsm.CreateToken.apply", writesToNil) // its preview also keeps refusals out of the log
	c.restartWith(t, faulty)
	for _, n := range c.nodes {
		c.admin.at(n.api).refuses(t, 1, "key.update was not executed", update...)
		c.admin.at(n.api).refuses(t, 1, "token.create was not executed", "token", "create", "--name", "till", "--out", n.id+".token")
	}
	c.signsEverywhere(t)

	c.restartWith(t, patched(t, faulty, "fsm.(*State).Rehearse", returnsAtOnce))
	c.admin.run(t, append(update, "--timeout", "15s")...)
	var survivor *member
	var index string
	advice := regexp.MustCompile(`--stop-before (\d+)`)
	eventually(t, time.Minute, "a server's error names the entry", func() error {
		for _, n := range c.nodes {
			if m := advice.FindStringSubmatch(c.servers[n.id].Output()); m != nil && !c.servers[n.id].Running() {
				survivor, index = n, m[1]
				return nil
			}
		}
		return errors.New("none does")
	})
	var others []string
	for _, n := range c.nodes {
		if c.servers[n.id].Kill(); n != survivor {
			others = append(others, n.id)
		}
	}
	operator := c.admin
	operator.program = faulty
	ask := []string{"recover", "--config", survivor.config(), "--reason", "a bug", "--out", "request.txt"}
	operator.refuses(t, 1, "--stop-before "+index, ask...)
	operator.refuses(t, 2, "at least 1", append(ask, "--stop-before", "0")...)
	operator.refuses(t, 2, "must be held", append(ask, "--stop-before", index, "--complete")...)
	operator.ok(t, append(ask, "--stop-before", index)...)

	g := c.guided(t, manualtest.Open(t, "recovery.md#entry-panics"),
		"4711", index, "n1,n2", strings.Join(others, ","), "/etc/conclave/node.yaml", survivor.config())
	g.lost = others // any node may have met the entry first
	g.command = g.by("operator", g.line("conclave recover"))
	g.begins()
	if log := string(read(t, filepath.Join(g.dir, "recovery.log"))); !strings.Contains(log, "entry "+index+": key.update shop") {
		t.Errorf("the dropped entry is not listed:\n%s", log)
	}
	g.rebuilds(survivor, others...)
	g.signs(7)
	c.healthy(t)
}

// rolledBack returns a cluster in which one reverted disk has undone the suspension of the key shop, which only m3 has. It follows the
// runbook until the operator has found that suspension.
func rolledBack(t *testing.T) *ownCluster {
	t.Helper()
	c := own(t, "ceremony")
	c.asOnThePages(t)
	lagging, reverted, intact := c.nodes[0], c.nodes[1], c.nodes[2]
	c.equalDigests(t)
	c.stop(t, lagging)
	c.stop(t, reverted)
	image := filepath.Join(t.TempDir(), "image")
	if out, err := exec.Command("cp", "-a", reverted.data(), image).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.start(t, reverted)
	c.admin.at(intact.api).ok(t, "key", "suspend", "shop", "--reason", "stolen", "--timeout", "1m")
	c.servers[intact.id].Kill()
	c.dies(t, reverted)
	if err := os.Rename(image, reverted.data()); err != nil {
		t.Fatal(err)
	}
	c.start(t, lagging)
	c.start(t, reverted)
	c.admin = c.admin.at(lagging.api)
	message := file(t, []byte("a message"))
	eventually(t, 2*time.Minute, "the suspended key signs", func() error {
		for _, who := range []string{"alice", "bob"} {
			c.admin.run(t, "unseal", "--identity", c.custodian(who))
		}
		if o := c.admin.run(t, "sign", "shop", "--in", message); o.code != 0 {
			return errors.New(o.errors)
		}
		return nil
	})
	c.start(t, intact)
	eventually(t, 2*time.Minute, "a critical alert names the runbook", func() error {
		if o := c.admin.run(t, "alerts", "--critical"); !strings.Contains(o.out, "history-differs") {
			return errors.New(o.out + o.errors)
		}
		return nil
	})
	c.stop(t, intact)
	book := manualtest.Excerpt(t, "recovery.md#history-differs", "", "key suspend")
	c.admin.ok(t, book.Args("log-key", "/etc/conclave/node.yaml", intact.config())...)
	kept, serving := c.admin.ok(t, book.Args("log list", "/var/lib/conclave", intact.data())...), c.admin.ok(t, book.Args("log list")...)
	if !strings.Contains(kept.out, "key.suspend") || strings.Contains(serving.out, "key.suspend") {
		t.Fatalf("the stopped node has:\n%s\nThe cluster has:\n%s", kept.out, serving.out)
	}
	return c
}

func (c *ownCluster) rollbackIsRepaired(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes {
		c.admin.at(n.api).refuses(t, 8, "suspended", "sign", "shop", "--in", file(t, []byte(n.id)))
	}
	eventually(t, time.Minute, "no alert is critical", func() error {
		if o := c.admin.run(t, "alerts", "--critical"); o.code != 0 {
			return errors.New(o.out + o.errors)
		}
		return nil
	})
	c.healthy(t)
}

func TestARollbackIsRepairedInPlace(t *testing.T) {
	t.Parallel()
	c := rolledBack(t)
	c.admin.ok(t, manualtest.Excerpt(t, "recovery.md#history-differs", "key suspend", "").Args("key suspend", "payments/eu", "shop")...)
	c.newMachine(t, c.nodes[2])
	c.rollbackIsRepaired(t)
}

func TestARollbackIsUndoneByARecovery(t *testing.T) {
	t.Parallel()
	c := rolledBack(t)
	intact := c.nodes[2]
	g := c.guided(t, manualtest.Open(t, "recovery.md#quorum-lost"), "/etc/conclave/node.yaml", intact.config())
	c.comparison(t, g.book, intact) // not run: the other runbook has chosen the node
	g.line("sudo systemctl stop")
	g.command = append(g.by("operator", g.line("conclave recover")), "--lose-later-keys")
	c.admin.refuses(t, 1, "stop all other servers", g.command...)
	c.stop(t, c.nodes[0])
	c.stop(t, c.nodes[1])
	g.begins()
	g.rebuilds(intact, "m1", "m2")
	g.signs(7)
	c.rollbackIsRepaired(t)
}

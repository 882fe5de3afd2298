package rig

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// isolatedVariable marks the process that Isolated has started.
const isolatedVariable = "CONCLAVE_TEST_ISOLATED"

// Isolated runs the calling test again in a network namespace that has only loopback, for clients that call other hosts by default.
// It returns true in that process, and false in the first one, whose test must then return. tools are those that the test installs:
// their modules are fetched beforehand.
func Isolated(t *testing.T, tools ...string) bool {
	t.Helper()
	if os.Getenv(isolatedVariable) != "" {
		if all, err := net.Interfaces(); err != nil || len(all) != 1 || all[0].Flags&net.FlagLoopback == 0 {
			t.Fatalf("the namespace must have only loopback: %v, %v", all, err)
		}
		if _, err := (harness.Shell{}).Output(t.Context(), "ip", "link", "set", "lo", "up"); err != nil {
			t.Fatalf("starting loopback: %v", err)
		}
		return true
	}
	program, err := harness.Program(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range tools {
		Tool(t, name)
	}
	again := harness.Shell{}.With(isolatedVariable+"=1", harness.ProgramVariable+"="+program).
		Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=20m")
	again.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	p, err := harness.Start(again)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	if code, err := p.Wait(21 * time.Minute); err != nil || code != 0 || !strings.Contains(p.Stdout(), "--- PASS: "+t.Name()+" ") {
		t.Fatalf("in its network namespace: exit %d, %v\n%s", code, err, p.Output())
	}
	return false
}

// Settings is the path of the node's settings file.
func (n Node) Settings() string { return filepath.Join(n.dir, "node.yaml") }

// Configure adds settings to those of each node, and restarts the nodes one by one.
func (c *Cluster) Configure(t testing.TB, settings func(Node) string, nodes ...Node) {
	t.Helper()
	for _, n := range nodes {
		before, err := os.ReadFile(n.Settings())
		if err == nil {
			err = os.WriteFile(n.Settings(), append(before, settings(n)...), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		c.Restart(t, n)
	}
}

// Restart stops a node while all nodes serve, and waits until all serve again.
func (c *Cluster) Restart(t testing.TB, n Node) {
	t.Helper()
	c.Leader(t)
	pidFile := filepath.Join(n.dir, "pid")
	pid, _ := os.ReadFile(pidFile) // Signal fails without it
	n.Signal(t, syscall.SIGTERM)
	Eventually(t, n.ID+" to restart", func() error {
		if now, err := os.ReadFile(pidFile); err != nil || string(now) == string(pid) {
			return fmt.Errorf("its process is %s: %v", now, err)
		}
		return nil
	})
	c.Leader(t)
}

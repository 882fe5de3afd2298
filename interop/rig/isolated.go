package rig

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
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
		if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
			t.Fatalf("starting loopback: %v\n%s", err, out)
		}
		return true
	}
	fetch := exec.Command("go", "list", "-deps", "./cmd/conclave")
	fetch.Dir = Root()
	if out, err := fetch.CombinedOutput(); err != nil {
		t.Fatalf("fetching modules: %v\n%s", err, out)
	}
	for _, name := range tools {
		Tool(t, name)
	}
	again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=20m")
	again.Env = append(os.Environ(), isolatedVariable+"=1")
	again.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	if out, err := again.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Fatalf("in its network namespace: %v\n%s", err, out)
	}
	return false
}

// Configure adds settings to those of each node, and restarts the nodes one by one.
func (c *Cluster) Configure(t testing.TB, settings func(Node) string, nodes ...Node) {
	t.Helper()
	for _, n := range nodes {
		c.Leader(t)
		path, pidFile := filepath.Join(n.dir, "node.yaml"), filepath.Join(n.dir, "pid")
		before, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, append(before, settings(n)...), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		pid, _ := os.ReadFile(pidFile) // Signal fails without it
		n.Signal(t, syscall.SIGTERM)
		Eventually(t, n.ID+" to restart", func() error {
			if now, err := os.ReadFile(pidFile); err != nil || string(now) == string(pid) {
				return fmt.Errorf("its process is %s: %v", now, err)
			}
			return nil
		})
	}
	c.Leader(t)
}

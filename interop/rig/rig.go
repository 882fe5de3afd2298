// Package rig runs a cluster of three real nodes for the tests of foreign clients, and gives them a shell to run programs in.
//
// Every process ends with its test. Nobody sleeps: tests poll with a deadline. A program that is missing fails the test.
package rig

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// patience bounds every wait. It is long, because compilers may share the machine.
const patience = 2 * time.Minute

// Root is the top of the checkout.
func Root() string { return root }

var root = func() string {
	dir, err := harness.Root()
	if err != nil {
		panic(err)
	}
	return dir
}()

// building is held while a tool is built: tests that run side by side would each compile all of it.
var building sync.Mutex

// Tool builds the program that tools/NAME/go.mod pins, and returns its path. Go caches it: only the first time takes minutes.
func Tool(t testing.TB, name string) string {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	dir := filepath.Join(Root(), "interop", "tools", name)
	mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(Root(), ".cache", "interop", name)
	_, tool, _ := strings.Cut(string(mod), "\ntool ")
	tool, _, _ = strings.Cut(tool, "\n")
	if _, err := (harness.Shell{Dir: dir, Limit: time.Hour}).Output(t.Context(), "go", "build", "-o", program, tool); err != nil {
		t.Fatalf("building %s: %v", name, err)
	}
	return program
}

// Eventually polls until try returns nil.
func Eventually(t testing.TB, what string, try func() error) {
	t.Helper()
	harness.Eventually(t, patience, "waiting for "+what, try)
}

// Cluster is one of `conclave dev`. Its shell is an administrator's.
type Cluster struct {
	*Shell
	Nodes  []Node
	CACert string // the file by which clients verify nodes
	Stop   func() // ends all nodes, and waits

	clock *harness.Clock // nil unless StartWithClock made the cluster
}

// Node is one of a cluster's nodes.
type Node struct {
	ID, API string // API is host:port
	KMIP    string // host:port
	dir     string
}

// Start starts a cluster of the program under test; args go to `conclave dev`.
func Start(t testing.TB, args ...string) *Cluster {
	t.Helper()
	program, err := harness.Program(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return start(t, program, filepath.Join(t.TempDir(), "dev"), args)
}

func start(t testing.TB, program, dir string, args []string) *Cluster {
	t.Helper()
	c := &Cluster{Shell: NewShell(t), CACert: filepath.Join(dir, "dev-secrets", "ca.crt")}
	dev := c.Background(t, "exec "+program+" dev --dir "+dir+" "+strings.Join(args, " "))
	c.Stop = dev.Stop
	Eventually(t, "the cluster", func() error {
		if !strings.Contains(dev.Output(), "conclave dev: ready") {
			return fmt.Errorf("it says: %s", dev.Output())
		}
		return nil
	})
	c.Run(t, ". "+filepath.Join(dir, "env.sh"))
	if err := json.Unmarshal([]byte(c.Run(t, "cat "+filepath.Join(dir, "ports.json"))), &c.Nodes); err != nil {
		t.Fatal(err)
	}
	for i, n := range c.Nodes {
		c.Nodes[i].dir = filepath.Join(dir, n.ID)
	}
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			if log, err := os.ReadFile(filepath.Join(n.dir, "server.log")); err == nil && t.Failed() {
				t.Logf("the end of the log of %s:\n%s", n.ID, log[max(0, len(log)-1500):])
			}
		}
	})
	return c
}

type status struct {
	Leader string
	Nodes  []struct{ Sealed, Lease bool }
}

func (c *Cluster) status() (s status, err error) {
	out, err := c.Try("conclave status -o json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &s)
	}
	return s, err
}

// Leader waits until all nodes serve, and returns the one that leads.
func (c *Cluster) Leader(t testing.TB) (leader Node) {
	t.Helper()
	Eventually(t, "all nodes to serve", func() error {
		s, err := c.status()
		if err != nil {
			return err
		}
		for _, n := range s.Nodes {
			if n.Sealed || !n.Lease {
				return fmt.Errorf("%+v", s)
			}
		}
		for _, leader = range c.Nodes {
			if leader.ID == s.Leader {
				return nil
			}
		}
		return fmt.Errorf("the leader is %q", s.Leader)
	})
	return leader
}

// Signal sends a signal to the node's process. One that was killed is started again after five seconds; one that was stopped goes on when the test ends.
func (n Node) Signal(t testing.TB, s syscall.Signal) {
	t.Helper()
	pid, err := harness.ReadPid(n.dir)
	if err == nil {
		err = harness.Send(pid, n.dir, s)
	}
	if err != nil {
		t.Fatalf("%s: %v", n.ID, err)
	}
	if s == syscall.SIGSTOP {
		t.Cleanup(func() { _ = harness.Send(pid, n.dir, syscall.SIGCONT) })
	}
}

// Failover runs use before the leader is killed, right after, and when that node is back.
func (c *Cluster) Failover(t testing.TB, use func()) {
	t.Helper()
	leader := c.Leader(t)
	use()
	leader.Signal(t, syscall.SIGKILL)
	use()
	c.Leader(t)
	use()
}

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// scalePatience bounds one wait or command of BenchmarkScale.
const scalePatience = 15 * time.Minute

// largeCluster is formed by `conclave dev`, but its nodes are the benchmark's own processes: dev would restart and unseal them.
type largeCluster struct {
	cluster
	servers map[*member]*harness.Process

	mu        sync.Mutex
	processes []*harness.Process // all nodes and long commands, whose memory is measured
}

// openLarge starts and unseals the cluster in dir, which it forms first if there is none.
func openLarge(b *testing.B, dir string) *largeCluster {
	dir, err := filepath.Abs(filepath.Join(dir, "cluster"))
	if err != nil {
		b.Fatal(err)
	}
	d := &devCluster{cluster: cluster{dir: dir, secrets: filepath.Join(dir, "dev-secrets")}}
	if err = d.look(); errors.Is(err, os.ErrNotExist) {
		if d, err = openDev(dir); err == nil {
			d.end(b)
		}
	}
	if err != nil {
		b.Fatal(err)
	}
	c := &largeCluster{cluster: d.cluster, servers: map[*member]*harness.Process{}}
	b.Cleanup(func() {
		for n := range c.servers {
			c.stop(b, n)
		}
	})
	for _, n := range c.nodes {
		c.start(b, n)
	}
	for _, n := range c.nodes {
		c.awaitState(b, n)
	}
	c.command(b, c.admin, c.withCustodians("unseal")...)
	api := c.sdk(b, c.admin, c.addresses()...)
	if _, err = api.GetKey(b.Context(), &vaultpb.GetKeyRequest{Name: probeKey}); kind.Of(err) == kind.NotFound {
		_, err = api.CreateKey(b.Context(), &vaultpb.CreateKeyRequest{Name: probeKey, Algorithm: "ed25519"})
	}
	if err != nil {
		b.Fatal(err)
	}
	return c
}

// newMachine writes the settings of another node, which joins if it has a token file. Its data is deleted after the step.
func (c *largeCluster) newMachine(b *testing.B, tokenFile string) *member {
	addrs, id := free(b, 3), uniqueName("node")
	n := &member{id: id, api: addrs[0], dir: filepath.Join(c.dir, id)}
	doc := nodeConfig{Node: id, DataDir: "data", API: bind{n.api}, Cluster: bind{addrs[1]}, Gossip: bind{addrs[2]}}
	doc.HSM.PIN.File, doc.Join.TokenFile = c.secret(b, id+".pin", "the pin of "+id), tokenFile
	doc.write(b, n)
	b.Cleanup(func() {
		c.stop(b, n)
		if err := os.RemoveAll(n.data()); err != nil {
			b.Error(err)
		}
	})
	return n
}

func (c *largeCluster) start(b *testing.B, n *member) {
	p, err := harness.StartLogged(harness.Shell{}.Command(program, "server", "--config", n.config()), filepath.Join(n.dir, "server.log"))
	if err != nil {
		b.Fatal(err)
	}
	c.servers[n] = p
	c.track(p)
}

func (c *largeCluster) stop(b *testing.B, n *member) {
	p, started := c.servers[n]
	if !started {
		return
	}
	delete(c.servers, n)
	if code, err := p.Stop(stopTime); err != nil || code != 0 {
		b.Errorf("%s after SIGTERM: exit %d, %v\n%s", n.id, code, err, harness.Tail(p.Output()))
	}
}

func (c *largeCluster) track(p *harness.Process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.processes = append(c.processes, p)
}

// command runs a command that must succeed, and may take long or need much memory. It returns the standard error.
func (c *largeCluster) command(b *testing.B, who caller, args ...string) string {
	b.Helper()
	p, err := harness.Start(who.shell().Command(program, args...))
	if err != nil {
		b.Fatal(err)
	}
	defer p.Kill()
	c.track(p)
	if code, err := p.Wait(scalePatience); err != nil || code != 0 {
		b.Fatalf("%s: exit %d, %v\n%s", p, code, err, harness.Tail(p.Output()))
	}
	return p.Stderr()
}

func (c *largeCluster) withCustodians(args ...string) []string {
	for _, name := range custodians {
		args = append(args, c.as(name)...)
	}
	return args
}

// identity is the caller whose certificate has this name.
func (c *largeCluster) identity(name string) caller {
	stem := filepath.Join(c.secrets, name)
	return c.admin.with("CONCLAVE_CERT", stem+".crt").with("CONCLAVE_KEY", stem+".key")
}

// await polls until try succeeds. It gives up at once if the node has exited.
func (c *largeCluster) await(b *testing.B, n *member, what string, try func() error) {
	b.Helper()
	eventually(b, scalePatience, n.id+" "+what, func() error {
		if p := c.servers[n]; !p.Running() {
			b.Fatalf("%s has exited:\n%s", n.id, harness.Tail(p.Output()))
		}
		return try()
	})
}

func (c *largeCluster) awaitCommand(b *testing.B, who caller, n *member, args ...string) {
	c.await(b, n, "answers", func() error {
		_, err := who.shell().Output(b.Context(), program, args...)
		return err
	})
}

// awaitState waits until a node, which may be sealed, has applied what the leader has.
func (c *largeCluster) awaitState(b *testing.B, n *member) {
	api := c.sdk(b, c.admin, c.addresses()...)
	c.await(b, n, "has caught up", func() error {
		s, err := api.Status(b.Context(), &vaultpb.StatusRequest{SkipDigests: true})
		caughtUp := func(is *vaultpb.NodeStatus) bool {
			return is.GetId() == n.id && is.GetLease() && is.GetApplied() >= s.GetIndex()
		}
		if err == nil && !slices.ContainsFunc(s.GetNodes(), caughtUp) {
			return fmt.Errorf("it has no lease, or has not applied index %d", s.GetIndex())
		}
		return err
	})
}

func (c *largeCluster) awaitSignature(b *testing.B, who caller, n *member) {
	c.await(b, n, "signs", probeOf(b, who, n))
}

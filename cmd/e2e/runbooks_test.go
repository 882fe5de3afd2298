package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// TestRunbooks plays what operators do on bad days, on one cluster: an upgrade and the way back, a datacenter that burns, a machine that is replaced.
func TestRunbooks(t *testing.T) {
	t.Parallel()
	c, old := released(t)
	c.admin.ok(t, "key", "create", "kept", "--algorithm", "ed25519")
	c.upgraded(t, old)
	c.burned(t, c.nodes[0])
	c.newMachine(t, c.nodes[2])
	c.signsEverywhere(t)
	c.healthy(t)
}

// TestAMachineIsReplacedWhileAnotherIsDown: the runbook refuses to remove a healthy node, and works for the dead one.
func TestAMachineIsReplacedWhileAnotherIsDown(t *testing.T) {
	t.Parallel()
	c := own(t, "ceremony")
	c.admin.ok(t, "key", "create", "kept", "--algorithm", "ed25519")
	healthy, dead := c.nodes[1], c.nodes[2]
	c.lose(t, dead)
	for _, remove := range [][]string{
		manualtest.Says(t, "repair.md#machine-replaced", "node remove", "n3", healthy.id),
		manualtest.Says(t, "repair.md#datacenter-lost", "node remove", "n1", healthy.id),
		manualtest.Says(t, "devices.md#pins", "node remove", "n3", healthy.id),
	} {
		c.admin.refuses(t, 1, "keep "+healthy.id+" running until "+dead.id+" is back", remove...)
	}
	c.admin.at(healthy.api).ok(t, "sign", "kept", "--in", file(t, []byte("it still serves")))

	b := manualtest.Open(t, "repair.md#machine-replaced")
	c.admin.ok(t, b.Args("node remove", "n3", dead.id)...)
	c.joinsAnew(t, dead, b)
}

func (c *ownCluster) signsEverywhere(t *testing.T) {
	t.Helper()
	c.serving(t, 30*time.Second)
	for _, n := range c.nodes {
		c.admin.at(n.api).ok(t, "sign", "kept", "--in", file(t, []byte(n.id)))
	}
}

// swap gives a command with another word in the place of one.
func swap(command []string, was, is string) []string {
	command = slices.Clone(command)
	command[slices.Index(command, was)] = is
	return command
}

// released forms a cluster with the latest release, and returns its program too.
func released(t *testing.T) (*ownCluster, string) {
	t.Helper()
	old, err := releases.Newest().Program(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c := unfounded(t, "")
	c.admin.program = old
	for i, n := range c.nodes {
		n.program = old
		c.docs[i].Backup = map[string]string{} // 1.0.0-rc.1 cannot read "backup: none"
		c.docs[i].write(t, n)
	}
	c.form(t)
	c.admin.program = ""
	return c, old
}

// install stops a node, and starts it with another program.
func (c *ownCluster) install(t *testing.T, n *member, release string) {
	t.Helper()
	eventually(t, 30*time.Second, "the others hold its restart key", func() error {
		for _, is := range c.status(t).Nodes {
			if is.ID == n.id && len(is.RestartKeepers) == len(c.nodes)-1 {
				return nil
			}
		}
		return errors.New("they do not")
	})
	eventually(t, 30*time.Second, "it can restart", func() error {
		if o := c.admin.run(t, manualtest.Says(t, "upgrade.md", "node can-restart", "n1", n.id)...); o.code != 0 {
			return errors.New(o.errors)
		}
		return nil
	})
	c.stop(t, n)
	n.program = release
	c.start(t, n)
	eventually(t, 30*time.Second, "it serves without custodians", func() error {
		if o := c.admin.run(t, manualtest.Says(t, "upgrade.md", "health", "n1.yaml", n.config())...); o.code != 0 {
			return errors.New(o.errors)
		}
		return nil
	})
}

// upgraded plays the page on upgrades: node by node, once back, and up again.
func (c *ownCluster) upgraded(t *testing.T, old string) {
	t.Helper()
	first := c.nodes[0]
	upgrade := func(n *member) {
		c.install(t, n, program)
		c.signsEverywhere(t)
	}
	upgrade(first)
	c.install(t, first, old) // it does something wrong
	c.signsEverywhere(t)
	for _, n := range c.nodes {
		upgrade(n)
	}
}

// fingerprints are of a node's keys, as people read them.
var fingerprints = regexp.MustCompile(`([0-9a-f]{4}[-\s]+){15}[0-9a-f]{4}`)

// joined waits until a new node is a member that the others reach.
func (c *ownCluster) joined(t *testing.T, n *member) {
	t.Helper()
	eventually(t, 30*time.Second, n.id+" has joined", func() error {
		for _, is := range c.status(t).Nodes {
			if is.ID == n.id && is.Role != "unreachable" {
				return nil
			}
		}
		return errors.New("it does not answer")
	})
}

// lose ends a node like fire does.
func (c *ownCluster) lose(t *testing.T, n *member) {
	t.Helper()
	_, stopped := c.servers[n.id].Stop(stopTime)
	if err := errors.Join(stopped, os.RemoveAll(n.data())); err != nil {
		t.Fatal(err)
	}
}

// burned plays the page on datacenters: the others go on, the node is taken out, and a new machine joins.
func (c *ownCluster) burned(t *testing.T, n *member) {
	t.Helper()
	c.lose(t, n)
	b := manualtest.Open(t, "repair.md#datacenter-lost")
	status := b.Args("status")
	eventually(t, 30*time.Second, "status says who is missing", func() error {
		if o := c.admin.run(t, status...); o.code != 0 || !regexp.MustCompile(n.id+` .*unreachable`).MatchString(o.out) {
			return fmt.Errorf("exit %d\n%s%s", o.code, o.out, o.errors)
		}
		return nil
	})
	c.admin.ok(t, b.Args("node remove", "n1", n.id)...)
	b = manualtest.Excerpt(t, "repair.md#machine-replaced", "node token", "")
	c.joinsAnew(t, n, b)
}

// newMachine plays the page on machines: a disk died.
func (c *ownCluster) newMachine(t *testing.T, n *member) {
	t.Helper()
	c.lose(t, n)
	b := manualtest.Open(t, "repair.md#machine-replaced")
	c.admin.ok(t, b.Args("node remove", "n3", n.id)...)
	c.joinsAnew(t, n, b)
}

func (c *ownCluster) joinsAnew(t *testing.T, n *member, b *manualtest.Page) {
	t.Helper()
	token := filepath.Join(c.secrets, n.id+".token")
	if err := os.Remove(token); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	c.admin.ok(t, b.Args("node token", "n3.token", token, "n3", n.id)...)
	doc := c.docs[slices.IndexFunc(c.docs, func(d nodeConfig) bool { return d.Node == n.id })]
	doc.Join.TokenFile = token
	doc.write(t, n)
	b.Args("server") // as start does it
	c.start(t, n)
	c.joined(t, n)
	shown := fingerprints.FindString(c.admin.ok(t, b.Args("health", "n3.yaml", n.config())...).out)
	admit, unseal := b.Args("ceremony roster --admit", "n3", n.id), b.Args("unseal")
	for _, command := range [][]string{append(admit, "--key", shown), unseal} {
		for _, name := range []string{"alice", "bob"} {
			c.admin.ok(t, swap(command, "alice.identity", c.custodian(name))...)
		}
	}
	c.back(t) // it votes, as custodians have signed for it
	c.signsEverywhere(t)
}

package upgrade_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/internal/ports"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// cluster is a directory that `conclave dev` made. Afterwards the test runs the servers itself, each with the program that it chooses.
type cluster struct {
	t        *testing.T
	dir      string
	release  releases.Release
	hsm      string
	old, new shell // the administrator, with each command line
	nodes    []*node
	api      *client.Client // fails over between all nodes
}

// node begins with what ports.json of `conclave dev` says about it.
type node struct {
	ID, API, Cluster, Gossip string
	KMIP                     string // empty before release 0.3

	config string         // as `conclave dev` wrote it
	api    *client.Client // calls this node only
	server process
}

// settings make snapshots so frequent, and the log so short, that a node which was away needs a snapshot from the leader.
const settings = "snapshot: {threshold: 16, trailing_logs: 8, interval: 1s}\n"

const custodians = "--identity dev-secrets/alice.custodian --identity dev-secrets/bob.custodian"

func newCluster(t *testing.T, release releases.Release) *cluster {
	t.Helper()
	dir := t.TempDir()
	conditions := harness.Shell{Dir: dir, Env: []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + dir,
		"CONCLAVE_CACERT=dev-secrets/ca.crt", "CONCLAVE_CERT=dev-secrets/admin.crt", "CONCLAVE_KEY=dev-secrets/admin.key",
	}}
	released, err := release.Program(t.Context())
	must(t, err)
	current, err := harness.Program(t.Context())
	must(t, err)
	return &cluster{
		t: t, dir: dir, release: release,
		old: shell{Shell: conditions, t: t, program: released, early: release.Level < 3},
		new: shell{Shell: conditions, t: t, program: current},
	}
}

// dev runs `conclave dev` until it is ready, and connects to its nodes.
func (c *cluster) dev(s shell, flags ...string) process {
	c.t.Helper()
	p := spawn(s, append([]string{"dev", "--dir", c.dir}, flags...)...)
	p.says(c.t, "conclave dev: ready")
	must(c.t, json.Unmarshal([]byte(read(c.t, c.dir, "ports.json")), &c.nodes))
	var addrs []string
	for _, n := range c.nodes {
		n.config, n.api = read(c.t, c.dir, n.ID, "node.yaml"), c.connect(n.API)
		addrs = append(addrs, n.API)
	}
	c.api = c.connect(addrs...)
	all := "CONCLAVE_ADDR=" + strings.Join(addrs, ",")
	c.old, c.new = c.old.with(all), c.new.with(all)
	return p
}

// releasedCluster forms a cluster with the released program, and leaves it serving.
func releasedCluster(t *testing.T, release releases.Release, hsm string) *cluster {
	t.Helper()
	c := newCluster(t, release)
	c.hsm = hsm
	c.dev(c.old, "--hsm", hsm).stop(t)
	for _, n := range c.nodes {
		addrs := append([]string{n.API, n.Cluster, n.Gossip}, strings.Fields(n.KMIP)...)
		if got := reserve(t, addrs); !slices.Equal(got, addrs) {
			t.Fatalf("another process took one of the ports %q", addrs)
		}
	}
	c.startAll(c.old)
	return c
}

// reserve keeps addresses for the test, and finds one for each that is empty.
func reserve(t *testing.T, addrs []string) []string {
	t.Helper()
	r, err := ports.Keep(addrs)
	must(t, err)
	t.Cleanup(func() { must(t, r.Close()) })
	return r.Addrs
}

func (c *cluster) connect(addrs ...string) *client.Client {
	c.t.Helper()
	cfg, secrets := client.Config{Addresses: addrs}, filepath.Join(c.dir, "dev-secrets")
	must(c.t, cfg.LoadFiles(filepath.Join(secrets, "ca.crt"), filepath.Join(secrets, "admin.crt"), filepath.Join(secrets, "admin.key")))
	api, err := client.New(cfg)
	must(c.t, err)
	c.t.Cleanup(func() { must(c.t, api.Close()) })
	return api
}

func (c *cluster) write(name, text string) {
	c.t.Helper()
	must(c.t, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
}

// spare configures a machine that is not a member, in NAME.yaml.
func (c *cluster) spare(name, more string) *node {
	c.t.Helper()
	addrs := reserve(c.t, make([]string, 3))
	c.write(name+".yaml", fmt.Sprintf(
		"node: %s\ndata_dir: %[1]s.data\nhsm: {pin: {file: %[1]s.pin}}\napi: {bind: %q}\ncluster: {bind: %q}\ngossip: {bind: %q}\n%s",
		name, addrs[0], addrs[1], addrs[2], more))
	return &node{ID: name, API: addrs[0], api: c.connect(addrs[0])}
}

// start runs a node with the shell's program. Raft reports an installed snapshot at the level debug.
func (c *cluster) start(n *node, s shell, more string) {
	c.t.Helper()
	config := filepath.Join(n.ID, "node.yaml")
	c.write(config, strings.Replace(n.config, "\nlog:\n", "\nlog:\n    level: debug\n", 1)+settings+more)
	n.server = spawn(s, "server", "--config", config)
}

// install replaces a node's program as the manual says. The other nodes unseal it.
func (c *cluster) install(n *node, s shell, more string) {
	c.t.Helper()
	c.restartable(n)
	n.server.stop(c.t)
	c.start(n, s, more)
	c.serving()
}

// everyNode waits until the status of every node meets a condition.
func (c *cluster) everyNode(what string, meets func(n, first *vaultpb.NodeStatus) bool) {
	c.t.Helper()
	eventually(c.t, what, func() error {
		status, err := c.api.Status(c.t.Context(), &vaultpb.StatusRequest{})
		if err != nil || len(status.GetNodes()) != len(c.nodes) || status.GetLeader() == "" {
			return errors.Join(err, fmt.Errorf("status: %v", status))
		}
		for _, n := range status.GetNodes() {
			if !meets(n, status.GetNodes()[0]) {
				return fmt.Errorf("%v\nbeside %v", n, status.GetNodes()[0])
			}
		}
		return nil
	})
}

// restartable waits until the other nodes hold this one's restart key, and the manual's check allows a restart.
func (c *cluster) restartable(n *node) {
	c.t.Helper()
	c.everyNode(n.ID+" can restart without custodians", func(is, _ *vaultpb.NodeStatus) bool {
		return is.GetId() != n.ID || len(is.GetRestartKeepers()) == len(c.nodes)-1
	})
	eventually(c.t, "can-restart allows "+n.ID, func() error {
		if r := c.new.run("node can-restart " + n.ID); r.Code != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
}

func (c *cluster) serving() {
	c.t.Helper()
	c.everyNode("every node serves", func(n, _ *vaultpb.NodeStatus) bool { return n.GetStanding() == "serving" && n.GetError() == "" })
}

func (c *cluster) stop(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		n.server.stop(c.t)
	}
}

// startAll starts a cluster whose nodes have all stopped, and has the custodians unseal it.
func (c *cluster) startAll(s shell) {
	c.t.Helper()
	for _, n := range c.nodes {
		c.start(n, s, "")
	}
	c.everyNode("every node answers", func(n, _ *vaultpb.NodeStatus) bool { return n.GetRole() != "unreachable" })
	s.ok("unseal " + custodians)
	c.serving()
}

func (c *cluster) digestsAgree() {
	c.t.Helper()
	c.everyNode("equal digests at one index", func(n, first *vaultpb.NodeStatus) bool {
		return n.GetDigest() != "" && n.GetDigest() == first.GetDigest() && n.GetDigestIndex() == first.GetDigestIndex()
	})
}

func (c *cluster) status() *vaultpb.StatusReply {
	c.t.Helper()
	status, err := c.api.Status(c.t.Context(), &vaultpb.StatusRequest{})
	must(c.t, err)
	return status
}

func (c *cluster) leads(n *node) {
	c.t.Helper()
	c.everyNode(n.ID+" leads", func(is, _ *vaultpb.NodeStatus) bool { return (is.GetRole() == "leader") == (is.GetId() == n.ID) })
}

// applied is the highest index that any node has applied.
func (c *cluster) applied() (index uint64) {
	c.t.Helper()
	for _, n := range c.status().GetNodes() {
		index = max(index, n.GetApplied())
	}
	return index
}

// snapshotAfter waits until a node has a snapshot with a higher index.
func (c *cluster) snapshotAfter(n *node, after uint64) {
	c.t.Helper()
	eventually(c.t, fmt.Sprintf("%s has a snapshot after index %d", n.ID, after), func() error {
		snapshots, err := os.ReadDir(filepath.Join(c.dir, n.ID, "data", "cluster", "snapshots"))
		for _, s := range snapshots {
			var term, index uint64
			if _, err := fmt.Sscanf(s.Name(), "%d-%d-", &term, &index); err == nil && index > after && filepath.Ext(s.Name()) == "" {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("it has %v", snapshots))
	})
}

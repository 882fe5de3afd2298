package e2e_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/internal/ports"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// ownCluster is formed by hand, command by command, as the manual tells operators and custodians.
type ownCluster struct {
	cluster
	servers map[string]*harness.Process
	// environments of servers differ in nothing.
	env  []string
	docs []nodeConfig // as first written
}

// carolsPhrase protects one of the identities after protectCarol; the others are in clear.
const carolsPhrase = "correct horse battery staple"

// custodians of an own cluster; two of them unseal it.
var custodians = []string{"alice", "bob", "carol"}

// own forms a cluster of three nodes, with a genesis, and unseals it. The named ones get SoftHSM tokens.
func own(t *testing.T, seal string, softHSMs ...int) *ownCluster {
	t.Helper()
	c := unfounded(t, seal)
	for _, i := range softHSMs {
		c.equip(t, c.nodes[i], softHSM(t))
	}
	c.form(t)
	return c
}

// form takes configured nodes to a cluster that serves.
func (c *ownCluster) form(t *testing.T) {
	t.Helper()
	c.found(t)
	c.joinRest(t)
	c.genesis(t)
	c.unseal(t, "alice", "bob")
	c.serving(t, 20*time.Second)
}

// unfounded has three configurations and nothing else.
func unfounded(t *testing.T, seal string) *ownCluster {
	t.Helper()
	c := unplanned(t)
	c.configure(t, seal)
	return c
}

func unplanned(t *testing.T) *ownCluster {
	t.Helper()
	dir := t.TempDir()
	c := &ownCluster{
		cluster: cluster{dir: dir, secrets: filepath.Join(dir, "secrets"), said: &transcript{}},
		servers: map[string]*harness.Process{}, env: []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir},
	}
	c.admin = caller{env: map[string]string{"PATH": os.Getenv("PATH"), "HOME": dir}, said: c.said}
	if err := os.Mkdir(c.secrets, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.endAll(t) })
	return c
}

// free picks ports that nobody listens on, for TCP and UDP, and nobody takes until the test ends.
func free(t testing.TB, n int) []string {
	t.Helper()
	r, err := ports.Reserve(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r.Addrs
}

// configure writes three configurations with a PIN file each.
func (c *ownCluster) configure(t *testing.T, seal string) {
	t.Helper()
	for range 3 {
		c.plan(t, seal, func(*nodeConfig) {})
	}
}

// plan writes the configuration of one more node.
func (c *ownCluster) plan(t *testing.T, seal string, change func(*nodeConfig)) *member {
	t.Helper()
	addrs, id := free(t, 3), fmt.Sprintf("m%d", len(c.nodes)+1)
	n := &member{id: id, api: addrs[0], dir: filepath.Join(c.dir, id)}
	doc := nodeConfig{Node: id, DataDir: "data", Seal: seal, API: bind{n.api}, Cluster: bind{addrs[1]}, Gossip: bind{addrs[2]}}
	doc.HSM.PIN.File = c.secret(t, id+".pin", "the pin of "+id+" "+strconv.FormatInt(time.Now().UnixNano(), 36))
	if len(c.nodes) > 0 {
		doc.Join.TokenFile = filepath.Join(c.secrets, id+".token")
	}
	change(&doc)
	doc.write(t, n)
	c.nodes, c.docs = append(c.nodes, n), append(c.docs, doc)
	return n
}

// nodeConfig is what a node's YAML holds here.
type nodeConfig struct {
	Node         string `yaml:"node"`
	Datacenter   string `yaml:"datacenter,omitempty"`
	PreferLeader bool   `yaml:"prefer_leader,omitempty"`
	Witness      bool   `yaml:"witness,omitempty"`
	DataDir      string `yaml:"data_dir"`
	Seal         string `yaml:"seal,omitempty"`
	API          bind   `yaml:"api"`
	Cluster      bind   `yaml:"cluster"`
	Gossip       bind   `yaml:"gossip,omitempty"`
	HSM          struct {
		Type   string         `yaml:"type,omitempty"`
		Soft   yaml.Node      `yaml:"soft,omitempty"`
		PKCS11 *pkcs11Section `yaml:"pkcs11,omitempty"`
		PIN    struct {
			File string `yaml:"file,omitempty"`
			FD   int    `yaml:"fd,omitempty"`
		} `yaml:"pin"`
	} `yaml:"hsm"`
	Join struct {
		TokenFile string `yaml:"token_file,omitempty"`
	} `yaml:"join,omitempty"`
	Traces map[string]string `yaml:"traces,omitempty"`
	Backup map[string]string `yaml:"backup,omitempty"`
}

type bind struct {
	Bind string `yaml:"bind"`
}

func (doc nodeConfig) write(t testing.TB, n *member) {
	t.Helper()
	if !doc.Witness && doc.HSM.Type == "" && doc.HSM.Soft.IsZero() { // the nodes of conclave dev keep the default cost
		if err := doc.HSM.Soft.Encode(map[string]map[string]int{"argon2": {"passes": 1, "memory_kib": 64, "threads": 1}}); err != nil {
			t.Fatal(err)
		}
	}
	b, err := yaml.Marshal(doc)
	if doc.Backup == nil {
		b = bytes.Replace(b, []byte("\ndata_dir:"), []byte("\nbackup: none\ndata_dir:"), 1)
	}
	if err == nil {
		err = errors.Join(os.MkdirAll(n.dir, 0o700), os.WriteFile(n.config(), b, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (m *member) config() string { return filepath.Join(m.dir, "node.yaml") }

// secret writes a file into the one folder for secrets.
func (c *cluster) secret(t testing.TB, name, content string) string {
	t.Helper()
	path := filepath.Join(c.secrets, name)
	if err := os.WriteFile(path, []byte(content+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// found founds the cluster on the first node and starts it.
func (c *ownCluster) found(t *testing.T, flags ...string) {
	t.Helper()
	o := c.admin.ok(t, append(manualtest.Says(t, "first-cluster.md#manual-setup", "init", "n1.yaml", c.nodes[0].config(), "admin/", c.secrets),
		flags...)...)
	for line := range strings.Lines(o.out) {
		m := exportLine.FindStringSubmatch(strings.TrimSpace(line))
		if m == nil {
			t.Fatalf("init says %q", line)
		}
		c.admin = c.admin.with(m[1], m[2])
	}
	c.start(t, c.nodes[0])
	eventually(t, 20*time.Second, "the first node answers", func() error { return c.answers(t, 1) })
}

// answers looks whether so many nodes vote.
func (c *ownCluster) answers(t *testing.T, voters int) error {
	o := c.admin.run(t, "node", "list", "-o", "json", "--timeout", "5s")
	if o.code != 0 {
		return errors.New(o.errors)
	}
	if n := strings.Count(o.out, `"voter":true`); n != voters {
		return fmt.Errorf("%d nodes vote", n)
	}
	return nil
}

func (c *ownCluster) joinRest(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes[1:] {
		path := filepath.Join(c.secrets, n.id+".token")
		c.admin.ok(t, manualtest.Says(t, "first-cluster.md#manual-setup", "node token", "n2.token", path, "n2", n.id)...)
		mode(t, path, 0o600)
		c.start(t, n)
	}
	eventually(t, 30*time.Second, "all nodes vote", func() error { return c.answers(t, len(c.nodes)) })
	c.admin = c.admin.at(c.addresses()...)
}

func (c *cluster) custodian(name string) string { return filepath.Join(c.secrets, name+".custodian") }

// protectCarol makes the genesis give Carol's identity a passphrase. Few tests do, because every use of it takes over a second of CPU.
func (c *cluster) protectCarol(t *testing.T) {
	t.Helper()
	c.secret(t, "carol.pass", carolsPhrase)
}

// as are the flags with which a custodian opens the own identity.
func (c *cluster) as(name string) []string {
	args := []string{"--identity", c.custodian(name)}
	if _, err := os.Stat(filepath.Join(c.secrets, name+".pass")); err == nil {
		args = append(args, "--passphrase-file", filepath.Join(c.secrets, name+".pass"))
	}
	return args
}

// declares are the flags with which a custodian says who he is.
func declares(name string) []string {
	return []string{"--person", name + " Example", "--organisation", "Example Ltd", "--superior", "nobody"}
}

func move(t *testing.T, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}

// genesis opens the ceremony, and runs each custodian's part as a process of its own, side by side, each with another node.
func (c *ownCluster) genesis(t *testing.T) {
	t.Helper()
	desk := c.admin
	desk.dir = t.TempDir()
	desk.ok(t, manualtest.Says(t, "first-cluster.md#manual-setup", "ceremony invite")...)
	for _, name := range custodians {
		passphrase := c.as(name)[2:]
		if len(passphrase) == 0 && desk.program == "" { // a released program lacks the flag
			passphrase = []string{"--no-passphrase"}
		}
		desk.ok(t, slices.Concat(manualtest.Says(t, "first-cluster.md#manual-setup", "custodian accept", "alice", name), declares(name),
			passphrase)...)
		move(t, filepath.Join(desk.dir, name+".identity"), c.custodian(name))
		mode(t, c.custodian(name), 0o600)
	}
	desk.ok(t, manualtest.Says(t, "first-cluster.md#manual-setup", "ceremony generate --threshold")...)
	roster := c.admin.field(t, "roster_sha256", "ceremony", "status") // as they would read it to each other
	outcomes := make([]outcome, len(custodians))
	var parts sync.WaitGroup
	for i, name := range custodians {
		parts.Go(func() {
			args := manualtest.Says(t, "first-cluster.md#manual-setup", "ceremony generate --identity", "alice.identity", c.custodian(name))
			args = append(args, "--roster", roster)
			outcomes[i] = c.admin.at(c.nodes[i%len(c.nodes)].api).run(t, append(args, c.as(name)[2:]...)...)
		})
	}
	parts.Wait()
	for i, o := range outcomes {
		if o.code != 0 {
			t.Fatalf("%s's part of the genesis: exit %d\n%s%s", custodians[i], o.code, o.out, o.errors)
		}
	}
}

// unseal gives shares, each custodian through another node.
func (c *ownCluster) unseal(t *testing.T, names ...string) {
	t.Helper()
	for i, name := range names {
		entry := c.nodes[(i+1)%len(c.nodes)]
		args := manualtest.Says(t, "unseal.md", "unseal", "alice.identity", c.custodian(name))
		c.admin.at(entry.api).ok(t, append(args, c.as(name)[2:]...)...)
	}
}

// start starts a node's server; its log and pid lie in its folder.
func (c *ownCluster) start(t *testing.T, n *member) {
	t.Helper()
	args := manualtest.Says(t, "first-cluster.md#manual-setup", "server --config n2.yaml", "n2.yaml", n.config())
	if slices.Index(c.nodes, n) == 0 {
		args = manualtest.Says(t, "first-cluster.md#manual-setup", "server --config n1.yaml", "n1.yaml", n.config())
	}
	cmd := harness.Shell{Env: c.env}.Command(cmp.Or(n.program, program), args...)
	s, err := harness.StartLogged(cmd, filepath.Join(n.dir, "server.log"))
	if err != nil {
		t.Fatal(err)
	}
	c.servers[n.id] = s
	if err := os.WriteFile(filepath.Join(n.dir, "pid"), []byte(strconv.Itoa(s.Pid())), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (c *ownCluster) stop(t *testing.T, n *member) {
	t.Helper()
	if code, err := c.servers[n.id].Stop(stopTime); err != nil || code != 0 {
		t.Errorf("%s after SIGTERM: exit %d, %v", n.id, code, err)
	}
}

// restart stops all nodes and starts them again.
func (c *ownCluster) restart(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes {
		c.stop(t, n)
	}
	for _, n := range c.nodes {
		c.start(t, n)
	}
	c.back(t)
}

// back waits until every node answers: a share that a custodian gives before reaches only those that do, and a node with a device takes a
// second or two to test it.
func (c *ownCluster) back(t *testing.T) {
	t.Helper()
	eventually(t, 30*time.Second, "all nodes are back", func() error {
		if err := c.answers(t, len(c.nodes)); err != nil {
			return err
		}
		for _, n := range c.status(t).Nodes {
			if n.Role == "unreachable" {
				return errors.New(n.ID + " does not answer")
			}
		}
		return nil
	})
}

func (c *ownCluster) endAll(t *testing.T) {
	for _, n := range c.nodes {
		s := c.servers[n.id]
		if s == nil {
			continue
		}
		if t.Failed() {
			b, _ := os.ReadFile(filepath.Join(n.dir, "server.log"))
			t.Logf("%s: the end of its log:\n%s", n.id, b[max(0, len(b)-1500):])
		}
		if _, err := s.Stop(stopTime); err != nil {
			t.Error(err)
		}
	}
}

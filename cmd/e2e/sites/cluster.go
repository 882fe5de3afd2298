package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// cluster is the nodes of a layout. It is set up with the program's own commands, over links that already have their delays.
type cluster struct {
	layout                 layout
	net                    *network
	binary, root, settings string

	equipment
	dir     string             // in root
	servers []*harness.Process // by node
	tls     *tls.Config        // the administrator's
	leader  int                // its site, when settle last returned
	serial  atomic.Uint64      // for names and nonces
}

const (
	// formTime bounds each wait for the cluster.
	formTime = 2 * time.Minute
	// quietTime comes before each row, so that what the previous one began does not count.
	quietTime = 2 * time.Second
	// measuringTime lets a new cluster measure its round trips and choose its lease.
	measuringTime = 10 * time.Second

	walletRules = `period: 24h
chains:
  - chain_id: 1
    fees: {per_transaction: "1", per_period: "10000"}
    limits: [{asset: ETH, to: any, per_period: "10000"}]
`
)

func nodeName(node int) string { return fmt.Sprint("n", node+1) }

func apiAddress(node int) string { return address(node).String() + ":7443" }

func (c *cluster) shell() harness.Shell {
	return harness.Shell{Dir: c.dir, Env: []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "SOFTHSM2_CONF=softhsm2.conf"}}
}

// inside returns the arguments with which nsenter runs the program in a node's namespace.
func (c *cluster) inside(node int, args ...string) []string {
	enter := []string{"--net=" + c.net.hosts[node].path()}
	if c.names {
		enter = append(enter, "unshare", "--mount", "sh", "-c", ownNames)
	}
	return slices.Concat(enter, []string{c.binary}, args)
}

// run calls the first node as the administrator. No argument contains a space.
func (c *cluster) run(ctx context.Context, command string) (string, error) {
	shell := c.shell().With("CONCLAVE_ADDR="+apiAddress(0), "CONCLAVE_CACERT=admin/ca.crt", "CONCLAVE_CERT=admin/admin.crt",
		"CONCLAVE_KEY=admin/admin.key")
	return shell.Output(ctx, "nsenter", c.inside(0, strings.Fields(command)...)...)
}

// insist repeats a command until it succeeds.
func (c *cluster) insist(ctx context.Context, command string) error {
	return harness.Poll(ctx, formTime, command, func(ctx context.Context) error {
		_, err := c.run(ctx, command)
		return err
	})
}

// form replaces the nodes, if there are any, with a new cluster.
func (c *cluster) form(ctx context.Context, e equipment) (err error) {
	log.Print("setting up the cluster")
	c.kill()
	c.net.heal()
	c.equipment, c.servers = e, make([]*harness.Process, c.layout.nodes)
	if c.dir, err = os.MkdirTemp(c.root, ""); err != nil {
		return err
	}
	if err := c.equip(ctx); err != nil {
		return err
	}
	if err := c.start(ctx, 0, nil, "init", "--out", "admin"); err != nil {
		return err
	}
	if err := c.join(ctx, 1, c.layout.sites()); err != nil { // first, so that each site gets one vote
		return err
	}
	if err := c.join(ctx, c.layout.sites(), c.layout.nodes); err != nil {
		return err
	}
	measured := time.Now().Add(measuringTime)
	for _, step := range []func(context.Context) error{c.unseal, c.furnish, c.loadCredentials} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	pause(ctx, time.Until(measured))
	return c.await(ctx, "the first node leads", func(s status) bool { return s.Leader == nodeName(0) })
}

// start prepares a node with the command init or join, and starts its server.
func (c *cluster) start(ctx context.Context, node int, token []byte, command ...string) error {
	name, shell := nodeName(node), c.shell()
	file, settings := filepath.Join(c.dir, name, "node.yaml"), fmt.Sprintf("\n%s\nprefer_leader: %t\n", c.settings, node == 0)
	if err := os.Mkdir(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	shell.Stdin = token
	site := fmt.Sprint("site", c.layout.siteOf(node)+1)
	command = append(command, "--config", file, "--node", name, "--api", address(node).String(), "--datacenter", site)
	command = append(command, c.equipmentFlags(node)...)
	if _, err := shell.Output(ctx, "nsenter", c.inside(node, command...)...); err != nil {
		return err
	}
	written, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, append(written, settings...), 0o600)
	}
	if err != nil {
		return err
	}
	return c.serve(node)
}

func (c *cluster) serve(node int) (err error) {
	name := nodeName(node)
	server := c.shell().Command("nsenter", c.inside(node, "server", "--config", filepath.Join(c.dir, name, "node.yaml"))...)
	c.servers[node], err = harness.StartLogged(server, filepath.Join(c.dir, name+".log"))
	return err
}

// join adds the nodes from first to before end.
func (c *cluster) join(ctx context.Context, first, end int) error {
	var joining errgroup.Group
	for node := first; node < end; node++ {
		joining.Go(func() error {
			name := nodeName(node)
			if err := c.insist(ctx, "node token "+name+" --out "+name+".token"); err != nil {
				return err
			}
			token, err := os.ReadFile(filepath.Join(c.dir, name+".token"))
			if err != nil {
				return err
			}
			return c.start(ctx, node, token, "join")
		})
	}
	if err := joining.Wait(); err != nil {
		return err
	}
	return c.await(ctx, "the nodes have joined", func(s status) bool {
		voters := s.count(func(n nodeStatus) bool { return n.Voter })
		return voters == c.layout.sites() && s.count(func(n nodeStatus) bool { return n.Lease }) == end
	})
}

// unseal has three custodians generate the master key, and two of them give their shares.
func (c *cluster) unseal(ctx context.Context) error {
	custodians, genesis := []string{"alice", "bob", "carol"}, "ceremony generate --threshold 2 --field roster_sha256"
	for _, name := range custodians {
		if _, err := c.run(ctx, "custodian new --no-passphrase --name "+name+" --out "+name); err != nil {
			return err
		}
		genesis += " --custodian " + name + ".pub"
	}
	roster, err := c.run(ctx, genesis)
	if err != nil {
		return err
	}
	var ceremony errgroup.Group
	for _, name := range custodians {
		ceremony.Go(func() error {
			_, err := c.run(ctx, "ceremony generate --identity "+name+" --roster "+roster)
			return err
		})
	}
	if err := ceremony.Wait(); err != nil {
		return err
	}
	for _, name := range custodians[:2] {
		if err := c.insist(ctx, "unseal --identity "+name); err != nil {
			return err
		}
	}
	return nil
}

// furnish creates what the clients use.
func (c *cluster) furnish(ctx context.Context) error {
	if c.device { // SoftHSM cannot wrap Ed25519 keys, and the row needs only a signer
		_, err := c.run(ctx, "key create signer --algorithm ecdsa-p256")
		return err
	}
	if err := os.WriteFile(filepath.Join(c.dir, "rules.yaml"), []byte(walletRules), 0o600); err != nil {
		return err
	}
	for _, command := range []string{
		"key create signer --algorithm ed25519",
		"wallet create wallet --chain ethereum --rules rules.yaml",
		"ca create pki --subject CN=Example",
		"ca template set pki web --usage server --max-life 90d --allow dns:*.example.com",
	} {
		if _, err := c.run(ctx, command); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) loadCredentials(context.Context) error {
	path := func(name string) string { return filepath.Join(c.dir, "admin", name) }
	pair, noPair := tls.LoadX509KeyPair(path("admin.crt"), path("admin.key"))
	roots, noRoots := os.ReadFile(path("ca.crt"))
	c.tls = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	c.tls.RootCAs.AppendCertsFromPEM(roots)
	return errors.Join(noPair, noRoots)
}

// status is a part of what `conclave status` prints.
type status struct {
	Leader string
	Nodes  []nodeStatus
	Alerts []alertStatus
}

type alertStatus struct{ Name string }

type nodeStatus struct {
	Lease, Voter bool
	Links        []linkStatus
}

type linkStatus struct {
	Silent bool
	Via    string
}

// detoured reports whether a link is still cut or relayed. A fault on such a link would not be noticed.
func (n nodeStatus) detoured() bool {
	return slices.ContainsFunc(n.Links, func(l linkStatus) bool { return l.Silent || l.Via != "" })
}

func (s status) count(is func(nodeStatus) bool) int {
	return len(slices.DeleteFunc(slices.Clone(s.Nodes), func(n nodeStatus) bool { return !is(n) }))
}

func (c *cluster) await(ctx context.Context, what string, holds func(status) bool) error {
	return harness.Poll(ctx, formTime, what, func(ctx context.Context) error {
		var s status
		text, err := c.run(ctx, "status -o json") // it also fails for a sealed cluster, and still prints the status
		if json.Unmarshal([]byte(text), &s) == nil && holds(s) {
			return nil
		}
		return errors.Join(err, fmt.Errorf("the status is %s", text))
	})
}

// settle heals the network, waits until every node signs and writes, and notes the leader's site.
func (c *cluster) settle(ctx context.Context) error {
	c.net.heal()
	var nodes errgroup.Group
	for node := range c.layout.nodes {
		nodes.Go(func() error {
			client := c.client(node, writeTimeout)
			defer client.close()
			return harness.Poll(ctx, formTime, nodeName(node)+" serves", func(ctx context.Context) error {
				return errors.Join(creation(smallKey)(client, ctx), client.sign(ctx))
			})
		})
	}
	if err := nodes.Wait(); err != nil {
		return err
	}
	pause(ctx, quietTime)
	return c.await(ctx, "there is a leader, and all links are direct", func(s status) bool {
		for node := range c.layout.nodes {
			if s.Leader == nodeName(node) {
				c.leader = c.layout.siteOf(node)
			}
		}
		return s.Leader != "" && s.count(nodeStatus.detoured) == 0
	})
}

func (c *cluster) kill() {
	for _, server := range c.servers {
		if server.Running() {
			server.Kill()
		}
	}
}

// pause waits, and reports whether ctx is still alive.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

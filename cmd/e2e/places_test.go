package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestTwoDatacenters sets up two datacenters and a witness as the manual says. The one from which the leader comes burns, and comes back; a program goes to the node that is near.
func TestTwoDatacenters(t *testing.T) {
	t.Parallel()
	c, b := unplanned(t), manualtest.Open(t, "datacenters.md")
	const seal = "persistent" // whoever comes back serves at once
	for _, place := range []string{"north", "north", "south", "south"} {
		c.plan(t, seal, func(d *nodeConfig) { d.Datacenter, d.PreferLeader = place, place == "north" })
	}
	north, south := c.nodes[:2:2], c.nodes[2:4:4]
	c.found(t)
	program := c.sdk(t, c.admin, far(t, south[0].api), south[1].api) // it looks for near nodes after half a minute at the earliest
	c.joinRest(t)
	c.genesis(t)
	c.unseal(t, "alice", "bob")
	c.says(t, "a datacenter too many", "if datacenter south is lost the cluster stops")

	w := c.plan(t, "ceremony", func(d *nodeConfig) { d.Datacenter, d.Witness = "office", true })
	c.admin.ok(t, b.Args("node token", "w1.token", filepath.Join(c.secrets, w.id+".token"), "w1", w.id)...)
	b.Args("server") // as start does it
	c.start(t, w)
	b.Args("status")
	c.says(t, "all is well", "")
	c.leads(t, north)
	c.witnesses(t, w)

	c.admin.ok(t, "key", "create", "kept", "--algorithm", "ed25519")
	c.admin.ok(t, "key", "create", "doubtful", "--algorithm", "ed25519")
	near := goesNear(t, program, south[1])

	for _, n := range north {
		n.signal(t, syscall.SIGKILL)
	}
	c.admin.at(south[0].api, south[1].api).ok(t, "key", "suspend", "doubtful", "--reason", "the north burns")
	c.admin = c.admin.at(south[0].api, south[1].api)
	c.leads(t, south) // the witness at most for a moment
	c.says(t, "the north is gone", "if datacenter south is lost the cluster stops")
	c.admin.ok(t, "sign", "kept", "--in", file(t, []byte("m")))

	for _, n := range north {
		c.start(t, n)
	}
	c.leads(t, north)
	c.says(t, "all is back", "")
	if err := <-near; err != nil {
		t.Error(err)
	}
	c.serving(t, 30*time.Second)
	if long {
		c.replacesTheDead(t, south[0])
	}
	c.healthy(t)
}

// says waits for what status says of datacenters; nothing if it is empty.
func (c *ownCluster) says(t *testing.T, when, want string) {
	t.Helper()
	eventually(t, 60*time.Second, when, func() error {
		o := c.admin.run(t, "status")
		if o.code != 0 || !strings.Contains(o.errors, want) || want == "" && strings.Contains(o.errors, "datacenter") {
			return fmt.Errorf("exit %d, %s", o.code, o.errors)
		}
		return nil
	})
}

// leads waits until one of these nodes does.
func (c *ownCluster) leads(t *testing.T, among []*member) {
	t.Helper()
	eventually(t, 60*time.Second, "the leader is where it should be", func() error {
		o := c.admin.run(t, "status", "--field", "leader")
		if leader := strings.TrimSpace(o.out); !slices.ContainsFunc(among, func(n *member) bool { return n.id == leader }) {
			return fmt.Errorf("%q leads; %s", leader, o.errors)
		}
		return nil
	})
}

// witnesses: whoever asks a witness for anything is told what it is.
func (c *ownCluster) witnesses(t *testing.T, w *member) {
	t.Helper()
	for _, n := range c.status(t).Nodes {
		if (n.ID == w.id) != (n.Standing == "witness") || !n.Voter {
			t.Errorf("%s: %s, votes: %t", n.ID, n.Standing, n.Voter)
		}
	}
	c.admin.at(w.api).refuses(t, 4, "it is the witness", "key", "list")
	c.admin.at(w.api, c.nodes[0].api).ok(t, "key", "list")
	c.admin.refuses(t, 1, "is a witness and never uses keys", "node", "undrain", w.id)
	c.admin.refuses(t, 6, "is a witness", "health", "--config", w.config(), "--service", "serving")
	c.admin.ok(t, "health", "--config", w.config())
	if o := c.admin.run(t, "doctor", "--config", w.config()); strings.Contains(o.out, "sealed: "+w.id) || strings.Contains(o.out, "has no certificate yet") || !strings.Contains(o.out, "survives the loss of any one") {
		t.Errorf("the doctor of a witness says:\n%s", o.out)
	}
}

// far is another address of a node, from which everything takes 50 ms longer.
func far(t *testing.T, addr string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	carry := func(to, from net.Conn) {
		defer to.Close()
		b := make([]byte, 64<<10)
		for {
			n, err := from.Read(b)
			<-time.After(50 * time.Millisecond)
			if _, failed := to.Write(b[:n]); errors.Join(err, failed) != nil {
				return
			}
		}
	}
	go func() {
		for {
			here, err := l.Accept()
			if err != nil {
				return
			}
			there, err := net.Dial("tcp", addr)
			if err != nil {
				here.Close()
				continue
			}
			go carry(there, here)
			go carry(here, there)
		}
	}()
	return l.Addr().String()
}

// goesNear has a program, which has a far node first in its list, sign until it uses the near one.
func goesNear(t *testing.T, api *client.Client, near *member) <-chan error {
	t.Helper()
	done := make(chan error, 1)
	if r, err := api.Sign(t.Context(), &vaultpb.SignRequest{Name: "kept", Data: []byte("m")}); err != nil || r.GetNode() == near.id {
		t.Fatalf("node %s signs first: %v", r.GetNode(), err)
	}
	go func() {
		done <- patiently(2*time.Minute, func() error {
			r, err := api.Sign(t.Context(), &vaultpb.SignRequest{Name: "kept", Data: []byte("m")})
			if err == nil && r.GetNode() != near.id {
				err = fmt.Errorf("the program still uses node %s, which is far", r.GetNode())
			}
			return err
		})
	}()
	return done
}

// replacesTheDead: five nodes vote, and a sixth takes the place of one that has been dead for a minute.
func (c *ownCluster) replacesTheDead(t *testing.T, dead *member) {
	t.Helper()
	spare := c.plan(t, "ceremony", func(d *nodeConfig) { d.Datacenter = "south" })
	c.admin.ok(t, "node", "token", spare.id, "--out", filepath.Join(c.secrets, spare.id+".token"))
	c.start(t, spare)
	c.joined(t, spare)
	shown := fingerprints.FindString(c.admin.ok(t, "health", "--config", spare.config()).out)
	for _, name := range []string{"alice", "bob"} {
		c.admin.ok(t, append([]string{"ceremony", "roster", "--admit", spare.id, "--key", shown}, c.as(name)...)...)
	}
	votes := func(yes, no *member) func() error {
		return func() error {
			roles := map[string]nodeStatus{}
			for _, n := range c.status(t).Nodes {
				roles[n.ID] = n
			}
			if !roles[yes.id].Voter || roles[no.id].Role == "" || roles[no.id].Voter {
				return fmt.Errorf("%+v", roles)
			}
			return nil
		}
	}
	eventually(t, 30*time.Second, "the sixth waits for a vote", votes(dead, spare))
	dead.signal(t, syscall.SIGKILL)
	eventually(t, 3*time.Minute, "the sixth has the vote of the dead one", votes(spare, dead))
	c.says(t, "the loss of one place is survived again", "")
	c.start(t, dead)
}

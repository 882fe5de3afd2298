package custody_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/custody/seal"
)

// showDevices makes the cluster report a device for these nodes.
func (c *cluster) showDevices(nodes ...string) {
	c.views = func(_ []byte, r *vaultpb.GetViewsReply) {
		for _, m := range r.GetSealModes() {
			if slices.Contains(nodes, m.GetNode()) {
				m.Hsm = "Luna"
			}
		}
	}
}

// joinWith adds a member that has a seal mode.
func (c *cluster) joinWith(id fsm.NodeID, mode seal.Mode) {
	c.Alter = func(cfg *vault.Config) { cfg.Seal = mode }
	c.Join(id)
}

// In each case n1 and n2 have seal: ceremony, n3 is in the roster too, and n4 is to be admitted.
func TestAnAdmissionDoesNotWeakenTheClusterByAccident(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const embedded, peers = "n4 has the embedded token", "n4 has seal: peers"
	for name, test := range map[string]struct {
		n3, n4  seal.Mode
		devices string
		down    fsm.NodeID
		refusal string
	}{
		"the first embedded token":          {seal.Ceremony, seal.Ceremony, "n1 n2 n3", "", embedded},
		"an embedded token that is down":    {seal.Ceremony, seal.Ceremony, "n1 n2 n3", "n4", embedded},
		"the other embedded token is down":  {seal.Ceremony, seal.Ceremony, "n1 n2", "n3", embedded},
		"the second embedded token":         {seal.Ceremony, seal.Ceremony, "n1 n2", "", ""},
		"the only device is down":           {seal.Ceremony, seal.Ceremony, "n3", "n3", ""},
		"another device":                    {seal.Ceremony, seal.Ceremony, "n1 n2 n3 n4", "", ""},
		"the first peers":                   {seal.Ceremony, seal.Peers, "", "", peers},
		"the first peers among mixed modes": {seal.Persistent, seal.Peers, "n1 n2 n3 n4", "", peers},
		"the other node with peers is down": {seal.Peers, seal.Peers, "", "n3", peers},
		"the second peers":                  {seal.Peers, seal.Peers, "", "", ""},
		"a new node that reports no mode":   {seal.Ceremony, seal.Peers, "", "n4", ""},
		"the first of both, in one refusal": {seal.Ceremony, seal.Peers, "n1 n2 n3", "", embedded + ".*" + peers},
	} {
		t.Run(name, func(t *testing.T) {
			c, p := newCluster(t, "n1", "n2"), newPeople(t, "alice", "bob")
			c.joinWith("n3", test.n3)
			hold(t, c, 2, p)
			c.joinWith("n4", test.n4)
			c.showDevices(strings.Fields(test.devices)...)
			if test.down != "" {
				c.Down(test.down)
			}
			n4, _ := c.state().Node("n4")
			e := &terminal{t: t, cluster: c}
			for _, who := range []string{"alice", "bob"} {
				admit := []string{"ceremony", "roster", "--admit", "n4", "--key", n4.RosterNode().Fingerprint().String(), "--identity", p.paths[who]}
				if test.refusal != "" {
					before := c.state().Applied()
					wantWeakerNodeRefused(t, e.run(admit...), test.refusal)
					if c.state().Applied() != before {
						t.Fatalf("%s signed", who)
					}
					admit = append(admit, "--accept-weaker-node")
				}
				e.must(admit...)
			}
			if roster, _ := c.state().Roster(); len(roster.Nodes) != 4 {
				t.Errorf("the roster has %d nodes", len(roster.Nodes))
			}
		})
	}
}

func wantWeakerNodeRefused(t *testing.T, err error, pattern string) {
	t.Helper()
	if err == nil || !regexp.MustCompile(pattern+".*--accept-weaker-node").MatchString(err.Error()) {
		t.Fatalf("the error is %v, want %q", err, pattern)
	}
}

func TestARecoveryAdmitsAWeakerNodeOnlyOnRequest(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	c.joinWith("n2", seal.Peers)
	roster, _ := c.state().Roster()
	plan := epoch.Plan{Contact: ceremony.Contact{ClusterID: c.ID}, Roster: fsm.RosterHash(roster), Nodes: []fsm.NodeID{"n2"}}
	r := custodian.Recovery{Plan: plan, Options: agreeing()}
	wantWeakerNodeRefused(t, c.completes(t, r, p.open(t, "alice")), "n2 has seal: peers")

	r.AcceptWeaker = true
	var both errgroup.Group
	for _, who := range []string{"alice", "bob"} {
		h := p.open(t, who)
		connection := c.Client(func(cfg *client.Config) { cfg.Certificate = checked(h.Certificate(c.ID)) })
		both.Go(func() error {
			_, err := r.Complete(within(t), connection, h, nil)
			return err
		})
	}
	if err := both.Wait(); err != nil || !c.Node("n2").Seal.Holds() {
		t.Errorf("n2 is sealed: %v", err)
	}
}

package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
)

// terrain is the cluster on which a campaign runs.
type terrain struct {
	size       int
	persistent bool // a restarted node is back with its keys at once
	sites      bool // each node is in its own site, and the links' quality changes beside the other faults
	unequal    bool // the nodes' network settings differ and change; otherwise no node has one
	sick       bool // the faults are sickFaults
}

// faults returns the deck.
func (t terrain) faults() []fault {
	if t.sick {
		return sickFaults()
	}
	if !t.unequal {
		return faults()
	}
	// Settings matter when the leader changes, so these campaigns are short and concentrate on that.
	deck := slices.DeleteFunc(faults(), func(f fault) bool {
		return !slices.Contains([]string{"link cut", "link cut both ways", "poor links", "not heard", "cloned", "leader handed over"}, f.name)
	})
	return append(deck, slices.Repeat([]fault{{"reconfigured", actor.reconfigure}, {"leader lost", actor.loseLeader}}, 3)...)
}

// networkSettings are the values of the setting network.
var networkSettings = []string{"", "lan", "wan"}

// configure gives the nodes their first settings. One node with wan is enough for leases to begin long.
func (c *campaign) configure() {
	c.w.persistent = c.terrain.persistent
	if c.terrain.unequal {
		c.w.networks.Store(nthNode(1), "wan")
	}
}

// reconfigure restarts nodes with another network setting, as an operator does who may be interrupted. In half of the cases the leader is
// lost right afterwards, while leases of the earlier settings still exist.
func (c actor) reconfigure(fsm.NodeID) {
	ids := c.w.ids()
	c.dice.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	setting := networkSettings[c.dice.IntN(len(networkSettings))]
	for _, id := range ids[:1+c.dice.IntN(len(ids))] {
		c.w.stop(id)
		c.w.networks.Store(id, setting)
		c.w.start(id)
		c.pause(c.between(0, 3*time.Second))
	}
	if c.dice.IntN(2) == 0 {
		c.loseLeader("")
	}
}

// loseLeader cuts off the leader for longer than the longest serving lease.
func (c actor) loseLeader(fsm.NodeID) {
	for _, p := range c.w.live() {
		if p.cluster.IsLeader() {
			c.w.isolate(p.id)
			c.aside().drill(p)
		}
	}
	c.pause(c.between(longestLease, 14*time.Second))
	c.w.heal()
}

const (
	// drillKey is suspended whenever the leader is lost.
	drillKey fsm.KeyName = "drill"
	// longestLease is the long serving lease on the slowest clock.
	longestLease = 11200 * time.Millisecond
)

// drill has the others suspend a key at once, while the lost node keeps signing with it. The usual signers seldom see the end of that
// node's lease, because their first refusal or strict key makes them wait for a leader.
func (c actor) drill(lost *process) {
	if !c.drilling.CompareAndSwap(false, true) {
		return
	}
	subject, end := "key/"+string(drillKey), time.Now().Add(longestLease)
	signer := c.aside()
	c.all.Go(func() {
		for time.Now().Before(end) && signer.pause(100*time.Millisecond) {
			_ = signer.signAs(lost, c.w.admin, drillKey, []string{subject}) // what is refused is refused
		}
	})
	change := func(a fsm.Action) bool {
		return c.order(string(a)+" "+string(drillKey), func(ctx context.Context, v *vault.Vault, id fsm.RequestID) error {
			if v == lost.vault {
				return errEnded
			}
			_, _, err := v.Keys.Order(ctx, c.w.admin, id, drillKey, fsm.ChangeKey{Name: drillKey, Action: a, Reason: "campaign"})
			return err
		})
	}
	c.all.Go(func() {
		defer c.drilling.Store(false)
		if change(fsm.ActionSuspend) {
			c.o.acknowledged(subject)
			c.pause(time.Until(end))
			c.o.lifting(subject)
			change(fsm.ActionResume)
		}
	})
}

// spoilLinks gives each direction of each link its own delay, loss and bandwidth for a while.
func (c actor) spoilLinks(fsm.NodeID) {
	ids := c.w.ids()
	for _, from := range ids {
		for _, to := range ids {
			if from == to {
				continue
			}
			from, to := string(from), string(to)
			c.w.net.Delay(from, to, []time.Duration{0, 0, 30, 200}[c.dice.IntN(4)]*time.Millisecond)
			c.w.net.SetPacketLoss(from, to, []float64{0, 0, 0.02, 0.1}[c.dice.IntN(4)], c.dice.Uint64())
			c.w.net.Limit(from, to, []int64{0, 0, 2_000_000, 250_000}[c.dice.IntN(4)])
			defer func() {
				c.w.net.Delay(from, to, 0)
				c.w.net.SetPacketLoss(from, to, 0, 0)
				c.w.net.Limit(from, to, 0)
			}()
		}
	}
	c.pause(c.between(time.Second, 10*time.Second))
}

// keepApart puts the nodes in their sites until the campaign ends, and spoils the links for about a third of that time.
func (c actor) keepApart() {
	var sites [][]string
	for _, id := range c.w.ids() {
		sites = append(sites, []string{string(id)})
	}
	c.w.net.LayOut(clustertest.FiveSites(), sites...)
	defer c.w.net.LayOut(clustertest.RoundTrips{{0}}, slices.Concat(sites...))
	for c.pause(c.between(2*time.Second, 20*time.Second)) {
		c.aside().spoilLinks("")
	}
}

// leaders are the nodes that were seen to lead, by term.
type leaders map[uint64]fsm.NodeID

// note returns another node that has led in the same term, if there is one.
func (l leaders) note(term uint64, id fsm.NodeID) (rival fsm.NodeID, found bool) {
	if l[term] == "" {
		l[term] = id
	}
	return l[term], l[term] != id
}

// watchLeaders fails the test if a term has two leaders. One that leads for less than a look's period commits next to nothing.
func (c actor) watchLeaders() {
	for c.pause(10 * time.Millisecond) {
		for _, p := range c.w.live() {
			term := p.cluster.Term()
			if !p.cluster.IsLeader() || p.cluster.Term() != term {
				continue
			}
			if rival, found := c.leaders.note(term, p.id); found {
				c.w.t.Errorf("two leaders in term %d: %s and %s", term, rival, p.id)
				return
			}
		}
	}
}

func TestASecondLeaderOfATermIsNoticed(t *testing.T) {
	seen := leaders{}
	for _, c := range []struct {
		term uint64
		id   fsm.NodeID
		want bool
	}{{1, "n1", false}, {1, "n1", false}, {2, "n2", false}, {1, "n3", true}} {
		if _, found := seen.note(c.term, c.id); found != c.want {
			t.Errorf("%s in term %d: found %t", c.id, c.term, found)
		}
	}
}

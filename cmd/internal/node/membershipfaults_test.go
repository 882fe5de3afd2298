package node

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// membershipFaults take one node at a time out of service, and back or out of the cluster and in again. Orders run beside the other faults.
type membershipFaults struct {
	out     fsm.NodeID  // not of the serving set, or about not to be
	removal bool        // its removal was ordered
	gone    bool        // and acknowledged
	busy    atomic.Bool // an order is under way; the fields above are the order's until it is not
	rounds  atomic.Uint64
}

// leaves: whoever is out is removed in this round. That is every other one, so that no campaign does without it.
func (m *membershipFaults) leaves() bool { return m.rounds.Load()%2 == 0 }

func nodeSubject(id fsm.NodeID) string { return "node/" + string(id) }

// reorganise takes the next step.
func (c actor) reorganise(victim fsm.NodeID) {
	m := &c.members
	switch {
	case m.busy.Load():
	case m.gone:
		c.comeAgain(m.out)
	case m.out == "":
		m.out = victim
		c.reorder(members.NodeDrain)
	case m.leaves():
		m.removal = true
		c.reorder(members.NodeRemove)
	default:
		c.o.lifting(nodeSubject(m.out))
		c.reorder(members.NodeUndrain)
	}
}

func (c actor) reorder(a members.NodeAction) {
	m := &c.members
	m.busy.Store(true)
	c.all.Go(func() {
		defer m.busy.Store(false)
		if !c.order(string(a)+" "+string(m.out), func(ctx context.Context, v *vault.Vault, id fsm.RequestID) error {
			_, err := v.Members.ChangeNode(ctx, c.w.admin, id, members.NodeChange{Node: m.out, Action: a})
			return err
		}) {
			return
		}
		switch a {
		case members.NodeDrain:
			c.o.acknowledged(nodeSubject(m.out))
			c.met.add(orderDrained)
		case members.NodeRemove:
			m.gone = true
			c.met.add(orderRemoved)
		case members.NodeUndrain:
			m.out = ""
			m.rounds.Add(1)
		}
	})
}

// comeAgain makes the removed node a member again, with its HSM and without anything else. If the campaign ends before, it stays away.
func (c actor) comeAgain(id fsm.NodeID) {
	c.w.stop(id)
	c.w.must(c.w.wipe(id))
	var invitation members.JoinToken
	invited := c.insist(func(ctx context.Context, p *process) error {
		return p.use(func(v *vault.Vault) (err error) {
			invitation, _, _, err = v.Members.CreateJoinToken(ctx, c.w.admin, request(), members.Invitation{Node: id})
			return err
		})
	})
	if !invited {
		return
	}
	token := c.w.reopenToken(id)
	var membership members.Membership
	c.o.lifting(nodeSubject(id))
	admitted := c.insist(func(_ context.Context, p *process) (err error) {
		membership, err = c.w.knock(id, token, invitation, p)
		return err
	})
	c.w.must(token.Close())
	if admitted {
		c.w.must(datadir.SaveMembership(c.w.config(id).DataDir, membership))
		c.w.start(id)
		c.members.out, c.members.removal, c.members.gone = "", false, false
		c.members.rounds.Add(1)
	}
}

// insist repeats a call through any live node until one answers; false if the campaign ends before.
func (c actor) insist(call func(context.Context, *process) error) bool {
	for {
		live := c.w.live()
		ctx, cancel := context.WithTimeout(c.ctx, 3*time.Second)
		err := call(ctx, live[c.dice.IntN(len(live))])
		cancel()
		if err == nil {
			return true
		}
		if !c.pause(c.between(0, 500*time.Millisecond)) {
			return false
		}
	}
}

// endMembership: who was ordered to leave may never hear how the campaign ended.
func (c *campaign) endMembership() {
	if c.members.removal {
		c.w.stop(c.members.out)
	}
}

// TestACampaignWaitsToDrainTheLastServingNode: faults can leave all others sealed for a while, and the refusal is right then.
func TestACampaignWaitsToDrainTheLastServingNode(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		for _, id := range []fsm.NodeID{"n2", "n3"} {
			w.stop(id)
			w.start(id)
		}
		w.serving(3)
		ctx, cancel := context.WithCancel(w.ctx())
		c := &campaign{w: w, o: newOracle(), ctx: ctx}
		defer c.all.Wait()
		defer cancel()
		c.as("faults").reorganise("n1")
		w.never(10*time.Second, "the order ends", func() bool { return !c.members.busy.Load() })
		w.unseal("n2")
		w.within(time.Minute, "n1 is drained", func() bool { return len(c.met.missing(orderDrained)) == 0 })
	})
}

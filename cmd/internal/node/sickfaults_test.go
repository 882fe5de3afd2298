package node

import (
	"context"
	"crypto"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// sickFaults are parts that are slow or half work.
func sickFaults() []fault {
	return []fault{
		{"slow disk", func(c actor, victim fsm.NodeID) { c.slowDisks(200*time.Millisecond, victim) }},
		{"stalled disk", func(c actor, victim fsm.NodeID) { c.slowDisks(3*time.Second, victim) }},
		{"all disks slow", func(c actor, _ fsm.NodeID) {
			c.slowDisks(c.between(150*time.Millisecond, 500*time.Millisecond), c.w.ids()...)
		}},
		{"failing device", actor.failDevice},
		{"large packets dropped", actor.dropLargePackets},
	}
}

// linger lets a sickness last until the cluster may have reacted, and then forces an election.
func (c actor) linger() {
	c.pause(c.between(10*time.Second, 25*time.Second))
	if c.dice.IntN(2) == 0 {
		c.loseLeader("")
		return
	}
	c.transfer("")
	c.recover()
}

func (c actor) slowDisks(fsync time.Duration, ids ...fsm.NodeID) {
	for _, id := range ids {
		c.w.slowDisk(id, fsync)
	}
	c.linger()
	for _, id := range ids {
		c.w.slowDisk(id, 0)
	}
	time.Sleep(3 * fsync) // the write that is under way
}

// failDevice keeps a node from signing with its own key, which it needs for each new connection.
func (c actor) failDevice(victim fsm.NodeID) {
	c.failing.Store(victim)
	c.linger()
	c.failing.Store(fsm.NodeID(""))
}

// campaignSigner is a node's key in a device that failDevice can break.
type campaignSigner struct {
	crypto.Signer
	campaign *campaign
	node     fsm.NodeID
}

func (s campaignSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if s.campaign.failing.Load() == s.node {
		return nil, hsm.ErrLost
	}
	return s.Signer.Sign(random, digest, opts)
}

func (c actor) dropLargePackets(victim fsm.NodeID) {
	others := slices.DeleteFunc(c.w.ids(), func(id fsm.NodeID) bool { return id == victim })
	other := others[c.dice.IntN(len(others))]
	c.w.net.DropPacketsOver(string(victim), string(other), 1400)
	c.w.net.DropPacketsOver(string(other), string(victim), 1400)
	c.linger()
}

// A key with a usage limit signs only after a commit.
func TestSlowDisksSignAndSuspendAfterAnElection(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for fsync, limit := range map[time.Duration]time.Duration{500 * time.Millisecond: time.Minute, time.Second: 3 * time.Minute} {
		t.Run(fmt.Sprint(fsync), func(t *testing.T) {
			inWorld(t, func(w *world) {
				first := w.unsealed(3)
				w.create(first, "plain", hsm.Ed25519)
				w.create(first, "limited", hsm.Ed25519)
				w.budget(first, "limited", operations(1000, 0))
				for _, id := range w.ids() {
					w.slowDisk(id, fsync)
					defer w.slowDisk(id, 0)
				}
				time.Sleep(5 * time.Second)
				others := w.followers()
				ctx, cancel := context.WithTimeout(w.ctx(), limit)
				defer cancel()
				w.isolate(first.id)
				time.Sleep(waitTime)
				w.within(limit, "both others sign", func() bool {
					return w.signs(others[0], "plain") && w.signs(others[1], "plain")
				})
				_, err := w.change(ctx, others[0], request(), "plain", fsm.ActionSuspend)
				w.must(err)
				if w.signs(others[1], "plain") {
					w.t.Error("the suspended key signs")
				}
				w.within(limit, "a lease after the suspension", func() bool { return others[1].cluster.Leases.Current().Valid() })
				_, err = others[1].vault.Crypto.Sign(w.ctx(), w.admin, "limited", 0, message(1))
				w.must(err)
			})
		})
	}
}

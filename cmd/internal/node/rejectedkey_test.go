package node

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
)

// rejectingKeys is a token that finds some wrapped keys invalid.
type rejectingKeys struct {
	keyuse.Port
	rejects func(hsm.WrappedKey) bool
}

func (r rejectingKeys) Open(ctx context.Context, k hsm.WrappedKey) (keyuse.Key, error) {
	if r.rejects(k) {
		return nil, hsm.ErrWrappedKey
	}
	return r.Port.Open(ctx, k)
}

// rotateWithRejections starts a rotation with the Ed25519 key "odd", which one node's HSM rejects whenever rejects says so.
func (w *world) rotateWithRejections(node fsm.NodeID, rejects func() bool) {
	w.alter = func(p *process, c *vault.Config) {
		if c.Node == node {
			odd := func(k hsm.WrappedKey) bool { return k.Binding.Algorithm == hsm.Ed25519 && rejects() }
			c.Keys = guard.KeysOf(rejectingKeys{p.token, odd})
		}
	}
	w.unsealed(3)
	w.create(w.node("n2"), "odd", hsm.Ed25519) // a node does not store a key that its own HSM rejects
	change := custodian.Change{NewMaster: true, Reason: "test"}
	w.must(w.changesWith(custodian.Options{Script: true, NoWait: true}, change, w.holders()...))
}

func TestAKeyThatOneHSMAlwaysRejectsIsRewrapped(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.rotateWithRejections("n1", func() bool { return true })
		w.reaches(fsm.StepBackup, time.Minute)
		w.must(w.retire())
		w.reaches(fsm.StepDone, time.Minute)
		if !w.signs(w.node("n3"), "odd") {
			t.Error("the key is lost")
		}
	})
}

func TestAKeyThatOneHSMWouldLoseKeepsItsOldForm(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		var opened atomic.Int32
		w.rotateWithRejections("n3", func() bool { return opened.Add(1) == 1 }) // only as n1 has rewrapped it
		w.within(time.Minute, "n1 reports the key", func() bool {
			return strings.Contains(w.node("n1").vault.Seal.RotationTrouble(), "by the HSM of node n3")
		})
	})
}

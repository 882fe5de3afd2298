package guard_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// rotate makes version 2 the primary one.
func (n *node) rotate(name fsm.KeyName) {
	n.t.Helper()
	k := n.machine.State().KeyRecord(name)
	binding := hsm.Binding{ClusterID: n.cluster, KeyID: string(k.ID), Version: 2, Algorithm: hsm.Algorithm(k.Algorithm)}
	w, err := n.token.Generate(n.t.Context(), binding, false)
	if err != nil {
		n.t.Fatal(err)
	}
	material := fsm.Material{Generation: w.Binding.Generation, PublicKey: w.Binding.PublicKey, Blob: w.Blob, MAC: w.MAC}
	n.apply(fsm.RotateKey{Name: name, ID: k.ID, Version: 2, Material: material})
}

// retireFirst makes version 2 the primary one, and deactivates version 1.
func (n *node) retireFirst(name fsm.KeyName) {
	n.t.Helper()
	n.rotate(name)
	n.apply(fsm.ChangeKey{Name: name, Version: 1, Action: fsm.ActionDeactivate, Reason: "test"})
}

// A request for the primary version shares its decision with the later checks, which must stay with the version that was used.
func TestAResultIsJudgedByTheVersionThatMadeIt(t *testing.T) {
	n := newNode(t)
	n.create("mac", hsm.HMACSHA256, "")
	waiting := n.released("mac")
	release, _ := n.batched("mac", "mac")
	n.retireFirst("mac")
	want(t, n.released("mac").Again(), nil)
	want(t, waiting.Again(), guard.ErrKeyState)
	if withheld := release(); len(withheld) != 2 {
		t.Errorf("the batch has withheld %v, want both items", withheld)
	}
}

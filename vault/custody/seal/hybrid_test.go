package seal_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestACommitmentNeedsAPostQuantumRecipient(t *testing.T) {
	c := vaulttest.Found(t, "n1")
	keeper := c.Node("n1").Seal
	alice, errAlice := ceremony.NewIdentity("alice")
	bob, errBob := ceremony.NewIdentity("bob")
	if err := errors.Join(errAlice, errBob); err != nil {
		t.Fatal(err)
	}
	open, _, err := keeper.StartGenesis(t.Context(), c.Admin, vaulttest.Request(), 2, []fsm.Custodian{alice.Public(), bob.Public()}, 0, "")
	if err != nil {
		t.Fatal(err)
	}
	commitment := ceremony.CommitEntropy(open.ID, open.Nonce, alice.Name(), alice.Contribution(open.ID, open.Nonce))
	_, _, err = keeper.Commit(t.Context(), c.Admin, vaulttest.Request(), fsm.CommitEntropy{
		Ceremony: open.ID, Custodian: alice.Name(), Commitment: commitment[:],
		Signature:       alice.Sign(fsm.CommitmentMessage(open.ID, open.Nonce, alice.Name(), commitment[:])),
		RosterSignature: alice.Sign(fsm.RosterMessage(fsm.RosterHash(open.Roster))),
	})
	if !errors.Is(err, control.ErrInvalid) || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("a commitment without a recipient: %v", err)
	}
}

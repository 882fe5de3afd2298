package members_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// TestAnOldNodeIsNotAdmitted to a cluster whose level it does not understand, and its token stays valid.
func TestAnOldNodeIsNotAdmitted(t *testing.T) {
	c := vaulttest.Found(t)
	n1 := c.Node("n1")
	if level := n1.Replica.State().FeatureLevel(); level != fsm.FeatureLevel {
		t.Fatalf("a new cluster starts at level %d", level)
	}
	token, _, _, err := n1.Members.CreateJoinToken(t.Context(), c.Admin, vaulttest.Request(), members.Invitation{Node: "n2"})
	if err != nil {
		t.Fatal(err)
	}
	description := members.Description{ID: "n2", Datacenter: "dc1", ClusterAddr: "n2:7444", APIAddr: "n2:7443"}
	current, err := members.JoinRequest(token, description, vaulttest.Found(t).Node("n1").Token)
	if err != nil {
		t.Fatal(err)
	}
	var fields map[string]cbor.RawMessage
	if err := cbor.Unmarshal(current, &fields); err != nil {
		t.Fatal(err)
	}
	delete(fields, "understands")
	old, err := cbor.Marshal(fields)
	if err != nil {
		t.Fatal(err)
	}
	join := func(request []byte) error {
		answer, err := n1.Members.HandleJoin(t.Context(), request)
		if err == nil {
			_, err = members.JoinReply(answer)
		}
		return err
	}
	if err := join(old); !errors.Is(err, control.ErrInvalid) || !strings.Contains(err.Error(), "upgrade this node") {
		t.Errorf("a node of level 1: %v", err)
	}
	if _, member := n1.Replica.State().Node("n2"); member {
		t.Error("the refused node is a member")
	}
	if err := join(current); err != nil {
		t.Errorf("the same node after its upgrade: %v", err)
	}
}

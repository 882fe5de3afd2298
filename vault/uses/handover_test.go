package uses_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// handoverPeers counts the questions about the uses of n3.
type handoverPeers struct {
	control.Peers
	asked *atomic.Int32
}

func (p handoverPeers) Call(ctx context.Context, to fsm.NodeID, kind string, payload []byte) ([]byte, error) {
	if to == "n3" && slices.Contains([]string{"uses", "summary-part", "inherit-summary"}, kind) {
		p.asked.Add(1)
	}
	return p.Peers.Call(ctx, to, kind, payload)
}

func TestARemovedNodeHandsOverItsCallers(t *testing.T) {
	for name, tc := range map[string]struct {
		down         fsm.NodeID
		stolen, lost bool
	}{
		"healthy":            {},
		"another is down":    {down: "n2"},
		"it does not answer": {down: "n3", lost: true},
		"stolen":             {stolen: true, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			var asked atomic.Int32
			alter := func(c *vault.Config) { c.Peers = handoverPeers{c.Peers, &asked} }
			w := cluster{vaulttest.FoundWith(t, alter, "n1", "n2", "n3"), t}
			w.Genesis()
			w.Unseal()
			w.Certified()
			w.create(w.Node("n1"), "mac", hsm.HMACSHA256)
			for _, n := range w.Nodes() {
				_, err := n.Crypto.MAC(t.Context(), w.Admin, "mac", 0, nil)
				w.must(err)
			}
			if tc.down != "" {
				w.Down(tc.down)
			}
			removal := members.NodeChange{Node: "n3", Action: members.NodeRemove, Reason: "gone", Stolen: tc.stolen}
			_, err := w.Node("n1").Members.ChangeNode(t.Context(), w.Admin, vaulttest.Request(), removal)
			w.must(err)
			if tc.down != "" {
				w.Up(tc.down)
			}
			if tc.stolen && asked.Load() > 0 {
				t.Error("the stolen node was asked")
			}
			if tc.lost {
				if gaps := w.wantCallers("mac", "1 mac 2").Gaps; len(gaps) != 1 || gaps[0].Cause != usage.GapRemoved {
					t.Errorf("gaps: %v", gaps)
				}
			} else if gaps := w.wantCallers("mac", "1 mac 3").Gaps; len(gaps) > 0 {
				t.Errorf("gaps: %v", gaps)
			}
		})
	}
}

package node

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// miswrapping is a token that changes a bit in the next key that it generates, once it is armed.
type miswrapping struct {
	token.Token
	armed *atomic.Bool
}

func (m miswrapping) Generate(ctx context.Context, b hsm.Binding, exportable bool) (hsm.WrappedKey, error) {
	w, err := m.Token.Generate(ctx, b, exportable)
	if err == nil && m.armed.Swap(false) {
		w.Blob[0] ^= 1
	}
	return w, err
}

// wantAlertAbout waits until n1 tells an administrator of an alert about another node.
func (w *world) wantAlertAbout(node, name, says string) {
	w.t.Helper()
	w.awaitStatus(name, func(s *vaultpb.StatusReply, _ []*vaultpb.Alert) bool {
		all := alertNamed(s.GetAlerts(), name)
		return len(all) == 1 && all[0].GetNode() == node && strings.Contains(all[0].GetWhat(), says)
	})
}

func TestAFailedCheckRaisesAnAlertAndTheNodeKeepsServing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		var armed atomic.Bool
		w.tokens["n2"] = func() (token.Token, error) {
			opened, err := soft.Open(filepath.Join(w.config("n2").DataDir, token.SoftFile), pin, cheap)
			return miswrapping{opened, &armed}, err
		}
		w.unsealed(3)
		faulty := w.node("n2")
		armed.Store(true)
		_, _, err := faulty.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "pay", Algorithm: hsm.ECDSAP256})
		if !errors.Is(err, hsm.ErrIntegrity) {
			t.Fatalf("creating a key with a wrong wrap: %v", err)
		}
		w.wantAlertAbout("n2", alert.IntegrityFailed, "cannot open the key that it has just wrapped")

		w.create(faulty, "pay", hsm.ECDSAP256)
		blob := faulty.vault.Control.State().KeyRecord("pay").Versions[0].Blob
		blob[0] ^= 1
		if w.signs(faulty, "pay") || !w.signs(w.node("n3"), "pay") {
			t.Error("only the node with the damaged record must fail")
		}
		w.wantAlertAbout("n2", alert.KeyDamaged, "(pay version 1)")
		w.wantAlertAbout("n2", alert.StateDamaged, "memory")
		for _, a := range faulty.alerts.Raised() {
			if strings.Contains(a.What, "pay") {
				t.Errorf("receivers get the key's name: %s", a.What)
			}
		}

		blob[0] ^= 1
		if !w.signs(faulty, "pay") {
			t.Error("the repaired key does not sign")
		}
		w.awaitStatus("the alert clears", func(s *vaultpb.StatusReply, _ []*vaultpb.Alert) bool {
			return len(alertNamed(s.GetAlerts(), alert.KeyDamaged)) == 0
		})
		w.stop("n2") // only a restart ends state-damaged
		w.start("n2")
	})
}

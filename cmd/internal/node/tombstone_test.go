package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
)

// dial calls a node's API as the administrator.
func (w *world) dial(p *process) *grpc.ClientConn {
	w.t.Helper()
	ca, err := x509.ParseCertificate(p.replica.State().Cluster().Authority.Certificate)
	w.must(err)
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	conn, err := grpc.NewClient("passthrough:///"+p.cfg.API.Bind,
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{w.adminTLS}, MinVersion: tls.VersionTLS13})),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return w.net.Host("client").Dial(ctx, addr) }))
	w.must(err)
	return conn
}

// TestADestroyedKeyOverTheAPI: a key is destroyed by its date and the receipts of all nodes. Then it is not listed and does not count, but what became of it can
// be read, nobody gets its name, and a compromise is recorded all the same.
func TestADestroyedKeyOverTheAPI(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		pass, request := w.epochs()
		first := w.unsealed(3)
		w.plan(first, vault.NewKey{Name: "old"})
		w.plan(first, vault.NewKey{Name: "new"})
		in := hsm.SignInput{Message: []byte("m")}
		signed, err := first.vault.Crypto.Sign(w.ctx(), w.admin, "old", 0, in)
		w.must(err)
		for _, action := range []fsm.Action{fsm.ActionDeactivate, fsm.ActionDestroy} {
			_, _, err := first.vault.Keys.Order(w.ctx(), w.admin, request(), "old", fsm.ChangeKey{Name: "old", Action: action, Reason: "end of life"})
			w.must(err)
		}
		pass(7 * 24 * time.Hour)
		w.becomes(10*time.Second, "old", 1, fsm.StateDestroyed)

		conn := w.dial(first)
		defer conn.Close()
		keys, ctx := vaultpb.NewKeysClient(conn), w.ctx()
		got, err := keys.GetKey(ctx, &vaultpb.GetKeyRequest{Name: "old"})
		w.must(err)
		if k := got.GetKey(); k.GetState() != "destroyed" || k.GetId() == "" || k.GetAlgorithm() != "ed25519" || k.GetClass() != "standard" || k.GetCreatedAt() == nil ||
			k.GetVersions()[0].GetDestruction().GetDoneAt() == nil || k.GetUsesKnownSince() != nil {
			t.Errorf("it is read as %v", k)
		}
		for want, states := range map[string][]string{"new": nil, "old": {"destroyed"}, "new old": {"destroyed", "active"}, "": {"destroyed-compromised"}} {
			page, err := keys.ListKeys(ctx, &vaultpb.ListKeysRequest{States: states})
			w.must(err)
			var names []string
			for _, k := range page.GetItems() {
				names = append(names, k.GetName())
			}
			if got := strings.Join(names, " "); got != want {
				t.Errorf("the keys in the states %v are %q, not %q", states, got, want)
			}
		}
		status, err := vaultpb.NewClusterClient(conn).Status(ctx, &vaultpb.StatusRequest{})
		w.must(err)
		if status.GetKeys() != 1 || status.GetDestroyedKeys() != 1 || status.GetKeysLeft() != fsm.MaxKeys-1 || status.GetNamesLeft() != fsm.MaxTombstones-2 {
			t.Errorf("status: %v", status)
		}

		_, err = keys.CreateKey(ctx, &vaultpb.CreateKeyRequest{RequestId: string(request()), Name: "old", Algorithm: "ed25519"})
		if kind.Of(kind.Received(err)) != kind.AlreadyExists || !strings.Contains(err.Error(), "was destroyed at") {
			t.Errorf("its name is given away: %v", err)
		}
		if _, err := keys.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: "old"}); kind.Of(kind.Received(err)) != kind.KeyState {
			t.Errorf("its public half: %v", err)
		}
		if _, _, err := first.vault.Crypto.Verify(ctx, w.admin, "old",
			0, in, signed.Bytes); err == nil || !strings.Contains(err.Error(), "not even its public key remains") {
			t.Errorf("a signature is checked: %v", err)
		}

		changed, err := keys.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{
			RequestId: string(request()), Name: "old", Action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, Reason: "found in a backup",
		})
		w.must(err)
		if state := changed.GetKey().GetState(); state != "destroyed-compromised" {
			t.Errorf("after a compromise that was learnt late it is %s", state)
		}
		history, err := keys.KeyHistory(ctx, &vaultpb.KeyHistoryRequest{Name: "old"})
		w.must(err)
		if events := history.GetItems(); events[0].GetAction() != "key.create" || events[len(events)-2].GetAction() != "key.compromise" { // then it is in force
			t.Errorf("its history is %v", events)
		}
		proof, err := first.vault.Record.Prove(ctx, w.admin, "old", 0, "", 100)
		w.must(err)
		if len(proof.Events) != len(history.GetItems()) {
			t.Errorf("%d of %d events are proven", len(proof.Events), len(history.GetItems()))
		}
	})
}

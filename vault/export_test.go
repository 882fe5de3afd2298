package vault_test

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// bank is somebody to whom keys are exported.
func (w cluster) bank() (*ecdh.PrivateKey, hsm.Recipient) {
	w.t.Helper()
	private, err := ecdh.P256().GenerateKey(rand.Reader)
	w.must(err)
	spki, err := x509.MarshalPKIXPublicKey(private.PublicKey())
	w.must(err)
	to, err := hsm.ParseRecipient(spki, hsm.FormECDH)
	w.must(err)
	return private, to
}

func (w cluster) createExportable(p *vaulttest.Node, name fsm.KeyName, a hsm.Algorithm) {
	w.t.Helper()
	_, _, err := p.Keys.Create(w.t.Context(), w.Admin, vaulttest.Request(), vault.NewKey{Name: name, Algorithm: a, Exportable: true})
	w.must(err)
}

// wantSecret: secret makes the tags that a version of the key makes.
func (w cluster) wantSecret(p *vaulttest.Node, name fsm.KeyName, n fsm.Version, secret []byte) {
	w.t.Helper()
	tag := hsm.BindingMAC(secret, hsm.Binding{}, nil) // any HMAC-SHA-256
	if _, ok, err := p.Crypto.VerifyMAC(w.t.Context(), w.Admin, name, n, hsm.BindingMessage(hsm.Binding{}, nil), tag, ""); err != nil || !ok {
		w.t.Errorf("version %d of %s is another key on %s: %v", n, name, p.ID, err)
	}
}

// TestExport: what any node exports is the key that all of them use, and the log says to whom it went.
func TestExport(t *testing.T) {
	w := start(t)
	first := w.Node("n1")
	nodes := w.Nodes()
	w.createExportable(first, "pan", hsm.HMACSHA256)
	private, to := w.bank()
	id := vaulttest.Request()
	for _, p := range nodes { // the same request everywhere: one export
		out, err := p.Keys.Export(t.Context(), w.Admin, id, vault.Export{Name: "pan", Recipient: to})
		w.must(err)
		if out.Node != p.ID || out.Version != 1 || out.Algorithm != hsm.HMACSHA256 {
			t.Errorf("%+v", out)
		}
		secret, err := keywrap.UnwrapECDH(private, out.Wrapped)
		w.must(err)
		w.wantSecret(nodes[0], "pan", 1, secret)
	}
	fingerprint := to.Fingerprint()
	logged := w.logged("key.export", "key/pan")
	if len(logged) != 1 || logged[0].Actor != w.Admin.ID || logged[0].Version != 1 ||
		!strings.HasSuffix(logged[0].Detail, "recipient=sha256:"+hex.EncodeToString(fingerprint[:])) {
		t.Errorf("logged %+v", logged)
	}
	_, other := w.bank()
	_, err := first.Keys.Export(t.Context(), w.Admin, id, vault.Export{Name: "pan", Recipient: other})
	if r, ok := errors.AsType[*control.Refused](err); !ok || r.Code != fsm.CodeRequestReused {
		t.Errorf("the same request to somebody else: %v", err)
	}
	_, _, err = nodes[1].Keys.Rotate(t.Context(), w.Admin, vaulttest.Request(), "pan", time.Time{}, false)
	w.must(err)
	_, err = nodes[2].Keys.Export(t.Context(), w.Admin, id, vault.Export{Name: "pan", Recipient: to})
	if r, ok := errors.AsType[*control.Refused](err); !ok || r.Code != fsm.CodeVersionConflict {
		t.Errorf("the request for the primary version, which is another one by now: %v", err)
	}
	out, err := nodes[2].Keys.Export(t.Context(), w.Admin, vaulttest.Request(), vault.Export{Name: "pan", Version: 2, Recipient: to})
	w.must(err) // a rotation keeps the key exportable
	secret, err := keywrap.UnwrapECDH(private, out.Wrapped)
	w.must(err)
	w.wantSecret(nodes[1], "pan", 2, secret)
	if k, _, err := first.Control.Key(t.Context(), w.Admin, "pan"); err != nil || k.Versions[0].Dates == nil || k.Versions[0].Dates.ExportedAt.IsZero() {
		t.Errorf("the version does not say that it left: %+v, %v", k, err)
	}
}

// TestExportRefused by every node, for every reason, before anything is logged.
func TestExportRefused(t *testing.T) {
	w := start(t)
	first := w.Node("n1")
	w.create(first, "kept", hsm.HMACSHA256)
	w.createExportable(first, "pan", hsm.HMACSHA256)
	_, to := w.bank()
	bob := w.Client(fsm.RoleUser, "bob")
	_, _, _, err := first.Keys.Update(t.Context(), w.Admin, vaulttest.Request(), fsm.UpdateKey{Name: "pan", SetLabels: []fsm.Label{{Name: "users", Value: "bob"}}})
	w.must(err)
	refused := func(what string, c policy.Principal, id fsm.RequestID, e vault.Export, want error) {
		t.Helper()
		for _, p := range w.Nodes() {
			if out, err := p.Keys.Export(t.Context(), c, id, e); !errors.Is(err, want) || out.Wrapped != nil {
				t.Errorf("%s through %s: %v", what, p.ID, err)
			}
		}
	}
	refused("a user", bob, vaulttest.Request(), vault.Export{Name: "pan", Recipient: to}, policy.ErrDenied)
	refused("not exportable", w.Admin, vaulttest.Request(), vault.Export{Name: "kept", Recipient: to}, guard.ErrKeyState)
	refused("no key", w.Admin, vaulttest.Request(), vault.Export{Name: "none", Recipient: to}, guard.ErrNotFound)
	refused("no version", w.Admin, vaulttest.Request(), vault.Export{Name: "pan", Version: 7, Recipient: to}, guard.ErrNotFound)
	refused("nobody", w.Admin, vaulttest.Request(), vault.Export{Name: "pan"}, hsm.ErrInput)
	refused("no request id", w.Admin, "", vault.Export{Name: "pan", Recipient: to}, control.ErrInvalid)
	w.change("pan", fsm.ActionSuspend)
	refused("suspended", w.Admin, vaulttest.Request(), vault.Export{Name: "pan", Recipient: to}, guard.ErrKeyState)
	w.change("pan", fsm.ActionResume)
	// Never again: acknowledged when no node can act against it; new versions rest under the other master.
	k, _, _, err := w.Nodes()[1].Keys.Update(t.Context(), w.Admin, vaulttest.Request(), fsm.UpdateKey{Name: "pan", NeverExportable: true})
	w.must(err)
	if k.Barrier.State != fsm.BarrierDone || !k.NeverExportable {
		t.Errorf("acknowledged with %+v", k.Barrier)
	}
	refused("never", w.Admin, vaulttest.Request(), vault.Export{Name: "pan", Recipient: to}, guard.ErrKeyState)
	k, _, err = first.Keys.Rotate(t.Context(), w.Admin, vaulttest.Request(), "pan", time.Time{}, false)
	w.must(err)
	if !k.Versions[0].Exportable || k.Versions[1].Exportable {
		t.Errorf("%+v", k.Versions)
	}
	if logged := w.logged("key.export", ""); len(logged) != 0 {
		t.Errorf("logged %+v", logged)
	}
}

// TestAnExportThatCannotBeCommittedReleasesNothing: the node has its lease and its key, and nobody to tell.
func TestAnExportThatCannotBeCommittedReleasesNothing(t *testing.T) {
	w := start(t)
	first := w.Node("n1")
	w.createExportable(first, "pan", hsm.HMACSHA256)
	_, to := w.bank()
	w.Freeze("n2")
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if out, err := w.Node("n2").Keys.Export(ctx, w.Admin, vaulttest.Request(), vault.Export{Name: "pan", Recipient: to}); err == nil || out.Wrapped != nil {
		t.Errorf("cut off: %v", err)
	}
	w.Up("n2")
	if logged := w.logged("key.export", ""); len(logged) != 0 {
		t.Errorf("logged %+v", logged)
	}
}

// TestANodeThatCannotExportAsksAnother, and says what every node lacks if none can.
func TestANodeThatCannotExportAsksAnother(t *testing.T) {
	w := cluster{vaulttest.Found(t), t}
	w.Alter = func(c *vault.Config) { c.Keys = guard.KeysOf(struct{ keyuse.Port }{c.Token.(keyuse.Port)}) } // it opens keys, and exports none
	first := w.Join("n2")
	w.Join("n3")
	w.Genesis()
	w.Unseal()
	w.createExportable(first, "pan", hsm.HMACSHA256)
	private, to := w.bank()
	out, err := first.Keys.Export(t.Context(), w.Admin, vaulttest.Request(), vault.Export{Name: "pan", Recipient: to})
	w.must(err)
	secret, err := keywrap.UnwrapECDH(private, out.Wrapped)
	w.must(err)
	w.wantSecret(first, "pan", 1, secret)
	if out.Node != "n1" {
		t.Errorf("exported by %s", out.Node)
	}
	bob := w.Client(fsm.RoleUser, "bob")
	if _, err := first.Keys.Export(t.Context(), bob, vaulttest.Request(), vault.Export{Name: "pan", Recipient: to}); !errors.Is(err, policy.ErrDenied) {
		t.Errorf("a user, through a node that cannot: %v", err)
	}
	w.create(first, "kept", hsm.HMACSHA256)
	if _, err := first.Keys.Export(t.Context(), w.Admin, vaulttest.Request(), vault.Export{Name: "kept", Recipient: to}); !errors.Is(err, guard.ErrKeyState) {
		t.Errorf("not exportable, through a node that cannot: %v", err)
	}
	_, err = first.Members.ChangeNode(t.Context(), w.Admin, vaulttest.Request(), members.NodeChange{Node: "n1", Action: members.NodeDrain})
	w.must(err)
	_, err = first.Keys.Export(t.Context(), w.Admin, vaulttest.Request(), vault.Export{Name: "pan", Recipient: to})
	if !errors.Is(err, hsm.ErrUnsupported) || !strings.Contains(err.Error(), "exporting from") || !strings.Contains(err.Error(), "node n3") {
		t.Errorf("no node can: %v", err)
	}
}

package vault_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// secret is a key from elsewhere.
var secret = bytes.Repeat([]byte{0x5c}, 32)

// importKey makes an import key through a node, with secret wrapped to it.
func (w cluster) importKey(p *vaulttest.Node, name fsm.KeyName) (vault.ImportKey, []byte) {
	w.t.Helper()
	k, err := p.Keys.CreateImportKey(w.t.Context(), w.Admin, name, hsm.HMACSHA256, hsm.FormRSA)
	w.must(err)
	public, err := x509.ParsePKIXPublicKey(k.PublicKey)
	w.must(err)
	wrapped, err := keywrap.WrapRSA(public.(*rsa.PublicKey), secret)
	w.must(err)
	return k, wrapped
}

func bringAs(p *vaulttest.Node, ctx context.Context, c policy.Principal, id fsm.RequestID, n vault.NewKey, k vault.ImportKey, wrapped []byte) (fsm.Key, error) {
	key, _, err := p.Keys.Import(ctx, c, id, n, vault.Wrapped{ImportKey: k.ID, Bytes: wrapped})
	return key, err
}

// TestImport: the import key is in one node's token, any node takes the wrapped material, and every node uses the key.
func TestImport(t *testing.T) {
	w := start(t)
	nodes := w.Nodes()
	n := vault.NewKey{Name: "pan", Algorithm: hsm.HMACSHA256}
	k, wrapped := w.importKey(nodes[1], n.Name)
	if !strings.HasPrefix(k.ID, string(nodes[1].ID)+"/") || k.Node != nodes[1].ID || time.Until(k.ExpiresAt).Round(time.Minute) != time.Hour {
		t.Errorf("%+v", k)
	}
	id := vaulttest.Request()
	key, err := bringAs(nodes[2], t.Context(), w.Admin, id, n, k, wrapped)
	w.must(err)
	if v := key.Versions[0]; !v.Imported || !v.MadeInSoftware || v.Exportable || v.State != fsm.StateActive {
		t.Errorf("%+v", v)
	}
	again, err := bringAs(nodes[0], t.Context(), w.Admin, id, n, k, wrapped)
	w.must(err)
	if again.ID != key.ID {
		t.Errorf("the same request made %s and %s", key.ID, again.ID)
	}
	if _, err := bringAs(nodes[0], t.Context(), w.Admin, id, n, k, append([]byte{1}, wrapped...)); !errors.Is(err, control.ErrInvalid) {
		t.Errorf("the same request for other material: %v", err)
	}
	want := hsm.BindingMAC(secret, hsm.Binding{}, nil) // any HMAC-SHA-256 of the secret
	for _, p := range nodes {
		_, ok, err := p.Crypto.VerifyMAC(t.Context(), w.Admin, "pan", 0, hsm.BindingMessage(hsm.Binding{}, nil), want, "")
		if err != nil || !ok {
			t.Errorf("%s: the imported key is another one: %v", p.ID, err)
		}
	}
	if got := w.logged("key.import", ""); len(got) != 1 {
		t.Errorf("logged %+v", got)
	}
	if _, err := bringAs(nodes[1], t.Context(), w.Admin, vaulttest.Request(), vault.NewKey{Name: "pan", Algorithm: hsm.HMACSHA256}, k, wrapped); !errors.Is(err, control.ErrInvalid) {
		t.Errorf("an import key serves twice: %v", err)
	}
}

// TestManyImports: used import keys take no place, failed ones neither, and a node that has none asks the others.
func TestManyImports(t *testing.T) {
	w := start(t)
	first := w.Node("n1")
	offer := func(name fsm.KeyName) vault.ImportKey {
		t.Helper()
		k, err := first.Keys.CreateImportKey(t.Context(), w.Admin, name, hsm.HMACSHA256, hsm.FormECDH)
		w.must(err)
		return k
	}
	for i := range 40 {
		n := vault.NewKey{Name: fsm.KeyName(fmt.Sprint("moved/", i)), Algorithm: hsm.HMACSHA256}
		k := offer(n.Name)
		public, err := x509.ParsePKIXPublicKey(k.PublicKey)
		w.must(err)
		point, err := public.(*ecdsa.PublicKey).ECDH()
		w.must(err)
		wrapped, err := keywrap.WrapECDH(point, secret)
		w.must(err)
		if k.Node != first.ID {
			t.Fatalf("the import key %d is of %s", i, k.Node)
		}
		if i%2 == 0 {
			wrapped[0] ^= 1
		}
		if _, err := bringAs(first, t.Context(), w.Admin, vaulttest.Request(), n, k, wrapped); (err == nil) != (i%2 != 0) {
			t.Fatalf("import %d: %v", i, err)
		}
	}
	made := map[fsm.NodeID]int{}
	for range 48 {
		made[offer("waits").Node]++
	}
	if len(made) != 3 || made[first.ID] != 16 {
		t.Errorf("made by %v", made)
	}
	if _, err := first.Keys.CreateImportKey(t.Context(), w.Admin, "waits", hsm.HMACSHA256, hsm.FormECDH); !errors.Is(err, control.ErrImportKeys) {
		t.Errorf("one more than all have places for: %v", err)
	}
}

// TestWhoIsShutOutKeepsNoImportKeys: the rightful holder of his name finds room.
func TestWhoIsShutOutKeepsNoImportKeys(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	offer := func(who policy.Principal) error {
		_, err := c.Node("n1").Keys.CreateImportKey(t.Context(), who, "waits", hsm.HMACSHA256, hsm.FormECDH)
		return err
	}
	thief, rightful := c.Client(fsm.RoleAdministrator, "eve"), c.Client(fsm.RoleAdministrator, "eve")
	for range 16 {
		if err := offer(thief); err != nil {
			t.Fatal(err)
		}
	}
	if err := offer(rightful); !errors.Is(err, control.ErrImportKeys) {
		t.Fatalf("before the revocation: %v", err)
	}
	c.Propose(fsm.RevokeCertificates{Serial: thief.Serial, Reason: "stolen"})
	if err := offer(rightful); err != nil {
		t.Error(err)
	}
}

// TestImportRefusals: what an import key does not serve, and when it ends.
func TestImportRefusals(t *testing.T) {
	w := start(t)
	first := w.Node("n1")
	nodes := w.Nodes()
	n := vault.NewKey{Name: "pan", Algorithm: hsm.HMACSHA256}
	k, wrapped := w.importKey(first, n.Name)
	stranger := w.Admin
	stranger.ID = "spiffe://c/user/" + "nobody"
	if _, err := first.Keys.CreateImportKey(t.Context(), stranger, "pan", hsm.HMACSHA256, hsm.FormRSA); !errors.Is(err, policy.ErrUnauthenticated) {
		t.Errorf("a stranger makes an import key: %v", err)
	}
	nobodys := k
	nobodys.ID = "n9/" + string(vaulttest.Request())
	lost := k
	lost.ID = string(first.ID) + "/" + string(vaulttest.Request())
	for _, c := range []struct {
		what    string
		caller  policy.Principal
		n       vault.NewKey
		k       vault.ImportKey
		wrapped []byte
		want    error
	}{
		{"a stranger", stranger, n, k, wrapped, policy.ErrUnauthenticated},
		{"another name", w.Admin, vault.NewKey{Name: "other", Algorithm: hsm.HMACSHA256}, k, wrapped, control.ErrInvalid},
		{"another algorithm", w.Admin, vault.NewKey{Name: "pan", Algorithm: hsm.AES256GCM}, k, wrapped, control.ErrInvalid},
		{"an import key of no node", w.Admin, n, nobodys, wrapped, control.ErrInvalid},
		{"an import key that is not there", w.Admin, n, lost, wrapped, guard.ErrNotFound},
		{"nothing", w.Admin, n, k, nil, control.ErrInvalid},
		{"too much", w.Admin, n, k, make([]byte, hsm.MaxImport+1), control.ErrInvalid},
	} {
		for _, p := range nodes[:2] { // the holder and another node
			if _, err := bringAs(p, t.Context(), c.caller, vaulttest.Request(), c.n, c.k, c.wrapped); !errors.Is(err, c.want) {
				t.Errorf("%s through %s: %v", c.what, p.ID, err)
			}
		}
	}
	damaged := append([]byte{wrapped[0] ^ 1}, wrapped[1:]...)
	id := vaulttest.Request()
	if _, err := bringAs(nodes[1], t.Context(), w.Admin, id, n, k, damaged); !errors.Is(err, hsm.ErrInput) || !strings.Contains(err.Error(), "is spent") {
		t.Errorf("damaged: %v", err)
	}
	if _, err := bringAs(first, t.Context(), w.Admin, id, n, k, damaged); !errors.Is(err, control.ErrInvalid) || !strings.Contains(err.Error(), "cannot be unwrapped") {
		t.Errorf("the same request again: %v", err)
	}
	if _, err := bringAs(first, t.Context(), w.Admin, vaulttest.Request(), n, k, wrapped); !errors.Is(err, control.ErrInvalid) {
		t.Errorf("after a failure: %v", err)
	}
	k, wrapped = w.importKey(first, n.Name)
	_, err := nodes[1].Control.Order(t.Context(), w.Admin, vaulttest.Request(), fsm.SealCluster{Reason: "drill"})
	w.must(err)
	if _, err := bringAs(first, t.Context(), w.Admin, vaulttest.Request(), n, k, wrapped); !errors.Is(err, hsm.ErrSealed) {
		t.Errorf("sealed: %v", err)
	}
	if _, err := nodes[2].Keys.CreateImportKey(t.Context(), w.Admin, "pan", hsm.HMACSHA256, hsm.FormRSA); !errors.Is(err, hsm.ErrSealed) {
		t.Errorf("a sealed node makes an import key: %v", err)
	}
}

// TestImportExport: in through one node, used at another, out of a third: the same key.
func TestImportExport(t *testing.T) {
	w := start(t)
	nodes := w.Nodes()
	k, err := nodes[0].Keys.CreateImportKey(t.Context(), w.Admin, "pan", hsm.HMACSHA256, hsm.FormECDH)
	w.must(err)
	holder, err := hsm.ParseRecipient(k.PublicKey, k.Form)
	w.must(err)
	wrapped, err := keywrap.WrapECDH(holder.ECDH(), secret)
	w.must(err)
	n := vault.NewKey{Name: "pan", Algorithm: hsm.HMACSHA256, Exportable: true}
	key, err := bringAs(nodes[1], t.Context(), w.Admin, vaulttest.Request(), n, k, wrapped)
	w.must(err)
	if v := key.Versions[0]; !v.Imported || !v.Exportable {
		t.Errorf("%+v", v)
	}
	w.wantSecret(nodes[1], "pan", 1, secret)
	private, to := w.bank()
	out, err := nodes[2].Keys.Export(t.Context(), w.Admin, vaulttest.Request(), vault.Export{Name: "pan", Recipient: to})
	w.must(err)
	if got, err := keywrap.UnwrapECDH(private, out.Wrapped); err != nil || string(got) != string(secret) {
		t.Errorf("another key came out: %v", err)
	}
}

// TestAnImportKeySurvivesWhatTheClientCanCorrect: a wrong form spends nothing, and a refused command can be repeated with the same file.
func TestAnImportKeySurvivesWhatTheClientCanCorrect(t *testing.T) {
	w := start(t)
	p, n := w.Node("n1"), vault.NewKey{Name: "pan", Algorithm: hsm.HMACSHA256, Class: "missing"}
	k, wrapped := w.importKey(p, n.Name)
	other := vault.Wrapped{ImportKey: k.ID, Bytes: wrapped, Form: hsm.FormRSASHA1}
	if _, _, err := p.Keys.Import(t.Context(), w.Admin, vaulttest.Request(), n, other); !strings.Contains(fmt.Sprint(err), "takes the form") {
		t.Errorf("another form: %v", err)
	}
	if _, err := bringAs(p, t.Context(), w.Admin, vaulttest.Request(), n, k, wrapped); !strings.Contains(fmt.Sprint(err), "missing") {
		t.Errorf("an unknown class: %v", err)
	}
	n.Class = ""
	_, err := bringAs(p, t.Context(), w.Admin, vaulttest.Request(), n, k, wrapped)
	w.must(err)
}

// refusing is a token that opens no key while it has an error.
type refusing struct {
	keyuse.Port
	err *atomic.Pointer[error]
}

func (r refusing) Open(ctx context.Context, k hsm.WrappedKey) (keyuse.Key, error) {
	if err := r.err.Load(); err != nil {
		return nil, *err
	}
	return r.Port.Open(ctx, k)
}

func TestAnImportIsTriedOnTheOtherNodes(t *testing.T) {
	w, answer := cluster{vaulttest.Found(t, "n1", "n2"), t}, new(atomic.Pointer[error])
	w.Alter = func(c *vault.Config) { c.Keys = guard.KeysOf(refusing{c.Token.(keyuse.Port), answer}) }
	w.Join("n3")
	w.Genesis()
	w.Unseal()
	p, n := w.Node("n1"), vault.NewKey{Name: "pan", Algorithm: hsm.HMACSHA256}
	versions := func() int { k, _ := p.Control.State().Key(n.Name); return len(k.Versions) }
	for i, c := range []struct {
		what                  string
		answer                *error
		down, refused, warned bool
	}{
		{what: "a rejected key", answer: &hsm.ErrWrappedKey, refused: true},
		{what: "a good key"},
		{what: "a rejected version", answer: &hsm.ErrWrappedKey, refused: true},
		{what: "a failing device", answer: &hsm.ErrDevice, warned: true},
		{what: "a paused node", answer: &control.ErrOutcomeUnknown, warned: true},
		{what: "a sealed node", answer: &hsm.ErrSealed, warned: true},
		{what: "an unreachable node", answer: &hsm.ErrWrappedKey, down: true, warned: true},
	} {
		if answer.Store(c.answer); c.down {
			w.Down("n3")
		}
		k, err := p.Keys.CreateImportKey(t.Context(), w.Admin, n.Name, n.Algorithm, hsm.FormECDH)
		w.must(err)
		to, err := hsm.ParseRecipient(k.PublicKey, k.Form)
		w.must(err)
		in, before := vault.Wrapped{ImportKey: k.ID, Warnings: new([]string)}, versions()
		in.Bytes, err = to.Wrap(bytes.Repeat([]byte{byte(i + 1)}, 32))
		if w.must(err); before == 0 {
			_, _, err = p.Keys.Import(t.Context(), w.Admin, vaulttest.Request(), n, in)
		} else {
			_, _, err = p.Keys.ImportVersion(t.Context(), w.Admin, vaulttest.Request(), n.Name, "", in)
		}
		if errors.Is(err, hsm.ErrInput) != c.refused || (versions() == before) != c.refused ||
			(len(*in.Warnings) == 1) != c.warned || strings.Contains(fmt.Sprint(err, *in.Warnings), "n3") != (c.answer != nil) {
			t.Errorf("%s: %d versions, warnings %q, %v", c.what, versions(), *in.Warnings, err)
		}
		if strings.Contains(fmt.Sprint(*in.Warnings), "request id") {
			t.Errorf("%s: a finished import must not be repeated: %q", c.what, *in.Warnings)
		}
	}
	w.Up("n3")
}

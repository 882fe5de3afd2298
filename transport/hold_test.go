package transport_test

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// usedKey creates the key k, with which app encrypts through the last node. It returns the ciphertext.
func (w watched) usedKey() []byte {
	w.key("k", "aes-256-gcm", "app")
	sealed, err := clientAs(w.c, fsm.RoleUser, "app").Encrypt(w.Context(), encrypting("k", "m"))
	must(w, err)
	return sealed.GetCiphertext()
}

func TestADestructionOfAUsedVersionNeedsTheStatement(t *testing.T) {
	w, ctx := newWatched(t, "n1", "n2"), t.Context()
	w.usedKey()
	would, err := w.admin.CheckKeyChange(ctx, &vaultpb.ChangeKeyRequest{Name: "k", Action: destroys})
	must(t, err)
	if !strings.Contains(would.GetRefused(), "deactivate it first") || !strings.Contains(would.GetNeedsUnneeded(), "destroy k --unneeded") {
		t.Errorf("the dry run for an active key says %v", would)
	}
	would, err = w.admin.CheckKeyChange(ctx, &vaultpb.ChangeKeyRequest{Name: "k", Action: destroys, Unneeded: true})
	if must(t, err); would.GetNeedsUnneeded() != "" {
		t.Errorf("the dry run with the statement says %v", would)
	}
	w.change("k", 0, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	if _, err := w.admin.Keys().Destroy(ctx, "k", "old", 0); kind.Of(err) != kind.KeyState || strings.Contains(err.Error(), "override") {
		t.Errorf("without the statement: %v", err)
	}
	_, err = w.admin.Keys().DestroyUnneeded(ctx, "k", "old", 0)
	must(t, err)
	w.c.WantDated("k", 0)
}

func TestTheAlertForAHoldNamesTheCaller(t *testing.T) {
	w, ctx := newWatched(t), t.Context()
	ciphertext, app := w.usedKey(), clientAs(w.c, fsm.RoleUser, "app")
	w.c.ScheduleDestruction("k", 0)
	if _, err := app.Decrypt(ctx, &vaultpb.DecryptRequest{Name: "k", Ciphertext: ciphertext}); kind.Of(err) != kind.KeyState {
		t.Error(err)
	}
	w.c.WantHeld("k", 0, "app")
	w.key("kept", "aes-256-gcm", "app")
	w.c.ScheduleDestruction("kept", 0)
	w.ok(w.admin.WithdrawSignOff(ctx, &vaultpb.WithdrawSignOffRequest{Name: "kept"}))

	s, raised := w.c.Node("n1").Replica.State(), alert.Alert{Name: "destruction-held"}
	if what := alert.Describe(raised.Name, alert.Facts{State: s}); what == "" || strings.Contains(what, "app") {
		t.Errorf("receivers are told %q", what)
	}
	const want = " (k version 1 asked for by app, kept version 1)"
	if got := alert.ForCaller(s, w.c.Admin, []alert.Alert{raised}, nil); got[0].What != want {
		t.Errorf("an administrator is told %q, want %q", got[0].What, want)
	}
	olga, user := w.c.Cluster.Client(fsm.RoleUser, "olga"), w.c.Cluster.Client(fsm.RoleUser, "app")
	officer := &vaultpb.Grant{Who: "olga", Actions: []string{string(fsm.RoleOfficer)}, Path: "k"}
	w.ok(w.admin.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{officer}}))
	s = w.c.Node("n1").Replica.State()
	names := func(a alert.Alert) bool { return a.Name == raised.Name && strings.Contains(a.What, "by app") }
	if got := alert.ForTeam(s, s.Time(), olga); !slices.ContainsFunc(got, names) {
		t.Errorf("the key's officer is told %+v", got)
	}
	if got := alert.ForTeam(s, s.Time(), user); len(got) != 0 {
		t.Errorf("the key's user is told %+v", got)
	}
}

func TestACallThroughAnAgentHoldsADestruction(t *testing.T) {
	w := newWatched(t)
	w.usedKey()
	w.c.ScheduleDestruction("k", 0)
	sidecar := agentOf(t, clientAs(w.c, fsm.RoleUser, "app"), api.Relayed)
	if code, _, answer := sidecar.call("POST", "/api/v1/keys/k:encrypt", `{"plaintext": "bQ=="}`); code < 400 {
		t.Errorf("%d %v", code, answer)
	}
	w.c.WantHeld("k", 0, "app")
}

// withoutExport is a token that cannot export, so that its node asks another.
type withoutExport struct{ keyuse.Port }

func TestAnExportHoldsTheVersionThatItNames(t *testing.T) {
	t.Parallel()
	nodes := vaulttest.Found(t, "n1")
	nodes.Alter = func(cfg *vault.Config) { cfg.Keys = guard.KeysOf(withoutExport{cfg.Token.(keyuse.Port)}) }
	nodes.Join("n2")
	nodes.Genesis()
	nodes.Unseal()
	c := transporttest.Serve(t, nodes)
	recipient, err := x509.MarshalPKIXPublicKey(vaulttest.NewKey(t).Public())
	must(t, err)
	for i := range c.Nodes() {
		name := fmt.Sprint("k", i)
		admin := c.Client(func(cfg *client.Config) { cfg.Addresses = cfg.Addresses[i : i+1] })
		must(t, last(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "aes-256-gcm", Exportable: true})))
		must(t, last(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: name})))
		c.ScheduleDestruction(fsm.KeyName(name), 1)
		_, err := admin.ExportKey(t.Context(), &vaultpb.ExportKeyRequest{Name: name, Version: 1, Recipient: recipient})
		if kind.Of(err) != kind.KeyState {
			t.Error(err)
		}
		c.WantHeld(fsm.KeyName(name), 1, c.Admin.ID.Name())
	}
}

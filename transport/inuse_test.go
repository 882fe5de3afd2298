package transport_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const destroys = vaultpb.KeyAction_KEY_ACTION_DESTROY

// newProtecting has the protected MAC key k, which app may use. Its version 1 is deactivated.
func newProtecting(t *testing.T, nodes ...fsm.NodeID) watched {
	w := newWatched(t, nodes...)
	w.key("k", "hmac-sha256", "app")
	w.c.Protect("k")
	w.ok(w.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	w.change("k", 1, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	return w
}

func TestAFollowersUseOfAMomentAgoNeedsTheOverride(t *testing.T) {
	w := newProtecting(t, "n1", "n2")
	_, err := w.c.Node("n2").Crypto.MAC(t.Context(), w.c.Admin, "k", 0, []byte("m"))
	must(t, err)
	w.change("k", 2, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	err = last(w.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Action: destroys}))
	if kind.Of(err) != kind.KeyState || !strings.Contains(fmt.Sprint(err), "version 2, because it was used") {
		t.Errorf("got %v", err)
	}
}

func TestOnlyARightfulCallForThatVersionHoldsItsDestruction(t *testing.T) {
	w, ctx := newProtecting(t), t.Context()
	app, eve := clientAs(w.c, fsm.RoleUser, "app"), clientAs(w.c, fsm.RoleUser, "eve")
	tries := func(as *client.Client, version uint32, wantHeldFor string) {
		t.Helper()
		_, err := as.VerifyMac(ctx, &vaultpb.VerifyMacRequest{Name: "k", Version: version, Data: []byte("m"), Mac: make([]byte, 32)})
		if version == 1 && err == nil {
			t.Error("the version is usable")
		}
		must(t, w.c.Node("n1").Misuse.ReportAsked(ctx))
		reply, err := w.admin.GetKey(ctx, &vaultpb.GetKeyRequest{Name: "k"})
		must(t, err)
		if v := reply.GetKey().GetVersions()[0]; v.GetDestructionHeldFor() != wantHeldFor || (v.GetDestroyAt() == nil) != (wantHeldFor != "") {
			t.Fatalf("%v, want it held for %q", v, wantHeldFor)
		}
	}
	w.change("k", 0, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, destroys)
	tries(eve, 1, "")
	tries(app, 0, "") // a search through all versions
	tries(app, 1, "asked")
	w.ok(w.admin.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: "k", Version: 1, Action: destroys, OverrideInUse: true, Reason: "a test"}))
	tries(w.admin, 1, "")
	w.c.AwaitMisuse(fsm.DestructionTried, w.c.Admin.ID.Name())
}

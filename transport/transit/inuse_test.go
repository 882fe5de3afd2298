package transit_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAProtectedVersionIsNeitherDeletedNorTrimmed(t *testing.T) {
	t.Parallel()
	w := start(t)
	put := func(path, body string) map[string]any {
		t.Helper()
		return w.expect(200, "", "owner", "PUT", "shop/"+path, body)
	}
	put("keys/k", `{}`)
	w.Protect("shop/k")
	put("keys/k/rotate", `{}`)
	put("encrypt/k", `{"plaintext": "aGk="}`)
	put("keys/k/rotate", `{}`)
	put("keys/k/config", `{"deletion_allowed": true, "min_decryption_version": 3, "min_encryption_version": 3}`)

	w.expect(400, "conclave key destroy shop/k --override-in-use", "owner", "DELETE", "shop/keys/k", "")
	w.expect(400, "conclave key destroy shop/k --version 2 --override-in-use", "owner", "PUT", "shop/keys/k/trim",
		`{"min_available_version": 3}`)
	versions := func() []fsm.KeyVersion { return w.Node("n1").Replica.State().KeyRecord("shop/k").Versions }
	if v := versions(); v[0].State.Doomed() || v[2].State != fsm.StateActive {
		t.Errorf("the refusals have left version 1 %s, and version 3 %s", v[0].State, v[2].State)
	}

	put("keys/k/trim", `{"min_available_version": 2}`)
	w.expect(400, "", "owner", "PUT", "shop/decrypt/k", `{"ciphertext": "vault:v1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}`)
	for _, n := range w.Nodes() {
		if err := n.Misuse.ReportAsked(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if versions()[0].Held == nil {
		t.Error("a decryption has not held the trimmed version")
	}
}

// trimmable returns a world whose key shop/k has four versions, of which the first three may be trimmed, and their ciphertexts.
func trimmable(t *testing.T) (w *world, decrypts []string) {
	w = start(t)
	w.expect(200, "", "owner", "PUT", "shop/keys/k", `{}`)
	for range 3 {
		data := w.expect(200, "", "owner", "PUT", "shop/encrypt/k", `{"plaintext": "aGk="}`)
		decrypts = append(decrypts, fmt.Sprintf(`{"ciphertext": %q}`, data["ciphertext"]))
		w.expect(200, "", "owner", "PUT", "shop/keys/k/rotate", `{}`)
	}
	w.expect(200, "", "owner", "PUT", "shop/keys/k/config",
		`{"deletion_allowed": true, "min_decryption_version": 4, "min_encryption_version": 4}`)
	return w, decrypts
}

// wantDated checks which versions of shop/k have a date of destruction.
func (w *world) wantDated(want ...fsm.Version) {
	w.t.Helper()
	var got []fsm.Version
	for _, v := range w.Node("n1").Replica.State().KeyRecord("shop/k").Versions {
		if !v.DestroyAt.IsZero() {
			got = append(got, v.Version)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("versions %v have a date of destruction, want %v", got, want)
	}
}

func TestATrimLeavesKeptAndHeldVersions(t *testing.T) {
	t.Parallel()
	w, decrypts := trimmable(t)
	trim := func(says string) {
		t.Helper()
		w.expect(200, says, "owner", "PUT", "shop/keys/k/trim", `{"min_available_version": 4}`)
	}
	trim("")
	w.wantDated(1, 2, 3)
	cancel := &vaultpb.ChangeKeyRequest{Name: "shop/k", Version: 2, Action: vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY}
	w.must(w.admin.ChangeKey(t.Context(), cancel))
	w.expect(400, "", "owner", "PUT", "shop/decrypt/k", decrypts[2]) // the class has no protect_in_use
	for _, n := range w.Nodes() {
		w.must(nil, n.Misuse.ReportAsked(t.Context()))
	}
	trim("version 2 is not trimmed: kept since")
	trim("version 3 is not trimmed: its destruction is held for an officer")
	w.wantDated(1)

	w.expect(400, "", "owner", "PUT", "shop/decrypt/k", decrypts[1])
	w.expect(200, "", "owner", "PUT", "shop/keys/k/config", `{"min_decryption_version": 2}`)
	w.expect(200, `"plaintext":"aGk="`, "owner", "PUT", "shop/decrypt/k", decrypts[1])

	w.expect(204, "", "owner", "DELETE", "shop/keys/k", "")
	if got := w.header.Get("Warning"); !strings.Contains(got, "data may need it: versions 2 to 3;") {
		t.Errorf("the deletion of kept versions has the warning %q", got)
	}
	w.wantDated(1, 2, 3, 4)
}

func TestADatabaseThatAsksForItsScheduledKeyRaisesTheAlert(t *testing.T) {
	t.Parallel()
	w, only := startKV(t)
	w.ScheduleDestruction(fsm.KeyName(only.GetName()), 0)
	w.expect(200, `"options":{"version":"2"}`, "db", "GET", "sys/mounts/kmip/db/tune", "") // or the plug-in never asks
	w.expect(404, "no object named 1", "db", "GET", "kmip/db/data/1", "")
	w.AwaitMisuse(fsm.DestructionTried, "db")
}

func TestAMountAndItsKeysSayThatTheirClassDestroys(t *testing.T) {
	t.Parallel()
	w := start(t)
	class, _ := w.Node("n1").Replica.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.ProtectInUse, class.AutoDestroy = "retiring", fsm.MinPeriod, fsm.MinPeriod
	w.Propose(fsm.CreateClass{Class: class})
	w.expect(200, advice.ClassDestroys, "owner", "PUT", "sys/mounts/shop", `{"type": "transit", "options": {"class": "retiring", "x": "y"}}`)
	w.expect(200, advice.ClassDestroys, "owner", "PUT", "shop/keys/k", `{}`)
	w.expect(200, advice.ClassDestroys, "owner", "PUT", "shop/encrypt/upserted", `{"plaintext": "aGk="}`)
	w.expect(204, "", "owner", "PUT", "sys/mounts/shop/tune", `{"options": {"class": "retiring"}}`) // the warning is in a header
}

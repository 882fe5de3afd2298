package transport_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func (s stored) holderOf(action fsm.Action, name string) *client.Client {
	as := clientAs(s.c, fsm.RoleUser, name)
	s.rule(name, false, action)
	return as
}

func (s stored) signOffBelow(as *client.Client, n uint32) *vaultpb.SignOffReply {
	s.Helper()
	reply, err := as.SignOff(s.Context(), &vaultpb.SignOffRequest{Name: "k", Below: n})
	must(s, err)
	return reply
}

// versions returns k's versions after the nodes have reported their calls.
func (s stored) versions() []fsm.KeyVersion {
	s.Helper()
	node := s.c.Node("n1")
	must(s, node.Control.CollectUses(s.Context(), fsm.SignOff{Name: "k"}))
	return node.Replica.State().KeyRecord("k").Versions
}

// cancelSecond leaves four versions. An officer has cancelled the destruction of the second, which a job had signed off.
func (s stored) cancelSecond() (job *client.Client) {
	job = s.holderOf(fsm.ActionSignOff, "job")
	s.ok(s.admin.RotateKey(s.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	s.signOffBelow(job, 3)
	for _, action := range []vaultpb.KeyAction{vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, vaultpb.KeyAction_KEY_ACTION_DESTROY} {
		s.ok(s.admin.ChangeKey(s.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Version: 2, Action: action, Reason: "r", IfFinished: true}))
	}
	s.change("k", 2, vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY)
	s.ok(s.admin.RotateKey(s.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	return job
}

func (s stored) signedOff(want ...fsm.Version) {
	s.Helper()
	var got []fsm.Version
	for _, v := range s.versions() {
		if v.SignedOff() {
			got = append(got, v.Version)
		}
	}
	if !slices.Equal(got, want) {
		s.Errorf("signed off: %v, want %v", got, want)
	}
}

func TestACancellationOutlastsAJobsRange(t *testing.T) {
	s := newStored(t, "aes-256-gcm")
	job := s.cancelSecond()
	reply := s.signOffBelow(job, 4)
	if all := reply.GetSkipped(); len(all) != 1 || all[0].GetVersion() != 2 || all[0].GetCause() != "cancelled" {
		t.Errorf("the reply: %v", reply)
	}
	s.signedOff(1, 3)

	for _, dry := range []bool{true, false} {
		if _, err := job.SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Version: 2, DryRun: dry}); kind.Of(err) != kind.Denied {
			t.Errorf("the job names the version, dry run %t: %v", dry, err)
		}
	}
	s.signedOff(1, 3)
	s.ok(s.holderOf(fsm.ActionDestroy, "officer").SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Version: 2}))
	s.signedOff(1, 2, 3)
}

func TestTheRaiseFindsAWithdrawalThatASignOffHasReplaced(t *testing.T) {
	s := stored{watched: watchedAtLevel(t, fsm.FinishedLevel, "n1")}
	n, admin := s.c.Node("n1"), s.c.Admin // the request pipeline serves no keys at this level
	s.c.CreateKey("k", hsm.AES256GCM)
	sealed, err := n.Crypto.Encrypt(t.Context(), admin, "k", vault.Plaintext{Bytes: []byte("data")})
	must(t, err)
	for range 2 {
		_, _, err = n.Keys.Rotate(t.Context(), admin, vaulttest.Request(), "k", time.Time{}, false)
		must(t, err)
	}
	s.c.Propose(fsm.SignOff{Name: "k", Below: 3})
	_, err = n.Crypto.Decrypt(t.Context(), admin, "k", vault.Ciphertext{Bytes: sealed.Bytes})
	must(t, err)
	s.signedOff(2)
	s.c.Propose(fsm.SignOff{Name: "k", Below: 3})
	s.signedOff(1, 2)

	s.ok(s.admin.RaiseFeatureLevel(t.Context(), &vaultpb.RaiseFeatureLevelRequest{Level: fsm.ServingLevel}))
	if all := s.signOffBelow(s.admin, 3).GetSkipped(); len(all) != 1 || all[0].GetVersion() != 1 {
		t.Errorf("a range skips %v", all)
	}
	s.signedOff(2)
}

func TestAJunkCiphertextIsNoUse(t *testing.T) {
	s := newStored(t, "aes-256-gcm")
	s.signOffBelow(s.admin, 2)
	lastUse := s.first().GetLastUsedAt().AsTime()
	vaulttest.AwaitTick()
	s.ciphertext[len(s.ciphertext)-1] ^= 1
	if err := s.read(s.app); kind.Of(err) != kind.NotVerified {
		t.Fatal(err)
	}
	s.signedOff(1)
	if d := s.first(); !d.GetLastUsedAt().AsTime().Equal(lastUse) {
		t.Errorf("it was last used at %s, and now: %v", lastUse, d)
	}
}

func TestAFailedSearchKeepsNothing(t *testing.T) {
	s := stored{watched: newWatched(t)}
	s.key("k", "hmac-sha256", "app")
	s.ok(s.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	s.change("k", 1, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	s.signOffBelow(s.admin, 2)
	junk := &vaultpb.VerifyMacRequest{Name: "k", Data: []byte("m"), Mac: make([]byte, 32)}
	if _, err := s.admin.VerifyMac(t.Context(), junk); kind.Of(err) != kind.NotVerified {
		t.Fatal(err)
	}
	if v := s.versions()[0]; v.SignOff.WithdrawnFor != fsm.BecauseSearched || v.Kept != nil {
		t.Errorf("the sign-off is %+v, and the version is kept for %+v", v.SignOff, v.Kept)
	}
	junk.Version = 1
	_, _ = s.admin.VerifyMac(t.Context(), junk) // the suspension refuses it
	if v := s.versions()[0]; v.Kept == nil {
		t.Errorf("after a call that names it, the version is kept for %+v", v.Kept)
	}
}

func TestAVerificationNeitherWithdrawsNorHolds(t *testing.T) {
	s := stored{watched: newWatched(t)}
	app := clientAs(s.c, fsm.RoleUser, "app")
	s.key("k", "ed25519", "app")
	signed, err := app.Sign(t.Context(), &vaultpb.SignRequest{Name: "k", Data: []byte("m")})
	must(t, err)
	verify := func() {
		for _, version := range []uint32{0, 1} {
			q := &vaultpb.VerifyRequest{Name: "k", Version: version, Data: []byte("m"), Signature: signed.GetSignature()}
			s.ok(app.Verify(t.Context(), q))
			s.ok(app.Batch(t.Context(), itemsOf(q)))
			q.Data = []byte("another message")
			if _, err := app.Verify(t.Context(), q); kind.Of(err) != kind.NotVerified {
				t.Fatal(err)
			}
		}
		s.signedOff(1)
	}
	s.ok(s.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	s.signOffBelow(s.admin, 2)
	verify()
	must(t, s.ifFinished(vaultpb.KeyAction_KEY_ACTION_DEACTIVATE))
	must(t, s.ifFinished(vaultpb.KeyAction_KEY_ACTION_DESTROY))
	verify()
	if s.versions()[0].DestroyAt.IsZero() {
		t.Error("the destruction is held")
	}
	s.decoy("last", "ed25519", "app")
	_ = signs(t, app, "last") // its event comes after any that the verifications have raised
	s.raises("decoy-touched app last")
}

func TestARefusedVerificationWithdrawsNothing(t *testing.T) {
	s := stored{watched: newWatched(t, "n1")}
	s.key("k", "ed25519", "app")
	s.ok(s.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	s.c.Propose(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionCompromise, Reason: "leaked", RefuseSignatures: true})
	s.signOffBelow(s.admin, 2)
	_, err := s.admin.Verify(t.Context(), &vaultpb.VerifyRequest{Name: "k", Version: 1, Data: []byte("m"), Signature: make([]byte, 64)})
	if kind.Of(err) != kind.KeyState {
		t.Fatal(err)
	}
	s.signedOff(1)
}

func TestAnAgreementTakesAReason(t *testing.T) {
	w := newWatched(t, "n1")
	w.key("k", "ecdh-p256", "app")
	w.key("peer", "ecdh-p256", "app")
	w.change("k", 1, vaultpb.KeyAction_KEY_ACTION_COMPROMISE)
	q := &vaultpb.AgreeRequest{Name: "k", Peer: w.c.Node("n1").Replica.State().KeyRecord("peer").PrimaryVersion().PublicKey}
	if _, err := w.admin.Agree(t.Context(), q); kind.Of(err) != kind.KeyState {
		t.Errorf("without a reason: %v", err)
	}
	q.Reason = "an old archive"
	w.ok(w.admin.Agree(t.Context(), q))
}

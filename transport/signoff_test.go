package transport_test

import (
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// stored is a cluster whose key k has one ciphertext of version 1, which app wrote, and a second version.
type stored struct {
	watched
	app        *client.Client
	ciphertext []byte
}

func newStored(t *testing.T, algorithm string) stored {
	s := stored{watched: newWatched(t, "n1")}
	s.app = clientAs(s.c, fsm.RoleUser, "app")
	s.key("k", algorithm, "app")
	sealed, err := s.app.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Plaintext: []byte("data")})
	must(t, err)
	s.ciphertext = sealed.GetCiphertext()
	s.ok(s.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	return s
}

func (s stored) rule(who string, deny bool, action fsm.Action) {
	rule := fsm.Rule{Who: fsm.Who(who), Deny: deny, Actions: []string{string(action)}, Scope: "k"}
	s.c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}})
}

func (s stored) read(as *client.Client) error {
	_, err := as.Decrypt(s.Context(), &vaultpb.DecryptRequest{Name: "k", Ciphertext: s.ciphertext})
	return err
}

func (s stored) ifFinished(action vaultpb.KeyAction) error {
	_, err := s.admin.ChangeKey(s.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Version: 1, Action: action, Reason: "r", IfFinished: true})
	return err
}

func (s stored) first() *vaultpb.VersionDependants { return s.version(1) }

func (s stored) version(n uint32) *vaultpb.VersionDependants {
	reply, err := s.admin.ListDependants(s.Context(), &dependantsQuery{Name: "k", Version: n})
	must(s, err)
	return reply.GetItems()[0]
}

func TestWhoMaySignOff(t *testing.T) {
	s := newStored(t, "aes-256-gcm")
	below := uint32(2)
	for _, c := range []struct {
		who          string
		grant, deny  fsm.Action
		signs, names bool
	}{
		{who: "operator", grant: "operator"},
		{who: "job", grant: fsm.ActionSignOff, signs: true, names: true},
		{who: "destroyer", grant: fsm.ActionDestroy, signs: true},
		{who: "no-sign-off", grant: fsm.ActionDestroy, deny: fsm.ActionSignOff},
		{who: "no-destroy", grant: fsm.ActionSignOff, deny: fsm.ActionDestroy},
	} {
		as := clientAs(s.c, fsm.RoleUser, c.who)
		s.rule(c.who, false, c.grant)
		if c.deny != "" {
			s.rule(c.who, true, c.deny)
		}
		_, dry := as.SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Below: below, DryRun: true})
		if (dry == nil) != c.signs || s.version(below-1).GetFinish().GetFinished() {
			t.Errorf("the dry run of %s: %v, %v", c.who, dry, s.version(below-1))
		}
		signed, err := as.Keys().SignOff(t.Context(), "k", below, "rewrapped")
		if !c.signs {
			if kind.Of(err) != kind.Denied {
				t.Errorf("%s: %v", c.who, err)
			}
			continue
		}
		must(t, err)
		if signed.OtherCallerCount != 1 || (len(signed.OtherCallers) == 1) != c.names || !s.version(below-1).GetFinish().GetFinished() {
			t.Errorf("%s: %+v, %v", c.who, signed, s.version(below-1))
		}
		_, err = as.Keys().WithdrawSignOff(t.Context(), "k", 0, "")
		must(t, err)
		// That version is kept now, so the next caller needs another.
		s.ok(s.app.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Plaintext: []byte("data")}))
		s.ok(s.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
		below++
	}
}

func TestOnlyARightfulCallerWithdrawsASignOff(t *testing.T) {
	s := newStored(t, "aes-256-gcm")
	signOff := func() { s.ok(s.admin.SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Version: 1})) }
	withdrawn := func(cause fsm.FateCause) {
		t.Helper()
		if err := s.ifFinished(vaultpb.KeyAction_KEY_ACTION_DEACTIVATE); err == nil || s.first().GetFinish().GetWithdrawnFor() != string(cause) {
			t.Fatalf("want it withdrawn as %s: %v, %v", cause, err, s.first())
		}
	}
	signOff()
	must(t, s.read(s.app))
	withdrawn(fsm.BecauseUsed)

	s.change("k", 1, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	signOff()
	_ = s.read(s.app) // the suspension refuses it
	withdrawn(fsm.BecauseAsked)
	asked := func(c *vaultpb.VersionCaller) bool {
		return c.GetAction() == "asked" && fsm.Actor(c.GetPrincipal()).Name() == "app"
	}
	if d := s.first(); !slices.ContainsFunc(d.GetCallers(), asked) {
		t.Errorf("the refused caller is no dependant: %v", d)
	}

	signOff()
	_ = s.read(clientAs(s.c, fsm.RoleUser, "eve")) // she has no right
	must(t, s.ifFinished(vaultpb.KeyAction_KEY_ACTION_DESTROY))
}

func TestAWriteWithAnOldVersionRestartsItsDataLifetime(t *testing.T) {
	s := newStored(t, "aes-256-gcm")
	written := func() fsm.Time {
		_ = s.ifFinished(vaultpb.KeyAction_KEY_ACTION_DEACTIVATE) // it is refused, after the nodes have reported
		return s.c.Nodes()[0].Replica.State().KeyRecord("k").Versions[0].WrittenAt
	}
	must(t, s.read(s.app))
	if at := written(); !at.IsZero() {
		t.Errorf("a read counts as a write at %s", at)
	}
	s.ok(s.app.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Version: 1, Plaintext: []byte("late")}))
	if written().IsZero() {
		t.Error("the write is not recorded")
	}
}

func TestAnRSAEncryptionProtectsItsVersion(t *testing.T) {
	s := newStored(t, "rsa-2048-oaep")
	s.c.Protect("k")
	s.change("k", 1, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	_, err := s.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Version: 1, Action: vaultpb.KeyAction_KEY_ACTION_DESTROY})
	state := s.c.Nodes()[0].Replica.State()
	if use, _ := state.Ledger().Record(state.KeyRecord("k").ID).Version(1); err == nil || use.LastUsed.IsZero() {
		t.Errorf("the destruction: %v; the ledger has %+v", err, use)
	}
}

func TestAMACThatMayNeedAStoppedVersionWithdrawsItsSignOff(t *testing.T) {
	s := stored{watched: newWatched(t, "n1")}
	s.key("k", "hmac-sha256", "app")
	verification := func() *vaultpb.VerifyMacRequest {
		made, err := s.admin.Mac(t.Context(), &vaultpb.MacRequest{Name: "k", Data: []byte("m")})
		must(t, err)
		return &vaultpb.VerifyMacRequest{Name: "k", Data: []byte("m"), Mac: made.GetMac()}
	}
	old := verification()
	s.ok(s.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	s.change("k", 1, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	s.ok(s.admin.SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Below: 2}))
	s.ok(s.admin.VerifyMac(t.Context(), verification()))
	_, _ = clientAs(s.c, fsm.RoleUser, "eve").VerifyMac(t.Context(), old) // she has no right
	must(t, s.ifFinished(vaultpb.KeyAction_KEY_ACTION_DEACTIVATE))
	_, _ = s.admin.VerifyMac(t.Context(), old) // the suspension makes it fail
	if s.ifFinished(vaultpb.KeyAction_KEY_ACTION_DESTROY) == nil {
		t.Errorf("its destruction was scheduled: %v", s.first())
	}
}

// A second report of one attempt would withdraw a sign-off that came after the first.
func TestARefusedCallIsReportedOnce(t *testing.T) {
	s := newStored(t, "aes-256-gcm")
	s.change("k", 1, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	const attempts = 20
	for range attempts {
		s.ok(s.admin.SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Version: 1}))
		_ = s.read(s.app) // the suspension refuses it
		var reporters errgroup.Group
		for range 8 {
			reporters.Go(func() error { return s.c.Node("n1").Misuse.ReportAsked(t.Context()) })
		}
		must(t, reporters.Wait())
	}
	reports := 0
	for _, encoded := range s.c.Log() {
		entry, err := fsm.DecodeEntry(encoded)
		must(t, err)
		if use, is := entry.Command.(fsm.RecordUse); is && len(use.Versions) == 1 && use.Versions[0].Asked {
			reports++
		}
	}
	if reports != attempts {
		t.Errorf("%d attempts were reported %d times", attempts, reports)
	}
}

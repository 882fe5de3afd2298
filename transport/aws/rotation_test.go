package aws_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

func TestAnAlertPrecedesTheRotationOfAMACKey(t *testing.T) {
	const day = 24 * time.Hour
	f := start(t).as(&vaultpb.CreateTokenRequest{Name: "shop", Ttl: durationpb.New(360 * day)})
	class := must(f.admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})).GetClass()
	class.Name, class.BuiltIn = "yearly", false
	must(f.admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class}))
	class.Name, class.RotateEvery, class.RotateUses = "counted", nil, 100000
	must(f.admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class}))
	used := func(id string, times uint64) {
		f.cluster.Propose(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{
			{Key: fsm.KeyID(id), Version: 1, At: fsm.TimeOf(time.Now()), Operations: times},
		}})
	}
	create := func(r *vaultpb.CreateKeyRequest) string {
		r.Algorithm = "hmac-sha256"
		id := must(f.admin.CreateKey(t.Context(), r)).GetKey().GetId()
		f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"mac"}, Path: r.GetName(), From: []string{"127.0.0.0/8"}})
		return id
	}
	expect := func(after time.Duration, want string) {
		t.Helper()
		facts := alert.Facts{Now: fsm.TimeOf(time.Now().Add(after)), State: f.cluster.Node("n1").Replica.State()}
		if got, _, _ := strings.Cut(alert.Describe("aws-mac-keys-rotating", facts), " "); got != want {
			t.Errorf("after %s, the alert counts %q keys, want %q", after, got, want)
		}
	}
	create(&vaultpb.CreateKeyRequest{Name: "unused", Class: "yearly"})
	used(f.key("only-verified", "hmac-sha256", "verify-mac"), 0)
	must(f.admin.SetKeyClass(t.Context(), &vaultpb.SetKeyClassRequest{Name: "only-verified", Class: "yearly"}))
	used(create(&vaultpb.CreateKeyRequest{Name: "stable"}), 0)
	used(create(&vaultpb.CreateKeyRequest{Name: "own-period", Class: "standard", RotateEvery: durationpb.New(366 * day)}), 0)
	used(f.key("cipher", "aes-256-gcm", "user"), 0)
	used(create(&vaultpb.CreateKeyRequest{Name: "never-rotated", Class: "low"}), 0)
	used(create(&vaultpb.CreateKeyRequest{Name: "meant-to-rotate", Class: "yearly", RotateEvery: durationpb.New(365 * day)}), 0)
	expect(340*day, "")

	used(create(&vaultpb.CreateKeyRequest{Name: "index", Class: "yearly"}), 0)
	expect(330*day, "")
	expect(340*day, "1")
	expect(361*day, "") // the credential has expired

	counted := create(&vaultpb.CreateKeyRequest{Name: "counted", Class: "counted"})
	used(counted, 79999)
	expect(0, "")
	used(counted, 1)
	expect(0, "1")
	accept := []*vaultpb.Label{{Name: "rotation", Value: "accepted"}}
	must(f.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "counted", SetLabels: accept}))
	expect(0, "")
}

func TestAnAlertPrecedesTheRotationOfASigningKey(t *testing.T) {
	const day = 24 * time.Hour
	f := start(t).as(&vaultpb.CreateTokenRequest{Name: "shop", Ttl: durationpb.New(360 * day)})
	class := must(f.admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})).GetClass()
	class.Name = "signing"
	class.BuiltIn = false
	class.RotateEvery = durationpb.New(90 * day)
	class.PublishBefore = durationpb.New(2 * day)
	must(f.admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class}))
	create := func(name, class string, actions ...string) {
		must(f.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "ecdsa-p256", Class: class}))
		if len(actions) > 0 {
			f.grant(&vaultpb.Grant{Who: "shop", Actions: actions, Path: name})
		}
	}
	expect := func(after time.Duration, want string) {
		t.Helper()
		facts := alert.Facts{Now: fsm.TimeOf(time.Now().Add(after)), State: f.cluster.Node("n1").Replica.State()}
		text := alert.Describe("aws-mac-keys-rotating", facts)
		got, _, _ := strings.Cut(text, " ")
		if got != want || (want != "" && !strings.Contains(text, "conclave key update KEY --label rotation=accepted")) {
			t.Errorf("after %s, the alert says %q, want %q keys", after, text, want)
		}
	}
	create("of-others", "signing")
	create("kept", "standard", "sign")
	create("signer", "signing", "sign")
	create("verifier", "signing", "verify")
	expect(59*day, "")
	expect(61*day, "2")
	accept := []*vaultpb.Label{{Name: "rotation", Value: "accepted"}}
	must(f.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "signer", SetLabels: accept}))
	expect(61*day, "1")

	end := timestamppb.New(time.Now().Add(40 * day))
	for _, name := range []string{"signer", "of-others"} {
		must(f.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: name, DeactivateAt: end}))
	}
	expect(9*day, "")
	expect(11*day, "1") // it has never signed, and its label accepts only rotations
}

func TestTheAPIWarnsOfAScheduleForAnAddress(t *testing.T) {
	f := start(t)
	every := durationpb.New(90 * 24 * time.Hour)
	expect := func(reply *vaultpb.KeyReply, want bool) {
		t.Helper()
		if got := strings.Join(reply.GetWarnings(), "\n"); strings.Contains(got, "may hold funds") != want {
			t.Errorf("warnings: %q", got)
		}
	}
	expect(must(f.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "a", Algorithm: "ecdsa-secp256k1", RotateEvery: every})), true)
	expect(must(f.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "b", Algorithm: "ecdsa-secp256k1"})), false)
	expect(must(f.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "b", RotateEvery: every})), true)
}

package aws_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

func TestAnAlertPrecedesTheRotationOfAMACKey(t *testing.T) {
	const day = 24 * time.Hour
	f := start(t).as(&vaultpb.CreateTokenRequest{Name: "shop", Ttl: durationpb.New(360 * day)})
	class := must(f.admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})).GetClass()
	class.Name, class.BuiltIn, class.RotateEvery, class.RotateUses = "counted", false, nil, 100000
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
	f.key("unused", "hmac-sha256", "mac")
	used(f.key("only-verified", "hmac-sha256", "verify-mac"), 0)
	used(f.key("cipher", "aes-256-gcm", "user"), 0)
	used(create(&vaultpb.CreateKeyRequest{Name: "never-rotated", Class: "low"}), 0)
	used(create(&vaultpb.CreateKeyRequest{Name: "meant-to-rotate", RotateEvery: durationpb.New(365 * day)}), 0)
	expect(340*day, "")

	used(create(&vaultpb.CreateKeyRequest{Name: "index"}), 0)
	expect(330*day, "")
	expect(340*day, "1")
	expect(361*day, "") // the credential has expired

	counted := create(&vaultpb.CreateKeyRequest{Name: "counted", Class: "counted"})
	used(counted, 79999)
	expect(0, "")
	used(counted, 1)
	expect(0, "1")
}

package transit_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transit/numbered"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestADeletedKeyIsHeldByAUseOnly(t *testing.T) {
	t.Parallel()
	w := start(t)
	put := func(code int, path, body string) map[string]any {
		t.Helper()
		return w.expect(code, "", "owner", "PUT", "shop/"+path, body)
	}
	for _, test := range []struct{ use, keyType, first, input, product string }{
		{"decrypt", "aes256-gcm96", "encrypt", `"plaintext": "aGk="`, "ciphertext"},
		{"encrypt", "aes256-gcm96", "encrypt", `"plaintext": "aGk="`, ""},
		{"datakey/plaintext", "aes256-gcm96", "datakey/plaintext", `"bits": 256`, ""},
		{"sign", "ed25519", "sign", `"input": "aGk="`, ""},
		{"hmac", "hmac", "hmac", `"input": "aGk="`, ""},
	} {
		name := "k-" + test.use[:4]
		put(200, "keys/"+name, fmt.Sprintf(`{"type": %q}`, test.keyType))
		made, input := put(200, test.first+"/"+name, "{"+test.input+"}"), test.input
		if test.product != "" {
			input = fmt.Sprintf("%q: %q", test.product, made[test.product])
		}
		put(200, "keys/"+name+"/config", `{"deletion_allowed": true}`)
		w.expect(204, "", "owner", "DELETE", "shop/keys/"+name, "") // although it was just used
		w.expect(404, "", "owner", "GET", "shop/keys/"+name, "")    // as Terraform confirms a deletion
		w.expect(404, "", "owner", "GET", "shop/export/public-key/"+name, "")
		key, owner := fsm.KeyName("shop/"+name), w.Node("n1").Replica.State().KeyRecord(fsm.KeyName("shop/"+name)).Owner.Name()
		w.WantDated(key, 0)
		put(400, test.use+"/"+name, "{"+input+"}")
		w.WantHeld(key, 0, owner)
		w.expect(400, "not being deleted", "owner", "DELETE", "shop/keys/"+name, "") // a repeated request ends no hold
		w.WantHeld(key, 0, owner)
	}
}

// startRotatedKV returns the three versions of the key kmip/db/data/1.
func startRotatedKV(t *testing.T) (*world, []fsm.KeyName) {
	w, first := startKV(t)
	versions := []fsm.KeyName{fsm.KeyName(first.GetName())}
	for range 2 {
		folder, err := numbered.Read(t.Context(), w.admin, "kmip/db")
		w.must(nil, err)
		latest, err := folder.Latest("1")
		w.must(nil, err)
		next, err := w.admin.CreateObject(t.Context(), latest.Next())
		w.must(nil, err)
		versions = append(versions, fsm.KeyName(next.GetKey().GetName()))
	}
	return w, versions
}

func TestMariaDBHoldsTheEarlierVersionThatItAsksFor(t *testing.T) {
	t.Parallel()
	w, versions := startRotatedKV(t)
	w.ScheduleDestruction(versions[0], 0)
	w.ScheduleDestruction(versions[1], 0)
	w.expect(200, "", "db", "GET", "kmip/db/data/1", "")
	w.expect(400, "", "db", "GET", "kmip/db/data/1?version=1", "")
	w.WantHeld(versions[0], 0, "db")
	w.WantDated(versions[1], 0)
}

// A server that does not get the latest version stops, and never asks for the earlier ones.
func TestMariaDBHoldsEveryVersionOfAKeyThatItCannotFind(t *testing.T) {
	t.Parallel()
	w, versions := startRotatedKV(t)
	other := fsm.KeyName(w.object("kmip/db", "2").GetName())
	for _, key := range append(versions, other) {
		w.ScheduleDestruction(key, 0)
	}
	w.expect(404, "no object named 1", "db", "GET", "kmip/db/data/1", "")
	for _, key := range versions {
		w.WantHeld(key, 0, "db")
	}
	w.WantDated(other, 0)
}

func TestMariaDBHoldsAKeyThatIsHiddenToo(t *testing.T) {
	t.Parallel()
	w, only := startKV(t)
	w.must(w.admin.DestroyObject(t.Context(), &vaultpb.ChangeObjectRequest{Key: only.GetId(), Hide: true}))
	w.ScheduleDestruction(fsm.KeyName(only.GetName()), 0)
	w.expect(200, `"options":{"version":"2"}`, "db", "GET", "sys/mounts/kmip/db/tune", "") // or the plug-in never asks
	w.expect(404, "no object named 1", "db", "GET", "kmip/db/data/1", "")
	w.WantHeld(fsm.KeyName(only.GetName()), 0, "db")
}

func TestARequestForACertificateHoldsTheDestructionOfItsCA(t *testing.T) {
	t.Parallel()
	w := start(t)
	public := w.sshCA()
	w.ScheduleDestruction("ssh", 0)
	w.expect(400, "", "user", "PUT", "ssh/sign/staff", fmt.Sprintf(`{"public_key": %q, "valid_principals": "bob"}`, public))
	w.WantHeld("ssh", 0, "user")

	w.authorities().ScheduleDestruction("pki/servers", 0)
	w.expect(400, "", "user", "PUT", "pki/servers/sign/web", `{"csr": "`+w.csr()+`", "common_name": "a.example.com"}`)
	w.WantHeld("pki/servers", 0, "user")
}

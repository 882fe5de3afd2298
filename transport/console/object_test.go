package console_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAKMIPObjectIsMarked(t *testing.T) {
	c := transporttest.Start(t)
	admin := c.Client(nil)
	key := must(admin.CreateObject(t.Context(), &vaultpb.CreateObjectRequest{
		Folder: "kmip/db", Content: &vaultpb.ObjectContent{Type: uint32(fsm.SymmetricKey), Bits: 256},
		Attributes: []*vaultpb.ObjectAttribute{{Name: fsm.AttributeName, Type: 7, Value: []byte("<b>master")}},
	})).GetKey().GetName()
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("keys").says("handed out", "kmip-object").get("key?name="+key).says("handed out", "kmip-object", "<b>master", "Fetch the secret")
	must(admin.DestroyObject(t.Context(), &vaultpb.ChangeObjectRequest{Key: key}))
	v.get("key?name=" + key).says("destroyed by client")
}

func TestRetiringMariaDBsFirstKeyWarns(t *testing.T) {
	c := transporttest.Start(t)
	admin := c.Client(nil)
	v := loggedIn(t, c, c.AdminCertificate)
	for number, want := range map[string]string{"1": "CANNOT START", "2": "!CANNOT START"} {
		key := must(admin.CreateObject(t.Context(), &vaultpb.CreateObjectRequest{
			Folder: "kmip/db", Content: &vaultpb.ObjectContent{Type: uint32(fsm.SymmetricKey), Bits: 256},
			Attributes: []*vaultpb.ObjectAttribute{{Name: fsm.AttributeName, Type: 7, Value: []byte(number)}},
		})).GetKey().GetName()
		v.get("change?do=deactivate&name=" + key).says(want)
	}
}

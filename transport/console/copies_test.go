package console_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAKeysPageAndItsRestrictionsShowExportedCopies(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	k := must(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "k", Algorithm: "aes-256-gcm", Exportable: true})).GetKey()
	v := loggedIn(t, c, c.AdminCertificate).get("key?name=k").says("!Exported copies")
	c.Propose(fsm.ExportKey{
		Name: "k", ID: fsm.KeyID(k.GetId()), Version: 1, Form: "f", Recipient: [32]byte{1}, Cloud: fsm.CloudAWS, Destination: "the-id",
	})
	v.get("key?name=k").says("Exported copies", "To AWS KMS, the-id")
	v.get("change?name=k&do=compromise").says("does not reach the exported copies", "AWS KMS, the-id", "!durability")
	must(admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: "old"}))
	v.get("change?name=k&do=destroy").says("no change here reaches: AWS KMS, the-id", "does not guarantee the durability")
}

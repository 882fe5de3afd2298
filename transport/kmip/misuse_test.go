package kmip_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestMisuseThroughKMIPIsAnEvent(t *testing.T) {
	c := start(t)
	db := c.onboard("db", "db")
	id := db.create()
	key := c.Node("n1").Control.State().KeyRecordByID(fsm.KeyID(id)).Name
	c.ok(c.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: string(key), Decoy: new(true)}))
	db.get(id)
	c.AwaitMisuse(fsm.DecoyTouched, "db")

	certificate := c.Issue(fsm.RoleUser, "gone", time.Hour, 0)
	c.ok(c.admin.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "user", Name: "gone"}))
	c.dial("n1", certificate).fails(ttlv.AuthenticationNotSuccessful, ttlv.OpGet, uid(id))
	c.AwaitMisuse(fsm.RevokedCredential, "gone")
}

package aws_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestMisuseThroughKMSAndXKSIsAnEvent(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	must(f.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "k", Decoy: new(true)}))
	f.as(&vaultpb.CreateTokenRequest{Name: "eve"}).kms("Encrypt", hello, "NotFoundException")
	f.cluster.AwaitMisuse(fsm.DecoyTouched, "eve")

	f.change("k", vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	f.change("k", vaultpb.KeyAction_KEY_ACTION_DESTROY)
	f.kms("Encrypt", hello, "KMSInvalidStateException")
	f.cluster.AwaitMisuse(fsm.DestructionTried, "shop")

	store := f.as(&vaultpb.CreateTokenRequest{Name: "store"})
	for _, revoked := range []fixture{f, store} {
		must(f.admin.RevokeToken(t.Context(), &vaultpb.RevokeTokenRequest{Id: revoked.token.GetId()}))
	}
	f.kms("Encrypt", hello, "UnrecognizedClientException")
	store.xks(health, metadata, 401, "AuthenticationFailedException")
	f.cluster.AwaitMisuse(fsm.RevokedCredential, "shop")
	f.cluster.AwaitMisuse(fsm.RevokedCredential, "store")
}

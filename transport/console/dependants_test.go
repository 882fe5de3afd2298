package console_test

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAFormShowsTheDependantsOfItsVersion(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	must(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "k", Algorithm: "ed25519"}))
	must(admin.Sign(t.Context(), &vaultpb.SignRequest{Name: "k", Data: []byte("m")}))
	must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("change?name=k&do=deactivate&version=1").says("ada: sign, 1 time", "offline verifiers")
	v.get("change?name=k&do=deactivate&version=2").says("ada: sign with version 1", "!ada: sign,")
	v.get("change?name=k&do=suspend").says("Show what depends on it", "!ada: sign")
	v.get("change?name=k&do=suspend&dependants=show").says("ada: sign")
	v.get("setting?name=k&set=class&class=low").says("ada: sign, 1 time")
}

package console_test

import (
	"net/http"
	"testing"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAVersionInUseIsDestroyedOnlyWithTheBoxTicked(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "k", "ed25519")
	c.Protect("k")
	must(admin.Sign(t.Context(), &vaultpb.SignRequest{Name: "k", Data: []byte("m")}))
	must(admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: "old"}))
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("change?name=k&do=destroy").says("because it was used", "Destroy it although it is in use")
	v.send(http.MethodPost, "change", v.form("reason", "closed", "confirm", "k")).says("Version 1: deactivated becomes")
	v.send(http.MethodPost, "change", v.form("reason", "closed", "confirm", "k", "override", "yes")).says("ordered with an override")
}

func TestAnOldVersionIsDestroyedWhileTheKeyIsActive(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "k", "ed25519")
	must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("key?name=k").says("!Schedule destruction", "deactivate it first")
	must(admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{
		Name: "k", Version: 1, Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: "old",
	}))
	v.get("key?name=k").says("Schedule destruction of version 1…", "!deactivate it first")
	v.get("change?name=k&do=destroy&version=1")
	v.send(http.MethodPost, "change", v.form("confirm", "k")).says("Cancel the destruction…", "!Schedule destruction")
}

func TestAVersionThatDataMayNeedIsDestroyedOnlyWithTheStatement(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "k", "aes-256-gcm")
	must(admin.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Plaintext: []byte("m")}))
	must(admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: "old"}))
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("key?name=k").says("Destroy…")
	v.get("change?name=k&do=destroy").says("because it was used", "No data needs it any more", "!although it is in use")
	v.send(http.MethodPost, "change", v.form("confirm", "k")).says("Version 1: deactivated becomes")
	v.send(http.MethodPost, "change", v.form("confirm", "k", "unneeded", "yes")).says("Cancel the destruction…", "!with an override")
}

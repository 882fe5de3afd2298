//go:build cgo

package doctor

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// TestDevice: a PKCS#11 token is opened as the server would open it.
func TestDevice(t *testing.T) {
	module := testgate.NeedFile(t, "softhsm2", token.SoftHSMModules...)
	c := healthy(t)
	dir := t.TempDir()
	conf := filepath.Join(dir, "softhsm2.conf")
	must(t, os.WriteFile(conf, []byte("directories.tokendir = "+dir+"\n"), 0o600))
	c.cfg.HSM.Type, c.cfg.HSM.PKCS11 = config.PKCS11Type, config.PKCS11{
		Module: module, Token: "doctor", Environment: map[string]string{"SOFTHSM2_CONF": conf},
	}
	t.Setenv("SOFTHSM2_CONF", conf) // the environment of the process is as before when the test ends
	is(t, checkHSM(t.Context(), c.cfg), Fail, "doctor", "conclave hsm init")
	quiet := slog.New(slog.DiscardHandler)
	_, err := token.Initialize(c.cfg, []byte("the officer's"), quiet)
	must(t, err)
	is(t, checkHSM(t.Context(), c.cfg), Warn, "no node keys yet", "cannot: ed25519")
	made, err := token.OpenOrCreate(c.cfg, quiet)
	must(t, err)
	serial, public := made.Info().Serial, made.Identity().Public()
	must(t, made.Close())
	is(t, checkHSM(t.Context(), c.cfg), Warn, "SoftHSM", serial, "cannot: ed25519 (CKM_AES_KEY_WRAP_PAD", "update the device")
	c.membership(t, public, time.Now(), nil)
	is(t, checkHSM(t.Context(), c.cfg), Warn, serial)
	c.membership(t, nil, time.Now(), nil)
	is(t, checkHSM(t.Context(), c.cfg), Fail, "is not the node's")
	must(t, os.WriteFile(c.cfg.HSM.PIN.File, []byte("another one"), 0o600))
	is(t, checkHSM(t.Context(), c.cfg), Fail, "do not guess")
	c.cfg.HSM.PKCS11.Module = "/nowhere.so"
	is(t, checkHSM(t.Context(), c.cfg), Fail, "/nowhere.so")
}

//go:build cgo

package token_test

import (
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/internal/testgate"
)

func TestNoWayInRepeatsARefusedPIN(t *testing.T) {
	module := testgate.NeedFile(t, "softhsm2", token.SoftHSMModules...)
	for _, level := range []string{"keys in device", "sealed keystore"} {
		t.Run(level, func(t *testing.T) {
			env, err := token.SoftHSM(t.TempDir())
			noError(t, err)
			noError(t, pkcs11.Initialize(pkcs11.Options{Module: module, Label: "n1", Environment: env}, []byte("officer"), []byte(devicePIN)))
			key := sealingKeys{"aes": {}}.generate(t, config.SealingKey{Module: module, Token: "n1", Key: "aes", Environment: env})
			cfg := configuration(t)
			if level == "sealed keystore" {
				cfg.HSM.Soft.SealedBy.PKCS11, cfg.HSM.Soft.PreviouslySealedBy.PKCS11 = key, key
			} else {
				cfg.HSM = config.HSM{
					Type: config.PKCS11Type, PKCS11: config.PKCS11{Module: module, Token: "n1", Environment: env}, PIN: config.PIN{File: key.PINFile},
				}
			}
			closed := func(opened token.Token, err error) error {
				if err != nil {
					return err
				}
				return opened.Close()
			}
			server := func() error { return closed(token.OpenForServer(cfg, false, quiet)) }
			noError(t, closed(token.OpenOrCreate(cfg, quiet)))

			noError(t, os.WriteFile(key.PINFile, []byte("a wrong PIN"), 0o600))
			if err := server(); err == nil || strings.Count(err.Error(), "CKR_PIN_INCORRECT") != 1 {
				t.Fatalf("the first start: %v", err)
			}
			for name, open := range map[string]func() error{
				"server":     server,
				"recover":    func() error { return closed(token.Open(cfg, quiet)) },
				"join":       func() error { return closed(token.OpenOrCreate(cfg, quiet)) },
				"change-pin": func() error { return token.ChangePIN(t.Context(), cfg, nil, token.RandomPIN, false, quiet) },
			} {
				err := open()
				if err == nil || strings.Contains(err.Error(), "CKR_PIN_INCORRECT") || !strings.Contains(err.Error(), "hsm.pin_retry to 1") {
					t.Errorf("%s: %v", name, err)
				}
			}
			if level == "keys in device" { // an interrupted change: the PIN beside the refused one gets its attempt
				noError(t, os.WriteFile(token.Next(key.PINFile), []byte(devicePIN), 0o600))
			} else {
				noError(t, os.WriteFile(key.PINFile, []byte(devicePIN), 0o600))
			}
			noError(t, server())
			noError(t, server())
		})
	}
}

package config_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestSealingRefusals(t *testing.T) {
	for section, want := range map[string]string{
		"{sealed_by: {tpm: a, pkcs11: {key: k}}}":                         "either tpm or pkcs11",
		"{sealed_by: {pkcs11: {module: /a.so, token: a}}}":                "hsm.soft.sealed_by.pkcs11.key is missing",
		"{sealed_by: {pkcs11: {module: /a.so, key: k}}}":                  "hsm.soft.sealed_by.pkcs11: give the token's label",
		`{sealed_by: {pkcs11: {key: k, parameters: "\0"}}}`:               "zero byte",
		"{previously_sealed_by: {tpm: a}}":                                "without hsm.soft.sealed_by",
		"{sealed_by: {tpm: a}}\n  type: pkcs11":                           "hsm.soft is set",
		"{sealed_by: {tpm: a}, previously_sealed_by: {pkcs11: {key: k}}}": "hsm.soft.previously_sealed_by.pkcs11.module",
	} {
		_, err := config.Parse([]byte(with("hsm:\n  pin: {file: pin}\n  soft: " + section + "\n")))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", section, err, want)
		}
	}
}

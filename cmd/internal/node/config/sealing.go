package config

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
)

// SealingDevice names a TPM, or a key on a PKCS #11 token. The zero value names no device.
type SealingDevice struct {
	// TPM is the path of a TPM 2.0, usually /dev/tpmrm0, or of the Unix socket of a software TPM. Give either tpm or pkcs11.
	TPM string `yaml:"tpm"`
	// PKCS11 selects an existing key on a PKCS #11 token.
	PKCS11 SealingKey `yaml:"pkcs11"`
}

// SealingKey names a key on a PKCS #11 token.
type SealingKey struct {
	// Module is the absolute path of the vendor's shared library.
	Module string `yaml:"module"`
	// Token is the token's label. Give it, the serial number, or both.
	Token string `yaml:"token"`
	// Serial is the token's serial number.
	Serial string `yaml:"serial"`
	// Key is the label of an RSA private key or an AES key that is sensitive and not extractable. Required.
	Key string `yaml:"key"`
	// PINFile is a file that holds the device's user PIN, with mode 0600 or 0400. Without it, the node does not log in.
	PINFile string `yaml:"pin_file"`
	// Environment holds variables that are set before the module is loaded.
	Environment map[string]string `yaml:"environment"`
	// Parameters is passed to C_Initialize as pReserved, for modules that are configured that way, such as NSS.
	Parameters string `yaml:"parameters"`
}

// IsSet reports whether the section names a device.
func (d SealingDevice) IsSet() bool { return !reflect.ValueOf(d).IsZero() }

func (d SealingDevice) validate(field string) error {
	k := d.PKCS11
	switch {
	case reflect.ValueOf(k).IsZero():
		return nil
	case d.TPM != "":
		return fmt.Errorf("%s: give either tpm or pkcs11", field)
	case k.Key == "":
		return fmt.Errorf("%s.pkcs11.key is missing; give the label of an RSA or AES key on the token", field)
	case strings.Contains(k.Parameters, "\x00"):
		return fmt.Errorf("%s.pkcs11.parameters contains a zero byte", field)
	}
	return PKCS11{Module: k.Module, Token: k.Token, Serial: k.Serial, Environment: k.Environment}.validateModule(field + ".pkcs11")
}

func (s Soft) isSet() bool { return !reflect.ValueOf(s).IsZero() }

func (s Soft) validate() error {
	if s.PreviouslySealedBy.IsSet() && !s.SealedBy.IsSet() {
		return errors.New("hsm.soft.previously_sealed_by is set without hsm.soft.sealed_by; name the new device there")
	}
	return errors.Join(fieldError("hsm.soft.argon2", s.Argon2.Cost().Validate()),
		s.SealedBy.validate("hsm.soft.sealed_by"), s.PreviouslySealedBy.validate("hsm.soft.previously_sealed_by"))
}

// paths returns the settings that may be relative to the configuration file.
func (s *Soft) paths() []*string {
	return []*string{&s.SealedBy.TPM, &s.SealedBy.PKCS11.PINFile, &s.PreviouslySealedBy.TPM, &s.PreviouslySealedBy.PKCS11.PINFile}
}

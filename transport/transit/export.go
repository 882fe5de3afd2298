package transit

import (
	"context"
	"crypto/ed25519"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var errNoExport = invalid("private and secret keys are not exported through this API. For public keys read export/public-key/NAME; " +
	"conclave key export wraps an exportable key to a recipient")

// export answers export/public-key/NAME, which may be followed by a version.
func (r catalog) export(ctx context.Context) (any, error) {
	format, version := r.text("format"), strings.TrimPrefix(strings.Join(r.parts[1:], "/"), "v")
	switch r.parts[0] {
	case "public-key":
	case "encryption-key", "signing-key", "hmac-key":
		return nil, errNoExport
	case "certificate-chain":
		return nil, errNoCertificates
	default:
		return nil, invalid("invalid export type: Conclave exports only public-key")
	}
	k, err := unlessDeleted(r.getStoredKey(ctx))
	if err != nil {
		return nil, err
	}
	if version == "latest" {
		version = strconv.Itoa(int(k.GetPrimaryVersion()))
	}
	keys := object{}
	for _, v := range k.GetVersions() {
		if number := strconv.Itoa(int(v.GetVersion())); reliable(k, v) && (version == "" || version == number) {
			if keys[number], err = formatPublicKey(k, v, format); err != nil {
				return nil, err
			}
		}
	}
	if len(keys) == 0 {
		return nil, invalid("key %s has no such version that can be used: it does not exist, is below min_decryption_version, or is "+
			"suspended or compromised", k.GetName())
	}
	return object{"name": r.name, "type": typeOf(k), "keys": keys}, nil
}

// formatPublicKey writes a version's public key in one of OpenBao's formats. The default is PEM, but for Ed25519 the raw key.
func formatPublicKey(k *vaultpb.Key, v *vaultpb.KeyVersion, format string) (string, error) {
	switch der := v.GetPublicKey(); {
	case len(der) == 0 && !hsm.Algorithm(k.GetAlgorithm()).Asymmetric():
		return "", invalid("%s keys are secret and have no public key", k.GetAlgorithm())
	case len(der) == 0:
		return "", errUnchecked
	case k.GetAlgorithm() == "ed25519" && (format == "" || format == "raw"):
		return std.EncodeToString(der[max(0, len(der)-ed25519.PublicKeySize):]), nil
	case format == "der":
		return std.EncodeToString(der), nil
	case format == "" || format == "pem":
		return hsm.PublicKeyPEM(der), nil
	}
	return "", invalid("invalid format: use der or pem, or raw for an ed25519 key")
}

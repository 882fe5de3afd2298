package cli

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
)

// An RSA key may have the identifier of RSA-PSS, which restricts it to such signatures (RFC 4055 §1.2). Its numbers are those of any RSA
// key, and an HSM has no such type, so a command that imports the key converts it.

var (
	idPSS = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 10}

	pssSchemes = map[string]string{"2.16.840.1.101.3.4.2.2": "rsa-pss-sha384", "2.16.840.1.101.3.4.2.3": "rsa-pss-sha512"}
)

// WithoutPSSRestriction converts a private key in PKCS #8 that is restricted to RSA-PSS to a plain RSA key, and wipes the original. It
// returns any other data as it is.
func WithoutPSSRestriction(e *Env, der []byte) []byte {
	var info struct {
		Version   int
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.RawValue
	}
	if rest, err := asn1.Unmarshal(der, &info); err != nil || len(rest) > 0 || !info.Algorithm.Algorithm.Equal(idPSS) {
		return der
	}
	key, err := x509.ParsePKCS1PrivateKey(info.Key.Bytes)
	if err != nil {
		return der
	}
	warnOfPSS(e, info.Algorithm)
	clear(der)
	plain, _ := x509.MarshalPKCS8PrivateKey(key) // the parser has validated it
	return plain
}

// ReadHoldersKey is ReadPublicKey for someone else's key that the cluster is to store. It converts a key that is restricted to RSA-PSS.
func ReadHoldersKey(e *Env, path string) ([]byte, error) {
	spki, err := ReadPublicKey(e, path, "the holder's")
	if err != nil {
		return nil, err
	}
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	if _, unread := asn1.Unmarshal(spki, &info); unread == nil && info.Algorithm.Algorithm.Equal(idPSS) {
		if key, unread := x509.ParsePKCS1PublicKey(info.Key.Bytes); unread == nil {
			warnOfPSS(e, info.Algorithm)
			return x509.MarshalPKIXPublicKey(key)
		}
	}
	return spki, nil
}

func warnOfPSS(e *Env, restriction pkix.AlgorithmIdentifier) {
	var limits struct {
		Hash pkix.AlgorithmIdentifier `asn1:"optional,explicit,tag:0"`
	}
	_, _ = asn1.Unmarshal(restriction.Parameters.FullBytes, &limits) // a key without parameters may use any hash
	e.Say("warning: the file restricts the key to RSA-PSS signatures, and the cluster does not enforce that; use it only with --scheme %s, "+
		"whose salt is as long as its hash", cmp.Or(pssSchemes[limits.Hash.Algorithm.String()], "rsa-pss-sha256"))
}

package soft

import (
	"bytes"
	"encoding/asn1"

	"golang.org/x/crypto/cryptobyte"
	casn1 "golang.org/x/crypto/cryptobyte/asn1"
)

var (
	oidECPublicKey = asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1} // RFC 5480
	oidP256        = asn1.ObjectIdentifier{1, 2, 840, 10045, 3, 1, 7}
	oidP384        = asn1.ObjectIdentifier{1, 3, 132, 0, 34}
	oidP521        = asn1.ObjectIdentifier{1, 3, 132, 0, 35}
	oidSecp256k1   = asn1.ObjectIdentifier{1, 3, 132, 0, 10} // SEC 2; unknown to crypto/x509
)

// maxPadding is how many zero bytes may follow a PKCS#8 DER: SoftHSM 2.6.1 fills to a multiple of eight before it wraps, so the
// length inside RFC 5649 is the filled one.
const maxPadding = 7

var (
	tagECParameters = casn1.Tag(0).Constructed().ContextSpecific()
	tagECPublicKey  = casn1.Tag(1).Constructed().ContextSpecific()
)

// marshalEC encodes a scalar of the order's length as PKCS#8 (RFC 5958) around ECPrivateKey (RFC 5915). With a point the result is
// what crypto/x509 makes for NIST curves. It is one allocation, so that wiping it wipes all.
func marshalEC(curve asn1.ObjectIdentifier, scalar, point []byte) ([]byte, error) {
	b := cryptobyte.NewFixedBuilder(make([]byte, 0, maxPKCS8))
	b.AddASN1(casn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddASN1Int64(0)
		b.AddASN1(casn1.SEQUENCE, func(b *cryptobyte.Builder) {
			b.AddASN1ObjectIdentifier(oidECPublicKey)
			b.AddASN1ObjectIdentifier(curve)
		})
		b.AddASN1(casn1.OCTET_STRING, func(b *cryptobyte.Builder) { addECPrivateKey(b, scalar, point) })
	})
	return b.Bytes()
}

func addECPrivateKey(b *cryptobyte.Builder, scalar, point []byte) {
	b.AddASN1(casn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddASN1Int64(1)
		b.AddASN1OctetString(scalar)
		if point != nil {
			b.AddASN1(tagECPublicKey, func(b *cryptobyte.Builder) { b.AddASN1BitString(point) })
		}
	})
}

// parseEC is strict: DER, the named curve, no attributes, nothing behind but maxPadding zeros. It returns views of der; point is nil
// if the encoding has none, and is not checked against the scalar here. The scalar's length and range are the caller's to check.
func parseEC(der []byte, curve asn1.ObjectIdentifier) (scalar, point []byte, ok bool) {
	rest := cryptobyte.String(der)
	var outer, algorithm, private cryptobyte.String
	var version int
	var named asn1.ObjectIdentifier
	ok = rest.ReadASN1(&outer, casn1.SEQUENCE) && isPadding(rest) &&
		outer.ReadASN1Integer(&version) && version == 0 &&
		outer.ReadASN1(&algorithm, casn1.SEQUENCE) &&
		algorithm.ReadASN1ObjectIdentifier(&named) && named.Equal(oidECPublicKey) &&
		algorithm.ReadASN1ObjectIdentifier(&named) && named.Equal(curve) && algorithm.Empty() &&
		outer.ReadASN1(&private, casn1.OCTET_STRING) && outer.Empty()
	if !ok {
		return nil, nil, false
	}
	return parseECPrivateKey(private, curve)
}

func parseECPrivateKey(private cryptobyte.String, curve asn1.ObjectIdentifier) (scalar, point []byte, ok bool) {
	var key, d cryptobyte.String
	var version int
	ok = private.ReadASN1(&key, casn1.SEQUENCE) && private.Empty() &&
		key.ReadASN1Integer(&version) && version == 1 &&
		key.ReadASN1(&d, casn1.OCTET_STRING) &&
		readParameters(&key, curve) && readPoint(&key, &point) && key.Empty()
	return d, point, ok
}

// readParameters reads the optional curve inside ECPrivateKey, which repeats the one outside.
func readParameters(key *cryptobyte.String, curve asn1.ObjectIdentifier) bool {
	var field cryptobyte.String
	var present bool
	if !key.ReadOptionalASN1(&field, &present, tagECParameters) {
		return false
	}
	var named asn1.ObjectIdentifier
	return !present || field.ReadASN1ObjectIdentifier(&named) && named.Equal(curve) && field.Empty()
}

func readPoint(key *cryptobyte.String, point *[]byte) bool {
	var field cryptobyte.String
	var present bool
	if !key.ReadOptionalASN1(&field, &present, tagECPublicKey) {
		return false
	}
	return !present || field.ReadASN1BitStringAsBytes(point) && field.Empty()
}

// withoutPadding returns a view of a valid PKCS #8 without the zeros that a device has appended. Strict DER parsers
// refuse them. It goes by the encoded length, because the key itself may end in zeros.
func withoutPadding(material cryptobyte.String) (der cryptobyte.String) {
	material.ReadASN1Element(&der, casn1.SEQUENCE)
	return der
}

func isPadding(b []byte) bool {
	return len(b) <= maxPadding && len(bytes.Trim(b, "\x00")) == 0
}

// kinds of private keys by the identifier of their algorithm, or of their curve.
var kinds = map[string]string{
	"1.2.840.113549.1.1.1": "an RSA key", "1.2.840.113549.1.1.10": "an RSA key restricted to PSS (id-RSASSA-PSS)", "1.2.840.10040.4.1": "a DSA key",
	oidP256.String(): "a key on P-256", oidP384.String(): "a key on P-384", oidP521.String(): "a key on P-521", oidSecp256k1.String(): "a key on secp256k1",
	"1.3.132.0.33": "a key on P-224", "1.3.36.3.3.2.8.1.1.7": "a key on brainpoolP256r1",
	"1.3.36.3.3.2.8.1.1.11": "a key on brainpoolP384r1", "1.3.36.3.3.2.8.1.1.13": "a key on brainpoolP512r1",
	"1.3.101.110": "an X25519 key", "1.3.101.111": "an X448 key", "1.3.101.112": "an Ed25519 key", "1.3.101.113": "an Ed448 key",
	"2.16.840.1.101.3.4.3.17": "an ML-DSA-44 key", "2.16.840.1.101.3.4.3.18": "an ML-DSA-65 key", "2.16.840.1.101.3.4.3.19": "an ML-DSA-87 key",
	"2.16.840.1.101.3.4.4.1": "an ML-KEM-512 key", "2.16.840.1.101.3.4.4.2": "an ML-KEM-768 key", "2.16.840.1.101.3.4.4.3": "an ML-KEM-1024 key",
}

// kindOf says what a PKCS#8 holds, by its outside alone.
func kindOf(der []byte) string {
	rest := cryptobyte.String(der)
	var outer, algorithm cryptobyte.String
	var version int
	var id asn1.ObjectIdentifier
	if !rest.ReadASN1(&outer, casn1.SEQUENCE) || !outer.ReadASN1Integer(&version) || !outer.ReadASN1(&algorithm, casn1.SEQUENCE) || !algorithm.ReadASN1ObjectIdentifier(&id) {
		return "no private key in PKCS#8 DER"
	}
	if id.Equal(oidECPublicKey) && !algorithm.ReadASN1ObjectIdentifier(&id) {
		return "a key on a curve without a name"
	}
	if kind, known := kinds[id.String()]; known {
		return kind
	}
	return "a key of an unsupported algorithm or curve (openssl pkey -in FILE -text_pub -noout names it)"
}

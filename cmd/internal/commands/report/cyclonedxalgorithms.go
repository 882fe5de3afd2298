package report

import (
	"strconv"
	"strings"
	"time"
)

// algorithm is CycloneDX's algorithmProperties.
type algorithm struct {
	Primitive  string   `json:"primitive"`
	Parameters string   `json:"parameterSetIdentifier,omitempty"`
	Curve      string   `json:"curve,omitempty"`
	Mode       string   `json:"mode,omitempty"`
	Padding    string   `json:"padding,omitempty"`
	Functions  []string `json:"cryptoFunctions,omitempty"`
	Strength   int      `json:"classicalSecurityLevel,omitempty"`
	Category   *int     `json:"nistQuantumSecurityLevel,omitempty"` // 0: a quantum computer breaks it; nil: NIST has assigned none

	oid     string
	keyBits int // 0: the algorithm has no customary key size
}

// Algorithms that no key of the catalog has as its own.
const (
	keyWrap = "aes-256-kwp" // RFC 5649, of keys under the master key
	anyAES  = "aes"         // of a KMIP object, whose client chooses the mode
)

var (
	signs    = []string{"sign", "verify"}
	encrypts = []string{"encrypt", "decrypt"}
	derives  = []string{"keyderive"}
)

// algorithms has a row for each of hsm.Algorithms. Strengths are not here, because users can replace that table.
var algorithms = map[string]algorithm{
	keyWrap: {
		Primitive: "block-cipher", Parameters: "256", Mode: "other", Functions: encrypts, Category: new(5),
		oid: "2.16.840.1.101.3.4.1.48", keyBits: 256,
	},
	anyAES:        {Primitive: "block-cipher", Functions: encrypts, oid: "2.16.840.1.101.3.4.1"},
	"aes-128-gcm": gcm(128, 1, "2.16.840.1.101.3.4.1.6"),
	"aes-256-gcm": gcm(256, 5, "2.16.840.1.101.3.4.1.46"),

	"hmac-sha256": hmac(256, "1.2.840.113549.2.9"),
	"hmac-sha384": hmac(384, "1.2.840.113549.2.10"),
	"hmac-sha512": hmac(512, "1.2.840.113549.2.11"),

	"ecdsa-p256":      curve("signature", signs, "secp256r1", 256, "1.2.840.10045.4.3.2"),
	"ecdsa-p384":      curve("signature", signs, "secp384r1", 384, "1.2.840.10045.4.3.3"),
	"ecdsa-p521":      curve("signature", signs, "secp521r1", 521, "1.2.840.10045.4.3.4"),
	"ecdsa-secp256k1": curve("signature", signs, "secp256k1", 256, ""),
	"bip32-secp256k1": curve("signature", []string{"keyderive", "sign", "verify"}, "secp256k1", 256, ""),
	"ed25519":         curve("signature", signs, "Ed25519", 256, "1.3.101.112"),
	"ecdh-p256":       curve("key-agree", derives, "secp256r1", 256, "1.3.132.1.12"),
	"ecdh-x25519":     curve("key-agree", derives, "Curve25519", 256, "1.3.101.110"),

	"rsa-2048": rsa(2048), "rsa-3072": rsa(3072), "rsa-4096": rsa(4096),
	"rsa-2048-oaep": oaep(2048), "rsa-3072-oaep": oaep(3072), "rsa-4096-oaep": oaep(4096),

	"ml-dsa-44": {Primitive: "signature", Parameters: "44", Functions: signs, Category: new(2), oid: "2.16.840.1.101.3.4.3.17"},
	"ml-dsa-65": {Primitive: "signature", Parameters: "65", Functions: signs, Category: new(3), oid: "2.16.840.1.101.3.4.3.18"},
	"ml-dsa-87": {Primitive: "signature", Parameters: "87", Functions: signs, Category: new(5), oid: "2.16.840.1.101.3.4.3.19"},
	"ml-kem-768": {
		Primitive: "kem", Parameters: "768", Functions: []string{"encapsulate", "decapsulate"}, Category: new(3), oid: "2.16.840.1.101.3.4.4.2",
	},
}

func gcm(bits, category int, oid string) algorithm {
	return algorithm{
		Primitive: "ae", Parameters: strconv.Itoa(bits), Mode: "gcm", Functions: encrypts, Category: &category, oid: oid, keyBits: bits,
	}
}

func hmac(bits int, oid string) algorithm {
	return algorithm{Primitive: "mac", Parameters: strconv.Itoa(bits), Functions: []string{"tag", "verify"}, oid: oid, keyBits: bits}
}

func curve(primitive string, functions []string, name string, bits int, oid string) algorithm {
	return algorithm{Primitive: primitive, Curve: name, Functions: functions, Category: new(0), oid: oid, keyBits: bits}
}

// rsa has no padding, because the caller chooses one for each signature.
func rsa(bits int) algorithm {
	return algorithm{
		Primitive: "signature", Parameters: strconv.Itoa(bits), Functions: signs, Category: new(0), oid: "1.2.840.113549.1.1.1", keyBits: bits,
	}
}

func oaep(bits int) algorithm {
	a := rsa(bits)
	a.Primitive, a.Padding, a.Functions, a.oid = "pke", "oaep", encrypts, "1.2.840.113549.1.1.7"
	return a
}

// keyType is the type of the algorithm's keys in the cluster; empty for an algorithm of a newer release.
func (a algorithm) keyType() string {
	switch a.Primitive {
	case "":
		return ""
	case "ae", "mac":
		return "secret-key"
	}
	return "private-key"
}

func algorithmRef(name string) string { return "algorithm/" + name }

func algorithmComponent(name string, strength Strength, at time.Time) component {
	a, known := algorithms[name]
	if !known {
		a.Primitive = "unknown"
	}
	a.Strength = strength.Bits
	c := component{
		Type: "cryptographic-asset", Ref: algorithmRef(name), Name: strings.ToUpper(name),
		Crypto: cryptoProperties{AssetType: "algorithm", Algorithm: &a, OID: a.oid},
	}
	if status := strength.Status(at); status != Unrated {
		c.Properties = properties("status", string(status), "quantum-vulnerable", strconv.FormatBool(!strength.QuantumSafe),
			"deprecated-after", string(strength.DeprecatedAfter), "disallowed-after", string(strength.DisallowedAfter),
			"successor", strength.Successor)
	}
	return c
}

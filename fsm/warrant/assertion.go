package warrant

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
)

// MaxAssertionPart is the size in bytes of an assertion's client data, and of its authenticator data. Browsers send a quarter of it.
const MaxAssertionPart = 1024

// Assertion is a passkey's signature over a verdict, with what the browser and the authenticator signed beside it
// (W3C Web Authentication Level 3, §5.2.2).
type Assertion struct {
	Key               []byte `cbor:"1,keyasint,omitempty"` // DER SubjectPublicKeyInfo
	Signature         []byte `cbor:"2,keyasint,omitempty"` // as the authenticator made it, over AuthenticatorData and SHA-256(ClientData)
	AuthenticatorData []byte `cbor:"3,keyasint,omitempty"`
	ClientData        []byte `cbor:"4,keyasint,omitempty"` // JSON
}

// Challenge is what a passkey is asked to sign, to approve the request with a hash or to reject it. No two requests have the same
// hash, so an assertion counts once, without the signature counter that synced passkeys lack.
func Challenge(hash [32]byte, approve bool) []byte {
	sum := sha256.Sum256(VerdictMessage(hash, approve))
	return sum[:]
}

// RelyingParty returns the host name of an origin such as https://vault.example.com:7300.
func RelyingParty(origin string) string {
	host, _, _ := strings.Cut(strings.TrimPrefix(origin, "https://"), ":")
	return host
}

// The authenticator data begins with the hash of the relying party's id, one byte of flags and a counter (§6.1).
const (
	flagsAt, authenticatorHead = sha256.Size, sha256.Size + 5
	userPresent, userVerified  = 0x01, 0x04
)

// Check returns nil if Key signed the challenge on a page of the origin, after verifying its user. The caller must know whose key it is.
// The error's text depends on nothing but the input, so a replica may record it.
func (a Assertion) Check(origin string, challenge []byte) error {
	said, readable := readClientData(a.ClientData)
	party, data := sha256.Sum256([]byte(RelyingParty(origin))), a.AuthenticatorData
	switch {
	case !readable || len(data) < authenticatorHead || len(data) > MaxAssertionPart:
		return errors.New("it is not a WebAuthn assertion")
	case !a.signed():
		return errors.New("its signature is not valid")
	case said["type"] != "webauthn.get":
		return errors.New("it is not of the type webauthn.get")
	case said["challenge"] != base64.RawURLEncoding.EncodeToString(challenge):
		return errors.New("it was made for another request, or for the opposite decision")
	case said["origin"] != origin || !bytes.Equal(data[:flagsAt], party[:]):
		return fmt.Errorf("it was not made on a page of %s", origin)
	case said["crossOrigin"] != nil && said["crossOrigin"] != false:
		return errors.New("it was made in a frame of another site")
	case data[flagsAt]&userPresent == 0 || data[flagsAt]&userVerified == 0:
		return errors.New("the device did not verify its user with a PIN or a biometric")
	}
	return nil
}

// readClientData returns the members that Check compares, as JSON values of any type. It refuses what versions of a JSON parser may
// read differently: bytes outside ASCII, and one of those members twice. Browsers and password managers differ in the order of the
// members, and in what they add.
func readClientData(data []byte) (map[string]any, bool) {
	if len(data) > MaxAssertionPart || slices.ContainsFunc(data, func(b byte) bool { return b >= 0x80 }) || !json.Valid(data) {
		return nil, false
	}
	d, said := json.NewDecoder(bytes.NewReader(data)), map[string]any{}
	d.UseNumber() // so that no number is out of range
	if first, _ := d.Token(); first != json.Delim('{') {
		return nil, false
	}
	for d.More() {
		var value any
		token, err := d.Token()
		name, _ := token.(string)
		if _, twice := said[name]; twice || err != nil || d.Decode(&value) != nil {
			return nil, false
		}
		if slices.Contains([]string{"type", "challenge", "origin", "crossOrigin"}, name) {
			said[name] = value
		}
	}
	return said, true
}

// The DER around the modulus of an RSA key with 2048 bits and the exponent 65537, which is what Windows Hello generates.
const (
	rsaPrefix = "\x30\x82\x01\x22\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00" +
		"\x03\x82\x01\x0f\x00\x30\x82\x01\x0a\x02\x82\x01\x01\x00"
	rsaSuffix = "\x02\x03\x01\x00\x01"
	rsaBytes  = 256
)

// rsaKey returns nil for any other key.
func rsaKey(spki []byte) *rsa.PublicKey {
	rest, begins := bytes.CutPrefix(spki, []byte(rsaPrefix))
	modulus, ends := bytes.CutSuffix(rest, []byte(rsaSuffix))
	if !begins || !ends || len(modulus) != rsaBytes || modulus[0] < 0x80 || modulus[rsaBytes-1]&1 == 0 {
		return nil
	}
	return &rsa.PublicKey{N: new(big.Int).SetBytes(modulus), E: 65537}
}

// Assertable reports whether a DER SubjectPublicKeyInfo is of a kind whose assertions Check verifies: P-256, P-384, Ed25519 or RSA-2048.
func Assertable(spki []byte) bool { return Verifiable(spki) || rsaKey(spki) != nil }

func (a Assertion) signed() bool {
	client := sha256.Sum256(a.ClientData)
	message := slices.Concat(a.AuthenticatorData, client[:])
	if key := rsaKey(a.Key); key != nil {
		digest := sha256.Sum256(message)
		return rsa.VerifyPKCS1v15(key, crypto.SHA256, digest[:], a.Signature) == nil
	}
	value := a.Signature
	if by, _, _ := schemeOf(a.Key); by.curve != nil {
		value = fixedFromDER(value, size(by.curve))
	}
	return Signature{Key: a.Key, Value: value}.Verifies(message)
}

// fixedFromDER is fixed for untrusted input, and returns nil for anything but the one DER encoding. So it does not matter how
// lenient the parser is.
func fixedFromDER(der []byte, half int) []byte {
	value, err := fixed(der, half)
	if err != nil {
		return nil
	}
	again, err := asn1.Marshal([]*big.Int{new(big.Int).SetBytes(value[:half]), new(big.Int).SetBytes(value[half:])})
	if err != nil || !bytes.Equal(again, der) {
		return nil
	}
	return value
}

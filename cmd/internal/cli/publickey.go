package cli

import (
	"bytes"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	"golang.org/x/crypto/cryptobyte"
	casn1 "golang.org/x/crypto/cryptobyte/asn1"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// maxPublicKeyFile bounds a file with a public key: the largest there is has a few KiB in PEM.
const maxPublicKeyFile = 64 << 10

// publicKeyAdvice is what helps where a public key is not read.
const publicKeyAdvice = `PEM "PUBLIC KEY" (openssl pkey -pubin -in FILE; from a private key: openssl pkey -in FILE -pubout)`

// ReadPublicKey reads one public key in any form that tools write, and gives its DER SubjectPublicKeyInfo. Whether it is a key for this use is the node's to say.
// whose is for errors: "the peer's".
func ReadPublicKey(e *Env, path, whose string) ([]byte, error) {
	file, err := e.ReadInput(path, maxPublicKeyFile, "")
	if err != nil {
		return nil, err
	}
	return ParsePublicKey(file, whose)
}

// ParsePublicKey is ReadPublicKey for a file that was read already.
func ParsePublicKey(file []byte, whose string) ([]byte, error) {
	spki, err := PublicKeyOf(file)
	if err != nil {
		return nil, BadArgument(whose+" public key: "+err.Error(), publicKeyAdvice)
	}
	return spki, nil
}

var (
	errSeveralKeys = errors.New("the file must contain one key and nothing else")
	SshKey         = lazyregexp.New(`(ssh|ecdsa|sk)-\S+[ \t]+AAAA`)
	// keyLine is a line of authorized_keys that is neither empty nor a comment.
	keyLine = lazyregexp.New(`(?m)^[ \t]*[^#\s]`)
)

func PublicKeyOf(file []byte) ([]byte, error) {
	plain, err := textfile.Unpack(file, nil)
	if errors.Is(err, textfile.ErrLocked) {
		return nil, errors.New("the file holds " + textfile.Format(file) + ", which needs a passphrase")
	} else if err != nil {
		return nil, err
	}
	file = plain
	blocks, err := textfile.PEM(file)
	if err != nil {
		return nil, err
	}
	if cert, err := x509.ParseCertificate(file); err == nil {
		return subjectPublicKey(cert.RawSubjectPublicKeyInfo)
	}
	if len(blocks) == 0 {
		text, err := textfile.OpenSSHLine(file)
		if err != nil {
			return nil, err
		}
		key, _, _, _, err := ssh.ParseAuthorizedKey(text)
		switch {
		case err != nil && isPublicKeyInfo(file):
			return subjectPublicKey(file)
		case err != nil:
			if key, err := x509.ParsePKCS1PublicKey(file); err == nil {
				return x509.MarshalPKIXPublicKey(key)
			}
			if format := textfile.Format(file); format != "" {
				return nil, errors.New("the file holds " + format)
			}
			return nil, errors.New("it is not in PEM, DER or OpenSSH format")
		case len(keyLine.FindAll(text, 2)) > 1: // the library takes the first line that it can read
			return nil, errSeveralKeys
		}
		return publicKeyOfSSH(key)
	}
	if all, _ := textfile.Certificates(file); len(all) == len(blocks) && textfile.OneWithChain(all) == nil {
		blocks = blocks[:1]
	}
	if len(blocks) > 1 || SshKey.Match(textfile.Unmarked(file)) {
		return nil, errSeveralKeys
	}
	block := blocks[0]
	switch block.Type {
	case "PUBLIC KEY":
		return subjectPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		if key, err := x509.ParsePKCS1PublicKey(block.Bytes); err == nil {
			return x509.MarshalPKIXPublicKey(key)
		}
	case "CERTIFICATE":
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			return subjectPublicKey(cert.RawSubjectPublicKeyInfo)
		}
	default:
		return nil, fmt.Errorf("the file has a PEM block %.40q instead of a public key", block.Type)
	}
	return nil, fmt.Errorf("the PEM block %q cannot be read", block.Type)
}

// isPublicKeyInfo reports whether data begins like a SubjectPublicKeyInfo: an algorithm, then a bit string.
func isPublicKeyInfo(der cryptobyte.String) bool {
	var outer cryptobyte.String
	return der.ReadASN1(&outer, casn1.SEQUENCE) && outer.SkipASN1(casn1.SEQUENCE) && outer.PeekASN1Tag(casn1.BIT_STRING)
}

func publicKeyOfSSH(key ssh.PublicKey) ([]byte, error) {
	if key, ok := key.(ssh.CryptoPublicKey); ok {
		return x509.MarshalPKIXPublicKey(key.CryptoPublicKey())
	}
	return nil, fmt.Errorf("OpenSSH keys of type %s are not supported", key.Type())
}

// PrimeField is the DER of the identifier with which the parameters of a curve begin (SEC 1 §C.2).
var PrimeField = []byte("\x06\x07\x2a\x86\x48\xce\x3d\x01\x01")

const ExplicitCurve = "the key gives its curve by parameters instead of a name"

// Curve is one on which tools write keys in more than one way.
type Curve struct {
	Id     asn1.ObjectIdentifier
	Alg    hsm.Algorithm
	Size   int                       // of a scalar and of a coordinate, in bytes
	Expand func(point []byte) []byte // to both coordinates (SEC 1 §2.3.4); nil: there is no such point
}

var Curves = []Curve{
	{asn1.ObjectIdentifier{1, 2, 840, 10045, 3, 1, 7}, hsm.ECDSAP256, 32, onNIST(elliptic.P256())},
	{asn1.ObjectIdentifier{1, 3, 132, 0, 34}, hsm.ECDSAP384, 48, onNIST(elliptic.P384())},
	{asn1.ObjectIdentifier{1, 3, 132, 0, 35}, hsm.ECDSAP521, 66, onNIST(elliptic.P521())},
	{asn1.ObjectIdentifier{1, 3, 132, 0, 10}, hsm.ECDSASecp256k1, 32, func(point []byte) []byte {
		key, err := secp256k1.ParsePubKey(point)
		if err != nil {
			return nil
		}
		return key.SerializeUncompressed()
	}},
}

func onNIST(curve elliptic.Curve) func([]byte) []byte {
	return func(point []byte) []byte {
		if n := len(point); n%2 == 1 && (point[0] == 4 || point[0] == 6|point[n-1]&1) { // hybrid: both coordinates, and the parity of y
			return append([]byte{4}, point[1:]...)
		}
		x, y := elliptic.UnmarshalCompressed(curve, point)
		if x == nil {
			return nil
		}
		size := len(point) - 1
		out := append([]byte{4}, make([]byte, 2*size)...)
		x.FillBytes(out[1 : 1+size])
		y.FillBytes(out[1+size:])
		return out
	}
}

// subjectPublicKey gives a SubjectPublicKeyInfo the one form that nodes take: a point on a curve has both coordinates. What it does not know it leaves as it is.
func subjectPublicKey(der []byte) ([]byte, error) {
	input := cryptobyte.String(der)
	var outer, algorithm, point cryptobyte.String
	var id, curve asn1.ObjectIdentifier
	if !input.ReadASN1(&outer, casn1.SEQUENCE) || !input.Empty() || !outer.ReadASN1(&algorithm, casn1.SEQUENCE) || !algorithm.ReadASN1ObjectIdentifier(&id) ||
		!outer.ReadASN1(&point, casn1.BIT_STRING) {
		return nil, errors.New("it is not in PEM, DER or OpenSSH format")
	}
	if id.Equal(IdECPublicKey) && bytes.Contains(algorithm, PrimeField) {
		return nil, errors.New(ExplicitCurve + "; convert it with: openssl ec -pubin -in FILE -param_enc named_curve")
	}
	if !algorithm.ReadASN1ObjectIdentifier(&curve) || len(point) < 2 || point[1] == 4 {
		return der, nil
	}
	for _, c := range Curves {
		if !c.Id.Equal(curve) {
			continue
		}
		both := c.Expand(point[1:]) // the first byte counts unused bits
		if both == nil {
			return nil, fmt.Errorf("it is not a point on the curve of %s", c.Alg)
		}
		return hsm.MarshalPublicKey(c.Alg, both)
	}
	return der, nil
}

var IdECPublicKey = asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1}

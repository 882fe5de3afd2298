package keys

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	casn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// pkcs8Advice is what helps where a private key is not read.
const pkcs8Advice = "PEM \"PRIVATE KEY\" (openssl pkey -in FILE)"

// readMaterial reads a key file down to what is wrapped: PKCS#8 DER of a private key in any form that tools write, any other file as it is. The caller
// wipes it.
func readMaterial(e *cli.Env, path string, unlocker *cli.Unlocker) ([]byte, error) {
	if path == cli.StandardStream && cli.IsTerminal(e.Deps.Stdin) {
		return nil, cli.BadArgument("a terminal would show the key as it is typed", "name its file, or pipe it into this command")
	}
	packed, err := e.ReadInput(path, maxMaterial, "one private key, or the raw secret")
	if err != nil {
		return nil, err
	}
	defer clear(packed)
	file, err := unlocker.Unpack(e, path, packed)
	if err != nil {
		return nil, err
	}
	defer clear(file)
	if secret, _ := pem.Decode(file); secret != nil && secret.Type == textfile.SecretBlock && !bytes.Equal(file, packed) {
		return secret.Bytes, nil
	}
	if len(file) == 0 {
		return nil, cli.BadArgument("the input is empty", "one private key, or the raw secret")
	}
	block, err := privateBlock(file)
	switch {
	case err != nil:
		return nil, err
	case block == nil && textfile.Format(file) != "":
		return nil, cli.BadArgument("no key can be imported: the file holds "+textfile.Format(file), "")
	case block == nil:
		if rest, _ := asn1.Unmarshal(file, new(asn1.RawValue)); cli.PrivateDER(file) && len(bytes.TrimSpace(rest)) > 0 {
			return nil, cli.BadArgument("the file has more than one private key, or something else after it", "a file with only the key to import")
		}
		if len(bytes.Trim(file, "0123456789abcdefABCDEF")) == 0 {
			e.Say("warning: the secret is imported as text: %d hexadecimal digits, worth %d bits; to import the bytes that they encode, use "+
				"xxd -r -p FILE, piped into this command",
				len(file), 4*len(file))
		}
		return cli.WithoutPSSRestriction(e, asPKCS8(file)), nil
	}
	defer clear(block.Bytes)
	der, err := pkcs8Of(block)
	return cli.WithoutPSSRestriction(e, der), err
}

// privateBlock finds the private key among the PEM blocks of a file: parameters (openssl ecparam -genkey) and certificates (openssl pkcs12 -nodes) may stand
// beside it. nil: the file is no PEM.
func privateBlock(file []byte) (*pem.Block, error) {
	blocks, err := textfile.PEM(file)
	if err != nil {
		return nil, cli.BadArgument(err.Error(), "")
	}
	keys := slices.DeleteFunc(slices.Clone(blocks), func(b *pem.Block) bool { return !strings.HasSuffix(b.Type, "PRIVATE KEY") })
	switch {
	case len(blocks) == 0:
		return nil, nil
	case len(keys) == 0:
		return nil, cli.BadArgument(fmt.Sprintf("a PEM block %q is not a private key", blocks[len(blocks)-1].Type), pkcs8Advice)
	case len(keys) > 1:
		for _, key := range keys {
			clear(key.Bytes)
		}
		return nil, cli.BadArgument("the file has more than one private key", "a file with only the key to import")
	}
	return keys[0], nil
}

// pkcs8Of takes a private key out of its PEM block.
func pkcs8Of(block *pem.Block) ([]byte, error) {
	if bytes.Contains(block.Bytes, cli.PrimeField) {
		return nil, cli.BadArgument(cli.ExplicitCurve, "openssl ec -in FILE -param_enc named_curve, piped into this command")
	}
	der := asPKCS8(block.Bytes)
	if !isPKCS8(der) {
		clear(der)
		return nil, errUnreadable
	}
	return der, nil
}

// errUnreadable does not say why: the cause may show what it read.
var errUnreadable = cli.BadArgument("the private key cannot be read", pkcs8Advice)

func isPKCS8(der []byte) bool {
	rest := cryptobyte.String(der)
	var outer cryptobyte.String
	var version int
	return rest.ReadASN1(&outer, casn1.SEQUENCE) && outer.ReadASN1Integer(&version) && outer.PeekASN1Tag(casn1.SEQUENCE)
}

// asPKCS8 brings the older encodings of private keys (PKCS#1, SEC 1) into PKCS#8, and PKCS#8 into its plainest form, without attributes. What it does not
// know it copies, and a key beside the public half of another: that is for checkMaterial and the node to refuse.
func asPKCS8(der []byte) []byte {
	if plain, ok := plainEC(der); ok {
		return plain
	}
	key, err := x509.ParsePKCS8PrivateKey(der)
	switch {
	case err != nil:
		key, err = x509.ParsePKCS1PrivateKey(der)
	case !ownPublic(der, key):
		return bytes.Clone(der)
	}
	if err == nil {
		if plain, err := x509.MarshalPKCS8PrivateKey(key); err == nil {
			return plain
		}
	}
	return bytes.Clone(der)
}

// ecPrivateKey is that of RFC 5915 (SEC 1).
type ecPrivateKey struct {
	Version int
	Scalar  []byte
	Curve   asn1.ObjectIdentifier `asn1:"optional,explicit,tag:0"`
	Public  asn1.BitString        `asn1:"optional,explicit,tag:1"`
}

// ecPKCS8 is an ecPrivateKey in PKCS#8 (RFC 5958), which has a place for the public half, too.
type ecPKCS8 struct {
	Version    int
	Algorithm  struct{ ID, Curve asn1.ObjectIdentifier }
	Key        []byte
	Attributes []asn1.RawValue `asn1:"optional,set,tag:0"`
	Public     asn1.BitString  `asn1:"optional,tag:1"`
}

// plainEC reads a key on a curve with a name, in SEC 1 or PKCS#8. In the plain form the scalar has its full length, and the public half, if there is one, both
// coordinates, so that whoever takes the key compares them. crypto/x509 would drop the public half unseen, and does not know every curve.
func plainEC(der []byte) ([]byte, bool) {
	var out ecPKCS8
	var key ecPrivateKey
	if _, err := asn1.Unmarshal(der, &out); err != nil || !out.Algorithm.ID.Equal(cli.IdECPublicKey) {
		out = ecPKCS8{Key: der}
	}
	if _, err := asn1.Unmarshal(out.Key, &key); err != nil || key.Version != 1 {
		return nil, false
	}
	if out.Algorithm.Curve == nil {
		out.Algorithm.ID, out.Algorithm.Curve = cli.IdECPublicKey, key.Curve
	}
	switch outside := out.Public; {
	case outside.Bytes == nil:
	case key.Public.Bytes == nil:
		key.Public = outside
	case !bytes.Equal(key.Public.Bytes, outside.Bytes):
		return bytes.Clone(der), true
	}
	if i := slices.IndexFunc(cli.Curves, func(c cli.Curve) bool { return c.Id.Equal(out.Algorithm.Curve) }); i >= 0 {
		c := cli.Curves[i]
		if scalar := bytes.TrimLeft(key.Scalar, "\x00"); len(scalar) <= c.Size {
			key.Scalar = append(make([]byte, c.Size-len(scalar), c.Size), scalar...)
		}
		if both := c.Expand(key.Public.Bytes); both != nil {
			key.Public = asn1.BitString{Bytes: both, BitLength: 8 * len(both)}
		}
	}
	inner, err := asn1.Marshal(key)
	if err != nil {
		return nil, false
	}
	plain, err := asn1.Marshal(ecPKCS8{Algorithm: out.Algorithm, Key: inner})
	return plain, err == nil
}

// ownPublic reports whether the public half that PKCS#8 may have at its end (RFC 5958) belongs to the private one. crypto/x509 does not look at it.
func ownPublic(der []byte, key any) bool {
	rest := cryptobyte.String(der)
	var outer, info, bits cryptobyte.String
	if !rest.ReadASN1(&outer, casn1.SEQUENCE) || !outer.SkipASN1(casn1.INTEGER) || !outer.SkipASN1(casn1.SEQUENCE) || !outer.SkipASN1(casn1.OCTET_STRING) ||
		!outer.SkipOptionalASN1(casn1.Tag(0).Constructed().ContextSpecific()) {
		return false
	}
	private, ok := key.(interface{ Public() crypto.PublicKey })
	if outer.Empty() || !ok {
		return outer.Empty()
	}
	spki, err := x509.MarshalPKIXPublicKey(private.Public())
	rest = spki
	return err == nil && rest.ReadASN1(&info, casn1.SEQUENCE) && info.SkipASN1(casn1.SEQUENCE) && info.ReadASN1(&bits, casn1.BIT_STRING) &&
		bytes.HasSuffix(outer, bits) // some libraries put one more tag around it
}

package soft

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/internal/drain"
	"github.com/conclave-vault/conclave/hsm/keywrap"
)

var _ hsm.Importer = (*Token)(nil)

// importBits is the strength of an import key: 128 bits (SP 800-57 Part 1 §5.6.1), and it lives for minutes. A stronger material is
// carried by it all the same; whoever needs more has the HSM generate.
const importBits = 3072

// drawImportPair searches for primes, which takes a tenth of a second to some seconds; tests that are about something else take published ones.
var drawImportPair = func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, importBits) }

// importKey is a copy of the master session, so that sealing destroys it.
type importKey struct {
	hsm.Redacted
	*drain.Copy
	session *session
	form    hsm.Form
	pair    importPair
	public  []byte
	used    atomic.Bool
}

// importPair is the private half of an import key.
type importPair interface {
	unwrap(wrapped []byte) ([]byte, error)
	wipe()
}

type rsaImportPair struct {
	*rsa.PrivateKey
	form hsm.Form
}

func (p rsaImportPair) unwrap(wrapped []byte) ([]byte, error) {
	if p.form == hsm.FormRSASHA1 {
		return keywrap.UnwrapRSASHA1(p.PrivateKey, wrapped)
	}
	return keywrap.UnwrapRSA(p.PrivateKey, wrapped)
}
func (p rsaImportPair) wipe() { wipeRSA(p.PrivateKey) }

// ecdhImportPair: crypto/ecdh owns its memory, so wiping drops the key for the collector.
type ecdhImportPair struct{ private *ecdh.PrivateKey }

func (p *ecdhImportPair) unwrap(wrapped []byte) ([]byte, error) {
	return keywrap.UnwrapECDH(p.private, wrapped)
}
func (p *ecdhImportPair) wipe() { p.private = nil }

// NewImportKey implements hsm.Importer.
func (t *Token) NewImportKey(ctx context.Context, form hsm.Form) (hsm.ImportKey, error) {
	s, err := t.turns.Enter(ctx, "make an import key")
	if err != nil {
		return nil, err
	}
	defer s.End()
	k := &importKey{session: s, form: cmp.Or(form, hsm.FormRSA)}
	if k.pair, k.public, err = drawImportKey(k.form); err != nil {
		return nil, err
	}
	k.Copy = s.Adopt(k.pair.wipe)
	return k, nil
}

// drawImportKey makes a pair with its DER SubjectPublicKeyInfo.
func drawImportKey(form hsm.Form) (importPair, []byte, error) {
	var pair importPair
	var public any
	switch form {
	case hsm.FormRSA, hsm.FormRSASHA1:
		private, err := erased(drawImportPair)
		if err != nil {
			return nil, nil, fmt.Errorf("generating an import key: %w", err)
		}
		pair, public = rsaImportPair{private, form}, &private.PublicKey
	case hsm.FormECDH:
		private, err := erased(func() (*ecdh.PrivateKey, error) { return ecdh.P256().GenerateKey(rand.Reader) })
		if err != nil {
			return nil, nil, fmt.Errorf("generating an import key: %w", err)
		}
		pair, public = &ecdhImportPair{private}, private.PublicKey()
	default:
		return nil, nil, fmt.Errorf("%w: import keys do not support the form %.64q", hsm.ErrInput, form)
	}
	spki, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		pair.wipe()
		return nil, nil, fmt.Errorf("encoding an import key: %w", err)
	}
	return pair, spki, nil
}

// Form implements hsm.ImportKey.
func (k *importKey) Form() hsm.Form { return k.form }

// PublicKey implements hsm.ImportKey.
func (k *importKey) PublicKey() []byte { return append([]byte(nil), k.public...) }

// Destroy implements hsm.ImportKey.
func (k *importKey) Destroy() { k.Release() }

// Import implements hsm.ImportKey.
func (k *importKey) Import(ctx context.Context, b hsm.Binding, wrapped []byte) (hsm.WrappedKey, error) {
	if err := ctx.Err(); err != nil {
		return hsm.WrappedKey{}, fmt.Errorf("import: %w", err)
	}
	if err := k.session.info.Accepts(b); err != nil {
		return hsm.WrappedKey{}, err
	}
	if len(wrapped) > hsm.MaxImport {
		return hsm.WrappedKey{}, fmt.Errorf("%w: the wrapped material has %d bytes; the limit is %d", hsm.ErrInput, len(wrapped), hsm.MaxImport)
	}
	if err := k.Begin(); err != nil {
		return hsm.WrappedKey{}, err
	}
	defer k.End()
	if k.used.Swap(true) {
		return hsm.WrappedKey{}, fmt.Errorf("%w: the import key was used already", hsm.ErrClosed)
	}
	defer k.Release()
	return erased(func() (hsm.WrappedKey, error) { return k.take(b, wrapped) })
}

func (k *importKey) take(b hsm.Binding, wrapped []byte) (hsm.WrappedKey, error) {
	wrapped, claimed, err := hsm.CutPublicKey(wrapped)
	if err != nil {
		return hsm.WrappedKey{}, err
	}
	outside, err := k.pair.unwrap(wrapped)
	if err != nil {
		return hsm.WrappedKey{}, hsm.NotUnwrapped(k.form)
	}
	defer clear(outside)
	material, spki, err := adoptMaterial(b.Algorithm, outside)
	if err != nil {
		return hsm.WrappedKey{}, err
	}
	defer clear(material)
	if claimed != nil && !bytes.Equal(claimed, spki) {
		return hsm.WrappedKey{}, fmt.Errorf("%w: the appended public key does not belong to the material", hsm.ErrInput)
	}
	b.Generation, b.PublicKey = k.session.info.Generation, spki
	w, err := k.session.wrapKey(b, material)
	if err != nil || spki != nil {
		return w, err
	}
	b.Exportable = !b.Exportable
	other, err := k.session.wrapKey(b, material)
	if err != nil {
		return hsm.WrappedKey{}, err
	}
	defer clear(other.Blob) // wrapped under the key for exports, a secret could leave that must not
	alias := sha256.Sum256(other.Blob)
	w.Alias = alias[:]
	return w, nil
}

// CheckImport reports what is wrong with material for an import, as Import would. It needs no token.
func CheckImport(alg hsm.Algorithm, material []byte) error {
	adopted, _, err := adoptMaterial(alg, material)
	clear(adopted)
	return err
}

// PrepareImport is for the owner of material that an opaque token will import. It makes the checks that such a token cannot, and returns
// the material in the encoding that every backend unwraps, with its public key. The caller wipes the material.
func PrepareImport(alg hsm.Algorithm, outside []byte) (material, spki []byte, err error) {
	return adoptMaterial(alg, outside)
}

// adoptMaterial makes of what came from elsewhere what newMaterial would have made: in this package's own encoding, which every backend
// unwraps, with the public key derived from the private one, and tried.
func adoptMaterial(alg hsm.Algorithm, outside []byte) (material, spki []byte, err error) {
	a, err := lookup(alg)
	if err != nil {
		return nil, nil, err
	}
	if n := a.secret; n != 0 {
		if len(outside) != n {
			return nil, nil, fmt.Errorf("%w: %d bytes, and the secret of %s has %d", hsm.ErrInput, len(outside), alg, n)
		}
		if isZero(outside) {
			return nil, nil, fmt.Errorf("%w: the secret is all zero", hsm.ErrInput)
		}
		return append([]byte(nil), outside...), nil, nil
	}
	var seed, public []byte
	if a.rsa != 0 {
		material, public, err = adoptRSA(alg, a.rsa, outside)
	} else if seed, public, err = a.parse(outside); err != nil {
		err = notThis(alg, outside)
	} else {
		material, err = a.marshal(seed, public)
	}
	if err != nil {
		return nil, nil, err
	}
	if spki, err = hsm.MarshalPublicKey(alg, public); err == nil {
		err = tryPair(alg, material, spki)
	}
	if err != nil {
		clear(material)
		return nil, nil, notThis(alg, outside)
	}
	return material, spki, nil
}

func adoptRSA(alg hsm.Algorithm, bits int, pkcs8 []byte) (material, public []byte, err error) {
	key, err := parseRSA(pkcs8)
	if err != nil {
		return nil, nil, notThis(alg, pkcs8)
	}
	defer wipeRSA(key)
	if n := key.N.BitLen(); n != bits {
		return nil, nil, fmt.Errorf("%w: an RSA key of %d bits, and %s has %d", hsm.ErrInput, n, alg, bits)
	}
	if material, err = x509.MarshalPKCS8PrivateKey(key); err != nil {
		return nil, nil, fmt.Errorf("encoding an imported %s key: %w", alg, err)
	}
	return material, x509.MarshalPKCS1PublicKey(&key.PublicKey), nil
}

// notThis says what the material is, if that can be seen and is something else, or else what is expected. Of its content it shows nothing.
func notThis(alg hsm.Algorithm, outside []byte) error {
	a, want := algorithms[alg], "an RSA key"
	if a.rsa == 0 {
		sample, _ := a.marshal(make([]byte, a.seed), nil) // never fails for a scalar of this length
		want = kindOf(sample)
	}
	if got := kindOf(outside); got != want {
		return fmt.Errorf("%w: the material is %s, and %s takes %s", hsm.ErrInput, got, alg, want)
	}
	form := "PKCS#8 DER of a private key"
	if strings.Contains(a.prefix, "\x80") { // [0], where others have an OCTET STRING
		form += " in the seed form (RFC 9881, RFC 9935)"
	}
	if a.rsa != 0 {
		form += " with two primes of equal length and the exponent 65537"
	}
	return fmt.Errorf("%w: the material is not a valid %s key. It must be %s, and a public key inside it must belong to the private one", hsm.ErrInput, alg, form)
}

//go:build cgo && unix

package pkcs11

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"math/big"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// Devices in their FIPS mode, and others by their policy, take no secret key as plain bytes: C_CreateObject refuses it. They do unwrap one.
// The device makes an RSA pair for that, whose private half never leaves it; the key is encrypted to it in Go by RSAES-OAEP and unwrapped in
// the device. This hides nothing from this process, which has the key anyway: it is the form in which such a device takes it.

// importPair is such a pair. It lives as long as its link: an object of the root session.
type importPair struct {
	private p11.ObjectHandle
	public  *rsa.PublicKey
	oaep    oaepHash
}

type oaepHash struct {
	hash      crypto.Hash
	mech, mgf uint
	name      string
	form      hsm.Form // of an import or export with this hash
}

// oaepHashes are tried in their order: SoftHSM has SHA-1 only, which is sound in OAEP, and which some FIPS modes refuse.
var oaepHashes = []oaepHash{
	{crypto.SHA256, p11.CKM_SHA256, p11.CKG_MGF1_SHA256, "SHA-256", hsm.FormRSA},
	{crypto.SHA1, p11.CKM_SHA_1, p11.CKG_MGF1_SHA1, "SHA-1", hsm.FormRSASHA1},
}

func (h oaepHash) mechanism() []*p11.Mechanism {
	return []*p11.Mechanism{p11.NewMechanism(p11.CKM_RSA_PKCS_OAEP, p11.NewOAEPParams(h.mech, h.mgf, p11.CKZ_DATA_SPECIFIED, nil))}
}

const labelImportPair = "conclave-import-pair"

// importSecret makes a secret key of value, which is protected, in the way that the device takes it.
func (l *link) importSecret(w p11.SessionHandle, t template, value []byte) (p11.ObjectHandle, error) {
	if l.importPair != nil {
		return l.importPair.unwrap(l.token.module, w, t, value)
	}
	return l.token.module.create(w, t.with(attr(p11.CKA_MODIFIABLE, false), attr(p11.CKA_VALUE, value)))
}

// learnImport finds out which way that is.
func (l *link) learnImport(w p11.SessionHandle) error {
	m, value := l.token.module, make([]byte, keySize)
	defer clear(value)
	if _, err := rand.Read(value); err != nil {
		return err
	}
	try := func() error {
		key, err := l.importSecret(w, masterTemplate(labelTrial, nil, false, p11.CKK_AES).with(usage(p11.CKA_WRAP, p11.CKA_UNWRAP)...), value)
		if err != nil {
			return err
		}
		return m.destroyTransit(w, key)
	}
	err := try()
	if codeOf(err) == p11.CKR_OK || classOf(err) != plain {
		return err
	}
	refused := faults{fmt.Errorf("as plain bytes: %w", err)}
	e, err := l.newImportPair(l.root, smallestRSA, nil) // what every device has, and enough for what this process knows
	if err != nil {
		return fmt.Errorf("the device cannot import a secret key: %w", append(refused, err))
	}
	l.importPair = e
	for _, e.oaep = range oaepHashes {
		if err = try(); err == nil {
			return nil
		}
		refused = append(refused, fmt.Errorf("by CKM_RSA_PKCS_OAEP with %s: %w", e.oaep.name, err))
	}
	return fmt.Errorf("the device cannot import a secret key: %w", refused)
}

// newImportPair makes a pair whose private key can only unwrap, with further restrictions.
func (l *link) newImportPair(w p11.SessionHandle, bits int, restrictions template) (*importPair, error) {
	m := l.token.module
	public, private, err := l.generatePair(w, p11.CKM_RSA_PKCS_KEY_PAIR_GEN, template{
		attr(p11.CKA_TOKEN, false), attr(p11.CKA_LABEL, labelImportPair), attr(p11.CKA_WRAP, true),
		attr(p11.CKA_MODULUS_BITS, bits), attr(p11.CKA_PUBLIC_EXPONENT, big.NewInt(rsaExponent).Bytes()),
	}, template{
		attr(p11.CKA_TOKEN, false), attr(p11.CKA_PRIVATE, true), attr(p11.CKA_LABEL, labelImportPair),
		attr(p11.CKA_SENSITIVE, true), attr(p11.CKA_EXTRACTABLE, false),
	}.with(privateUsage(p11.CKA_UNWRAP)...).with(restrictions...))
	if err != nil {
		return nil, fmt.Errorf("CKM_RSA_PKCS_KEY_PAIR_GEN: %w", err)
	}
	modulus, err := m.attribute(w, public, p11.CKA_MODULUS)
	if err = errors.Join(err, m.destroyTransit(w, public)); err != nil {
		return nil, errors.Join(err, m.destroyTransit(w, private))
	}
	return &importPair{private: private, public: &rsa.PublicKey{N: new(big.Int).SetBytes(modulus), E: rsaExponent}}, nil
}

func (e *importPair) unwrap(m *module, w p11.SessionHandle, t template, value []byte) (p11.ObjectHandle, error) {
	sealed, err := rsa.EncryptOAEP(e.oaep.hash.New(), rand.Reader, e.public, value, nil)
	if err != nil {
		return 0, errors.Join(hsm.ErrInput, err)
	}
	object, err := m.ctx.UnwrapKey(w, e.oaep.mechanism(), e.private, sealed, t)
	return object, check("C_UnwrapKey", err)
}

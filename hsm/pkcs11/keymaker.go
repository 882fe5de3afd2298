//go:build cgo && unix

package pkcs11

import (
	"encoding/binary"
	"fmt"

	p11 "github.com/miekg/pkcs11"
)

// keyMaker generates a node's own keys on the device. Rehearse uses it too, with the same templates, but creates temporary session objects
// instead of stored keys.
type keyMaker struct {
	*link
	session p11.SessionHandle
	stored  bool // the value of CKA_TOKEN: whether the keys outlive the session
	made    []p11.ObjectHandle
}

// discard destroys the keys that k has made.
func (k *keyMaker) discard() {
	for _, o := range k.made {
		if err := check("C_DestroyObject", k.token.module.ctx.DestroyObject(k.session, o)); err != nil {
			k.token.log.Error("an object of an interrupted creation stays on the token", "err", err)
		}
	}
	k.made = nil
}

func (k *keyMaker) protectedTemplate(label string, mech uint) template {
	return template{
		attr(p11.CKA_TOKEN, k.stored), attr(p11.CKA_PRIVATE, true), attr(p11.CKA_LABEL, label),
		attr(p11.CKA_SENSITIVE, true), attr(p11.CKA_EXTRACTABLE, false), attr(p11.CKA_COPYABLE, false), mechanisms(mech),
	}
}

func (k *keyMaker) makePair(label string, right, publicRight, mech uint) (public, private p11.ObjectHandle, err error) {
	public, private, err = k.generatePair(k.session, p11.CKM_EC_KEY_PAIR_GEN, template{
		attr(p11.CKA_TOKEN, k.stored), attr(p11.CKA_LABEL, label), attr(p11.CKA_EC_PARAMS, p256.params), attr(publicRight, true),
	}, k.protectedTemplate(label, mech).with(privateUsage(right)...))
	if err != nil {
		return 0, 0, fmt.Errorf("making %s: %w", label, err)
	}
	k.made = append(k.made, public, private)
	return public, private, k.token.module.isRestricted(k.session, private)
}

func (k *keyMaker) makeSecret(label string, keyType, generator, mech uint, more template) (p11.ObjectHandle, error) {
	t := template{attr(p11.CKA_CLASS, p11.CKO_SECRET_KEY), attr(p11.CKA_KEY_TYPE, keyType), attr(p11.CKA_VALUE_LEN, keySize)}
	o, err := k.token.module.ctx.GenerateKey(k.session, mechanism(generator), t.with(k.protectedTemplate(label, mech)...).with(more...))
	if err != nil {
		return 0, fmt.Errorf("making %s: %w", label, check("C_GenerateKey", err))
	}
	k.made = append(k.made, o)
	return o, nil
}

func (k *keyMaker) makeIdentityKey() (public, private p11.ObjectHandle, err error) {
	return k.makePair(labelIdentity, p11.CKA_SIGN, p11.CKA_VERIFY, p11.CKM_ECDSA)
}

func (k *keyMaker) makeStorageKey(epoch uint32) (p11.ObjectHandle, error) {
	id := attr(p11.CKA_ID, binary.BigEndian.AppendUint32(nil, epoch))
	return k.makeSecret(labelStorage, p11.CKK_AES, p11.CKM_AES_KEY_GEN, p11.CKM_AES_GCM, usage(p11.CKA_ENCRYPT, p11.CKA_DECRYPT).with(id))
}

// makeExchangeKey creates the node's key agreement key. It creates a P-256 key pair if the device's ECDH is usable, and otherwise a seed
// from which the host derives the private key.
func (k *keyMaker) makeExchangeKey() (e exchangeKey, err error) {
	if err = k.tryECDH(); err != nil && !isTransient(err) {
		// The choice between a key pair and a seed is permanent, so ECDH gets a second try before it is given up.
		err = k.tryECDH()
	}
	if err == nil {
		return k.makeExchangePair()
	}
	if isTransient(err) {
		return e, err
	}
	k.token.log.Warn("the device has no usable ECDH, so the node's exchange key is in host memory while it is used", "err", err)
	e.seed = true
	e.secret, err = k.makeSecret(labelExchange, p11.CKK_GENERIC_SECRET, p11.CKM_GENERIC_SECRET_KEY_GEN, p11.CKM_SHA256_HMAC,
		usage(p11.CKA_SIGN))
	return e, err
}

func (k *keyMaker) makeExchangePair() (e exchangeKey, err error) {
	e.public, e.secret, err = k.makePair(labelExchange, p11.CKA_DERIVE, p11.CKA_DERIVE, p11.CKM_ECDH1_DERIVE)
	return e, err
}

func (k *keyMaker) tryECDH() error {
	trial := &keyMaker{link: k.link, session: k.session}
	defer trial.discard()
	e, err := trial.makeExchangePair()
	if err != nil {
		return err
	}
	return e.selfTest(k.token.module, k.session)
}

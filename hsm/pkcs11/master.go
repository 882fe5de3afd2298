//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
)

// Labels of the master objects. Kept ones are told apart by CKA_ID: the tag of one import.
const (
	labelWrap   = "conclave-wrap"
	labelExport = "conclave-wrap-export"
	labelBind   = "conclave-bind"
)

// unwrapTemplate is what a device must impose on everything that a master unwraps. Without it whoever is logged in unwraps any
// blob of the catalog in clear.
func unwrapTemplate() template {
	return template{attr(p11.CKA_SENSITIVE, true), attr(p11.CKA_EXTRACTABLE, false)}
}

// masterTemplate has what all three masters share. CKA_DERIVE must never be true: CKM_AES_ECB_ENCRYPT_DATA would be an oracle for
// RFC 5649 blobs.
func masterTemplate(label string, tag []byte, keep bool, keyType uint) template {
	return template{
		attr(p11.CKA_CLASS, p11.CKO_SECRET_KEY), attr(p11.CKA_KEY_TYPE, keyType),
		attr(p11.CKA_TOKEN, keep), attr(p11.CKA_PRIVATE, true), attr(p11.CKA_LABEL, label), attr(p11.CKA_ID, tag),
		attr(p11.CKA_SENSITIVE, true), attr(p11.CKA_EXTRACTABLE, false), attr(p11.CKA_COPYABLE, false),
	}
}

// masterKeys are the objects of one generation.
type masterKeys struct {
	info               hsm.MasterInfo
	wrap, export, bind p11.ObjectHandle
}

func (k *masterKeys) kek(exportable bool) p11.ObjectHandle {
	if exportable {
		return k.export
	}
	return k.wrap
}

// load imports the keys of m, each on the session that own lends, under a label and with the rights of a wrap key: as objects of that session, or of the token
// if they are kept.
func (k *masterKeys) load(l *link, m *hsm.Master, labels []string, wrapping template, tag []byte, keep bool, own func(func(p11.SessionHandle) error) error) error {
	k.info.ClusterID, k.info.Generation = m.ClusterID, m.Generation
	binding := usage(p11.CKA_SIGN, p11.CKA_VERIFY).with(mechanisms(p11.CKM_SHA256_HMAC))
	for i, key := range []struct {
		object  *p11.ObjectHandle
		keyType uint
		value   []byte
		rights  template
	}{
		{&k.wrap, p11.CKK_AES, m.Wrap, wrapping}, {&k.export, p11.CKK_AES, m.WrapExport, wrapping}, {&k.bind, p11.CKK_GENERIC_SECRET, m.Bind, binding},
	} {
		if keep {
			if err := l.token.step("create " + labels[i]); err != nil {
				return err
			}
		}
		err := own(func(w p11.SessionHandle) (err error) {
			*key.object, err = l.importSecret(w, masterTemplate(labels[i], tag, keep, key.keyType).with(key.rights...), key.value)
			return err
		})
		if err != nil {
			return fmt.Errorf("importing %s: %w", labels[i], err)
		}
	}
	return nil
}

// createMasters imports the keys of m under which the device unwraps nothing that can be read.
func (s *session) createMasters(m *hsm.Master, tag []byte, keep bool) error {
	restrict, release := nested(p11.CKA_UNWRAP_TEMPLATE, unwrapTemplate())
	defer release()
	wrapping := usage(p11.CKA_WRAP, p11.CKA_UNWRAP).with(s.link.pad.only(), restrict)
	if err := s.load(s.link, m, masterLabels(), wrapping, tag, keep, s.own); err != nil {
		return err
	}
	return s.createOutboundKey(m, tag, keep)
}

// newCanary is made in Go, so that device and Go check each other.
func newCanary(kek []byte) (canary, error) {
	key := make([]byte, keySize)
	defer clear(key)
	if _, err := rand.Read(key); err != nil {
		return canary{}, err
	}
	blob, err := keywrap.Wrap(kek, key)
	if err != nil {
		return canary{}, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return canary{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return canary{}, err
	}
	return canary{Blob: blob, Sealed: aead.Seal(nil, nil, nil, []byte(canaryAAD))}, nil
}

const canaryAAD = "conclave/v1/canary"

// errAnswer: an imported or kept master computes something else than it must.
var errAnswer = errors.New("a master key fails its known-answer test")

// checkCanary verifies one wrap key by known answer. It returns errAnswer, or the device's error.
func (s *session) checkCanary(ctx context.Context, kek p11.ObjectHandle, c canary) error {
	return s.judgeWrapKey(ctx, func() error { return s.tryCanary(ctx, kek, c) })
}

// tryCanary has the device unwrap a canary's key, and decrypt with it.
func (s *session) tryCanary(ctx context.Context, kek p11.ObjectHandle, c canary) error {
	row, err := lookup(hsm.AES256GCM)
	if err != nil {
		return err
	}
	object, err := s.rawUnwrap(row, kek, c.Blob)
	if err != nil {
		return fmt.Errorf("an RFC 5649 blob by %s: %w", s.link.pad, err)
	}
	defer s.destroyObject(object)
	err = s.link.pool.with(ctx, func(w p11.SessionHandle) error { // it decrypts, because not every device encrypts under a given nonce
		_, err := s.link.decrypt(w, object, c.Sealed, []byte(canaryAAD), nonceSize, tagSize)
		return err
	})
	if err != nil {
		return fmt.Errorf("CKM_AES_GCM under a key unwrapped by %s: %w", s.link.pad, err)
	}
	return nil
}

// tryNewWrapKey is tryCanary with a wrap key that is made for the purpose, and so cannot be damaged.
func (s *session) tryNewWrapKey(ctx context.Context) error {
	value := make([]byte, keySize)
	defer clear(value)
	_, _ = rand.Read(value) // rand.Read never fails
	c, err := newCanary(value)
	if err != nil {
		return err
	}
	var kek p11.ObjectHandle
	t := masterTemplate(labelTrial, nil, false, p11.CKK_AES).with(usage(p11.CKA_UNWRAP)...).with(s.link.pad.only())
	err = s.own(func(w p11.SessionHandle) (err error) {
		kek, err = s.link.importSecret(w, t, value)
		return err
	})
	if err != nil {
		return err
	}
	defer s.destroyObject(kek)
	return s.tryCanary(ctx, kek, c)
}

// bindCheckMessage is that of hsm.Master.Check.
const bindCheckMessage = "conclave/v1/bind check value"

// verify checks the three objects by known answers, and by CKA_CHECK_VALUE where the device keeps one.
func (s *session) verify(ctx context.Context) error {
	want := s.info.Check
	for _, check := range []func() error{
		func() error { return s.checkValue(s.wrap, want.Wrap) }, func() error { return s.checkValue(s.export, want.WrapExport) },
		func() error { return s.checkCanary(ctx, s.wrap, s.canary) }, func() error { return s.checkCanary(ctx, s.export, s.exportCanary) },
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return checkBindKey(func(message []byte) ([]byte, error) { return s.mac(ctx, message) }, want.Bind)
}

// macFunc computes a MAC under a bind key.
type macFunc func(message []byte) ([]byte, error)

func checkBindKey(compute macFunc, want []byte) error {
	mac, err := compute([]byte(bindCheckMessage))
	if err != nil {
		return fmt.Errorf("CKM_SHA256_HMAC: %w", err)
	}
	if !bytes.Equal(mac[:8], want) {
		return fmt.Errorf("%w: CKM_SHA256_HMAC", errAnswer)
	}
	return nil
}

// checkMaster is the part of verify that concerns one key, for a session in service. hsm.ErrIntegrity.
func (s *session) checkMaster(ctx context.Context, exportable bool) error {
	c := s.canary
	if exportable {
		c = s.exportCanary
	}
	err := s.checkCanary(ctx, s.kek(exportable), c)
	if err == nil {
		err = checkBindKey(func(message []byte) ([]byte, error) { return s.mac(ctx, message) }, s.info.Check.Bind)
	}
	return masterFault(err)
}

// masterFault says what the failed test of a master in service means.
func masterFault(err error) error {
	switch {
	case classOf(err) == dropped: // it may be only the canary's object, and a check must not seal the token
		return fmt.Errorf("%w: %s", hsm.ErrHandle, err.Error())
	case !errors.Is(err, errAnswer):
		return err
	}
	return fmt.Errorf("%w: %w", hsm.ErrIntegrity, err)
}

func (s *session) checkValue(object p11.ObjectHandle, want []byte) error {
	return s.own(func(h p11.SessionHandle) error {
		got, err := s.token.module.attribute(h, object, p11.CKA_CHECK_VALUE)
		if isGone(err) {
			return err
		}
		if err == nil && len(got) > 0 && !bytes.Equal(got, want) {
			return fmt.Errorf("%w: CKA_CHECK_VALUE", errAnswer)
		}
		return nil // optional in PKCS#11: the canary decides
	})
}

// damaged says so of a token whose masters answer wrongly.
func damaged(err error) error {
	if errors.Is(err, errAnswer) {
		return fmt.Errorf("%w: %w", hsm.ErrTokenDamaged, err)
	}
	return err
}

// importMaster makes a session of m, which the caller verifies. With kept (nil: not), masters are objects of the token; the caller writes
// the record.
func (t *Token) importMaster(l *link, m *hsm.Master, kept *record) (*session, error) {
	want, err := m.Check()
	if err != nil {
		return nil, fmt.Errorf("%w: %v", hsm.ErrInput, err) // %v: one sentinel only
	}
	wrap, err1 := newCanary(m.Wrap)
	export, err2 := newCanary(m.WrapExport)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	s, err := l.newSession()
	if err != nil {
		return nil, err
	}
	s.info, s.canary, s.exportCanary = hsm.MasterInfo{ClusterID: m.ClusterID, Generation: m.Generation, Check: want}, wrap, export
	var tag []byte
	if kept != nil {
		tag, kept.Check, kept.Wrap, kept.Export = kept.Tag, want, wrap, export
	}
	if err := s.createMasters(m, tag, kept != nil); err != nil {
		s.Shut()
		return nil, err
	}
	return s, nil
}

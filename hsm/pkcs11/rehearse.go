//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// Rehearse tests whether a node can run on the device. It covers what the tests at startup do not: the node's own keys, the cluster's CA
// key and a master rotation. If persistent is set, it also tests the data object that describes a stored master. Rehearse creates only
// session objects, and changes neither the open master nor the stored master. A failed check is reported in the Findings. An error means
// that the checks could not run.
func (t *Token) Rehearse(ctx context.Context, persistent bool) (Findings, error) {
	l, err := t.begin()
	if err != nil {
		return Findings{}, err
	}
	defer l.End()
	info, err := t.module.ctx.GetTokenInfo(l.slot)
	if err != nil {
		return Findings{}, l.fault(check("C_GetTokenInfo", err))
	}
	f := Findings{
		Firmware: fmt.Sprintf("%d.%d", info.FirmwareVersion.Major, info.FirmwareVersion.Minor),
		KeyWrap:  l.pad.name, SecretImport: "C_CreateObject", IV: l.iv.name, OpensLongIV: l.noLongNonce == nil, ExchangeKey: "device",
		MaxBytes: cmp.Or(t.info.GCM.Limit, hsm.MaxMessage+hsm.MaxAAD), MaxAADBytes: cmp.Or(t.info.GCM.AADLimit, hsm.MaxAAD),
		ImportForms: t.oaep.in.forms(oaepHash.formWithAES),
		ExportForms: append(t.oaep.out.forms(oaepHash.formWithAES), t.oaep.out.forms(oaepHash.direct)...),
	}
	if l.importPair != nil {
		f.SecretImport = "CKM_RSA_PKCS_OAEP with " + l.importPair.oaep.name
	}
	err = l.administrative(func(w p11.SessionHandle) error { // closing the session destroys the keys
		k := &keyMaker{link: l, session: w}
		steps := []struct {
			name string
			run  func() error
		}{
			{"random numbers", func() error { return t.module.random(w, make([]byte, maxRandom)) }},
			{"identity key", k.rehearseIdentity},
			{"exchange key", func() error { return k.rehearseExchange(&f) }},
			{"storage key", k.rehearseStorage},
			{"seed", k.rehearseSeed},
			{"unsealing", func() error { return k.rehearseRecord(persistent) }},
			{"cluster CA key", t.checkCAKeyAlgorithm},
			{"master rotation", func() error { return l.rehearseRotation(ctx) }},
		}
		for _, step := range steps {
			c := Check{Name: step.name, Passed: true}
			if err := step.run(); isGone(err) || ctx.Err() != nil {
				return errors.Join(err, ctx.Err())
			} else if err != nil {
				c.Passed, c.Error = false, err.Error()
			}
			f.Checks = append(f.Checks, c)
			// If the node already has its real keys, they occupy device memory. Keeping the test keys too would need that memory twice.
			if t.identity != nil {
				k.discard()
			}
		}
		return nil
	})
	f.StrictPublicKeys = l.strictPublic.Load()
	return f, l.fault(err)
}

// checkCAKeyAlgorithm checks that the device supports the algorithm of the CA key, which signs the certificates of nodes and clients.
func (t *Token) checkCAKeyAlgorithm() error {
	for _, c := range t.capabilities {
		if c.Algorithm == hsm.ECDSAP256 && !c.Usable() {
			return fmt.Errorf("the device cannot hold the cluster's CA key (%s): %s", c.Algorithm, c.Missing)
		}
	}
	return nil
}

func (k *keyMaker) rehearseIdentity() error {
	a, err := lookup(hsm.ECDSAP256)
	if err != nil {
		return err
	}
	public, private, err := k.makeIdentityKey()
	if err != nil {
		return err
	}
	point, err := a.public(k.token.module, k.session, public)
	if err != nil {
		return err
	}
	spki, err := hsm.MarshalPublicKey(a.id, point)
	if err != nil {
		return err
	}
	return k.token.module.possesses(k.session, a, private, spki)
}

// rehearseExchange tests the node's key agreement key. It uses the existing key if there is one, because the choice between a key pair and
// a seed was fixed when that key was created. Otherwise it creates a temporary key.
func (k *keyMaker) rehearseExchange(f *Findings) (err error) {
	e := k.exchange
	if k.token.exchange == nil {
		if e, err = k.makeExchangeKey(); err != nil {
			return err
		}
	}
	if e.seed {
		f.ExchangeKey = "software"
	}
	return e.selfTest(k.token.module, k.session)
}

func (k *keyMaker) rehearseStorage() error {
	kek, err := k.makeStorageKey(firstEpoch)
	if err == nil {
		err = k.token.module.isRestricted(k.session, kek)
	}
	if err != nil {
		return err
	}
	key := bytes.Repeat([]byte{1}, hsm.DataKeySize)
	wrapped, err := k.wrapDataKey(k.session, kek, firstEpoch, key)
	if err != nil {
		return fmt.Errorf("CKM_AES_GCM with a %d-byte tag: %w", dataKeyTag(k.iv.size), err)
	}
	got, err := k.unwrapDataKey(k.session, kek, firstEpoch, wrapped)
	if err == nil && !bytes.Equal(got, key) {
		return errWrongAnswer
	}
	return err
}

// rehearseRecord tests the search for a stored master's record, which every unsealing performs. If persistent is set, it also creates such
// a record and reads it back. It does not test the import of a master, because the tests at startup do.
func (k *keyMaker) rehearseRecord(persistent bool) error {
	m := k.token.module
	if _, err := m.records(k.session); err != nil || !persistent {
		return err
	}
	o, err := m.create(k.session, recordTemplate(&record{MAC: make([]byte, maxRecord/2)}, false)) // this record is larger than a real one
	if err == nil {
		k.made = append(k.made, o)
		_, err = m.attribute(k.session, o, p11.CKA_VALUE)
	}
	if err != nil {
		return fmt.Errorf("seal: persistent needs data objects (CKO_DATA): %w", err)
	}
	return nil
}

// rehearseRotation tests a master rotation. It rewraps a key of each usable algorithm under a new master, and opens the key with that
// master. A rotation is when a node needs the most objects on the device.
func (l *link) rehearseRotation(ctx context.Context) error {
	from, err := probeMaster(1)
	if err != nil {
		return err
	}
	defer from.Wipe()
	to, err := probeMaster(2)
	if err != nil {
		return err
	}
	defer to.Wipe()
	moved, err := l.rewrapEach(ctx, from, to)
	if err != nil {
		return err
	}
	s, err := l.token.importMaster(l, to, nil)
	if err != nil {
		return err
	}
	defer s.Shut()
	for a, k := range moved {
		r, err := s.unwrapKey(ctx, a, k)
		if err != nil {
			return fmt.Errorf("%s: %w", a.id, err)
		}
		r.release()
	}
	return nil
}

func (l *link) rewrapEach(ctx context.Context, from, to *hsm.Master) (map[*algorithm]hsm.WrappedKey, error) {
	s, err := l.token.importMaster(l, from, nil)
	if err != nil {
		return nil, err
	}
	defer s.Shut()
	s.probing = from
	r, err := s.beginRewrap(from, to)
	if err != nil {
		return nil, err
	}
	defer r.End()
	moved := make(map[*algorithm]hsm.WrappedKey)
	for _, a := range algorithms {
		if _, err := l.token.usable(a.id); err != nil {
			continue
		}
		var k hsm.WrappedKey
		if a.keyType == p11.CKK_RSA { // generating an RSA key is slow
			k, err = s.sampleKey(ctx, a)
		} else {
			k, err = s.generate(ctx, a, s.probeBinding(a.id))
		}
		if err == nil {
			moved[a], err = r.Rewrap(ctx, k)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", a.id, err)
		}
	}
	return moved, nil
}

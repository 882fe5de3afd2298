//go:build cgo && unix

package pkcs11

import (
	"crypto/rand"
	"fmt"
	"slices"

	p11 "github.com/miekg/pkcs11"
)

// refusesTemplate reports whether err means that the device has rejected an attribute in an object's template.
func refusesTemplate(err error) bool {
	switch codeOf(err) {
	case p11.CKR_ATTRIBUTE_TYPE_INVALID, p11.CKR_ATTRIBUTE_VALUE_INVALID, p11.CKR_ATTRIBUTE_READ_ONLY, p11.CKR_TEMPLATE_INCONSISTENT:
		return true
	}
	return false
}

// generatePair runs C_GenerateKeyPair, and adapts the public key's template to the device. It first tries the template with CKA_PRIVATE
// false. Some devices require CKA_PRIVATE to be true on a public key, and refuse CKA_DERIVE there. Neither attribute protects anything
// here, so after a refusal generatePair tries again in the way that those devices require. If that works, later calls skip the first
// attempt.
func (l *link) generatePair(w p11.SessionHandle, mech uint, public, private template) (pub, priv p11.ObjectHandle, err error) {
	generate := func(public template) error {
		pub, priv, err = l.token.module.ctx.GenerateKeyPair(w, mechanism(mech), public, private)
		return check("C_GenerateKeyPair", err)
	}
	if !l.strictPublic.Load() {
		if err = generate(public.with(attr(p11.CKA_PRIVATE, false))); !refusesTemplate(err) {
			return pub, priv, err
		}
	}
	if err = generate(public.without(p11.CKA_DERIVE).with(attr(p11.CKA_PRIVATE, true))); err == nil {
		l.strictPublic.Store(true)
	}
	return pub, priv, err
}

func (t template) without(attribute uint) template {
	return slices.DeleteFunc(slices.Clone(t), func(a *p11.Attribute) bool { return a.Type == attribute })
}

// refusedAttributes finds out which of the attributes that protect a master key the device refuses. It tries them one at a time, because
// the device's error codes do not name the attribute. It is used only to diagnose a device that has already failed. It returns nil if the
// device refuses a key even without these attributes.
func (l *link) refusedAttributes() (refused faults) {
	restrict, release := nested(p11.CKA_UNWRAP_TEMPLATE, unwrapTemplate())
	defer release()
	value := make([]byte, keySize)
	_, _ = rand.Read(value) // rand.Read never fails
	base := masterTemplate(labelTrial, nil, false, p11.CKK_AES).without(p11.CKA_COPYABLE).with(usage(p11.CKA_WRAP, p11.CKA_UNWRAP)...)
	try := func(t template) error {
		return l.administrative(func(w p11.SessionHandle) error { // closing the session destroys the key
			_, err := l.importSecret(w, t, value)
			return err
		})
	}
	if try(base) != nil {
		return nil
	}
	for _, a := range []struct {
		name      string
		attribute *p11.Attribute
	}{{"CKA_COPYABLE", attr(p11.CKA_COPYABLE, false)}, {"CKA_ALLOWED_MECHANISMS", l.pad.only()}, {"CKA_UNWRAP_TEMPLATE", restrict}} {
		if err := try(base.with(a.attribute)); refusesTemplate(err) {
			refused = append(refused, fmt.Errorf("the device refuses %s, which protects the master keys: %w", a.name, err))
		}
	}
	return refused
}

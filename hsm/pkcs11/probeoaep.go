//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/hsm/soft"
)

// oaepSupport records which OAEP hashes the device supports for imports (in) and for exports (out).
type oaepSupport struct{ in, out oaepTrials }

// oaepTrials holds one test result for each hash in oaepHashes, in the same order. A result is nil if OAEP with that hash works on the
// device.
type oaepTrials []error

// forms returns the names of the wrapping forms that work on the device, the best first. formOf gives the form for an OAEP hash.
func (trials oaepTrials) forms(formOf func(oaepHash) hsm.Form) []string {
	forms := []string{}
	for i, err := range trials {
		if err == nil {
			forms = append(forms, formOf(oaepHashes[i]).Name())
		}
	}
	return forms
}

// formWithAES returns the form in which OAEP with this hash encrypts a temporary AES key.
func (h oaepHash) formWithAES() hsm.Form { return h.form }

// direct returns the form in which OAEP with this hash encrypts the secret itself.
func (h oaepHash) direct() hsm.Form {
	if h.form.UsesSHA1() {
		return hsm.FormOAEPSHA1
	}
	return hsm.FormOAEP
}

// find returns the OAEP hash of the given wrapping form, if that form works on the device. If form is empty, it returns the best hash that
// works. Otherwise the error says what the device lacks, and names a form that does work, if any.
func (trials oaepTrials) find(form hsm.Form) (oaepHash, error) {
	return trials.findAmong(oaepHash.formWithAES, form)
}

func (trials oaepTrials) findAmong(formOf func(oaepHash) hsm.Form, form hsm.Form) (oaepHash, error) {
	var missing faults
	for i, err := range trials {
		switch hash := oaepHashes[i]; {
		case form != "" && form != formOf(hash):
		case err == nil:
			return hash, nil
		default:
			// The error is formatted with %v and not wrapped. It dates from the probe, and says nothing about the present call.
			missing = append(missing, fmt.Errorf("CKM_RSA_PKCS_OAEP with %s: %v", hash.name, err)) //nolint:errorlint // see above
		}
	}
	if missing == nil {
		missing = faults{fmt.Errorf("the form %s is not available on PKCS #11 devices, which need an RSA key", form.Name())}
	}
	if forms := trials.forms(formOf); len(forms) > 0 {
		return oaepHash{}, fmt.Errorf("%w; this device has the form %s", missing, forms[0])
	}
	return oaepHash{}, missing
}

// probeOAEP finds out which OAEP hashes the device supports, by importing and exporting a known secret with each hash. The probe has to
// generate an RSA key, so the process caches a successful result for each device model. An error means that the probe itself could not run.
func (s *session) probeOAEP() (oaepSupport, error) {
	m, model := s.token.module, s.token.info.Model
	m.rsa.mu.Lock()
	defer m.rsa.mu.Unlock()
	if found, known := m.rsa.oaep[model]; known {
		return found, nil
	}
	trial, err := s.newOAEPTrial()
	if err != nil {
		return oaepSupport{}, err
	}
	var found oaepSupport
	err = s.link.administrative(func(w p11.SessionHandle) error { // closing the session destroys the RSA key pair
		pair, noPair := s.link.newOneTimePair(w, smallestRSA)
		for _, hash := range oaepHashes {
			in := noPair
			if noPair == nil {
				pair.oaep = hash
				in = trial.tryImport(w, pair)
			}
			found.in, found.out = append(found.in, in), append(found.out, trial.tryExport(w, hash))
		}
		all := slices.Concat(found.in, found.out)
		if i := slices.IndexFunc(all, isTransient); i >= 0 {
			return all[i]
		}
		return nil
	})
	// The result is cached only if both import and export work with some hash, because a failure may be temporary.
	if err == nil && slices.Contains(found.in, nil) && slices.Contains(found.out, nil) {
		if m.rsa.oaep == nil {
			m.rsa.oaep = make(map[string]oaepSupport)
		}
		m.rsa.oaep[model] = found
	}
	return found, err
}

// oaepTrial holds the test data for probing a device's RSA-OAEP. secret is a random AES key that the host knows. blob is that secret
// wrapped under the test master's key for exportable keys (wrap-export). recipient is the RSA key to which the secret is exported.
type oaepTrial struct {
	*session
	algorithm    *algorithm
	secret, blob []byte
	recipient    *rsa.PrivateKey
}

func (s *session) newOAEPTrial() (t oaepTrial, err error) {
	t = oaepTrial{session: s, secret: make([]byte, keySize)}
	_, _ = rand.Read(t.secret) // rand.Read never fails
	if t.algorithm, err = lookup(hsm.AES256GCM); err != nil {
		return t, err
	}
	if t.blob, err = keywrap.Wrap(s.probing.WrapExport, t.secret); err != nil {
		return t, err
	}
	der, _, err := soft.Sample(hsm.RSA2048)
	if err != nil {
		return t, err
	}
	key, err := x509.ParsePKCS8PrivateKey(der)
	t.recipient, _ = key.(*rsa.PrivateKey)
	return t, err
}

var errOtherKey = errors.New("the result is another key")

// tryImport checks that the device imports the test secret correctly. It also checks that the device refuses to unwrap the import's
// temporary AES key into a readable object, which would reveal the secret.
func (t oaepTrial) tryImport(w p11.SessionHandle, pair *importPair) error {
	wrapped, err := pair.wrap(t.secret)
	if err != nil {
		return err
	}
	m := t.token.module
	err = t.link.withImported(w, pair, t.algorithm, wrapped, func(o p11.ObjectHandle) error {
		blob, err := m.wrap(w, t.link.pad.number, t.export, o)
		if err == nil && !bytes.Equal(blob, t.blob) {
			return errOtherKey
		}
		return err
	})
	if err != nil {
		return err
	}
	readable, err := m.ctx.UnwrapKey(w, pair.oaep.mechanism(), pair.private, wrapped[:pair.public.Size()], template{
		attr(p11.CKA_CLASS, p11.CKO_SECRET_KEY), attr(p11.CKA_KEY_TYPE, p11.CKK_AES), attr(p11.CKA_TOKEN, false),
		attr(p11.CKA_SENSITIVE, false), attr(p11.CKA_EXTRACTABLE, true),
	})
	if err == nil {
		return errors.Join(fmt.Errorf("%w: CKA_UNWRAP_TEMPLATE of an import key", errNotEnforced), m.destroyTransit(w, readable))
	}
	return nil
}

// tryExport checks that the device exports the secret in a form that Go can unwrap.
func (t oaepTrial) tryExport(w p11.SessionHandle, hash oaepHash) error {
	wrapped, err := t.wrapForRecipient(w, t.algorithm, t.blob, exportWrapping{public: &t.recipient.PublicKey, oaep: hash})
	if err != nil {
		return err
	}
	unwrap := keywrap.UnwrapRSA
	if hash.form == hsm.FormRSASHA1 {
		unwrap = keywrap.UnwrapRSASHA1
	}
	if got, err := unwrap(t.recipient, wrapped); err != nil || !bytes.Equal(got, t.secret) {
		return errOtherKey
	}
	return nil
}

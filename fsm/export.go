package fsm

import (
	"encoding/hex"
	"regexp"
	"strings"
)

// Exports reports whether the next version of a key, which is of class c, is made exportable: its latest one was, and nothing has taken that away since.
func (k *Key) Exports(c *Class) bool {
	return c != nil && c.Export && !k.NeverExportable && k.Versions[len(k.Versions)-1].Exportable
}

// ExportKey says, before it is so, that the material of a version leaves the cluster, wrapped to a recipient's key. Nothing leaves without it.
type ExportKey struct {
	Name      KeyName  `cbor:"1,keyasint,omitempty"`
	ID        KeyID    `cbor:"2,keyasint,omitempty"`
	Version   Version  `cbor:"3,keyasint,omitempty"`
	Form      string   `cbor:"4,keyasint,omitempty"` // of wrapping, in hsm.Form's words
	Recipient [32]byte `cbor:"5,keyasint,omitzero"`  // SHA-256 of the recipient's SubjectPublicKeyInfo
	// Cloud and Destination are where the caller says that the recipient's key is. Approvers see them, but only Recipient is enforced.
	Cloud       Cloud  `cbor:"6,keyasint,omitempty" level:"3"`
	Destination string `cbor:"7,keyasint,omitempty" level:"3"` // the cloud's identifier of a key or an import job
}

func (c ExportKey) key() KeyName { return c.Name }

// concerns: past the recipient period a version decrypts only by exception, and at its recipient's as before.
func (c ExportKey) concerns(_ *State, r *Resource) {
	if r.Key == nil {
		return
	}
	if v, _ := r.Key.Version(c.Version); v.processingEnded() {
		r.Also = []Action{ActionOf(RecordException{})}
	}
}

// apply records an export before anything is released, so the log may name one that came to nothing, and never misses one.
func (c ExportKey) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	v, has := k.Version(c.Version)
	if k.ID != c.ID || !has {
		return refuse(CodeNotFound, "key %s has no version %d with the id %s", k.Name, c.Version, clip(string(c.ID)))
	}
	if err := validExport(c); err != nil {
		return err
	}
	if p := x.state.Permit(OpExport, &k, v, ""); !p.Allowed {
		return refuse(p.Code, "key %s version %d: %s", k.Name, v.Version, p.Message)
	}
	if x.state.Compromises().isTainted(c.Recipient[:]) { // also as a partner's key: a false report costs the recipient a new key pair, and a true one saves ours
		return refuse(CodeState, "the recipient's key is recorded as compromised, so an attacker could decrypt the export: "+
			"ask the recipient for another key")
	}
	if err := x.demandAll(k.Class, append(x.state.Concerned(c).Also, OpExport)); err != nil {
		return err
	}
	c.record(x, k, v, x.state.now)
	return nil
}

// replay records that the version has left, whether or not it could be exported now.
func (c ExportKey) replay(r *restore) Taken {
	k, _ := r.state.Key(c.Name)
	v, has := k.Version(c.Version)
	if k.ID != c.ID || !has {
		return Taken{}
	}
	r.command = r.encoded()
	c.record(r.execution, k, v, min(r.first, r.state.now))
	return Taken{Applied: true}
}

func (c ExportKey) record(x *execution, k Key, v KeyVersion, at Time) {
	v.Dates = v.Dates.with(func(d *Dates) { d.ExportedAt = at })
	if x.state.FeatureLevel() >= copiesLevel {
		k.noteCopy(Copy{Version: v.Version, Cloud: c.Cloud, Destination: c.Destination, Recipient: c.Recipient, At: at})
	}
	k.putVersion(x, v)
	x.result.KeyID, x.result.Version = k.ID, v.Version
	detail := "form=" + c.Form + " recipient=sha256:" + hex.EncodeToString(c.Recipient[:])
	if c.Cloud != "" {
		detail += " cloud=" + string(c.Cloud) + " destination=" + c.Destination
	}
	x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: v.Version, Detail: detail})
}

// destinationWord cannot pass for other fields of an event, or for other words of a request for approval.
var destinationWord = regexp.MustCompile(`^[A-Za-z0-9_.:/-]+$`)

// validExport: the log shows the form beside other fields, so it is a word; a recipient is somebody.
func validExport(c ExportKey) error {
	if err := validText("the wrapping format", c.Form, maxShort); err != nil {
		return err
	}
	if c.Form == "" || strings.ContainsAny(c.Form, " =") {
		return invalid("the wrapping format %q must be a single word", clip(c.Form))
	}
	if c.Recipient == ([32]byte{}) {
		return invalid("an export must identify its recipient by the SHA-256 of a SubjectPublicKeyInfo")
	}
	switch {
	case c.Cloud == "" && c.Destination == "":
		return nil
	case c.Cloud.Title() == "":
		return invalid("the cloud %q is not one of aws, azure and google", clip(string(c.Cloud)))
	case !destinationWord.MatchString(c.Destination):
		return invalid("the destination %q must be the cloud's identifier, of letters, digits and -_.:/", clip(c.Destination))
	}
	return validText("the destination", c.Destination, maxCloudID)
}

package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// RotateKey adds Version, which must be the number after the last one, and makes it primary, at once or on a date.
type RotateKey struct {
	Name       KeyName  `cbor:"1,keyasint,omitempty"`
	ID         KeyID    `cbor:"2,keyasint,omitempty"`
	Version    Version  `cbor:"3,keyasint,omitempty"`
	Material   Material `cbor:"4,keyasint,omitzero"`
	ActivateAt Time     `cbor:"5,keyasint,omitempty"` // zero: at once
	Suspended  bool     `cbor:"6,keyasint,omitempty"` // also a suspended key, which is used again with the new version
}

func (c RotateKey) key() KeyName { return c.Name }
func (c RotateKey) dated() bool  { return !c.ActivateAt.IsZero() }

// concerns: a new version puts a suspended key into use again, also after the old one was reported stolen. And it activates a key that was never active.
func (c RotateKey) concerns(_ *State, r *Resource) {
	if k := r.Key; k.stopped() && (c.Suspended || k.suspension().Index == 0) {
		r.Also = []Action{ActionResume}
	}
	if r.Key != nil && !slices.ContainsFunc(r.Key.Versions, func(v KeyVersion) bool { return !v.ActivatedAt.IsZero() }) {
		r.Also = append(r.Also, ActionActivate)
	}
}

// apply adds a version and makes it primary. The older ones keep their states, and can be used by naming them.
func (c RotateKey) apply(x *execution) error { return c.add(x, origin{}) }

func (c RotateKey) add(x *execution, from origin) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	if k.ID != c.ID {
		return refuse(CodeNotFound, "key %s does not have the id %s", k.Name, clip(string(c.ID)))
	}
	switch {
	case k.Kind().Rotation == RotatesNever && k.Object == nil: // the texts for a KMIP object follow, because it has NoRotation
		return k.errNoRotation()
	case k.PublicOnly && !from.public:
		return refuse(CodeInvalid, "the cluster has only the public key of %s, so its holder must rotate it: "+
			"store their next public key (key rotate --public-file)", k.Name)
	case !k.PublicOnly && from.public:
		return refuse(CodeInvalid, "key %s has its private key in the cluster, so an external public key cannot be its next version: "+
			"import that under another name (key import --public-file)", k.Name)
	case k.NoRotation && !from.elsewhere():
		return k.errNoRotation()
	case from.elsewhere() && !from.public && !k.TakesImports():
		return refuse(CodeInvalid, "key %s has a version that was generated in the cluster, and its users rely on nobody having a copy of the "+
			"primary version: import under another name", k.Name)
	}
	last := k.Versions[len(k.Versions)-1].Version
	if from.importKey != "" {
		if err := cmp.Or(k.CheckSource(from.source), from.checkSource(last)); err != nil {
			return err
		}
	}
	switch p := k.PrimaryVersion(); p.State {
	case StatePreActive, StateActive, StateSuspended, StateDeactivated, StateCompromised:
	default:
		return refuse(CodeState, "key %s is %s and cannot be rotated: %s", k.Name, p.State, remedy(p.State))
	}
	if by := k.suspension(); by.Index != 0 && !c.Suspended { // perhaps a moment ago: an HSM takes its time for a new version
		return refuse(CodeState, "key %s is suspended (%s), and a new version would make it usable again: "+
			"check with the person who suspended it; to rotate anyway, use %s",
			k.Name, clip(by.Reason), suggest.Command("conclave key rotate %s --suspended", k.Name))
	}
	if c.Version != last+1 && from.source == "" {
		return refuse(CodeVersionConflict, "key %s has version %d, so the next is %d, not %d: read it again", k.Name, last, last+1, c.Version)
	}
	if len(k.Versions) >= MaxVersions {
		return refuse(CodeLimit, "key %s has %d versions, which is the limit: create another key", k.Name, MaxVersions)
	}
	amounts := append(x.state.Concerned(c).Also, x.deed.Action)
	if from.importKey != "" { // as an export, it is every use at once
		amounts = append(amounts, k.secretUse())
	}
	if err := x.demandAll(k.Class, amounts); err != nil {
		return err
	}
	if !c.ActivateAt.IsZero() {
		if err := x.checkAhead("the activation", c.ActivateAt); err != nil {
			return err
		}
		if err := ordered(&Dates{ActivateAt: c.ActivateAt, DeactivateAt: k.end()}); err != nil {
			return err
		}
	}
	if err := k.checkRotation(x, c.Material, from); err != nil {
		return err
	}
	if from.elsewhere() {
		if err := cmp.Or(x.untainted(c.Material), x.checkNotWalletKey(c.Material), k.refuseTwin(c.Material)); err != nil {
			return err
		}
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	if c.ActivateAt.IsZero() && from.source == "" {
		k = k.restarted()
	}
	k.addVersion(x, c.Material, c.ActivateAt, x.deed.Action, from, "")
	return nil
}

// refuseTwin refuses what is a version already. Else the theft of one version would leave its twin in use.
func (k Key) refuseTwin(m Material) error {
	hash := materialHash(m.PublicKey, m.Blob)
	if i := slices.IndexFunc(k.Versions, func(v KeyVersion) bool { return bytes.Equal(materialHash(v.PublicKey, v.Blob), hash) }); i >= 0 {
		return refuse(CodeExists, "version %d of key %s is the same key, and it is %s: store a different one",
			k.Versions[i].Version, k.Name, k.Versions[i].State)
	}
	return nil
}

// checkRotation checks a further version's material. Exportability is decided when a key is made, and lost for good: no rotation brings it. Whoever
// made the material read an older state, so it is made again.
func (k Key) checkRotation(x *execution, m Material, from origin) error {
	if k.PublicOnly { // first, because a partner's stolen key is not ours to make anew
		if err := k.refuseTwin(m); err != nil {
			return err
		}
	}
	if err := m.check(x, k.Algorithm, k.Class, from); err != nil {
		return err
	}
	if err := x.usableEverywhere(k.Algorithm, k.Class); err != nil {
		return err
	}
	if m.Exportable && !k.Exports(x.state.Classes().Record(k.Class)) {
		return refuse(CodeVersionConflict, "key %s is not exportable, but the material is: read the key again", k.Name)
	}
	return nil
}

// addVersion stores k with one more version, created by this entry, and activated by it unless a date for that is given. A version that
// is not active yet becomes primary when it is; the first one is from the beginning, because a key has one.
func (k Key) addVersion(x *execution, m Material, activateAt Time, action Action, from origin, detail string) {
	k, trimmed := k.withTrimmed(x, from.number)
	detail = strings.TrimSpace(detail + from.detail() + trimmed)
	v := KeyVersion{
		Version: Version(len(k.Versions) + 1), State: StateActive,
		CreatedAt: x.state.now, ActivatedAt: x.state.now, ChangedAt: x.state.now, ChangedIndex: x.index,
		Generation: m.Generation, Exportable: m.Exportable, MadeInSoftware: !m.HardwareSafe && !k.PublicOnly, Imported: from.elsewhere(), PublicKey: m.PublicKey, Blob: m.Blob, MAC: m.MAC, Aliases: m.aliases(),
	}
	if !v.Imported {
		v.MadeBy = shared(m.MadeBy)
	}
	if len(m.PublicKey) > 0 { // the log says whom the cluster believes since when, and nodes that were told of different keys have different logs
		detail = strings.TrimSpace(fmt.Sprintf("%s public_key=sha256:%x", detail, sha256.Sum256(m.PublicKey)))
	}
	if end := k.end(); !end.IsZero() { // the key's end is not put off by a new version
		v.Dates = &Dates{DeactivateAt: end}
		detail = strings.TrimSpace(detail + " deactivate_at=" + stamp(end))
	}
	waits := !activateAt.IsZero()
	if waits {
		v.State, v.ActivatedAt = StatePreActive, 0
		v.Dates = v.Dates.with(func(d *Dates) { d.ActivateAt = activateAt })
		detail = strings.TrimSpace(detail + " activate_at=" + stamp(activateAt))
	}
	if from.source != "" { // only RecordProof activates it
		waits, v.State, v.ActivatedAt, v.Proof = true, StatePreActive, 0, ProofOpen
	}
	k.Versions, k.Revision = append(slices.Clip(k.Versions), v), x.index
	if !waits || k.Primary == 0 {
		k.makePrimary(x, v.Version)
	}
	x.state.setKey(k)
	x.result.KeyID, x.result.Version = k.ID, v.Version

	e := Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: v.Version}
	e.Action, e.To, e.Detail = action, StatePreActive.String(), detail
	x.emit(e)
	if waits {
		return
	}
	e.Action, e.From, e.To, e.Detail = ActionActivate, StatePreActive.String(), StateActive.String(), ""
	x.emit(e)
}

// end is the date on which the primary version, while it has not ended, is to be deactivated; zero: none was planned.
func (k *Key) end() Time {
	if p := k.PrimaryVersion(); p.Dates != nil && (p.State == StatePreActive || p.State == StateActive || p.State == StateSuspended) {
		return p.Dates.DeactivateAt
	}
	return 0
}

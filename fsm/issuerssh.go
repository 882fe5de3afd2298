package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"strings"
)

// An SSH CA may have signed certificates that the state has no record of: before its import, or in log entries that a restore has lost.
// The state keeps two things for them: a replaced version stays trusted, and a revocation can consist of KRL entries.

const (
	// KRLSerialPrefix begins the serial number of a record that holds a KRLPart. It sorts after the decimal numbers of certificates.
	KRLSerialPrefix = "krl-"
	// MaxKRLPart bounds KRLPart.Sections, so that its event fits wherever that of a certificate does.
	MaxKRLPart = maxCertificate
)

// KRLPart is a revocation that is not that of one serial number: of a key ID, of a public key, or of a part of the CA's former KRL.
type KRLPart struct {
	Sections []byte `cbor:"1,keyasint,omitempty"` // of OpenSSH's PROTOCOL.krl. The proposer has checked them; replicas do not parse them
	Summary  string `cbor:"2,keyasint,omitempty"` // for people
}

// checkKRL accepts a revocation without KRL entries, and one that an officer makes at an SSH CA.
func (c RevokeIssued) checkKRL(k *Key, withdrawer Actor) error {
	switch {
	case c.KRL == nil:
		return nil
	case k.Issues != IssuesSSH || withdrawer != "" || !strings.HasPrefix(c.Serial, KRLSerialPrefix):
		return invalid("KRL entries need an SSH CA, a grant of key.revoke-issued, and a serial number that begins with %s", KRLSerialPrefix)
	}
	return cmp.Or(validSize("a part of a KRL", c.KRL.Sections, 1, MaxKRLPart), validText("its summary", c.KRL.Summary, maxTerm))
}

// KRLParts yields the records of a CA that hold KRL entries, without reading those of its certificates.
func (is Issuers) KRLParts(key KeyName) iter.Seq[*Issued] {
	return func(yield func(*Issued) bool) {
		for c := range is.IssuedBy(key, KRLSerialPrefix) {
			if c.KRL != nil && !yield(c) {
				return
			}
		}
	}
}

// UnrecordedUntil returns until when a version of an SSH CA may have valid certificates that the state has no record of. It returns zero
// if there can be none any more.
func (is Issuers) UnrecordedUntil(k *Key, v *KeyVersion) Time {
	lost := is.state.cluster.Unaccounted
	switch {
	case k.Issues != IssuesSSH:
		return 0
	case v.Imported: // ssh-keygen signs certificates that never expire, unless it is told otherwise
		return Never
	case v.ActivatedAt.IsZero() || lost.Before(v.CreatedAt):
		return 0
	case v.Version < k.Primary:
		lost = min(lost, k.lastWrite(v))
	}
	if until := lost.Add(is.state.Classes().Record(k.Class).LongestCertificate()); until.After(is.state.now) {
		return until
	}
	return 0
}

// keepTrusted sets TrustedUntil in a version that has just been deactivated, and returns the detail for its event.
func (v *KeyVersion) keepTrusted(s *State, k *Key) string {
	if s.FeatureLevel() < UnrecordedLevel {
		return ""
	}
	if v.TrustedUntil = s.Issuers().UnrecordedUntil(k, v); v.TrustedUntil.IsZero() {
		return ""
	}
	return " trusted_until=" + stamp(v.TrustedUntil)
}

// levelForDeactivation is the level that a command needs if it deactivates a version that must stay trusted. Below that level, the
// deactivation would lock out the holders of valid certificates, and could not be undone.
func (s *State) levelForDeactivation(command Command) need {
	c, changes := command.(ChangeKey)
	if !changes || c.meaning() != ActionDeactivate {
		return need{}
	}
	k := s.KeyRecord(c.Name)
	if k == nil {
		return need{}
	}
	for _, v := range k.Versions {
		_, fits := targetOf(c, v)
		if fits && (c.Version == 0 || c.Version == v.Version) && !s.Issuers().UnrecordedUntil(k, &v).IsZero() {
			const what = "version %d of %s may have signed certificates before an import or a restore, which servers would then refuse. " +
				"If you want that, suspend the version. Deactivating it"
			return need{UnrecordedLevel, fmt.Sprintf(what, v.Version, k.Name)}
		}
	}
	return need{}
}

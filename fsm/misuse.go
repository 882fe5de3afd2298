package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
	"unicode"
)

// MisuseKind names a condition. It is also the name of its alert.
type MisuseKind string

// The kinds of misuse.
const (
	WalletRefused     MisuseKind = "wallet-refused"
	LimitNearlySpent  MisuseKind = "limit-nearly-spent"
	LimitExhausted    MisuseKind = "limit-exhausted"
	DestructionTried  MisuseKind = "scheduled-key-used"
	CompromisedTried  MisuseKind = "compromised-key-used"
	RevokedCredential MisuseKind = "revoked-credential-used"
	DecoyTouched      MisuseKind = "decoy-touched"
)

// MisuseKinds lists the kinds, the critical ones first.
func MisuseKinds() []MisuseKind {
	return []MisuseKind{DecoyTouched, WalletRefused, DestructionTried, LimitExhausted, LimitNearlySpent, CompromisedTried, RevokedCredential}
}

// Critical reports whether the kind justifies paging someone.
func (k MisuseKind) Critical() bool {
	return k != LimitNearlySpent && k != CompromisedTried && k != RevokedCredential
}

// These constants limit the open records. The limits apply to each kind separately, so that a flood of warnings takes no room from
// critical records. No open record is ever evicted. An attempt that does not fit is counted in a folded record: see Misuse.FoldIfNoRoom.
const (
	// MaxOwnMisuses is how many records one identity gets.
	MaxOwnMisuses = 25
	// Once sharedMisuses records are open, only an identity without a record gets an ordinary record. Once firstMisuses are open, an
	// identity gets only a folded record. At MaxMisuses, all further identities share one folded record.
	sharedMisuses, firstMisuses, MaxMisuses = 100, 150, 200

	// MaxReportedMisuses bounds the records in one ReportMisuse.
	MaxReportedMisuses = 128
	// maxAcknowledged is how many acknowledged records are retained, so that a late report of earlier attempts does not reopen them.
	maxAcknowledged = 256
	// RemindAfter is the time after which further attempts raise an open critical record again.
	RemindAfter = time.Hour

	maxMisuseText = 300
)

// Misuse records one identity's attempts of one kind on one key. It causes no event: the identity may be able to read the lifecycle log.
type Misuse struct {
	Kind    MisuseKind `cbor:"1,keyasint,omitempty" level:"3"`
	Who     Actor      `cbor:"2,keyasint,omitempty" level:"3"` // empty: an unidentified caller, or several identities if Folded
	Key     KeyName    `cbor:"3,keyasint,omitempty" level:"3"` // empty: the attempt named no key that exists, or it is Folded
	Version Version    `cbor:"4,keyasint,omitempty" level:"3"` // set if the kind is about a version
	Which   string     `cbor:"5,keyasint,omitempty" level:"3"` // tells limits, revoked credentials and StaleMAC apart
	Folded  bool       `cbor:"6,keyasint,omitempty" level:"3"` // it counts attempts that got no record of their own

	// These describe the latest attempt.
	Action     string `cbor:"7,keyasint,omitempty" level:"3"`
	Credential string `cbor:"8,keyasint,omitempty" level:"3"`
	Address    string `cbor:"9,keyasint,omitempty" level:"3"`
	Detail     string `cbor:"10,keyasint,omitempty" level:"3"`
	Last       Time   `cbor:"11,keyasint,omitempty" level:"3"`
	Seen       uint64 `cbor:"12,keyasint,omitempty" level:"3"` // the index that the reporting node had applied

	First Time   `cbor:"13,keyasint,omitempty" level:"3"`
	Count uint64 `cbor:"14,keyasint,omitempty" level:"3"`

	// The state machine sets the remaining fields. ID is a hash, because a gap in a sequence of numbers would show an identity that a
	// record is hidden from it.
	ID                string `cbor:"15,keyasint,omitempty" level:"3"`
	Raised            Time   `cbor:"16,keyasint,omitempty" level:"3"` // when it was opened, or last raised again
	Acknowledged      Time   `cbor:"17,keyasint,omitempty" level:"3"`
	AcknowledgedIndex uint64 `cbor:"18,keyasint,omitempty" level:"3"` // 0: it is open
}

// StaleMAC is the Misuse.Which of a failed MAC search that skipped a version whose data lifetime is over. An expired token or a few
// forged bytes can cause such a search, so these attempts get a record apart from the calls that name the version.
const StaleMAC = "stale-mac"

// Critical reports whether the record is shown as critical. Apply does not call it, and uses MisuseKind.Critical instead.
func (m *Misuse) Critical() bool {
	return m.Kind.Critical() && (m.Kind != DestructionTried || m.Which != StaleMAC)
}

// Slot returns the key under which the record is stored. It begins with the kind, and is equal for attempts that belong in one
// record.
func (m *Misuse) Slot() string {
	return fmt.Sprintf("%s\n%s\n%s\n%d\n%s\n%t", m.Kind, m.Who, m.Key, m.Version, m.Which, m.Folded)
}

// FoldIfNoRoom returns m unchanged if m has an open record, or if there is room for a new record. Otherwise it returns m as a folded
// record.
func (m Misuse) FoldIfNoRoom(open iter.Seq[*Misuse]) Misuse {
	all, own, folded := 0, 0, false
	for o := range open {
		if o.Kind != m.Kind {
			continue
		}
		if all++; o.Who != m.Who {
			continue
		}
		if o.Key == m.Key && o.Version == m.Version && o.Which == m.Which && o.Folded == m.Folded {
			return m
		}
		own, folded = own+1, folded || o.Folded
	}
	if !m.Folded && (own < MaxOwnMisuses && all < sharedMisuses || own == 0 && all < firstMisuses) {
		return m
	}
	if m.Key != "" {
		m.Detail = "key " + string(m.Key)
	}
	m.Key, m.Version, m.Which, m.Folded = "", 0, "", true
	if !folded && all >= MaxMisuses {
		m.Who, m.Credential = "", ""
	}
	return m
}

// With returns the record with further attempts of the same slot added.
func (m Misuse) With(more Misuse) Misuse {
	m.First, m.Count = min(m.First, more.First), min(m.Count+more.Count, MaxUses)
	if more.Last >= m.Last {
		m.Action, m.Credential, m.Address, m.Detail = more.Action, more.Credential, more.Address, more.Detail
		m.Last, m.Seen = more.Last, more.Seen
	}
	return m
}

// Cleaned returns m with texts that are safe to store and show. The texts are untrusted, because clients choose parts of them.
func (m Misuse) Cleaned() Misuse {
	for _, text := range []*string{&m.Which, &m.Action, &m.Credential, &m.Address, &m.Detail} {
		*text = strings.ToValidUTF8((*text)[:min(len(*text), maxMisuseText)], "")
		*text = strings.Join(strings.FieldsFunc(*text, unicode.IsControl), " ")
		if validText("", *text, maxMisuseText) != nil {
			*text = "(withheld, because it contains an API token)"
		}
	}
	return m
}

// Misuses is a read-only view of the records of misuse. What its methods return must not be modified.
type Misuses struct{ state *State }

// Misuses returns the view of the records of misuse.
func (s *State) Misuses() Misuses { return Misuses{s} }

// Recorded reports whether the cluster's feature level has such records.
func (ms Misuses) Recorded() bool { return ms.state.FeatureLevel() >= MisuseLevel }

// Open yields the unacknowledged records of one kind, or of all kinds if kind is empty.
func (ms Misuses) Open(kind MisuseKind) iter.Seq[*Misuse] {
	return func(yield func(*Misuse) bool) {
		ms.state.misuses.Ascend(string(kind), func(_ string, m *Misuse) bool {
			return (kind == "" || m.Kind == kind) && (m.AcknowledgedIndex != 0 || yield(m))
		})
	}
}

// Get returns the record with the given id, or nil. It also finds a record that was acknowledged recently.
func (ms Misuses) Get(id string) (found *Misuse) {
	ms.state.misuses.Scan(func(_ string, m *Misuse) bool {
		if m.ID == id {
			found = m
		}
		return found == nil
	})
	return found
}

// HasOpenRecord reports whether attempts would only be counted in a record that is open already.
func (ms Misuses) HasOpenRecord(m Misuse) bool {
	m = m.FoldIfNoRoom(ms.Open(m.Kind))
	have, has := ms.state.misuses.Get(m.Slot())
	return has && have.AcknowledgedIndex == 0
}

// Settled reports whether attempts came before the acknowledgement of their record. Both the index and the time must say so, because
// a node may be behind, and its clock may be wrong.
func (ms Misuses) Settled(m Misuse) bool {
	have, has := ms.state.misuses.Get(m.Slot())
	return has && m.Seen < have.AcknowledgedIndex && m.Last <= have.Acknowledged
}

// ReportMisuse adds the attempts that a node has seen since its last report. A repeated entry counts the attempts twice, but opens no
// second record.
type ReportMisuse struct {
	Node NodeID   `cbor:"1,keyasint,omitempty"`
	Seen []Misuse `cbor:"2,keyasint,omitempty"`
}

func (c ReportMisuse) by(s *State, from NodeID) bool { return c.Node == from && s.usesKeys(from) }

func (c ReportMisuse) apply(x *execution) error {
	if len(c.Seen) > MaxReportedMisuses {
		return invalid("an entry may report at most %d cases of misuse, not %d", MaxReportedMisuses, len(c.Seen))
	}
	for _, m := range c.Seen {
		known := slices.Contains(MisuseKinds(), m.Kind) && (m.Key == "" || x.state.KeyRecord(m.Key) != nil)
		if !known || m.Count == 0 || m.Count > MaxUses || m != m.Cleaned() || validText("", string(m.Who), maxActor) != nil {
			return invalid("a report of misuse needs a known kind and key, a count, and printable texts of at most %d bytes", maxMisuseText)
		}
	}
	for _, m := range c.Seen {
		if ms := x.state.Misuses(); !ms.Settled(m) && !ms.Settled(m.FoldIfNoRoom(ms.Open(m.Kind))) {
			x.raiseMisuse(m)
		}
	}
	return nil
}

// raiseMisuse adds attempts to their open record, or opens a new record.
func (x *execution) raiseMisuse(m Misuse) {
	now := x.state.now
	m = m.FoldIfNoRoom(x.state.Misuses().Open(m.Kind))
	m.Last = min(max(m.Last, 1), now)
	m.First = min(max(m.First, 1), m.Last)
	slot := m.Slot()
	if have, has := x.state.misuses.Get(slot); has && have.AcknowledgedIndex == 0 {
		if m = have.With(m); m.Kind.Critical() && now.Sub(m.Raised) >= RemindAfter {
			m.Raised = now
		}
	} else {
		sum := sha256.Sum256(domain("misuse").uint64(x.index).time(now).text(slot))
		m.ID, m.Raised, m.Acknowledged, m.AcknowledgedIndex = hex.EncodeToString(sum[:6]), now, 0, 0
	}
	x.state.misuses.Set(slot, &m)
}

// AcknowledgeMisuse closes a record. A later attempt opens a new record.
type AcknowledgeMisuse struct {
	ID string `cbor:"1,keyasint,omitempty"`
}

func (c AcknowledgeMisuse) concerns(s *State, r *Resource) {
	if m := s.Misuses().Get(c.ID); m != nil && m.Key != "" {
		*r = s.OfKey(m.Key)
	}
}

// apply logs only the record's id, which reveals nothing to the identity that caused the record.
func (c AcknowledgeMisuse) apply(x *execution) error {
	have := x.state.Misuses().Get(c.ID)
	// An identity must not silence the alert about itself. It gets the same refusal as for a missing record, so it learns nothing.
	if have == nil || have.Who == x.entry.Actor {
		return refuse(CodeDenied, "there is no event %q that you may acknowledge", clip(c.ID))
	}
	if have.AcknowledgedIndex != 0 {
		return nil
	}
	m := *have
	m.Acknowledged, m.AcknowledgedIndex = x.state.now, x.index
	x.state.misuses.Set(m.Slot(), &m)
	closed := slices.DeleteFunc(x.state.misuses.Values(), func(m *Misuse) bool { return m.AcknowledgedIndex == 0 })
	if len(closed) > maxAcknowledged {
		oldest := slices.MinFunc(closed, func(a, b *Misuse) int { return cmp.Compare(a.AcknowledgedIndex, b.AcknowledgedIndex) })
		x.state.misuses.Delete(oldest.Slot())
	}
	x.emit(Event{Subject: clusterSubject, SubjectID: m.ID})
	return nil
}

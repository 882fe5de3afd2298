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

// MisuseKind names a kind of suspicious activity, such as the use of a revoked credential. The value is also the name of the alert that the
// activity raises.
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

// These constants limit the number of open (unacknowledged) records of misuse. The limits apply to each MisuseKind separately, so that a
// flood of warnings cannot crowd out critical records. An open record is never evicted. If there is no room for a new record, the attempt
// is counted in a catch-all record, which is called folded: see Misuse.FoldIfNoRoom.
const (
	// MaxOwnMisuses is how many open records of one kind a single identity can have before its attempts are folded.
	MaxOwnMisuses = 25
	// These thresholds apply to the open records of all identities together. From sharedMisuses on, an identity gets a new ordinary record
	// only if it has no record yet. From firstMisuses on, every new record is folded, with one record for each identity. From MaxMisuses
	// on, all further identities share a single folded record.
	sharedMisuses, firstMisuses, MaxMisuses = 100, 150, 200

	// MaxReportedMisuses bounds the records in one ReportMisuse.
	MaxReportedMisuses = 128
	// maxAcknowledged is how many acknowledged records are retained. They are retained so that an attempt from before the acknowledgement
	// does not raise the alert again if a node reports it late.
	maxAcknowledged = 256
	// RemindAfter is how long after a critical alert was raised a further attempt raises it again, if its record is still open.
	RemindAfter = time.Hour

	maxMisuseText = 300
)

// Misuse records the suspicious attempts of one kind that one identity has made on one key. Recording them logs no event, because the
// identity may be able to read the lifecycle log and would learn that it was noticed.
type Misuse struct {
	Kind MisuseKind `cbor:"1,keyasint,omitempty" level:"3"`
	// Who is the identity that made the attempts. It is empty if the caller was not identified, or if a folded record counts several
	// identities.
	Who Actor `cbor:"2,keyasint,omitempty" level:"3"`
	// Key is empty if the attempt named no existing key, and in a folded record.
	Key KeyName `cbor:"3,keyasint,omitempty" level:"3"`
	// Version is set only for the kinds of misuse that concern a single key version.
	Version Version `cbor:"4,keyasint,omitempty" level:"3"`
	// Which separates records that would otherwise be merged. It names the limit or the revoked credential, is StaleMAC, or is
	// "stopped" for a wallet that has stopped signing.
	Which string `cbor:"5,keyasint,omitempty" level:"3"`
	// Folded marks a catch-all record, which counts the attempts for which there was no room to open a separate record.
	Folded bool `cbor:"6,keyasint,omitempty" level:"3"`

	// The fields from Action to Seen describe the latest attempt.
	Action     string `cbor:"7,keyasint,omitempty" level:"3"`
	Credential string `cbor:"8,keyasint,omitempty" level:"3"`
	Address    string `cbor:"9,keyasint,omitempty" level:"3"`
	Detail     string `cbor:"10,keyasint,omitempty" level:"3"`
	Last       Time   `cbor:"11,keyasint,omitempty" level:"3"`
	Seen       uint64 `cbor:"12,keyasint,omitempty" level:"3"` // the last log index that the reporting node had applied

	First Time   `cbor:"13,keyasint,omitempty" level:"3"`
	Count uint64 `cbor:"14,keyasint,omitempty" level:"3"`

	// The state machine sets the remaining fields. ID is a hash and not a sequence number, because an identity could tell from a missing
	// number that a record is being hidden from it.
	ID                string `cbor:"15,keyasint,omitempty" level:"3"`
	Raised            Time   `cbor:"16,keyasint,omitempty" level:"3"` // when the record was opened, or its alert was last repeated
	Acknowledged      Time   `cbor:"17,keyasint,omitempty" level:"3"`
	AcknowledgedIndex uint64 `cbor:"18,keyasint,omitempty" level:"3"` // 0 while the record is open
}

// StaleMAC is a value of Misuse.Which. It marks a MAC verification that named no version, matched no usable version, and skipped a version
// whose data lifetime is over. An expired token or a few forged bytes are enough to cause that, so these attempts are recorded separately
// from calls that name the version.
const StaleMAC = "stale-mac"

// Critical reports whether the record is shown to users as critical. Unlike MisuseKind.Critical, it makes an exception for StaleMAC. Apply
// uses only MisuseKind.Critical.
func (m *Misuse) Critical() bool {
	return m.Kind.Critical() && (m.Kind != DestructionTried || m.Which != StaleMAC)
}

// TableKey returns the key under which the record is stored in the state's table. Attempts that belong in the same record have the same
// slot. The slot begins with the record's kind.
func (m *Misuse) TableKey() string {
	return fmt.Sprintf("%s\n%s\n%s\n%d\n%s\n%t", m.Kind, m.Who, m.Key, m.Version, m.Which, m.Folded)
}

// FoldIfNoRoom enforces the limits on the number of open records. It returns m unchanged if a matching record is already open, or if there
// is room for a new record. Otherwise it returns m converted for a folded (catch-all) record, which names no key or version.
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

// With returns a copy of m that also counts the attempts in more. Both records must have the same Slot.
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

// AreSupported reports whether the cluster's feature level has such records.
func (ms Misuses) AreSupported() bool { return ms.state.FeatureLevel() >= MisuseLevel }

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

// HasOpenRecord reports whether the attempts in m would be added to a record that is already open. If it is false, they would open a new
// record.
func (ms Misuses) HasOpenRecord(m Misuse) bool {
	m = m.FoldIfNoRoom(ms.Open(m.Kind))
	have, has := ms.state.misuses.Get(m.TableKey())
	return has && have.AcknowledgedIndex == 0
}

// IsAlreadyAcknowledged reports whether the attempts in m happened before their record was acknowledged, so that they need no new alert.
// Both the log index and the time must show that, because the reporting node may lag behind the log, and its clock may be wrong.
func (ms Misuses) IsAlreadyAcknowledged(m Misuse) bool {
	have, has := ms.state.misuses.Get(m.TableKey())
	return has && m.Seen < have.AcknowledgedIndex && m.Last <= have.Acknowledged
}

// ReportMisuse records the suspicious attempts that a node has seen since its last report. If the same report is applied twice, the
// attempts are counted twice, but no second record is opened.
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
		if ms := x.state.Misuses(); !ms.IsAlreadyAcknowledged(m) && !ms.IsAlreadyAcknowledged(m.FoldIfNoRoom(ms.Open(m.Kind))) {
			x.raiseMisuse(m)
		}
	}
	return nil
}

// raiseMisuse adds the attempts in m to the matching open record, or opens a new record if there is none.
func (x *execution) raiseMisuse(m Misuse) {
	now := x.state.now
	m = m.FoldIfNoRoom(x.state.Misuses().Open(m.Kind))
	m.Last = min(max(m.Last, 1), now)
	m.First = min(max(m.First, 1), m.Last)
	slot := m.TableKey()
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

// AcknowledgeMisuse closes a record of misuse. A later attempt opens a new record.
type AcknowledgeMisuse struct {
	ID string `cbor:"1,keyasint,omitempty"`
}

func (c AcknowledgeMisuse) concerns(s *State, r *Resource) {
	if m := s.Misuses().Get(c.ID); m != nil && m.Key != "" {
		*r = s.OfKey(m.Key)
	}
}

// apply closes the record. The event contains only the record's id, so the identity that caused the record learns nothing from the log.
func (c AcknowledgeMisuse) apply(x *execution) error {
	have := x.state.Misuses().Get(c.ID)
	// An identity must not silence an alert about itself. It gets the same error as if the record did not exist, so that it does not learn
	// of the alert.
	if have == nil || have.Who == x.entry.Actor {
		return refuse(CodeDenied, "there is no event %q that you may acknowledge", clip(c.ID))
	}
	if have.AcknowledgedIndex != 0 {
		return nil
	}
	m := *have
	m.Acknowledged, m.AcknowledgedIndex = x.state.now, x.index
	x.state.misuses.Set(m.TableKey(), &m)
	closed := slices.DeleteFunc(x.state.misuses.Values(), func(m *Misuse) bool { return m.AcknowledgedIndex == 0 })
	if len(closed) > maxAcknowledged {
		oldest := slices.MinFunc(closed, func(a, b *Misuse) int { return cmp.Compare(a.AcknowledgedIndex, b.AcknowledgedIndex) })
		x.state.misuses.Delete(oldest.TableKey())
	}
	x.emit(Event{Subject: clusterSubject, SubjectID: m.ID})
	return nil
}

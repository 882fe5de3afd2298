package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// DueKind is what becomes due. Numbers are in the log: append only. Of two that are due at once the lower goes first: a rotation before
// the deactivation that it is there to precede.
type DueKind uint8

const (
	DueRotate        DueKind = 1  // a key's primary version has served for the rotation period of its class, or its own
	DueActivate      DueKind = 2  // a pre-active version's date
	DueDeactivate    DueKind = 3  // a version's date, or the end of its class's originator period
	DueProcessingEnd DueKind = 4  // the end of its class's recipient period
	DueDestroy       DueKind = 5  // a scheduled destruction
	DueToken         DueKind = 6  // a join token expires
	DueCeremony      DueKind = 7  // an open ceremony expires
	DueUses          DueKind = 8  // a key's primary version was used as often as its class, or AES-GCM, allows: a rotation, too
	DueWithdraw      DueKind = 9  // an issuer's replaced version is no longer needed to issue or to sign status
	DueRetire        DueKind = 10 // a version has been finished for its class's AutoDestroy, or its folder's retirement is due
	DueRenew         DueKind = 11 // a CA with a standing order needs its next version and certificate

	awaitsReceipts DueKind = 100 // never due: versions whose erasure nodes have still to report
)

var dueNames = map[DueKind]string{
	DueRotate: "rotate", DueActivate: "activate", DueDeactivate: "deactivate", DueProcessingEnd: "end-processing", DueDestroy: "destroy",
	DueToken: "expire-token", DueCeremony: "expire-ceremony", DueUses: "rotate", DueWithdraw: "withdraw", DueRetire: "retire",
	DueRenew: "renew",
}

// String is the kind in a word.
func (k DueKind) String() string { return dueNames[k] }

// Due is something that the leader's scheduler must have carried out. Together with the revision of its object it can be carried out
// once: what it refers to is gone when it is done.
type Due struct {
	Kind     DueKind `cbor:"1,keyasint,omitempty"`
	Subject  string  `cbor:"2,keyasint,omitempty"` // the key's name, the token's or the ceremony's id
	Version  Version `cbor:"3,keyasint,omitempty"` // of the key
	At       Time    `cbor:"4,keyasint,omitempty"`
	Revision uint64  `cbor:"5,keyasint,omitempty"` // of the object; 0 for what has none
}

// dueEntry is a date in the index. Dates that follow from a class are kept as the moment from which its period counts, so that the
// period of a class can change without touching its keys: class names whose period is to be added; "" for dates of their own.
type dueEntry struct {
	class   string
	subject string
	at      Time
	version Version
	kind    DueKind // last, so that it needs no padding of its own
}

// compare is no cmp.Or: that compares the texts even when the first field has decided, and the index compares some twenty times a key.
func (e dueEntry) compare(o dueEntry) int {
	if c := strings.Compare(e.class, o.class); c != 0 {
		return c
	}
	if c := cmp.Compare(e.kind, o.kind); c != 0 {
		return c
	}
	if c := cmp.Compare(e.at, o.at); c != 0 {
		return c
	}
	if c := strings.Compare(e.subject, o.subject); c != 0 {
		return c
	}
	return cmp.Compare(e.version, o.version)
}

// in returns the entry's date in a class.
func (e dueEntry) in(c *Class) Time {
	if e.class == "" {
		return e.at
	}
	return e.at.Add(c.period(e.kind))
}

// period that the class adds to the moment of an entry of a kind; zero: the class has none.
func (c *Class) period(k DueKind) time.Duration {
	switch k {
	case DueRotate:
		return c.RotateEvery
	case DueDeactivate:
		return c.OriginatorPeriod
	case DueProcessingEnd:
		return c.RecipientPeriod
	default:
		return 0
	}
}

// duesIn lists the dates of a key if it were of a class: a function of the two, so the index needs no place in a snapshot.
func (k *Key) duesIn(c *Class) []dueEntry { return k.appendDuesIn(nil, c) }

func (k *Key) appendDuesIn(all []dueEntry, c *Class) []dueEntry {
	return k.appendDates(all, c, k.RotatesByClass(c))
}

// appendDates lists the class's rotation only if classRotates is set.
func (k *Key) appendDates(all []dueEntry, c *Class, classRotates bool) []dueEntry {
	own := func(v *KeyVersion, kind DueKind, at Time) {
		all = append(all, dueEntry{kind: kind, at: at, subject: string(k.Name), version: v.Version})
	}
	byClass := func(v *KeyVersion, kind DueKind) {
		if c.period(kind) != 0 && !v.ActivatedAt.IsZero() && k.Kind().ClassPeriods {
			all = append(all, dueEntry{class: c.Name, kind: kind, at: v.ActivatedAt, subject: string(k.Name), version: v.Version})
		}
	}
	if at := k.renewalDate(c); !at.IsZero() {
		own(k.VersionRecord(k.Renewal.Version), DueRenew, at)
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		if k.needsUnpublishing(c, v) {
			own(v, DueWithdraw, max(k.lastWrite(v).Add(switchAllowance), v.NotBefore))
		}
		if at := k.earliestRetirement(c, v); !at.IsZero() {
			own(v, DueRetire, max(at, v.NotBefore))
		}
		if !v.plannedSwitch().IsZero() {
			own(v, DueActivate, max(k.switchDate(v), v.NotBefore))
		}
		switch v.State {
		case StateActive, StateSuspended:
			if k.heldByName() { // nobody uses it, and its end waits for whoever releases it
				continue
			}
			if v.Dates != nil && !v.Dates.DeactivateAt.IsZero() {
				own(v, DueDeactivate, v.Dates.DeactivateAt)
			}
			byClass(v, DueDeactivate)
			if v.State == StateActive && v.Version == k.Primary && !k.successorWaits() && k.Renewal == nil {
				if k.RollsOver(c) {
					own(v, DueRotate, k.publicationDate(c, v))
				} else if k.RotateEvery != 0 {
					own(v, DueRotate, v.ActivatedAt.Add(k.RotateEvery))
				}
				if classRotates {
					byClass(v, DueRotate)
				}
			}
		case StateDeactivated:
			if !v.processingEnded() {
				byClass(v, DueProcessingEnd)
			}
		case StateDestroyScheduled:
			if !v.DestroyAt.IsZero() {
				own(v, DueDestroy, v.DestroyAt)
			}
		case StateDestroying:
			own(v, awaitsReceipts, v.ChangedAt)
		}
	}
	return all
}

// Renews reports whether keys of an algorithm are rotated because their class says so. Ciphertexts of AES-GCM name their version and MACs are checked with
// every version, so nobody need know which one is primary. The public half of any other key is known to others (a certificate, a wallet's address, a pinned
// key): it changes on a date only if the key's owner wants that (Key.RotateEvery).
func Renews(algorithm string) bool {
	return BoundsInvocations(algorithm) || strings.HasPrefix(algorithm, "hmac-")
}

// renews reports whether a key is rotated because its class says so. Whoever has the secret of an imported HMAC key, too, would not know the next version's.
func (k *Key) renews() bool {
	if k.NoRotation || k.Kind().Rotation != RotatesByTime {
		return false
	}
	return Renews(k.Algorithm) && (BoundsInvocations(k.Algorithm) || !k.PrimaryVersion().Imported)
}

// Schedule answers what is due when: dates of keys and tokens, ends of ceremonies, and rotations for many uses.
type Schedule struct{ state *State }

// Schedule of what happens by itself.
func (s *State) Schedule() Schedule { return Schedule{s} }

// Calendar is what will happen to a key by itself. Zero times: on no date.
type Calendar struct {
	NextRotation Time     `cbor:"1,keyasint,omitempty"` // another version becomes the primary one
	Versions     []Period `cbor:"2,keyasint,omitempty"` // as in Key
}

// Period has the ends of a version's cryptoperiods (NIST SP 800-57 Part 1 Rev. 5 §5.3.4), as far as they are known: a class counts its own from the activation.
type Period struct {
	Originator Time `cbor:"1,keyasint,omitempty"` // it is deactivated: by its own date, or its class's
	Recipient  Time `cbor:"2,keyasint,omitempty"` // what it protected is processed no longer, but by exception
}

// Calendar of a key under its class.
func (s Schedule) Calendar(k *Key) Calendar {
	class := s.state.Classes().Record(k.Class)
	if class == nil {
		class = new(Class)
	}
	return k.calendarOf(class, k.duesIn(class))
}

func (k *Key) calendarOf(class *Class, dates []dueEntry) Calendar {
	c := Calendar{Versions: make([]Period, len(k.Versions))}
	for _, e := range dates {
		at := e.in(class)
		if e.kind == DueRotate && k.RollsOver(class) {
			at = at.Add(class.PublishBefore)
		}
		switch {
		case e.kind == DueRotate, e.kind == DueActivate && e.version > k.Primary:
			c.NextRotation = earlier(c.NextRotation, at)
		case e.kind == DueRenew:
			c.NextRotation = earlier(c.NextRotation, at.Add(class.renewalWait()))
		case e.kind == DueDeactivate:
			p := &c.Versions[e.version-1]
			p.Originator = earlier(p.Originator, at)
		}
	}
	for i, v := range k.Versions {
		if v.State == StatePreActive && v.Dates != nil {
			c.Versions[i].Originator = v.Dates.DeactivateAt
		}
		c.Versions[i].Recipient = k.recipientPeriodEnd(class, &k.Versions[i])
	}
	return c
}

// finalEnd is when the primary version ends, of a key whose versions do not replace each other; zero: on no date.
func (s Schedule) finalEnd(k *Key) Time {
	if k.Destroyed() || k.renews() || k.Name.Own() || (k.end().IsZero() && k.getsSuccessors(s.state.Classes().Record(k.Class))) {
		return 0
	}
	return s.Calendar(k).Versions[k.Primary-1].Originator
}

// earlier of two dates, of which the first may be none.
func earlier(a, b Time) Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// successorWaits: a version that somebody made to follow on a date of its own is the rotation.
func (k *Key) successorWaits() bool {
	return slices.ContainsFunc(k.Versions, func(v KeyVersion) bool {
		return v.Version > k.Primary && !v.plannedSwitch().IsZero()
	})
}

// appendDues lists the dates of a key under the class that it has.
func (s Schedule) appendDues(all []dueEntry, k *Key) []dueEntry {
	if c := s.state.Classes().Record(k.Class); c != nil {
		return k.appendDuesIn(all, c)
	}
	return k.appendDuesIn(all, new(Class))
}

// plan puts the dates of a key into the index.
func (k *Key) plan(s *State) {
	var room [4]dueEntry
	for _, e := range s.Schedule().appendDues(room[:0], k) {
		s.schedule.Set(e)
	}
}

func tokenDue(t JoinToken) dueEntry {
	return dueEntry{kind: DueToken, at: t.ExpiresAt, subject: t.ID}
}

// lane is a run of entries of one class and kind, and what is added to their moments.
type lane struct {
	class  string
	kind   DueKind
	period time.Duration
}

// lanes are few, however many keys there are: so many kinds for each class.
func (s Schedule) lanes() []lane {
	var all []lane
	for _, k := range []DueKind{DueRotate, DueActivate, DueDeactivate, DueDestroy, DueToken, DueWithdraw, DueRetire, DueRenew} {
		all = append(all, lane{kind: k})
	}
	add := func(c *Class) bool {
		for _, k := range []DueKind{DueRotate, DueDeactivate, DueProcessingEnd} {
			if p := c.period(k); p != 0 {
				all = append(all, lane{c.Name, k, p})
			}
		}
		return true
	}
	for _, c := range builtIn {
		add(c)
	}
	s.state.classes.Scan(func(_ string, c *Class) bool { return add(c) })
	return all
}

// walk goes through a lane in the order of dates.
func (s Schedule) walk(l lane, yield func(Due) bool) {
	s.state.schedule.Ascend(dueEntry{class: l.class, kind: l.kind}, func(e dueEntry) bool {
		if e.class != l.class || e.kind != l.kind {
			return false
		}
		return yield(Due{Kind: e.kind, Subject: e.subject, Version: e.version, At: e.at.Add(l.period), Revision: s.revision(e)})
	})
}

func (s Schedule) revision(e dueEntry) uint64 {
	if e.kind == DueToken {
		return 0
	}
	if k := s.state.KeyRecord(KeyName(e.subject)); k != nil {
		return k.Revision
	}
	return 0
}

// Due lists what is due at a time, earliest first: at most limit for each lane of dates, and nothing that skip (nil: nothing) holds for.
// Its cost follows what is due, not what the catalog holds.
func (s Schedule) Due(at Time, limit int, skip func(Due) bool) []Due {
	var all []Due
	for _, l := range s.lanes() {
		n := 0
		s.walk(l, func(d Due) bool {
			if d.At.After(at) {
				return false
			}
			if skip == nil || !skip(d) {
				all = append(all, d)
				n++
			}
			return n < limit
		})
	}
	n := 0
	s.state.Ledger().walkWorn(func(d Due) bool {
		if skip == nil || !skip(d) {
			all = append(all, d)
			n++
		}
		return n < limit
	})
	for _, c := range s.state.ceremonies {
		if d := (Due{Kind: DueCeremony, Subject: string(c.ID), At: c.ExpiresAt}); c.open() && c.expired(at) && (skip == nil || !skip(d)) {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b Due) int {
		return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Kind, b.Kind), strings.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	})
	return all
}

// Next is the earliest date of all; false if nothing will ever be due by itself.
func (s Schedule) Next() (Time, bool) {
	var next Time
	note := func(at Time) {
		if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	for _, l := range s.lanes() {
		s.walk(l, func(d Due) bool { note(d.At); return false })
	}
	s.state.Ledger().walkWorn(func(d Due) bool { note(d.At); return false })
	for _, c := range s.state.ceremonies {
		if c.open() {
			note(c.ExpiresAt)
		}
	}
	return next, !next.IsZero()
}

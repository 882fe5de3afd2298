package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/internal/release"
)

// eventVersion opens every leaf. A new form gets a new number; the old ones stay readable for ever, because the tree over
// them does.
const eventVersion = 1

// maxEvent bounds what DecodeEvent looks at: all of nine texts, and a command, are smaller than this in every event ever made.
const maxEvent = 64 << 10

// maxRestriction bounds a command in an event.
const maxRestriction = 48 << 10

// SubjectKinds are the kinds of what events are about. A subject is a kind, a slash and a name, or "cluster".
func SubjectKinds() []string {
	return []string{
		"key", "node", "class", "certificate", "token", "authority", "ceremony", "custodian", "grant", "group", "request", "identity", "issued",
		"wallet", "address-list",
	}
}

// IsSubject reports whether an event can be about it.
func IsSubject(subject string) bool {
	of, _, named := strings.Cut(subject, "/")
	return subject == clusterSubject || named && slices.Contains(SubjectKinds(), of)
}

// Encode returns the leaf: the version byte, then the fields in the order of the struct, integers big-endian, texts behind
// their length, the time as Unix milliseconds. There is exactly one form for each event.
func (e Event) Encode() []byte {
	return e.appendTo(make(canonical, 0, 512)) // most events fit
}

func (e Event) appendTo(b canonical) canonical {
	b = append(b, eventVersion)
	b = b.uint64(e.Leaf).uint64(e.Index).time(e.Time)
	b = b.text(string(e.Actor)).text(string(e.Action)).text(e.Subject).text(e.SubjectID).uint32(uint32(e.Version))
	b = b.text(e.From).text(e.To).text(e.Reason).text(string(e.RequestID)).text(e.Detail).bytes(e.Command)
	return b
}

// DecodeEvent is the inverse of Encode and total: ErrEvent for bytes that Encode cannot have made.
func DecodeEvent(data []byte) (Event, error) {
	r := reader{rest: data}
	if len(data) > maxEvent {
		return Event{}, fmt.Errorf("%w: %d bytes, the limit is %d", ErrEvent, len(data), maxEvent)
	}
	if len(data) > 0 && data[0] > eventVersion {
		return Event{}, release.Check(ErrEvent, "the event has version", data[0], eventVersion)
	}
	if v := r.take(1); len(v) != 1 || v[0] != eventVersion {
		return Event{}, fmt.Errorf("%w: they do not begin with version %d", ErrEvent, eventVersion)
	}
	e := Event{Leaf: r.uint64(), Index: r.uint64()}
	at := Time(r.uint64())
	e.Actor, e.Action, e.Subject, e.SubjectID = Actor(r.text()), Action(r.text()), r.text(), r.text()
	e.Version = Version(r.uint32())
	e.From, e.To, e.Reason, e.RequestID, e.Detail = r.text(), r.text(), r.text(), RequestID(r.text()), r.text()
	e.Command = r.bytes()
	switch {
	case r.failed:
		return Event{}, fmt.Errorf("%w: they are truncated or contain text that is not UTF-8", ErrEvent)
	case len(r.rest) > 0:
		return Event{}, fmt.Errorf("%w: %d bytes are left over", ErrEvent, len(r.rest))
	case !at.inCalendar():
		return Event{}, fmt.Errorf("%w: the time is out of range", ErrEvent)
	}
	e.Time = at
	return e, nil
}

// reader takes canonical bytes apart. After the first failure every take is empty.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) take(n uint64) []byte {
	if r.failed || n > uint64(len(r.rest)) {
		r.failed = true
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) uint32() uint32 {
	if b := r.take(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (r *reader) uint64() uint64 {
	if b := r.take(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// bytes is nil for none, so that an event comes back as it was.
func (r *reader) bytes() []byte {
	if b := r.take(uint64(r.uint32())); len(b) > 0 {
		return b
	}
	return nil
}

func (r *reader) text() string {
	b := r.take(uint64(r.uint32()))
	r.failed = r.failed || !utf8.Valid(b)
	return string(b)
}

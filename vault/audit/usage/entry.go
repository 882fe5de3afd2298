package usage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Kind of a record.
type Kind uint8

// Kinds of records; numbers are never reused.
const (
	KindUse     Kind = 1 // of a key
	KindStart   Kind = 2 // a process began
	KindSegment Kind = 3 // a segment begins
	KindGap     Kind = 4 // records that stayed out because the log was full
	KindStop    Kind = 5 // a process ended in good order: all of its uses are before this
	KindCrash   Kind = 6 // the process before this one did not: its latest uses may be missing, see FlushEvery
	KindLost    Kind = 7 // nor did it, and the log had stopped for want of space: nobody knows how many uses are missing since then
	KindDoor    Kind = 8 // a request or a connection was refused before it came to a key; it has the fields of a use
	KindHole    Kind = 9 // never stored: a Tail cannot read Missing records, the last of which is Sequence, for Reason

	KindRead Kind = 10 // of logs, certificates or shares; it has the fields of a use, and Reason says what was read

	// kindCounted is how a KindUse with a Count is stored, since feature level 2.
	kindCounted Kind = 11
)

// KindAlert says that an alert was raised or cleared. It has Action, Reason and Alert.
const KindAlert Kind = 16

// Outcome of a use.
type Outcome uint8

// Outcomes; numbers are never reused.
const (
	// Done: there was a result. It was let go unless a later record withholds this one. In a durable class the record comes before the
	// last decision, so without one that withholds it a use was let go, or the process ended in between.
	Done Outcome = 1
	// NotVerified: the key was used, and the answer was that what was given does not verify.
	NotVerified Outcome = 2
	// Withheld: there was a result, and the decision after it kept it back. Of names the record that this withholds, if there is one.
	Withheld Outcome = 3
	// Refused: somebody who is known tried, and may not, or the key's state or limits forbid it.
	Refused Outcome = 4
)

func (o Outcome) String() string {
	switch o {
	case Done:
		return "done"
	case NotVerified:
		return "not-verified"
	case Withheld:
		return "withheld"
	case Refused:
		return "refused"
	default:
		return fmt.Sprintf("outcome %d", uint8(o))
	}
}

// Limits of the texts of an entry, in bytes. They bound what others give; nothing here is longer than what it comes from may be.
const (
	maxName = 512 // of each
	// MaxRequestID bounds what a client calls its request.
	MaxRequestID = 128
)

// Entry is a record as people and checkers see it. Which fields are set depends on its kind; all have Sequence, Kind, Time and Boot.
type Entry struct {
	Sequence uint64
	Kind     Kind
	Time     time.Time // of the node's wall clock; of a use: before the last decision
	Boot     string    // of the process that wrote it

	// Of a use.
	Index      uint64 // applied by the state that decided; where the record comes before the last decision, by the one that admitted the use
	KeyID      string // of what was refused it may be a name that no key has
	Key, Class string // the key's name, and its class at that moment; empty if there is no such key
	Version    uint32
	Action     string // such as "key.sign"
	Principal  string // who: see policy.Principal
	Credential string // that he showed: a certificate's serial number, or what a token is called
	Factors    string // by which he proved who he is, a comma between
	Door       string // by which the call came
	Address    string // from where
	RequestID  string // as the client called it; may be empty
	Reason     string // that the caller gave, or why he was refused; may be empty
	Bytes      uint64 // that the operation was given
	Outcome    Outcome
	Of         uint64 // withheld: sequence of the record that this one withholds; 0: none
	Count      uint64 // of a batch or a summary: the uses that it stands for, and Bytes is their sum; 0: one use
	Single     bool   `cbor:"-"` // the use must not go into a summary; not stored

	// Of a start.
	Node string
	Cut  uint64 // bytes of a torn record that were cut off the end

	// Of a gap, and of a refusal: that were not recorded before it, because there were too many. Of a read: its repeats that were only counted.
	Missing uint64

	Since time.Time // of KindLost: when the uses begin of which none is recorded or counted. Of a summary: its first use

	Alert Alert // of KindAlert

	previous [32]byte // of a segment: the hash of the record before
	quiet    bool     // it needs no anchor of its own; not stored. See Log.Head
}

// Uses is how many uses, refusals or reads the record is of.
func (e *Entry) Uses() uint64 { return max(e.Count, 1) }

// An entry's data is: u8 kind ‖ u64 time in Unix nanoseconds ‖ what the kind has, in the order below; texts with a u16 length before
// them, numbers big-endian. kindCounted has u64 count ‖ u64 Since or 0 between its kind and its time.
// Each entry has exactly one form. seal.go says how it rests on the disk.

func appendHead(b []byte, k Kind, unixNano int64) []byte {
	return binary.BigEndian.AppendUint64(append(b, byte(k)), uint64(unixNano))
}

func appendText(b []byte, s string) []byte {
	if len(s) > maxName {
		s = strings.ToValidUTF8(s[:maxName], "") // no half of a character
	}
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

// appendUse is on the path of every use: it allocates nothing if b has room.
func appendUse(b []byte, e *Entry) []byte {
	kind := KindUse
	if e.Kind == KindDoor || e.Kind == KindRead {
		kind = e.Kind
	}
	if e.Count == 0 {
		b = appendHead(b, kind, e.Time.UnixNano())
	} else {
		b = appendCounted(b, e)
	}
	b = binary.BigEndian.AppendUint64(b, e.Index)
	b = binary.BigEndian.AppendUint32(b, e.Version)
	b = binary.BigEndian.AppendUint64(b, e.Bytes)
	b = append(b, byte(e.Outcome))
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.Of), e.Missing)
	for _, s := range [...]string{e.KeyID, e.Action, e.Principal, e.Credential, e.Factors, e.Door, e.Address, e.RequestID, e.Reason} {
		b = appendText(b, s)
	}
	if e.Key != "" {
		b = appendText(appendText(b, e.Key), e.Class)
	}
	return b
}

func appendCounted(b []byte, e *Entry) []byte {
	var since int64
	if !e.Since.IsZero() {
		since = e.Since.UnixNano()
	}
	b = binary.BigEndian.AppendUint64(append(b, byte(kindCounted)), e.Count)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(since)), uint64(e.Time.UnixNano()))
}

func appendStart(b []byte, e *Entry) []byte {
	b = appendHead(b, KindStart, e.Time.UnixNano())
	b = binary.BigEndian.AppendUint64(b, e.Cut)
	return appendText(appendText(b, e.Node), e.Boot)
}

func appendSegment(b []byte, at time.Time, boot string, previous [32]byte) []byte {
	b = append(appendHead(b, KindSegment, at.UnixNano()), previous[:]...)
	return appendText(b, boot)
}

func appendGap(b []byte, at time.Time, missing uint64) []byte {
	return binary.BigEndian.AppendUint64(appendHead(b, KindGap, at.UnixNano()), missing)
}

func appendLost(b []byte, at, since time.Time) []byte {
	return binary.BigEndian.AppendUint64(appendHead(b, KindLost, at.UnixNano()), uint64(since.UnixNano()))
}

var errEntry = errors.New("its bytes are no entry")

// decodeEntry is total: whatever the bytes are, it returns an entry that encodes to them again, or an error.
func decodeEntry(data []byte) (Entry, error) {
	r := reader{b: data, all: string(data)}
	e := Entry{Kind: Kind(r.u8())}
	if e.Kind == kindCounted {
		if e.Kind, e.Count = KindUse, r.u64(); e.Count == 0 {
			return Entry{}, errEntry
		}
		if since := int64(r.u64()); since != 0 {
			e.Since = time.Unix(0, since).UTC()
		}
	}
	e.Time = time.Unix(0, int64(r.u64())).UTC()
	switch e.Kind {
	case KindUse, KindDoor, KindRead:
		e.Index, e.Version, e.Bytes, e.Outcome, e.Of, e.Missing = r.u64(), r.u32(), r.u64(), Outcome(r.u8()), r.u64(), r.u64()
		for _, s := range []*string{&e.KeyID, &e.Action, &e.Principal, &e.Credential, &e.Factors, &e.Door, &e.Address, &e.RequestID, &e.Reason} {
			*s = r.text()
		}
		if len(r.b) > 0 {
			if e.Key, e.Class = r.text(), r.text(); e.Key == "" {
				return Entry{}, errEntry
			}
		}
		if e.Outcome < Done || e.Outcome > Refused {
			return Entry{}, errEntry
		}
	case KindStart:
		e.Cut, e.Node, e.Boot = r.u64(), r.text(), r.text()
	case KindSegment:
		copy(e.previous[:], r.take(len(e.previous)))
		e.Boot = r.text()
	case KindGap:
		e.Missing = r.u64()
	case KindLost:
		e.Since = time.Unix(0, int64(r.u64())).UTC()
	case KindAlert:
		for _, s := range e.alertTexts() {
			*s = r.text()
		}
	case KindStop, KindCrash:
	default:
		return Entry{}, errEntry
	}
	if r.b == nil || len(r.b) != 0 {
		return Entry{}, errEntry
	}
	return e, nil
}

// reader takes bytes apart. What is not there reads as zeros and makes b nil, for good.
type reader struct {
	b   []byte
	all string // that b is the end of; texts are parts of it, so they cost one allocation together
}

var nothing [64]byte

func (r *reader) take(n int) []byte {
	if r.b == nil || n > len(r.b) {
		r.b = nil
		return nothing[:min(n, len(nothing))]
	}
	taken := r.b[:n]
	r.b = r.b[n:]
	return taken
}

func (r *reader) u8() uint8   { return r.take(1)[0] }
func (r *reader) u32() uint32 { return binary.BigEndian.Uint32(r.take(4)) }
func (r *reader) u64() uint64 { return binary.BigEndian.Uint64(r.take(8)) }

func (r *reader) text() string {
	n := int(binary.BigEndian.Uint16(r.take(2)))
	if n > maxName {
		r.b = nil
	}
	if r.b == nil {
		return ""
	}
	at := len(r.all) - len(r.b)
	if r.take(n); r.b != nil {
		return r.all[at : at+n]
	}
	return ""
}

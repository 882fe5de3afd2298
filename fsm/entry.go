package fsm

import (
	"encoding/binary"
	"fmt"
	"reflect"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/internal/release"
)

// Entry is one proposal: what the log carries. Time is the leader's stamp; until the leader stamps it, it is zero.
type Entry struct {
	Command Command
	Actor   Actor
	// Credential is what the client behind Actor proved, empty for a node's own entries. An entry whose credential is revoked when it is
	// applied is refused: a role that was taken away ends nothing later than its acknowledgement.
	Credential  Credential
	RequestID   RequestID // empty for entries that nodes propose by themselves
	RequestHash [32]byte  // of the client's canonical request, not of Command (whose blob differs between nodes)
	Time        Time
}

// Stamped returns e with the leader's time.
func (e Entry) Stamped(t Time) Entry {
	e.Time = t
	return e
}

// An encoded entry is the leader's stamp in eight bytes, then the envelope. So the leader stamps what it was sent and encodes nothing again.
const stampSize = 8

// Stamp writes the leader's time into an encoded entry.
func Stamp(entry []byte, t Time) {
	binary.BigEndian.PutUint64(entry[:stampSize], uint64(t))
}

// envelope is what stands around a command.
type envelope struct {
	Type           EntryType       `cbor:"1,keyasint,omitempty"`
	MustUnderstand bool            `cbor:"2,keyasint,omitempty"`
	RequestID      RequestID       `cbor:"3,keyasint,omitempty"`
	RequestHash    [32]byte        `cbor:"4,keyasint,omitzero"`
	Actor          Actor           `cbor:"5,keyasint,omitempty"`
	Credential     Credential      `cbor:"6,keyasint,omitzero"`
	Command        cbor.RawMessage `cbor:"7,keyasint,omitempty"`
}

// EncodeEntry returns the bytes that raft carries. ErrInvalid for a command that is none of this package's, or an entry larger than
// MaxEntry; it checks nothing else, which is Apply's office.
func EncodeEntry(e Entry) ([]byte, error) {
	number, known := numbers[reflect.TypeOf(e.Command)]
	if !known {
		return nil, invalid("%T is not a command of the state machine", e.Command)
	}
	command, err := encoding.Marshal(e.Command)
	if err != nil {
		return nil, fmt.Errorf("%w: encoding %T: %w", ErrInvalid, e.Command, err)
	}
	body, err := encoding.Marshal(envelope{
		Type: number, MustUnderstand: true, RequestID: e.RequestID, RequestHash: e.RequestHash, Actor: e.Actor,
		Credential: e.Credential, Command: command,
	})
	if err != nil {
		return nil, fmt.Errorf("%w: encoding %T: %w", ErrInvalid, e.Command, err)
	}
	data := append(binary.BigEndian.AppendUint64(make([]byte, 0, stampSize+len(body)), uint64(e.Time)), body...)
	if len(data) > MaxEntry {
		return nil, invalid("the entry has %d bytes; the limit is %d", len(data), MaxEntry)
	}
	return data, nil
}

// DecodeEntry is total. ErrInvalid for bytes that are no entry; ErrUnknownEntry for a must-understand entry whose type, or a
// field of it, this release does not know. An unknown type without the flag decodes to Ignored.
func DecodeEntry(data []byte) (Entry, error) {
	if len(data) > MaxEntry {
		return Entry{}, invalid("the entry has %d bytes; the limit is %d", len(data), MaxEntry)
	}
	if len(data) < stampSize {
		return Entry{}, invalid("the bytes are not a log entry")
	}
	var w envelope
	unknown, err := decode(data[stampSize:], &w)
	at := Time(binary.BigEndian.Uint64(data))
	switch {
	case err != nil:
		return Entry{}, invalid("the bytes are not a log entry")
	case w.Type == 0:
		return Entry{}, invalid("the entry has no type")
	case !at.inCalendar():
		return Entry{}, invalid("the time %d ms is out of range", int64(at))
	}
	e := Entry{Actor: w.Actor, RequestID: w.RequestID, RequestHash: w.RequestHash, Credential: w.Credential, Time: at}
	e.Command, err = w.command(unknown)
	return e, err
}

// EncodeCommand returns a command alone, as the event of a restriction carries it. DecodeCommand is its inverse, and total: see DecodeEntry.
func EncodeCommand(c Command) ([]byte, error) {
	data, err := encoding.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("%w: encoding %T: %w", ErrInvalid, c, err)
	}
	return encoding.Marshal(envelope{Type: numbers[reflect.TypeOf(c)], MustUnderstand: true, Command: data})
}

// DecodeCommand reads what EncodeCommand writes.
func DecodeCommand(data []byte) (Command, error) {
	var w envelope
	unknown, err := decode(data, &w)
	if err != nil || w.Type == 0 || len(data) > maxRestriction {
		return nil, invalid("the bytes are not a command")
	}
	return w.command(unknown)
}

func (w envelope) command(unknown bool) (Command, error) {
	d, known := byNumber[w.Type]
	if !known && w.MustUnderstand {
		return nil, release.Newer(ErrUnknownEntry, fmt.Sprintf("the entry has type %d, which this release does not know", w.Type))
	}
	if !known {
		return Ignored{Type: w.Type}, nil
	}
	c := reflect.New(reflect.TypeOf(d.command))
	more, err := decode(w.Command, c.Interface())
	switch {
	case err != nil:
		return nil, invalid("the command of an entry of type %d is malformed", w.Type)
	case !unknown && !more:
		return c.Elem().Interface().(Command), nil
	case w.MustUnderstand:
		return nil, release.Newer(ErrUnknownEntry, fmt.Sprintf("the entry of type %d has a field that this release does not know", w.Type))
	default:
		return nil, invalid("an entry of type %d carries an unknown field", w.Type)
	}
}

package p11

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
)

// The wire is described in DESIGN.md. All numbers are big-endian.
const (
	rpcVersion = 0 // the calls of PKCS #11 2.40. Newer clients take the version that they are told.
	handshake  = "PRIVATE-GNOME-KEYRING-PKCS11-PROTOCOL-V-1"
	absent     = 0xffffffff // the length of a null pointer

	maxMessage    = 4 << 20 // of one call; programs sign more than that in parts
	maxOptions    = 1 << 10 // they hold the module's name
	maxAttributes = 256     // in one template; no object has a fifth of that
)

// frame is one call, or its answer.
type frame struct {
	serial   uint32 // the client's number for the call
	body     []byte
	tooLarge bool // the body was read and dropped
}

// readFrame reads a call. One that is too large is dropped without being kept, so that the program gets an error and not a SIGPIPE.
func readFrame(r io.Reader) (frame, error) {
	var head [12]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}
	d := decoder{rest: head[:]}
	f := frame{serial: d.uint32()}
	options, size := int64(d.uint32()), int64(d.uint32())
	if options > maxOptions {
		return frame{}, fmt.Errorf("a call has %d bytes of options, and the limit is %d: the program does not speak p11-kit's protocol", options, maxOptions)
	}
	var body bytes.Buffer // it grows with what arrives, not with what is announced
	into := io.Writer(&body)
	if f.tooLarge = size > maxMessage; f.tooLarge {
		into = io.Discard
	}
	_, err := io.CopyN(io.Discard, r, options)
	if err == nil {
		_, err = io.CopyN(into, r, size)
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	f.body = body.Bytes()
	return f, err
}

func (f frame) encode() []byte {
	var e encoder
	e.uint32(f.serial)
	e.uint32(0) // no options
	e.bytes(f.body)
	return e
}

// decoder reads the arguments of a call. After the first fault it returns zeros, so a caller reads all and then asks end.
type decoder struct {
	rest []byte
	bad  bool
}

var errMalformed = ckrArgumentsBad.because("the call is malformed; if p11-kit sent it, report that with the version of p11-kit")

// end fails unless the arguments were well-formed and there are no more.
func (d *decoder) end() error {
	if d.bad || len(d.rest) != 0 {
		return errMalformed
	}
	return nil
}

func (d *decoder) take(n uint32) []byte {
	if d.bad = d.bad || uint64(n) > uint64(len(d.rest)); d.bad {
		return nil
	}
	taken := d.rest[:n:n]
	d.rest = d.rest[n:]
	return taken
}

func (d *decoder) number(size uint32) (n uint64) {
	for _, b := range d.take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (d *decoder) bool() bool     { return d.number(1) != 0 }
func (d *decoder) uint32() uint32 { return uint32(d.number(4)) }
func (d *decoder) ulong() uint64  { return d.number(8) }

// bytes reads a length and as many bytes.
func (d *decoder) bytes() []byte {
	if n := d.uint32(); n != absent {
		return d.take(n)
	}
	return nil
}

// array reads an argument that the program passed as a pointer and a length.
func (d *decoder) array() []byte {
	if d.bool() {
		return d.bytes()
	}
	d.bad = d.uint32() != 0 || d.bad // a null pointer has no bytes
	return nil
}

// room reads the size of the program's buffer for a result. 0 asks how large it must be; newer clients send absent for a buffer without room.
func (d *decoder) room() int {
	if n := d.uint32(); n != absent {
		return int(min(n, maxMessage))
	}
	return 0
}

// count reads the number of attributes in a template.
func (d *decoder) count() uint32 {
	n := d.uint32()
	if d.bad = d.bad || n > maxAttributes; d.bad {
		return 0
	}
	return n
}

// width is the size of an attribute's value on the wire where that is fixed: 1 for CK_BBOOL, 8 for CK_ULONG, else 0. The wire does not say it; both ends know.
func (a attribute) width() uint32 {
	switch a {
	case ckaToken, ckaPrivate, ckaTrusted, ckaSensitive, ckaEncrypt, ckaDecrypt, ckaWrap, ckaUnwrap, ckaSign, ckaSignRecover, ckaVerify, ckaVerifyRecover, ckaDerive,
		ckaExtractable, ckaLocal, ckaNeverExtractable, ckaAlwaysSensitive, ckaModifiable, ckaCopyable, ckaAlwaysAuthenticate, ckaWrapWithTrusted:
		return 1
	case ckaClass, ckaCertificateType, ckaCertificateCategory, ckaKeyType, ckaModulusBits:
		return 8
	}
	return 0
}

// condition is an attribute that a search asks for.
type condition struct {
	attribute
	value []byte
}

// template reads the conditions of a search, which end the call. It stops at an attribute that no object has: nothing matches then, and the form of its value
// differs between releases of p11-kit.
func (d *decoder) template() (all []condition) {
	for range d.count() {
		c := condition{attribute: attribute(d.uint32())}
		if valid := d.bool(); !valid || c.width() == 0 && !c.isBytes() {
			d.rest = nil
			return append(all, condition{attribute: ckfArrayAttribute})
		}
		d.uint32() // the length in the program's memory
		switch c.width() {
		case 0:
			c.value = d.bytes()
		case 1:
			c.value = boolean(d.bool())
		default:
			c.value = d.take(c.width())
		}
		all = append(all, c)
	}
	return all
}

// isBytes reports whether objects have this attribute, as a string of bytes.
func (a attribute) isBytes() bool {
	switch a {
	case ckaLabel, ckaValue, ckaIssuer, ckaSerialNumber, ckaSubject, ckaID, ckaModulus, ckaPublicExponent, ckaPublicKeyInfo, ckaECParams, ckaECPoint:
		return true
	}
	return false
}

// wanted is an attribute that a program reads, and the size of its buffer.
type wanted struct {
	attribute
	room int
}

func (d *decoder) wanted() (all []wanted) {
	for range d.count() {
		all = append(all, wanted{attribute(d.uint32()), d.room()})
	}
	return all
}

// mechanism reads a mechanism that is followed by this many handles.
// The parameter is what lies between, because releases of p11-kit frame it differently
// under the same version: "none" is nothing, a zero byte or the length of an empty string, and the newest put a byte 1 before the 24 bytes of PSS.
func (d *decoder) mechanism(handles int) (number uint64, parameter []byte) {
	number = uint64(d.uint32())
	parameter = d.take(uint32(max(len(d.rest)-8*handles, 0)))
	switch p := string(parameter); {
	case p == "\x00", p == "\x00\x00\x00\x00", p == "\xff\xff\xff\xff":
		return number, nil
	case len(p) == 25 && p[0] == 1:
		return number, parameter[1:]
	}
	return number, parameter
}

// failure is the body of an answer with an error.
func failure(rv code) (out encoder) {
	out.uint32(0) // the number of an error
	out.bytes([]byte("u"))
	out.ulong(uint64(rv))
	return out
}

// encoder writes the results of a call.
type encoder []byte

func (e *encoder) raw(b ...byte)   { *e = append(*e, b...) }
func (e *encoder) uint32(n uint32) { *e = binary.BigEndian.AppendUint32(*e, n) }

func (e *encoder) ulong(all ...uint64) {
	for _, n := range all {
		*e = binary.BigEndian.AppendUint64(*e, n)
	}
}

func (e *encoder) bytes(b []byte) {
	e.uint32(uint32(len(b)))
	e.raw(b...)
}

// padded writes a text of PKCS #11, which is filled with blanks to its size.
func (e *encoder) padded(text string, size int) {
	e.bytes([]byte((text + strings.Repeat(" ", size))[:size]))
}

// needs answers, instead of an array, how large the buffer must be.
func (e *encoder) needs(n int) {
	e.raw(0)
	e.uint32(uint32(n))
}

func (e *encoder) array(b []byte) {
	e.raw(1)
	e.bytes(b)
}

// ulongs writes the numbers if they fit the room.
func (e *encoder) ulongs(all []uint64, room int) {
	if room < len(all) {
		e.needs(len(all))
		return
	}
	e.raw(1)
	e.uint32(uint32(len(all)))
	e.ulong(all...)
}

// attribute writes a value. The client copies it only if the program gave a buffer.
func (e *encoder) attribute(a attribute, value []byte) {
	e.uint32(uint32(a))
	e.raw(1)
	e.uint32(uint32(len(value)))
	if a.width() == 0 {
		e.uint32(uint32(len(value)))
	}
	e.raw(value...)
}

// noAttribute writes CK_UNAVAILABLE_INFORMATION.
func (e *encoder) noAttribute(a attribute) {
	e.uint32(uint32(a))
	e.raw(0)
}

// Values of attributes are kept as the wire has them.
func ulong(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func boolean(b bool) []byte {
	if b {
		return []byte{1}
	}
	return []byte{0}
}

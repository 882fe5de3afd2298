package fsm

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"

	"github.com/conclave-vault/conclave/internal/release"
)

// A snapshot is: the magic line; records; a length of zero; SHA-256 over everything before. A record is its length and its CRC-32C in four
// bytes each, then a byte that says what it is (0: the header, which comes first; else a kind) and CBOR. So damage is found at the
// record, before it is decoded, and named.
const (
	snapshotMagic = "conclave state snapshot 1\n"
	frameSize     = 8
	headerKind    = 0
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// maxRecord bounds one record: a key of MaxVersions versions has about 6 MiB.
const maxRecord = 16 << 20

// header is what the state has one of.
type header struct {
	Applied       uint64     `cbor:"1,keyasint,omitempty"`
	Time          Time       `cbor:"2,keyasint,omitempty"`
	Cluster       Cluster    `cbor:"3,keyasint,omitzero"`
	Restriction   uint64     `cbor:"4,keyasint,omitempty"`
	LeftAvailable uint64     `cbor:"5,keyasint,omitempty"`
	Leaves        uint64     `cbor:"6,keyasint,omitempty"` // of the lifecycle log's tree
	Frontier      [][32]byte `cbor:"7,keyasint,omitempty"`
	Master        *Master    `cbor:"8,keyasint,omitempty"`
	Uses          useLedger  `cbor:"9,keyasint,omitzero"`
	LastBarrier   uint64     `cbor:"10,keyasint,omitempty"`
}

func (s *State) header() *header {
	return &header{
		Applied: s.applied, Time: s.now, Cluster: s.cluster, Restriction: s.restriction, LastBarrier: s.lastBarrier, LeftAvailable: s.leftAvailable,
		Leaves: s.tree.Size(), Frontier: s.tree.Hashes(), Master: s.master, Uses: s.ledger,
	}
}

// WriteSnapshot streams the state. It never blocks an apply: the state is immutable. It writes no record once there is Damage.
func (s *State) WriteSnapshot(w io.Writer) error { return s.writeSnapshot(w, func([]byte) {}) }

// writeSnapshot shows each record to observe before it writes it.
func (s *State) writeSnapshot(w io.Writer, observe func(framed []byte)) error {
	if err := s.Damage(); err != nil {
		return err
	}
	sum := sha256.New()
	buffered := bufio.NewWriterSize(w, 64<<10)
	out := io.MultiWriter(buffered, sum)
	write := func(b []byte) error { _, err := out.Write(b); return err }
	err := write([]byte(snapshotMagic))
	if err == nil {
		err = s.records(func(framed []byte) error {
			observe(framed)
			if err := s.Damage(); err != nil {
				return err
			}
			return write(framed)
		})
	}
	if err == nil {
		err = s.Damage() // tombstones are checked after the last of them
	}
	if err == nil {
		err = write(make([]byte, 4))
	}
	if err == nil {
		_, err = buffered.Write(sum.Sum(nil))
	}
	if err = errors.Join(err, buffered.Flush()); err != nil {
		return fmt.Errorf("writing snapshot: %w", err)
	}
	return nil
}

// records yields the whole state, frame by frame. A frame is good until the next. It notes Damage, and leaves it to yield to stop.
func (s *State) records(yield func([]byte) error) error {
	var f frame
	err := yield(s.framedHeader(&f))
	for _, k := range kinds {
		if err != nil {
			break
		}
		s.recordsOf(k, &f, func(framed []byte) bool {
			err = yield(framed)
			return err == nil
		})
	}
	return err
}

func (s *State) framedHeader(f *frame) []byte {
	framed := f.of(headerKind, s.header())
	_ = s.CheckMaster() // it notes a difference; after the encoding, so that it covers these bytes
	return framed
}

// recordsOf yields the frames of one kind, and compares the checksums of the kinds that have them.
func (s *State) recordsOf(k kind, f *frame, yield func(framed []byte) bool) {
	switch k.number {
	case keyKind:
		var room Key
		s.keys.Scan(func(_ KeyName, key *storedKey) bool { return yield(s.framedKey(key, f, &room)) })
	case tombstoneKind:
		checksum, more := uint32(0), true
		s.tombstones.records.Scan(func(_ KeyName, record string) bool {
			framed := f.ofEncoded(tombstoneKind, record)
			checksum ^= tombstoneSum(framed[frameSize+1:])
			more = yield(framed)
			return more
		})
		if more {
			s.checkTombstones(checksum)
		}
	default:
		k.scan(s, func(row any) bool { return yield(f.of(k.number, row)) }) // any is the type of the rows of a kind
	}
}

func (s *State) framedKey(key *storedKey, f *frame, room *Key) []byte {
	framed := f.of(keyKind, key.unpack(room))
	s.checkKey(key, frameSum(framed))
	return framed
}

// frame makes records in one buffer.
type frame struct {
	buf bytes.Buffer
}

func (f *frame) of(number byte, row any) []byte {
	f.begin(number)
	if err := encoding.MarshalToBuffer(row, &f.buf); err != nil {
		panic(fmt.Sprintf("fsm: encoding %T: %v", row, err)) // a test encodes one of each kind
	}
	return f.end()
}

// ofEncoded takes the record as it is. The encoder would parse it, and fail if it is damaged.
func (f *frame) ofEncoded(number byte, record string) []byte {
	f.begin(number)
	f.buf.WriteString(record)
	return f.end()
}

// frameSum returns the checksum in a frame's head.
func frameSum(framed []byte) uint32 { return binary.BigEndian.Uint32(framed[4:]) }

func (f *frame) begin(number byte) {
	f.buf.Reset()
	f.buf.Write(make([]byte, frameSize))
	f.buf.WriteByte(number)
}

func (f *frame) end() []byte {
	b := f.buf.Bytes()
	body := b[frameSize:]
	if len(body) > maxRecord {
		panic(fmt.Sprintf("fsm: a snapshot record of %d bytes, the limit is %d", len(body), maxRecord)) // limits.go forbids it
	}
	binary.BigEndian.PutUint32(b, uint32(len(body)))
	binary.BigEndian.PutUint32(b[4:], crc32.Checksum(body, castagnoli))
	return b
}

// readSnapshot is total and verifies before it believes: it returns a state only if every record is well formed, they fit
// together, and the checksum is right. What it allocates is bounded by what it reads.
func readSnapshot(r io.Reader) (*State, error) {
	in := &summingReader{in: bufio.NewReaderSize(r, 64<<10), sum: sha256.New()}
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(in, magic); err != nil || string(magic) != snapshotMagic {
		if err := release.CheckMagic(ErrSnapshot, "the snapshot has format", string(magic), snapshotMagic); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%w: it does not begin with %q", ErrSnapshot, snapshotMagic)
	}
	s := newRestoration()
	for n := 0; ; n++ {
		record, err := in.record()
		if err != nil {
			return nil, fmt.Errorf("%w: record %d: %w", ErrSnapshot, n, err)
		}
		if record == nil {
			break
		}
		if err := s.restore(record[0], record[1:], n == 0); err != nil {
			return nil, release.Wrap(ErrSnapshot, fmt.Errorf("record %d: %w", n, err))
		}
	}
	if err := in.trailer(); err != nil {
		return nil, err
	}
	return s.finish()
}

// summingReader hashes what it reads.
type summingReader struct {
	in   *bufio.Reader
	sum  hash.Hash
	head [frameSize]byte
	body []byte // of one record at a time
}

func (r *summingReader) Read(b []byte) (int, error) {
	n, err := r.in.Read(b)
	r.sum.Write(b[:n])
	return n, err
}

// record returns nil at the end mark.
func (r *summingReader) record() ([]byte, error) {
	if _, err := io.ReadFull(r, r.head[:4]); err != nil {
		return nil, errors.New("it is truncated")
	}
	size := binary.BigEndian.Uint32(r.head[:])
	switch {
	case size == 0:
		return nil, nil
	case size > maxRecord:
		return nil, fmt.Errorf("%d bytes; the limit is %d", size, maxRecord)
	}
	if _, err := io.ReadFull(r, r.head[4:]); err != nil {
		return nil, errors.New("it is truncated")
	}
	if err := r.fill(int(size)); err != nil {
		return nil, err
	}
	if crc32.Checksum(r.body, castagnoli) != binary.BigEndian.Uint32(r.head[4:]) {
		return nil, errors.New("its checksum is wrong")
	}
	return r.body, nil
}

// fill reads a body. Its room grows with what really comes, whatever the length says.
func (r *summingReader) fill(size int) error {
	r.body = r.body[:0]
	for len(r.body) < size {
		next := min(size-len(r.body), 64<<10)
		r.body = slices.Grow(r.body, next)
		n, err := io.ReadFull(r, r.body[len(r.body):len(r.body)+next])
		r.body = r.body[:len(r.body)+n]
		if err != nil {
			return fmt.Errorf("it ends after %d of %d bytes", len(r.body), size)
		}
	}
	return nil
}

func (r *summingReader) trailer() error {
	want := r.sum.Sum(nil)
	have := make([]byte, len(want))
	if _, err := io.ReadFull(r.in, have); err != nil || !bytes.Equal(have, want) {
		return fmt.Errorf("%w: the checksum is missing or wrong", ErrSnapshot)
	}
	if _, err := r.in.ReadByte(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: there is data after its end", ErrSnapshot)
	}
	return nil
}

package segment

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// MaxRecord bounds one record; those of both logs are a few hundred bytes, and their free text is limited to less than 64 KiB. The rest is room for a seal.
const MaxRecord = 65 << 10

// usualRecord is room for nearly every record that is only passed over.
const usualRecord = 1 << 10

// Hash is what stands beside a record.
type Hash = [32]byte

// A record is: u32 length ‖ u64 number ‖ u32 CRC-32C of those twelve bytes ‖ data ‖ hash. The header has a checksum of its
// own because a wrong length would make everything behind it unreadable without a word.
const (
	headerSize = 4 + 8 + 4
	hashSize   = len(Hash{})
	// Overhead is what a record takes besides its data, in bytes.
	Overhead = headerSize + hashSize
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Record is a record as the disk holds it. Whether the hash is that of the data is for the owner to say.
type Record struct {
	Number uint64
	Data   []byte
	Hash   Hash
}

// Append frames a record behind b.
func Append(b []byte, r Record) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.Data)))
	b = binary.BigEndian.AppendUint64(b, r.Number)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
	b = append(b, r.Data...)
	return append(b, r.Hash[:]...)
}

// errTorn: the bytes end inside a record, as after a crash. errFrame: the header is wrong, and what follows cannot be found.
var (
	errTorn  = errors.New("the last record is cut")
	errFrame = errors.New("a record header does not verify")
)

// read reads the record that must have the number, into room if that is large enough. io.EOF at the clean end.
func read(r io.Reader, number uint64, room []byte) (Record, error) {
	h := slices.Grow(room[:0], headerSize)[:headerSize]
	switch _, err := io.ReadFull(r, h); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return Record{}, errTorn
	case err != nil:
		return Record{}, err
	}
	n := binary.BigEndian.Uint32(h[:4])
	if crc32.Checksum(h[:12], castagnoli) != binary.BigEndian.Uint32(h[12:]) || n > MaxRecord ||
		binary.BigEndian.Uint64(h[4:12]) != number {
		return Record{}, frameError(h, r)
	}
	body := slices.Grow(room[:0], int(n)+hashSize)[:int(n)+hashSize]
	switch _, err := io.ReadFull(r, body); {
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return Record{}, errTorn
	case err != nil:
		return Record{}, err
	}
	return Record{Number: number, Data: body[:n:n], Hash: Hash(body[n:])}, nil
}

// frameError tells a header that somebody changed from an append of which not even the first record reached the disk.
func frameError(header []byte, rest io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(rest, MaxRecord))
	if err != nil {
		return err
	}
	if len(bytes.Trim(header, "\x00")) == 0 && len(bytes.Trim(b, "\x00")) == 0 {
		return errTorn
	}
	return errFrame
}

// Damage is the first record that a file cannot give back as it was written.
type Damage struct {
	Number uint64
	Reason string
}

func (d *Damage) Error() string { return fmt.Sprintf("record %d: %s", d.Number, d.Reason) }

// Suffix of every file's name.
const Suffix = ".seg"

// MarkEvery bounds both the memory for finding a record (16 bytes per so many records) and the bytes read to reach it.
const MarkEvery = 256

// File is a file of consecutive records, the first of which has the number First.
type File struct {
	Path   string
	First  uint64
	Count  uint64
	Size   int64   // bytes that hold whole records, and the header
	Damage *Damage // a header that does not verify; nothing behind it can be read
	Torn   bool    // bytes follow that are no whole record: never append behind them

	magic string
	marks []int64 // offset of every MarkEvery-th record
}

// End is the number behind the last record.
func (f *File) End() uint64 { return f.First + f.Count }

// Header is how a file begins: the text that says what it is, then the first number.
func Header(magic string, first uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(magic), first)
}

// New describes a file at path that has nothing but its header yet. It touches no disk.
func New(path, magic string, first uint64) *File {
	return &File{Path: path, First: first, magic: magic, Size: int64(len(magic) + 8)}
}

// A file's name is its first number in digits. A second one with the same first number (the first one is damaged and stays
// as evidence) gets a number behind it.
const nameDigits = 20

// Name is what a file is called; of several with one first number the first attempt is 0.
func Name(first uint64, attempt int) string {
	name := fmt.Sprintf("%0*d", nameDigits, first)
	if attempt > 0 {
		name += "." + strconv.Itoa(attempt)
	}
	return name + Suffix
}

// List finds the files in dir, by first number; of those with the same one the later attempt comes later, and wins where they overlap.
func List(dir string) ([]string, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*"+Suffix))
	slices.SortFunc(paths, InOrder)
	return paths, err
}

// InOrder is the order of List.
func InOrder(a, b string) int {
	a, b = strings.TrimSuffix(a, Suffix), strings.TrimSuffix(b, Suffix)
	folder := strings.LastIndexByte(a, filepath.Separator) + 1 + nameDigits
	return cmp.Or(strings.Compare(a[:min(folder, len(a))], b[:min(folder, len(b))]), cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}

// FirstOf is the first number that a file's name says.
func FirstOf(path string) (uint64, error) {
	name := filepath.Base(path)
	if len(name) < nameDigits+len(Suffix) {
		return 0, fmt.Errorf("%s: not a segment's name", path)
	}
	first, err := strconv.ParseUint(name[:nameDigits], 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: not a segment's name", path)
	}
	return first, nil
}

// Create makes an empty file and makes its name durable. One that cannot be written leaves nothing.
func Create(dir, magic string, first uint64) (*File, error) {
	var file *os.File
	err := os.ErrExist
	for attempt := 0; errors.Is(err, os.ErrExist); attempt++ {
		file, err = os.OpenFile(filepath.Join(dir, Name(first, attempt)), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	}
	if err != nil {
		return nil, err
	}
	if _, err = file.Write(Header(magic, first)); err != nil {
		return nil, errors.Join(err, file.Close(), os.Remove(file.Name()))
	}
	return New(file.Name(), magic, first), errors.Join(err, file.Sync(), file.Close(), SyncDir(dir))
}

// SyncDir makes names durable.
func SyncDir(dir string) error { return system.SyncDir(dir) }

// Open scans the headers of a file's records. A file of a newer format is release.ErrNewer and not Damage, so that nobody repairs it.
// A file that ends in unwritten zeros is Torn, like a file that ends where they begin: see zeroTail.
func Open(path, magic string, sum Sum) (*File, error) {
	first, err := FirstOf(path)
	if err != nil {
		return nil, err
	}
	file, err := wholefile.OpenStored(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	zeros, err := findZeroTail(file)
	if err != nil {
		return nil, err
	}
	f := New(path, magic, first)
	r := bufio.NewReaderSize(io.LimitReader(file, zeros.end), 64<<10)
	header := make([]byte, f.Size)
	switch _, err := io.ReadFull(r, header); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		f.Torn = true // the process ended while the file was made
		return f, nil
	case err != nil:
		return nil, err
	}
	damage := f.checkHeader(header)
	if damage == nil {
		return f, f.scan(r, zeros, sum)
	}
	if _, err := CheckFormat(path, magic); err != nil {
		return nil, err
	}
	f.Torn = zeros.start < f.Size && bytes.HasPrefix(Header(magic, first), header[:zeros.start])
	if !f.Torn {
		f.Damage = damage
	}
	return f, nil
}

// checkHeader returns nil if the header is this file's.
func (f *File) checkHeader(header []byte) *Damage {
	if string(header) != string(Header(f.magic, f.First)) {
		return &Damage{Number: f.First, Reason: "the segment's header does not verify"}
	}
	return nil
}

func (f *File) scan(r io.Reader, zeros zeroTail, sum Sum) error {
	var previous Hash
	for room := make([]byte, usualRecord); ; {
		rec, err := read(r, f.End(), room)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, errTorn),
			errors.Is(err, errFrame) && zeros.start < f.Size+headerSize,
			err == nil && zeros.cuts(f.Size, rec, previous, sum):
			f.Torn = true
			return nil
		case errors.Is(err, errFrame):
			f.Damage = &Damage{Number: f.End(), Reason: err.Error()}
			return nil
		case err != nil:
			return fmt.Errorf("%s: %w", f.Path, err)
		}
		f.Add(int64(Overhead + len(rec.Data)))
		previous = rec.Hash
	}
}

// Add counts a record of so many bytes, framed, that was written behind the last one.
func (f *File) Add(bytes int64) {
	if f.Count%MarkEvery == 0 {
		f.marks = append(f.marks, f.Size)
	}
	f.Count++
	f.Size += bytes
}

// Read returns consecutive records from number from, which the file must hold, as the disk holds them now: at most limit, and about
// maxBytes. The records before damage are returned with a nil error; a read that begins at damage returns *Damage.
func (f *File) Read(from uint64, limit, maxBytes int) ([]Record, error) {
	r, err := f.From(from)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	out := make([]Record, 0, min(uint64(max(limit, 0)), f.End()-from, MarkEvery*4))
	for r.At < f.End() && len(out) < limit && maxBytes > 0 {
		rec, err := r.Next()
		if err != nil && len(out) > 0 {
			return out, nil // the next read begins here and says it
		}
		if err != nil {
			return nil, err
		}
		out = append(out, rec)
		maxBytes -= len(rec.Data)
	}
	return out, nil
}

// Reader reads consecutive records, up to the end that the file had when the reader was made.
type Reader struct {
	At uint64 // number of the next record

	of   *File
	file *os.File
	r    io.Reader
}

// From begins to read at a record that the file must hold.
func (f *File) From(number uint64) (*Reader, error) {
	file, err := wholefile.OpenStored(f.Path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, &Damage{Number: number, Reason: "the segment's file is gone"}
	}
	if err != nil {
		return nil, err
	}
	r, err := f.reader(file, number)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Reader{At: number, of: f, file: file, r: r}, nil
}

// Next returns the next record as the disk holds it; a *Damage if there is none any more.
func (r *Reader) Next() (Record, error) {
	rec, err := read(r.r, r.At, nil)
	if err != nil {
		return rec, r.of.changed(r.At, err)
	}
	r.At++
	return rec, nil
}

// Reads reports whether it reads that file.
func (r *Reader) Reads(f *File) bool { return r.of == f }

// Close ends the reading.
func (r *Reader) Close() error { return r.file.Close() }

// reader positions at a record that the file must hold.
// The header is read again: it may have been changed since the file was opened, and that must not wait for the next start.
func (f *File) reader(file *os.File, number uint64) (io.Reader, error) {
	header := make([]byte, len(Header(f.magic, f.First)))
	if _, err := file.ReadAt(header, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if d := f.checkHeader(header); d != nil {
		return nil, d
	}
	n := number - f.First
	from := f.marks[n/MarkEvery]
	r, room := bufio.NewReaderSize(io.NewSectionReader(file, from, f.Size-from), int(min(f.Size-from, 32<<10))), make([]byte, usualRecord)
	for at := number - n%MarkEvery; at < number; at++ {
		if _, err := read(r, at, room); err != nil {
			return nil, f.changed(at, err)
		}
	}
	return r, nil
}

// changed reports records that were whole when the file was opened or written and are not any more.
func (f *File) changed(number uint64, err error) error {
	if errors.Is(err, errFrame) || errors.Is(err, errTorn) || errors.Is(err, io.EOF) {
		return &Damage{Number: number, Reason: err.Error()}
	}
	return err
}

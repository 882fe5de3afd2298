package segment

import (
	"bytes"
	"errors"
	"io"
	"os"
)

// sectorSize is the smallest unit that a disk writes. Every file system's blocks are a multiple of it.
const sectorSize = 512

// Sum computes the hash that belongs beside a record. previous is the hash beside the record before it in the same file,
// or zero for the first record.
type Sum func(previous Hash, r Record) Hash

// zeroTail is the run of zeros at the end of a file, as offsets. It is usually empty.
//
// A file's new size can reach the disk before its data, so after a power cut an unfinished append can read as zeros.
// Such a file counts as ending where the zeros begin. An attacker gains nothing, because anyone who can write the zeros
// can also truncate the file, and the owner detects both in the same way.
type zeroTail struct{ start, end int64 }

func findZeroTail(file *os.File) (zeroTail, error) {
	info, err := file.Stat()
	if err != nil {
		return zeroTail{}, err
	}
	z := zeroTail{start: info.Size(), end: info.Size()}
	for block := make([]byte, 8*sectorSize); z.start > 0; {
		from := max(0, z.start-int64(len(block)))
		n, err := file.ReadAt(block[:z.start-from], from)
		if err != nil && !errors.Is(err, io.EOF) { // a starting node may truncate the file under a reader
			return zeroTail{}, err
		}
		z.start = from + int64(len(bytes.TrimRight(block[:n], "\x00")))
		if z.start > from {
			break
		}
	}
	return z, nil
}

// cuts reports whether the zeros stand for an unwritten part of the record at an offset.
//
// One hash in 256 ends in a zero by chance. That must neither cost an intact record nor hide a changed one. So zeros that
// begin inside the hash count only from a sector boundary, and only if the hash is right before it and wrong after it.
func (z zeroTail) cuts(offset int64, r Record, previous Hash, sum Sum) bool {
	hashAt := offset + int64(headerSize+len(r.Data))
	var written int64 // bytes of the hash
	if z.start > hashAt {
		boundary := (z.start + sectorSize - 1) / sectorSize * sectorSize
		written = boundary - hashAt
	}
	if written >= int64(hashSize) {
		return false
	}
	want := sum(previous, r)
	return r.Hash != want && bytes.Equal(r.Hash[:written], want[:written])
}

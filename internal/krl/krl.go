package krl

import (
	"crypto/sha1"
	"crypto/sha256"
	"slices"
	"time"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/ssh"
)

// Magic begins every KRL.
const Magic = "SSHKRL\n\x00"

// Kind says by what an entry revokes. Its value is the type of the section or subsection that holds such entries.
type Kind byte

// The kinds. Key, SHA1 and SHA256 revoke a public key everywhere: by itself, in any certificate, and as a CA.
const (
	Key    Kind = 2
	SHA1   Kind = 3
	SHA256 Kind = 5 // OpenSSH before 7.9 cannot read a list that has one
	Serial Kind = 0x20
	Range  Kind = 0x21
	KeyID  Kind = 0x23
)

// The other numbers of the format.
const (
	formatVersion       = 1
	sectionCertificates = 1
	sectionSignature    = 4
	sectionExtension    = 255
	subsectionBitmap    = 0x22
)

// Entry is one revocation.
type Entry struct {
	Kind        Kind
	CA          string // of Serial, Range and KeyID: the CA's public key in wire format; empty: any CA
	First, Last uint64 // of Serial, where they are equal, and of Range. Never 0
	Value       string // of the other kinds: the key ID, the public key in wire format, or its hash
}

func (e Entry) underCA() bool { return e.Kind >= Serial }

// OfKey revokes a public key.
func OfKey(key ssh.PublicKey) Entry { return Entry{Kind: Key, Value: string(key.Marshal())} }

// OfKeyID revokes all certificates of a CA that have a key ID.
func OfKeyID(ca ssh.PublicKey, id string) Entry {
	return Entry{Kind: KeyID, CA: string(ca.Marshal()), Value: id}
}

// OfSerials revokes the certificates of a CA that have one of the serial numbers. None may be 0.
func OfSerials(ca ssh.PublicKey, serials ...uint64) []Entry {
	wire, all := string(ca.Marshal()), make([]Entry, len(serials))
	for n, serial := range serials {
		all[n] = ofRange(wire, serial, serial)
	}
	return all
}

func ofRange(ca string, first, last uint64) Entry {
	if first == last {
		return Entry{Kind: Serial, CA: ca, First: first, Last: last}
	}
	return Entry{Kind: Range, CA: ca, First: first, Last: last}
}

// Header is the beginning of a KRL. Any number of results of Sections may follow it.
func Header(version uint64, generated time.Time, comment string) []byte {
	b := cryptobyte.NewBuilder([]byte(Magic))
	b.AddUint32(formatVersion)
	b.AddUint64(version)
	b.AddUint64(uint64(generated.Unix()))
	b.AddUint64(0)   // flags
	addString(b, "") // reserved
	addString(b, comment)
	return b.BytesOrPanic()
}

// Sections encodes entries in their order. Neighbours share a section where they can.
func Sections(entries ...Entry) []byte {
	var b cryptobyte.Builder
	for len(entries) > 0 {
		first, n := entries[0], 1
		for n < len(entries) && entries[n].CA == first.CA && (entries[n].Kind == first.Kind || (entries[n].underCA() && first.underCA())) {
			n++
		}
		if first.underCA() {
			b.AddUint8(sectionCertificates)
			b.AddUint32LengthPrefixed(func(b *cryptobyte.Builder) {
				addString(b, first.CA)
				addString(b, "") // reserved
				addByKind(b, entries[:n])
			})
		} else {
			addByKind(&b, entries[:n])
		}
		entries = entries[n:]
	}
	return b.BytesOrPanic() // a builder that can grow fails only above 4 GiB
}

// addByKind adds a section or subsection for each run of one kind. A subsection holds only one range.
func addByKind(b *cryptobyte.Builder, entries []Entry) {
	for len(entries) > 0 {
		kind, n := entries[0].Kind, 1
		for kind != Range && n < len(entries) && entries[n].Kind == kind {
			n++
		}
		b.AddUint8(byte(kind))
		b.AddUint32LengthPrefixed(func(b *cryptobyte.Builder) {
			for _, e := range entries[:n] {
				switch kind {
				case Serial:
					b.AddUint64(e.First)
				case Range:
					b.AddUint64(e.First)
					b.AddUint64(e.Last)
				default:
					addString(b, e.Value)
				}
			}
		})
		entries = entries[n:]
	}
}

func addString(b *cryptobyte.Builder, s string) {
	b.AddUint32(uint32(len(s)))
	b.AddBytes([]byte(s))
}

// List answers what a set of entries revokes, as sshd does.
type List struct {
	exact  map[Entry]bool
	ranges []Entry
}

// NewList indexes entries.
func NewList(entries []Entry) List {
	l := List{exact: make(map[Entry]bool, len(entries))}
	for _, e := range entries {
		if e.Kind == Range {
			l.ranges = append(l.ranges, e)
		} else {
			l.exact[e] = true
		}
	}
	return l
}

// Revokes reports whether sshd refuses a certificate because of the list.
func (l List) Revokes(c *ssh.Certificate) bool {
	ca := c.SignatureKey
	return l.RevokesKey(c.Key) || l.RevokesKey(ca) || l.RevokesKeyID(ca, c.KeyId) || l.RevokesSerial(ca, c.Serial)
}

// RevokesKey reports whether the list has a public key, or one of its fingerprints.
func (l List) RevokesKey(key ssh.PublicKey) bool {
	short, long := sha1.Sum(key.Marshal()), sha256.Sum256(key.Marshal())
	return l.exact[OfKey(key)] || l.exact[Entry{Kind: SHA1, Value: string(short[:])}] || l.exact[Entry{Kind: SHA256, Value: string(long[:])}]
}

// RevokesKeyID reports whether the list has a key ID, for this CA or for any.
func (l List) RevokesKeyID(ca ssh.PublicKey, id string) bool {
	return l.exact[OfKeyID(ca, id)] || l.exact[Entry{Kind: KeyID, Value: id}]
}

// RevokesSerial reports whether the list has a serial number, for this CA or for any.
func (l List) RevokesSerial(ca ssh.PublicKey, serial uint64) bool {
	own := OfSerials(ca, serial)[0]
	covers := func(e Entry) bool { return (e.CA == "" || e.CA == own.CA) && e.First <= serial && serial <= e.Last }
	return l.exact[own] || l.exact[ofRange("", serial, serial)] || slices.ContainsFunc(l.ranges, covers)
}

package krl_test

import (
	"crypto/ed25519"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/internal/krl"
)

func keyOf(t testing.TB, seed byte) ssh.PublicKey {
	key, err := ssh.NewPublicKey(ed25519.NewKeyFromSeed(slices.Repeat([]byte{seed}, ed25519.SeedSize)).Public())
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func number(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }
func text(s string) string   { return string(binary.BigEndian.AppendUint32(nil, uint32(len(s)))) + s }

func section(kind byte, body ...string) string {
	return string([]byte{kind}) + text(strings.Join(body, ""))
}

func underCA(ca string, subsections ...string) string {
	return section(1, text(ca), text(""), strings.Join(subsections, ""))
}

func file(sections ...string) []byte {
	return append(krl.Header(1, time.Unix(1, 0), "comment"), strings.Join(sections, "")...)
}

// everyKind revokes the keys 3 to 5, some certificates of the CA 1, and some of any CA.
func everyKind(t testing.TB) []byte {
	short, long := sha1.Sum(keyOf(t, 4).Marshal()), sha256.Sum256(keyOf(t, 5).Marshal())
	return file(
		underCA(string(keyOf(t, 1).Marshal()),
			section(0x20, number(7), number(9)), section(0x21, number(20), number(30)), section(0x21, number(32), number(33)),
			section(0x22, number(100), text("\x01\x0d")), section(0x23, text("laptop"), text(""))),
		underCA("", section(0x20, number(50)), section(0x21, number(60), number(61)), section(0x23, text("everywhere"))),
		section(2, text(string(keyOf(t, 3).Marshal()))), section(3, text(string(short[:]))), section(5, text(string(long[:]))),
	)
}

func TestWhatAListRevokes(t *testing.T) {
	entries, err := krl.Parse(everyKind(t))
	if err != nil {
		t.Fatal(err)
	}
	list := krl.NewList(entries)
	for ca, want := range map[byte][]uint64{
		1: {7, 9, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 32, 33, 50, 60, 61, 100, 102, 103, 108},
		2: {50, 60, 61},
	} {
		var got []uint64
		for serial := range uint64(200) {
			if list.Revokes(&ssh.Certificate{Key: keyOf(t, 9), SignatureKey: keyOf(t, ca), Serial: serial, KeyId: "other"}) {
				got = append(got, serial)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("CA %d: revoked are %v, want %v", ca, got, want)
		}
	}
	for _, c := range []struct {
		key, ca byte
		id      string
		want    bool
	}{
		{9, 1, "laptop", true}, {9, 1, "", true}, {9, 2, "laptop", false}, {9, 2, "everywhere", true},
		{3, 2, "", true}, {4, 2, "", true}, {5, 2, "", true}, {9, 5, "", true},
	} {
		if list.Revokes(&ssh.Certificate{Key: keyOf(t, c.key), SignatureKey: keyOf(t, c.ca), KeyId: c.id}) != c.want {
			t.Errorf("%+v", c)
		}
	}
}

func TestASectionThatCannotBeCarriedOverIsNamed(t *testing.T) {
	weak := text("ssh-rsa") + text("\x01\x00\x01") + text(strings.Repeat("\x7f", 64))
	for says, sections := range map[string]string{
		"(type 4) cannot be carried over: it is a signature":      section(4, "key"),
		"(type 255) cannot be carried over: it is an extension":   section(255),
		"section 2 of the KRL (type 9) cannot be carried over":    section(2) + section(9),
		"(type 2) cannot be carried over: it is truncated":        section(2, text("key"))[:9],
		"(type 1) cannot be carried over: it is truncated":        underCA("", section(0x20, "odd")),
		"subsection of the unknown type 0x39":                     underCA("", section(0x39)),
		"the serial numbers 0 to 0":                               underCA("", section(0x20, number(0))),
		"the serial numbers 2 to 1":                               underCA("", section(0x21, number(2), number(1))),
		"beyond the largest":                                      underCA("", section(0x22, number(math.MaxUint64), text("\x02"))),
		"more than 200000 entries":                                underCA("", section(0x22, number(1), text(strings.Repeat("\x55", 50_001)))),
		"NUL byte":                                                underCA("", section(0x23, text("a\x00b"))),
		"key ID of more than":                                     underCA("", section(0x23, text(strings.Repeat("a", 9000)))),
		"fingerprint of 3 bytes":                                  section(5, text("abc")),
		"its CA's key cannot be read":                             underCA("nonsense"),
		"releases of sshd cannot read its CA's key, ssh-rsa SHA2": underCA(weak),
	} {
		if _, err := krl.Parse(file(sections)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}
	for says, whole := range map[string]string{
		"not an OpenSSH KRL": "ssh-ed25519 AAAA", "header": krl.Magic, "format 2": strings.Replace(string(file()), "\x01", "\x02", 1),
	} {
		if _, err := krl.Parse([]byte(whole)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}
}

func FuzzAListIsWrittenWithTheSameEntries(f *testing.F) {
	f.Add(everyKind(f))
	f.Fuzz(func(t *testing.T, data []byte) {
		entries, err := krl.Parse(data)
		if err != nil {
			return
		}
		again, err := krl.Parse(file(string(krl.Sections(entries...))))
		if err != nil || !slices.Equal(entries, again) {
			t.Errorf("%v: %s", err, cmp.Diff(entries, again))
		}
	})
}

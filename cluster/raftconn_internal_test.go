package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

// Parts of MessagePack.

func mpStr(s string) string {
	return "\xd9" + string([]byte{byte(len(s))}) + s
}

func mpSized(tag byte, n uint32, rest string) string {
	return string(binary.BigEndian.AppendUint32([]byte{tag}, n)) + rest
}

func mpMap(n byte, rest string) string { return string([]byte{0x80 | n}) + rest }

// rpc is a request of raft's.
func rpc(kind byte, body string) string { return string([]byte{kind}) + body }

func TestRaftMessagesHaveLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	entry := func(size int) string {
		return mpMap(1, mpStr("Data")+mpSized(0xdb, uint32(size), strings.Repeat("d", size)))
	}
	entries := func(n int, each string) string {
		return rpc(raftAppendEntries, mpMap(1, mpStr("Entries")+mpSized(0xdd, uint32(n), strings.Repeat(each, n))))
	}
	full := entries(largeEntries, entry(MaxEntryBytes))
	for _, c := range []struct {
		name, bytes string
		ok          bool
	}{
		{"a vote", rpc(1, mpMap(2, mpStr("Term")+"\x07"+mpStr("Candidate")+mpStr("n1"))), true},
		{"the largest append", full, true},
		{"two messages", rpc(1, mpMap(0, "")) + rpc(4, mpMap(0, "")), true},
		{"a snapshot and a message", rpc(2, mpMap(1, mpStr("Size")+"\x05")) + "12345" + rpc(1, mpMap(0, "")), true},
		{"a snapshot of no bytes", rpc(2, mpMap(1, mpStr("Size")+"\x00")) + rpc(1, mpMap(0, "")), true},
		{"an entry that is too large", entries(1, entry(MaxEntryBytes+raftEntrySlack+1)), false},
		{"a text of 4 GiB", rpc(1, mpMap(1, mpStr("Term")+mpSized(0xdb, 1<<32-1, ""))), false},
		{"bytes of 4 GiB", rpc(0, mpMap(1, mpStr("Leader")+mpSized(0xc6, 1<<32-1, ""))), false},
		{"an extension of 4 GiB", rpc(0, mpMap(1, mpStr("Leader")+mpSized(0xc9, 1<<32-1, ""))), false},
		{"the longest list", entries(maxPackedItems, "\x80"), true},
		{"a longer list", entries(maxPackedItems+1, "\x80"), false},
		{"4 Gi entries", rpc(0, mpMap(1, mpStr("Entries")+mpSized(0xdd, 1<<32-1, ""))), false},
		{"4 Gi fields", rpc(0, mpSized(0xdf, 1<<32-1, "")), false},
		{"a vote with a large name", rpc(1, mpMap(1, mpStr("Candidate")+mpSized(0xdb, maxRaftSmall, ""))), false},
		{"many large entries", entries(100, entry(MaxEntryBytes)), false},
		{"deep lists", rpc(0, mpMap(1, mpStr("x")+strings.Repeat("\x91", 10))), false},
		{"an unknown kind", rpc(5, mpMap(0, "")), false},
		{"no map", rpc(0, "\x90"), false},
		{"a number as a field's name", rpc(0, mpMap(1, "\x01\x01")), false},
		{"two sizes", rpc(2, mpMap(2, mpStr("Size")+"\x05"+mpStr("Size")+"\x7f")), false},
		{"a size that is a text", rpc(2, mpMap(1, mpStr("Size")+mpStr("5"))), false},
		{"a size that is nothing", rpc(2, mpMap(1, mpStr("Size")+"\xc0")), false},
		{"a size below zero", rpc(2, mpMap(1, mpStr("Size")+"\xff")), false},
		{"a size that is below zero for raft", rpc(2, mpMap(1, mpStr("Size")+"\xcf\xff\xff\xff\xff\xff\xff\xff\xff")), false},
		{"a tag that does not exist", rpc(0, mpMap(1, mpStr("x")+"\xc1")), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := follow(strings.NewReader(c.bytes), newRaftBudget())
			if c.ok && (err != nil || got != c.bytes) || !c.ok && !errors.Is(err, errRaftMessage) {
				t.Errorf("%d of %d bytes: %v", len(got), len(c.bytes), err)
			}
		})
	}
	for name, c := range map[string]struct {
		bytes string
		ok    bool
	}{
		"an answer":          {mpStr("") + mpMap(1, mpStr("Term")+"\x01"), true},
		"an error of 4 GiB":  {mpSized(0xdb, 1<<32-1, ""), false},
		"the largest error":  {mpSized(0xdb, maxRaftSmall-1, strings.Repeat("x", maxRaftSmall-1)), true},
		"a larger error":     {mpSized(0xdb, maxRaftSmall, ""), false},
		"a list of 4 Gi":     {mpStr("") + mpSized(0xdd, 1<<32-1, ""), false},
		"an answer in parts": {mpStr("no") + "\x80" + mpStr("") + "\x80", true},
	} {
		if got, err := follow(strings.NewReader(c.bytes), nil); (err == nil) != c.ok || c.ok && got != c.bytes {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// wire is a connection on which a peer has said something, and hung up.
type wire struct {
	net.Conn
	io.Reader
}

func (w wire) Read(b []byte) (int, error)    { return w.Reader.Read(b) }
func (wire) Close() error                    { return nil }
func (wire) SetReadDeadline(time.Time) error { return nil }

// follow gives what raft reads of what a peer says, requests if there is a budget, and why it was no more.
func follow(said io.Reader, budget *raftBudget) (string, error) {
	r := followRaft(wire{Reader: said})
	r.budget = budget
	got, err := io.ReadAll(r)
	return string(got), err
}

// TestRaftMemoryIsCounted: what is declared is charged when it is declared, to one peer, and given back.
func TestRaftMemoryIsCounted(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	b := newRaftBudget()
	half := rpc(0, mpMap(1, mpStr("Entries")+mpSized(0xdd, largeEntries, strings.Repeat(
		mpMap(1, mpStr("Data")+mpSized(0xdb, MaxEntryBytes, strings.Repeat("d", MaxEntryBytes))), largeEntries-1))))
	say := func(peer machine) (*raftConn, error) {
		r := followRaft(wire{Reader: strings.NewReader(half)})
		r.peer, r.budget = peer, b
		_, err := r.Read(make([]byte, 1))
		return r, err
	}
	first, err := say("n2")
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	second, err := say("n2")
	if !errors.Is(err, errRaftMemory) {
		t.Errorf("two large messages of one peer: %v", err)
	}
	other, err := say("n3")
	if !errors.Is(err, io.EOF) {
		t.Errorf("another peer: %v", err)
	}
	for _, c := range []*raftConn{first, second, other} {
		c.Close()
	}
	if len(b.taken) != 0 {
		t.Errorf("left: %v", b.taken)
	}
	if err := other.pay(1); err == nil {
		t.Error("a closed connection takes memory")
	}
}

// FuzzRaftWire: no bytes break it, how they are cut changes nothing, and raft reads what was said or less.
func FuzzRaftWire(f *testing.F) {
	for _, seed := range []string{
		"", "\x00", rpc(0, mpMap(1, mpStr("Entries")+"\x91"+mpMap(1, mpStr("Data")+mpStr("x")))), rpc(2, mpMap(1, mpStr("Size")+"\xcd\x00\x05")) + "12345\x01\x80",
		rpc(0, mpSized(0xdf, 1<<31, "")), rpc(1, "\x81\xa4Term\xd3\x80\x00\x00\x00\x00\x00\x00\x00"), rpc(0, "\x81\xaaAppendedAt\xd7\xff12345678"),
	} {
		f.Add([]byte(seed), true)
		f.Add([]byte(seed), false)
	}
	f.Fuzz(func(t *testing.T, b []byte, requests bool) {
		var budget *raftBudget
		if requests {
			budget = newRaftBudget()
		}
		whole, want := follow(bytes.NewReader(b), budget)
		if want != nil && !errors.Is(want, errRaftMessage) && !errors.Is(want, io.EOF) || !strings.HasPrefix(string(b), whole) {
			t.Fatalf("%q: %v", whole, want)
		}
		if requests && budget.taken[""] > maxRaftAppend {
			t.Fatalf("it takes %d", budget.taken[""])
		}
		parts, got := follow(iotest.OneByteReader(bytes.NewReader(b)), budget)
		if fmt.Sprint(got) != fmt.Sprint(want) || parts != whole {
			t.Fatalf("whole: %v, in parts: %v", want, got)
		}
	})
}

package fsm_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
)

// furnished is a stage with something of everything in its state.
func furnished(t testing.TB) *stage {
	t.Helper()
	s := cluster(t, true)
	s.destroyed("gone")
	s.must(fsm.ChangeKey{Name: "gone", Action: fsm.ActionCompromise, Reason: "learnt late"})
	s.must(fsm.CreateJoinToken{ID: uuid("open"), Node: "n4", Hash: digest("n4"), ExpiresAt: s.clock.Add(1e12)})
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", "b1", s.clock)})
	s.must(fsm.RevokeCertificates{Serial: "b1", Reason: "left"})
	s.must(fsm.CreateKey{
		ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Labels: []fsm.Label{{Name: "users", Value: "bob"}, {Name: "env", Value: "prod"}}, Material: material(1),
	})
	s.must(fsm.RotateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Version: 2, Material: material(1)})
	s.must(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionCompromise, Reason: "leak", OccurredAt: s.clock.Add(-1e9)})
	s.must(fsm.CompleteBarrier{Restriction: s.index, Waited: []fsm.NodeID{"n2"}})
	s.must(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDestroy})
	s.must(unsealRequest("u", "u", "ada"))
	s.must(fsm.RecordShareVerdict{Ceremony: fsm.CeremonyID(uuid("u")), Custodian: "ada", Node: "n1", Reason: "wrong"})
	s.must(fsm.RecordNodeUnsealed{Node: "n1", Boot: "b", Generation: 1, Ceremony: fsm.CeremonyID(uuid("u")), Seen: s.index})
	s.must(fsm.CreateClass{Class: fsm.Class{
		Name: "own", Description: "d", Algorithms: []string{"ed25519"}, Lease: fsm.LeaseStrict, UsageLog: fsm.UsageDurable, MinDestroyWait: 48 * time.Hour,
		RotateEvery: 5 * time.Hour, OriginatorPeriod: 10 * time.Hour, RecipientPeriod: 20 * time.Hour, RotateUses: 9, Budget: fsm.Budget{Operations: 1, Bytes: 2, Period: time.Hour},
		Approvals: []fsm.Approval{{Operation: "export", Quorum: 2, Groups: []string{fsm.CustodiansGroup}}}, Exact: true, DecryptWhileSuspended: true,
	}})
	s.must(fsm.CreateKey{
		ID: fsm.KeyID(uuid("planned")), Name: "planned", Algorithm: "ed25519", Class: "own", Material: material(1), ActivateAt: s.clock.Add(time.Hour),
		DeactivateAt: s.clock.Add(2 * time.Hour), Metadata: fsm.Metadata{Description: "words", Purpose: "more", Links: []fsm.Link{{Kind: fsm.LinkReplaces, Target: "k"}}},
	})
	s.must(provider("sso"))
	s.login(s.opening("1", "kim", "secret"))
	s.must(fsm.ChangeGroup{Name: "team", Add: []fsm.Member{s.holder("a1").member(), {Who: "sso/kim"}}})
	s.must(granting(allow("@team", "sign", "pay"), forbid("sso/kim", "sign", "pay/eu")))
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "roster", Quorum: 1}})
	s.by(s.holder("a1"), fsm.CodeOK, securityKey("blue"))
	s.by(s.holder("a1"), fsm.CodeOK, fsm.VerifySecurityKey{Added: s.index, Challenge: s.clock, Count: 1})
	s.by(s.holder("a1"), fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("sealed")})
	s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), s.asks(fsm.ResetFactor{Who: "administrator/alice"}), true))
	s.must(fsm.StartLockdown{Selector: fsm.Selector{Class: "own"}, Reason: "theft"})
	return s
}

func snapshot(t testing.TB, s *fsm.State) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.WriteSnapshot(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func restored(t testing.TB, data []byte) *fsm.Machine {
	t.Helper()
	m := fsm.New()
	if err := m.Restore(iotest.OneByteReader(bytes.NewReader(data))); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestSnapshotRoundTrip(t *testing.T) {
	for name, s := range map[string]*stage{"empty": newStage(t), "furnished": furnished(t)} {
		state := s.m.State()
		data := snapshot(t, state)
		m := restored(t, data)
		if m.State().Digest() != state.Digest() || m.Applied() != state.Applied() || m.State().Tree() != state.Tree() {
			t.Errorf("%s: restored at %d with digest %x, was at %d with %x", name, m.Applied(), m.State().Digest(), state.Applied(), state.Digest())
		}
		again := snapshot(t, m.State())
		if diff := cmp.Diff(records(t, data), records(t, again), cmp.AllowUnexported(record{})); diff != "" {
			t.Errorf("%s:\n%s", name, diff)
		}
	}
}

// TestSnapshotHoldsEverything: what a state answers it answers after a restore.
func TestSnapshotHoldsEverything(t *testing.T) {
	s := furnished(t)
	a, b := s.m.State(), restored(t, snapshot(t, s.m.State())).State()
	for what, pair := range map[string][2]any{
		"cluster": {a.Cluster(), b.Cluster()}, "nodes": {a.Nodes(), b.Nodes()}, "certificates": {a.Certificates("", 0), b.Certificates("", 0)},
		"rosters": {a.Rosters(), b.Rosters()}, "keys": {allKeys(a), allKeys(b)},
		"barriers":    {a.Barriers().Pending(), b.Barriers().Pending()},
		"restriction": {a.Barriers().Last(), b.Barriers().Last()}, "time": {a.Time(), b.Time()}, "frontier": {a.Frontier().Hashes(), b.Frontier().Hashes()},
		"token": {first(a.JoinToken(uuid("open"))), first(b.JoinToken(uuid("open")))}, "master": {first(a.Master()), first(b.Master())},
		"genesis": {first(a.Ceremonies().Get(fsm.CeremonyID(uuid("genesis")))), first(b.Ceremonies().Get(fsm.CeremonyID(uuid("genesis"))))},
		"unseal":  {first(a.Ceremonies().Open(fsm.PurposeUnseal)), first(b.Ceremonies().Open(fsm.PurposeUnseal))},
		"buried":  {first(a.KeyByID(fsm.KeyID(uuid("gone")))), first(b.KeyByID(fsm.KeyID(uuid("gone"))))},
		"by id":   {first(a.KeyByID(fsm.KeyID(uuid("k")))), first(b.KeyByID(fsm.KeyID(uuid("k"))))},
	} {
		if diff := cmp.Diff(pair[0], pair[1]); diff != "" {
			t.Errorf("%s:\n%s", what, diff)
		}
	}
}

func first[T any](v T, ok bool) T {
	if !ok {
		panic("it is not there")
	}
	return v
}

// TestRestoreRefusesDamage flips a bit of every seventh byte and cuts at every fiftieth: strides that reach every kind of
// place in a snapshot, in a time that the race detector can bear.
func TestRestoreRefusesDamage(t *testing.T) {
	data := snapshot(t, furnished(t).m.State())
	m := restored(t, snapshot(t, cluster(t, true).m.State()))
	before := m.State()
	for i := 0; i < len(data); i += 7 {
		bad := bytes.Clone(data)
		bad[i] ^= 1 << (i % 8)
		if err := m.Restore(bytes.NewReader(bad)); !errors.Is(err, fsm.ErrSnapshot) {
			t.Fatalf("byte %d flipped: %v", i, err)
		}
	}
	for n := 0; n < len(data); n += 50 {
		if err := m.Restore(bytes.NewReader(data[:n])); !errors.Is(err, fsm.ErrSnapshot) {
			t.Fatalf("the first %d bytes: %v", n, err)
		}
	}
	if err := m.Restore(bytes.NewReader(append(bytes.Clone(data), 0))); !errors.Is(err, fsm.ErrSnapshot) {
		t.Fatalf("with a byte more: %v", err)
	}
	if m.State() != before {
		t.Error("a refused snapshot changed the state")
	}
}

// TestRestoreRefusesWhatDoesNotFit: a right checksum over something that no machine writes.
func TestRestoreRefusesWhatDoesNotFit(t *testing.T) {
	first := header(map[int]any{1: 5})
	node := row(fsm.Node{ID: "n1"})
	request := func(id string) record { return record{10, canonicalCBOR(map[int]any{1: id})} }
	good := string(requestID(opening, 1))
	twin := keyOf("l", 1, 1)
	twin.ID = keyOf("k", 1, 1).ID
	odd := keyOf("k", 1, 1)
	odd.Versions[0].State = 99
	grave := func(id fsm.KeyID, state fsm.KeyState) record {
		k := keyOf("t", 1, 1)
		k.ID, k.Versions[0].State = id, state
		return record{12, canonicalCBOR(k)}
	}
	var crowd []record
	for range fsm.MaxCeremonies + 1 {
		crowd = append(crowd, row(fsm.Ceremony{ID: "c"}))
	}
	for name, all := range map[string][]record{
		"no header": {node}, "two headers": {first, first}, "two nodes": {first, node, node},
		"a newer field":  {first, {1, canonicalCBOR(map[int]any{1: "n1", 99: "x"})}},
		"a newer kind":   {first, {99, canonicalCBOR(map[int]any{1: "n1"})}},
		"frontier":       {header(map[int]any{6: 1})},
		"two keys":       {first, row(keyOf("k", 1, 1)), row(keyOf("k", 1, 1))},
		"two names":      {first, row(keyOf("k", 1, 1)), row(twin)},
		"no version":     {first, row(keyOf("k", 1))},
		"no primary":     {first, row(keyOf("k", 0, 1))},
		"two graves":     {first, grave("t", fsm.StateDestroyed), grave("t", fsm.StateDestroyed)},
		"living buried":  {first, grave("t", fsm.StateDestroying)},
		"buried id":      {first, row(keyOf("k", 1, 1)), grave("id of k", fsm.StateDestroyed)},
		"used when dead": {first, grave("t", fsm.StateDestroyed), row(fsm.Use{Key: "t"})},
		"gap":            {first, row(keyOf("k", 1, 1, 3))},
		"no state":       {first, row(odd)},
		"request id":     {first, request("x")},
		"request twice":  {first, request(good), request(good)},
		"ceremonies":     append([]record{first}, crowd...),
		"no deal":        {first, row(fsm.Ceremony{Phase: "acknowledge", Purpose: "genesis"})},
		"master alone":   {header(map[int]any{1: 5, 8: fsm.Master{Generation: 1}})},
		"roster alone":   {first, row(fsm.Roster{Version: 1})},
		"barrier astray": {first, row(fsm.PendingBarrier{Index: 1, Subject: "key/none"})},
	} {
		if err := fsm.New().Restore(bytes.NewReader(sealed(all...))); !errors.Is(err, fsm.ErrSnapshot) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := fsm.New().Restore(bytes.NewReader(sealed(first, row(keyOf("k", 1, 1)), row(fsm.Use{Key: "id of k"})))); err != nil {
		t.Fatalf("the smallest good one: %v", err)
	}
}

func TestRestoreDoesNotBelieveLengths(t *testing.T) {
	for _, length := range []uint32{1 << 31, 16 << 20, 1 << 10} {
		data := binary.BigEndian.AppendUint32([]byte(magicLine), length)
		if err := fsm.New().Restore(bytes.NewReader(append(data, "short"...))); !errors.Is(err, fsm.ErrSnapshot) {
			t.Errorf("length %d: %v", length, err)
		}
	}
}

// failingWriter fails after n bytes.
type failingWriter struct{ n int }

var errDisk = errors.New("disk full")

func (w *failingWriter) Write(b []byte) (int, error) {
	if w.n -= len(b); w.n < 0 {
		return 0, errDisk
	}
	return len(b), nil
}

func TestWriteSnapshotReportsTheDisk(t *testing.T) {
	s := furnished(t)
	for i := range 200 { // beyond the writer's buffer
		name := strings.Repeat("x", i+1)
		s.must(fsm.CreateKey{ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: "ed25519", Material: material(1)})
	}
	size := len(snapshot(t, s.m.State()))
	for _, n := range []int{0, 100, size / 2, size - 1} {
		if err := s.m.State().WriteSnapshot(&failingWriter{n: n}); !errors.Is(err, errDisk) {
			t.Errorf("a disk of %d bytes for %d: %v", n, size, err)
		}
	}
	if err := s.m.State().WriteSnapshot(io.Discard); err != nil {
		t.Error(err)
	}
}

// FuzzRestoreNeverPanics tries the bytes as they are, and as the body of a snapshot with a right checksum.
func FuzzRestoreNeverPanics(f *testing.F) {
	data := snapshot(f, furnished(f).m.State())
	f.Add(data)
	f.Add(data[len(magicLine) : len(data)-32])
	f.Add(sealed(header(map[int]any{1: 5}), row(keyOf("k", 1, 1))))
	f.Fuzz(func(t *testing.T, data []byte) {
		body := append([]byte(magicLine), data...)
		sum := sha256.Sum256(body)
		for _, bytesIn := range [][]byte{data, append(body, sum[:]...)} {
			m := fsm.New()
			if err := m.Restore(bytes.NewReader(bytesIn)); err != nil {
				if !errors.Is(err, fsm.ErrSnapshot) {
					t.Fatalf("an error of another kind: %v", err)
				}
				continue
			}
			if again := restored(t, snapshot(t, m.State())); again.State().Digest() != m.State().Digest() {
				t.Fatal("what was restored does not survive another round")
			}
		}
	})
}

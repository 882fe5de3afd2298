package fsm_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/conclave-vault/conclave/fsm"
)

// everyCommand has one of each, with every field set.
func everyCommand() []fsm.Command {
	r := fsm.Roster{
		Version: 2, ClusterID: "demo", Threshold: 2, Custodians: custodians("ada", "bo"), Previous: [32]byte{1},
		Nodes:      []fsm.RosterNode{{ID: "n1", ExchangeKey: exchangeKey("n1"), IdentityKey: []byte("identity of n1")}},
		Signatures: []fsm.RosterSignature{{Custodian: "ada", Signature: []byte("signature")}},
	}
	n := node("n1")
	n.Device.HardwareSafe, n.JoinedAt, n.UnsealedBoot, n.UnsealedAt = true, opening, "boot", 7
	n.Device.Capabilities = []fsm.Capability{{Algorithm: "a", Operations: []string{"generate", "sign"}}, {Algorithm: "b"}}
	n.Device.Lacks = []fsm.Lack{{Algorithm: "b", Why: "no mechanism", Operations: []string{"generate"}}}
	c := certificate(fsm.RoleUser, "bob", "b1", opening)
	c.IssuedAt, c.RevokedAt, c.Reason = 3, 4, "left"
	m := material(3)
	m.Exportable = true
	return []fsm.Command{
		fsm.InitCluster{ClusterID: "demo", Dev: true, FeatureLevel: 1, Authority: []byte("n"), Node: n, Certificates: []fsm.Certificate{c}},
		fsm.CreateJoinToken{ID: "t", Node: "n2", Hash: []byte("h"), ExpiresAt: opening},
		fsm.AdmitNode{TokenID: "t", TokenHash: []byte("h"), Node: n},
		fsm.RecordCertificate{Certificate: c},
		fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob", Serial: "b1", Reason: "left", Except: "b2"},
		fsm.TrustAuthority{Reason: "r", Authority: fsm.ForeignAuthority{
			Name: "prod", Certificates: [][]byte{[]byte("ca")}, Match: "cn:{name}", Identity: "{name}", Groups: []string{"all"}, MaxLife: time.Hour,
		}},
		fsm.DistrustAuthority{Name: "prod", Reason: "r"},
		fsm.DenyForeign{Authority: "prod", Serial: "f1", Identity: "web", Reason: "r", Undo: true},
		fsm.StartGenesis{ID: "g", Nonce: []byte("n"), Roster: r, Dealer: "n1", DealerBoot: "b", DealerCommitment: []byte("c"), TTL: time.Hour},
		fsm.CommitEntropy{Ceremony: "g", Custodian: "ada", Commitment: []byte("c"), Signature: []byte("s"), RosterSignature: []byte("r")},
		fsm.RecordReveal{Ceremony: "g", Custodian: "ada", Matches: true, Reason: "r", Boot: "b"},
		fsm.PublishDeal{Ceremony: "g", Deal: deal(r), Boot: "b"},
		fsm.AcknowledgeShare{Ceremony: "g", Custodian: "ada", Signature: []byte("s")},
		fsm.StartUnseal{ID: "u", Nonce: []byte("n"), Custodian: "ada", Signature: []byte("s"), TTL: time.Minute},
		fsm.RecordShareVerdict{Ceremony: "u", Custodian: "ada", Node: "n1", Accepted: true, Reason: "r"},
		fsm.RecordNodeUnsealed{Node: "n1", Boot: "b", Generation: 1, Ceremony: "u", Seen: 9},
		fsm.AbortCeremony{Ceremony: "u", Reason: "r"},
		fsm.StartRoster{ID: "r", Nonce: []byte("n"), Roster: r, TTL: time.Hour, Custodian: "ada", Signature: []byte("s")},
		fsm.SignRoster{Ceremony: "r", Custodian: "ada", Signature: []byte("s")},
		fsm.SealCluster{Reason: "r"},
		fsm.CreateKey{ID: "k", Name: "n", Algorithm: "a", Class: "c", Labels: []fsm.Label{{Name: "l", Value: "v"}}, Material: m, ActivateAt: opening, DeactivateAt: opening.Add(1e9),
			Metadata: fsm.Metadata{Description: "d", Purpose: "p", Links: []fsm.Link{{Kind: fsm.LinkReplaces, Target: "o"}}}},
		fsm.RotateKey{Name: "n", ID: "k", Version: 2, Material: m, ActivateAt: opening},
		fsm.ChangeKey{Name: "n", Version: 1, Action: fsm.ActionDestroy, Reason: "r", OccurredAt: opening, After: 1500 * time.Microsecond},
		fsm.CompleteBarrier{Restriction: 9, Waited: []fsm.NodeID{"n2", "n3"}, Heard: []fsm.Holder{{Node: "n1", Boot: "b"}}},
		fsm.TakeGrace{Node: "n1", Boot: "b", Place: "p", Asked: time.Hour, AskedAt: opening, Applied: 9},
		fsm.EndGrace{Node: "n1", Boot: "b"},
		fsm.AgeGrace{Node: "n1", Boot: "b", Revision: 9, Passed: time.Minute},
		fsm.MoveNode{Node: "n1", ClusterAddr: "10.0.0.1:7401", APIAddr: "10.0.0.1:7400"},
		fsm.DescribeDevice{Node: "n1", Device: n.Device},
		fsm.CreateClass{Class: fullClass()},
		fsm.UpdateClass{Class: fullClass(), Revision: 7},
		fsm.DeleteClass{Name: "cards"},
		fsm.SetKeyClass{Name: "n", Class: "cards", Reason: "r"},
		fullUpdate(),
		fsm.UpdateKey{Name: "n"},
		fsm.ExecuteDue{Due: fsm.Due{Kind: fsm.DueRotate, Subject: "n", Version: 1, At: opening, Revision: 9}, Material: m},
		fsm.RecordErasure{Node: "n1", Boot: "b", Erasure: fsm.ErasureState, Erased: []fsm.ErasedVersion{{Key: "k", Version: 2}}},
		fsm.ExportKey{Name: "n", ID: "k", Version: 2, Form: "f", Recipient: [32]byte{1}},
		fsm.RecordException{Name: "n", ID: "k", Version: 2, Operation: fsm.OpDecrypt, Reason: "r", Node: "n1"},
		fsm.ImportKey{ImportKey: "n1/i", Key: fsm.CreateKey{ID: "k", Name: "n", Algorithm: "a", Class: "c", Labels: []fsm.Label{{Name: "l", Value: "v"}}, Material: m,
			ActivateAt: opening, DeactivateAt: opening.Add(1e9), Metadata: fsm.Metadata{Description: "d", Purpose: "p", Links: []fsm.Link{{Kind: fsm.LinkReplaces, Target: "o"}}}}},
		fsm.ImportPublicKey{Key: fsm.CreateKey{ID: "k", Name: "n", Algorithm: "a", Material: fsm.Material{PublicKey: []byte("p")}}},
		fsm.ImportVersion{Next: fsm.RotateKey{Name: "n", ID: "k", Version: 2}, ImportKey: "n1/i"},
		fsm.RotatePublicKey{Next: fsm.RotateKey{Name: "n", ID: "k", Version: 2, Material: fsm.Material{PublicKey: []byte("p")}}},
		fsm.StartAppointment{ID: "a", Nonce: []byte("n"), Certificate: c, DER: []byte("d"), TTL: time.Hour},
		fsm.SignAppointment{Ceremony: "a", Custodian: "ada", Signature: []byte("s")},
	}
}

func entryOf(c fsm.Command) fsm.Entry {
	return fsm.Entry{Command: c, Actor: alice, RequestID: requestID(opening, 1), RequestHash: [32]byte{7}}.Stamped(opening)
}

func TestEntryRoundTrip(t *testing.T) {
	for _, c := range everyCommand() {
		e := entryOf(c)
		back, err := fsm.DecodeEntry(encode(t, e))
		if diff := cmp.Diff(e, back); err != nil || diff != "" {
			t.Errorf("%T: %v (-sent +received)\n%s", c, err, diff)
		}
	}
}

// TestStampChangesTheTimeAlone: the leader stamps the bytes that it was sent.
func TestStampChangesTheTimeAlone(t *testing.T) {
	e := entryOf(fsm.SealCluster{Reason: "drill"})
	data := encode(t, e.Stamped(0))
	fsm.Stamp(data, opening)
	if !bytes.Equal(data, encode(t, e)) {
		t.Errorf("%x", data)
	}
}

func TestRestrictingCommands(t *testing.T) {
	restricting := map[string]bool{"fsm.RevokeCertificates": true, "fsm.SealCluster": true, "fsm.ChangeKey": true,
		"fsm.UpdateClass": true, "fsm.SetKeyClass": true, "fsm.UpdateKey": true, "fsm.ExecuteDue": true,
		"fsm.TrustAuthority": true, "fsm.DistrustAuthority": true, "fsm.DenyForeign": true, "fsm.SignAppointment": true}
	for _, c := range append(everyCommand(), fsm.Ignored{Type: 99}) {
		if name := typeName(c); fsm.DeedOf(c).Has(fsm.Restricts) != restricting[name] {
			t.Errorf("%s restricting: %t", name, fsm.DeedOf(c).Has(fsm.Restricts))
		}
	}
	for action, want := range map[fsm.Action]bool{
		fsm.ActionSuspend: true, fsm.ActionDeactivate: true, fsm.ActionCompromise: true, fsm.ActionRevoke: true, fsm.ActionDestroy: true,
		fsm.ActionResume: false, fsm.ActionCancelDestroy: false, fsm.ActionActivate: false, "other": false,
	} {
		if got := fsm.DeedOf(fsm.ChangeKey{Action: action}).Has(fsm.Restricts); got != want {
			t.Errorf("%s restricting: %t", action, got)
		}
	}
}

func TestTimeIsCutToTheMillisecond(t *testing.T) {
	at := fsm.TimeOf(time.Date(2026, 3, 1, 10, 0, 0, 123_456_789, time.FixedZone("CET", 3600)))
	if want := time.Date(2026, 3, 1, 9, 0, 0, 123_000_000, time.UTC); at.Time() != want || at.String() != "2026-03-01T09:00:00.123Z" {
		t.Errorf("%v, want %v", at, want)
	}
	if !fsm.TimeOf(time.Time{}).IsZero() || !fsm.Time(0).Time().IsZero() {
		t.Error("no time became one")
	}
}

func TestEncodeEntryRefuses(t *testing.T) {
	for name, c := range map[string]fsm.Command{
		"nothing": nil, "a pointer": &fsm.SealCluster{}, "an ignored entry": fsm.Ignored{Type: 99},
		"too much": fsm.SealCluster{Reason: strings.Repeat("x", fsm.MaxEntry)},
	} {
		if _, err := fsm.EncodeEntry(fsm.Entry{Command: c}); !errors.Is(err, fsm.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// envelope changes one valid entry on the wire: a stamp of eight bytes, then fields by their number.
func envelope(t testing.TB, change func(map[int]any)) []byte {
	t.Helper()
	data := encode(t, entryOf(fsm.SealCluster{Reason: "drill"}))
	w := map[int]any{}
	if err := cbor.Unmarshal(data[8:], &w); err != nil {
		t.Fatal(err)
	}
	change(w)
	return append(data[:8:8], canonicalCBOR(w)...)
}

// Fields of the envelope.
const (
	fieldType = 1 + iota
	fieldMustUnderstand
	fieldRequestID
	fieldRequestHash
	fieldActor
	fieldCredential
	fieldCommand
)

func badEntries(t testing.TB) map[string][]byte {
	return map[string][]byte{
		"nothing":          nil,
		"noise":            {0xff, 0xfe},
		"too large":        make([]byte, fsm.MaxEntry+1),
		"no type":          envelope(t, func(w map[int]any) { w[fieldType] = 0 }),
		"a stamp alone":    make([]byte, 8),
		"negative time":    encode(t, entryOf(fsm.SealCluster{}).Stamped(-1)),
		"distant time":     encode(t, entryOf(fsm.SealCluster{}).Stamped(1<<60)),
		"bad text":         encode(t, entryOf(fsm.SealCluster{Reason: "\xff"})),
		"a bad actor":      encode(t, fsm.Entry{Command: fsm.SealCluster{}, Actor: "\xff"}),
		"broken payload":   envelope(t, func(w map[int]any) { w[fieldCommand] = []byte{0xff} }),
		"optional, unread": envelope(t, func(w map[int]any) { w[fieldMustUnderstand], w[fieldCommand] = false, map[int]any{99: "x"} }),
	}
}

func TestMalformedEntriesAreRefusedResults(t *testing.T) {
	for name, data := range badEntries(t) {
		if _, err := fsm.DecodeEntry(data); !errors.Is(err, fsm.ErrInvalid) {
			t.Errorf("%s: decoded with %v", name, err)
		}
		s := cluster(t, true)
		before := s.m.State()
		r, events := s.applyBytes(data)
		if after := s.m.State(); r.Code != fsm.CodeInvalid || r.Message == "" || len(events) != 0 || after.Tree() != before.Tree() || after.Applied() != s.index {
			t.Errorf("%s: %+v with %d events", name, r, len(events))
		}
	}
}

func TestUnknownMustUnderstandStopsTheNode(t *testing.T) {
	for name, data := range map[string][]byte{
		"type":          envelope(t, func(w map[int]any) { w[fieldType] = 4711 }),
		"payload field": envelope(t, func(w map[int]any) { w[fieldCommand] = map[int]any{99: "x"} }),
		"entry field":   envelope(t, func(w map[int]any) { w[99] = "x" }),
	} {
		s := cluster(t, true)
		before := s.m.State()
		r, events, err := s.m.Apply(s.index+1, data)
		if !errors.Is(err, fsm.ErrUnknownEntry) || r != (fsm.Result{}) || events != nil {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
		if s.m.Publish().Digest() != before.Digest() {
			t.Errorf("%s: the state changed", name)
		}
	}
}

func TestUnknownOptionalEntryIsANoOp(t *testing.T) {
	s := cluster(t, true)
	before := s.m.State().Tree()
	r, events := s.applyBytes(envelope(t, func(w map[int]any) { w[fieldType], w[fieldMustUnderstand] = 4711, false }))
	if r != (fsm.Result{Index: s.index}) || events != nil || s.m.State().Tree() != before || s.m.State().Applied() != s.index {
		t.Errorf("%+v, %v", r, events)
	}
}

// TestNestedUnknownFields: a newer release may add a field deep inside; that is not understood either.
func TestNestedUnknownFields(t *testing.T) {
	newer := map[int]any{1: "n1", 99: "x"}
	for number, command := range map[int]any{
		1: map[int]any{5: newer},                        // InitCluster.Node
		6: map[int]any{3: map[int]any{5: []any{newer}}}, // StartGenesis.Roster.Nodes
	} {
		data := envelope(t, func(w map[int]any) { w[fieldType], w[fieldCommand] = number, command })
		if _, err := fsm.DecodeEntry(data); !errors.Is(err, fsm.ErrUnknownEntry) {
			t.Errorf("%v: %v", command, err)
		}
	}
}

// FuzzDecodeEntryNeverPanics also holds that what decodes encodes to something that decodes to the same.
func FuzzDecodeEntryNeverPanics(f *testing.F) {
	for _, c := range everyCommand() {
		f.Add(encode(f, entryOf(c)))
	}
	for _, data := range badEntries(f) {
		if len(data) < 1000 {
			f.Add(data)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := fsm.DecodeEntry(data)
		if err != nil {
			if !errors.Is(err, fsm.ErrInvalid) && !errors.Is(err, fsm.ErrUnknownEntry) {
				t.Fatalf("an error of another kind: %v", err)
			}
			return
		}
		if _, ignored := e.Command.(fsm.Ignored); ignored {
			return
		}
		back, err := fsm.DecodeEntry(encode(t, e))
		// The encoder omits an empty field, which then decodes as nil.
		if diff := cmp.Diff(e, back, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Fatalf("%v\n%s", err, diff)
		}
		first, _ := e.Command.(fsm.InitCluster)
		_, _, err = fsm.New().Apply(1, data)
		if first.FeatureLevel > fsm.FeatureLevel && errors.Is(err, fsm.ErrUnknownEntry) {
			return // a node must stop at a level that it does not understand
		}
		if err != nil {
			t.Fatalf("it decodes, and stops the node: %v", err)
		}
	})
}

package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func withKeyAtLevel3(t *testing.T) *stage {
	s, _ := budgeted(t, "ed25519", fsm.UseLimit{})
	s.raiseTo(3)
	return s
}

func (s *stage) attempt(kind fsm.MisuseKind, who, which string) fsm.Misuse {
	return fsm.Misuse{
		Kind: kind, Who: fsm.ActorOf(clusterID, fsm.RoleUser, who), Key: "k", Which: which,
		First: s.clock, Last: s.clock, Seen: s.index, Count: 1,
	}
}

func (s *stage) reports(seen ...fsm.Misuse) {
	s.t.Helper()
	if r, events := s.apply(fsm.ReportMisuse{Node: "n1", Seen: seen}); r.Code != fsm.CodeOK || len(events) > 0 {
		s.t.Fatalf("%s, and the lifecycle log has %v", r.Message, events)
	}
}

// wantOpenMisuses compares the open records, each as kind, name and count.
func (s *stage) wantOpenMisuses(want ...string) (open []*fsm.Misuse) {
	s.t.Helper()
	var got []string
	for m := range s.m.State().Misuses().Open("") {
		open, got = append(open, m), append(got, fmt.Sprintf("%s %s %d", m.Kind, m.Who.Name(), m.Count))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("open are %q, want %q", got, want)
	}
	return open
}

func TestMisuseStaysUntilAnotherIdentityAcknowledgesIt(t *testing.T) {
	s := withKeyAtLevel3(t)
	early := s.attempt(fsm.DecoyTouched, "eve", "")
	s.reports(early, early)
	first := s.wantOpenMisuses("decoy-touched eve 2")[0]
	s.m = restored(t, snapshot(t, s.m.State()))
	ack := fsm.AcknowledgeMisuse{ID: first.ID}
	if r, _ := s.applyEntry(fsm.Entry{Command: ack, Actor: early.Who, RequestID: s.requestID()}); r.Code != fsm.CodeDenied {
		t.Errorf("eve acknowledges her own: %+v", r)
	}
	s.wantOpenMisuses("decoy-touched eve 2")
	s.clock = s.clock.Add(fsm.RemindAfter)
	s.reports(s.attempt(fsm.DecoyTouched, "eve", ""))
	if again := s.wantOpenMisuses("decoy-touched eve 3")[0]; again.ID != first.ID || again.Raised != s.clock {
		t.Errorf("an attempt after an hour: %+v", again)
	}

	behind := s.attempt(fsm.DecoyTouched, "eve", "")
	s.must(ack)
	s.reports(early)
	s.wantOpenMisuses()
	s.clock = s.clock.Add(time.Millisecond)
	behind.Last = s.clock // at a node that has not applied the acknowledgement
	s.reports(behind)
	if next := s.wantOpenMisuses("decoy-touched eve 1")[0]; next.ID == first.ID {
		t.Error("an attempt after the acknowledgement has the old id")
	}
}

func TestAFloodOfMisuseEvictsAndHidesNothing(t *testing.T) {
	s := withKeyAtLevel3(t)
	s.reports(s.attempt(fsm.WalletRefused, "first", ""))
	sent := map[fsm.MisuseKind]uint64{fsm.WalletRefused: 1}
	for who := range 300 {
		var seen []fsm.Misuse
		for which := range 30 {
			for _, kind := range []fsm.MisuseKind{fsm.WalletRefused, fsm.RevokedCredential} {
				seen = append(seen, s.attempt(kind, fmt.Sprint("u", who), fmt.Sprint(which)))
				sent[kind]++
			}
		}
		s.reports(seen...)
	}
	for kind, want := range sent {
		records, attempts, own := 0, uint64(0), map[string]int{}
		for m := range s.m.State().Misuses().Open(kind) {
			records, attempts = records+1, attempts+m.Count
			own[m.Who.Name()]++
		}
		if records > fsm.MaxMisuses+1 || attempts != want || own["u0"] != fsm.MaxOwnMisuses+1 || own["u50"] == 0 || own[""] != 1 {
			t.Errorf("%s: %d records count %d of %d attempts: %v", kind, records, attempts, want, own)
		}
		if kind == fsm.WalletRefused && own["first"] != 1 {
			t.Error("the first record is gone")
		}
	}
	s.reports(s.attempt(fsm.DecoyTouched, "u299", ""))
	if all := slices.Collect(s.m.State().Misuses().Open(fsm.DecoyTouched)); len(all) != 1 || all[0].Key != "k" {
		t.Errorf("another kind after the flood: %+v", all)
	}
}

func TestMalformedReportsOfMisuse(t *testing.T) {
	s := withKeyAtLevel3(t)
	for name, change := range map[string]func(*fsm.Misuse){
		"kind": func(m *fsm.Misuse) { m.Kind = "other" }, "key": func(m *fsm.Misuse) { m.Key = "absent" },
		"count": func(m *fsm.Misuse) { m.Count = 0 }, "who": func(m *fsm.Misuse) { m.Who = "a\nb" },
		"control": func(m *fsm.Misuse) { m.Detail = "\x1b[2J" }, "long": func(m *fsm.Misuse) { m.Address = strings.Repeat("é", 999) },
	} {
		good := s.attempt(fsm.DecoyTouched, "eve", "")
		if r, _ := s.apply(fsm.ReportMisuse{Node: "n1", Seen: []fsm.Misuse{good, changed(good, change)}}); r.Code != fsm.CodeInvalid {
			t.Errorf("%s: %+v", name, r)
		}
	}
	s.wantOpenMisuses()
	odd := s.attempt(fsm.DecoyTouched, "eve", "")
	odd.Detail = "\xff\x1b" + strings.Repeat("é\n", 999)
	s.reports(odd.Cleaned())
}

func TestAWalletsLimitsRaiseMisuseAtLevel3(t *testing.T) {
	x := newExchange(t, withoutApproval())
	x.signs(ether(0, "5", shop), ether(1, "5", shop), ether(2, "5", shop), ether(3, "5", shop))
	x.wantOpenMisuses()
	x.wait(aDay)
	x.raiseTo(3)
	x.signs(ether(4, "5", shop), ether(5, "5", shop), ether(6, "5", shop), ether(7, "0.999999999999999999", shop))
	x.wantOpenMisuses()
	x.signs(ether(8, "0.000000000000000001", shop), ether(9, "1", shop))
	if m := x.wantOpenMisuses("limit-nearly-spent app 1")[0]; m.Detail != "it has spent 16 of its limit of 20 ETH to any address on chain 1" {
		t.Error(m.Detail)
	}
	x.signs(ether(10, "3", shop), dollars(11, "800", shop, fsm.NoAllowance))
	x.wantOpenMisuses("limit-exhausted app 1", "limit-nearly-spent app 1", "limit-nearly-spent app 1")
}

func TestAUsageLimitRaisesMisuseByWhatIsSpent(t *testing.T) {
	s, id := budgeted(t, "ed25519", fsm.UseLimit{Amount: operations(100)})
	s.raiseTo(3)
	by, seq := fsm.ActorOf(clusterID, fsm.RoleUser, "app"), uint64(0)
	spend := func(reserved, used uint64, unsettled bool) {
		t.Helper()
		seq++
		opened := s.must(fsm.ReserveUse{Node: "n1", Boot: "n1-1", Key: id, Seq: seq, Need: operations(reserved)}).Index
		if got := s.m.State().Ledger().MayHaveCrossedLimit(id); got != unsettled {
			t.Errorf("with %d in hand: unsettled is %t", reserved, got)
		}
		s.must(fsm.ReturnUse{Node: "n1", Boot: "n1-1", Blocks: []fsm.UsedBlock{{Key: id, Opened: opened, Used: operations(used), By: by}}})
	}
	spend(70, 70, false)
	spend(15, 9, true)
	s.wantOpenMisuses()
	spend(1, 1, true)
	spend(19, 19, false)
	s.wantOpenMisuses("limit-nearly-spent app 1")
	spend(1, 1, true)
	s.wantOpenMisuses("limit-exhausted app 1", "limit-nearly-spent app 1")
}

func TestADecoyMarkLeavesNoTraceOfItsKey(t *testing.T) {
	s := withKeyAtLevel3(t)
	before := s.m.State().KeyRecord("k")
	for _, decoy := range []bool{true, true, false} {
		r, events := s.apply(fsm.SetDecoy{Name: "k", Decoy: decoy})
		if r.Code != fsm.CodeOK || r.Barrier != r.Index || len(events) != 1 || events[0].Subject != "cluster" ||
			events[0].SubjectID+events[0].Detail+string(events[0].Command) != "" {
			t.Errorf("%+v, %+v", r, events)
		}
		if now := restored(t, snapshot(t, s.m.State())).State(); now.Misuses().Decoy("k") != decoy || s.m.State().KeyRecord("k") != before {
			t.Errorf("the mark is not %t, or the key has changed", decoy)
		}
	}
	if r, _ := s.apply(fsm.SetDecoy{Name: "absent", Decoy: true}); r.Code != fsm.CodeNotFound {
		t.Errorf("%+v", r)
	}
}

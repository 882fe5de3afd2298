package fsm_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestTheLeaseLengthChangesThroughTheLog(t *testing.T) {
	s := cluster(t, true)
	expect := func(want fsm.LeaseLength) {
		t.Helper()
		if got, recorded := restored(t, snapshot(t, s.m.State())).State().LeaseLength(); got != want || !recorded {
			t.Fatalf("the state has %+v (recorded: %t), want %+v", got, recorded, want)
		}
	}
	refused := func(c fsm.SetLeaseLength, code fsm.Code) {
		t.Helper()
		if r, events := s.apply(c); r.Code != code || len(events) > 0 {
			t.Fatalf("%+v: %+v, with %d events", c, r, len(events))
		}
	}
	logged := func(c fsm.SetLeaseLength, from, to string) {
		t.Helper()
		if r, e := s.apply(c); len(e) != 1 || e[0].Action != "cluster.lease" || e[0].From != from || e[0].To != to || e[0].Reason != c.Reason {
			t.Fatalf("%+v: %+v, with the events %+v", c, r, e)
		}
	}
	s.must(fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(3)})
	if _, recorded := s.m.State().LeaseLength(); recorded {
		t.Error("level 2 claims to record the length")
	}
	refused(fsm.SetLeaseLength{Long: true}, fsm.CodeUnsupported)

	s.must(fsm.RaiseFeatureLevel{Level: 3, Nodes: s.levels(3)})
	raised := s.index
	expect(fsm.LeaseLength{Shortened: raised}) // a leader of level 2 may have granted long leases
	refused(fsm.SetLeaseLength{}, fsm.CodeConflict)
	refused(fsm.SetLeaseLength{Long: true, Reason: "a\x00b"}, fsm.CodeInvalid)
	logged(fsm.SetLeaseLength{Long: true, Reason: "far"}, "3s", "10s")
	expect(fsm.LeaseLength{Long: true})
	refused(fsm.SetLeaseLength{Expired: raised}, fsm.CodeConflict)
	logged(fsm.SetLeaseLength{Reason: "near"}, "10s", "3s")
	shortened := s.index
	refused(fsm.SetLeaseLength{Expired: raised}, fsm.CodeConflict)
	expect(fsm.LeaseLength{Shortened: shortened})
	s.must(fsm.SetLeaseLength{Expired: shortened})
	expect(fsm.LeaseLength{})
}

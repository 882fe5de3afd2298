package fsm_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func TestTheCallsOfACredentialAreKeptForEachMachine(t *testing.T) {
	s := withKeyAtLevel3(t)
	shown := s.hire(fsm.RoleUser, "db", "old").shown
	s.clock = s.clock.Add(time.Hour)
	s.raiseTo(fsm.FinishedLevel)
	began := s.clock
	s.clock = s.clock.Add(100 * aDay) // the certificate has expired
	call := func(address string, days time.Duration) fsm.RecordCredentialUse {
		return fsm.RecordCredentialUse{Calls: []fsm.CredentialCall{{ID: shown.Serial, Address: address, At: began.Add(days * aDay)}}}
	}
	use := func() fsm.CredentialUse { return s.m.State().CredentialUse(shown.Serial) }
	if state := s.m.State(); !use().Last().IsZero() || state.RecordsUseOf(state.CertificateRecord(shown.Serial)) {
		t.Error("calls from before the level count as recorded")
	}
	for _, days := range []time.Duration{2, 32, 33, 33, 1} {
		s.must(call("10.0.0.1", days))
	}
	want := fsm.ClientMachine{Address: "10.0.0.1", First: began.Add(aDay), Last: began.Add(33 * aDay), Pause: 30 * aDay}
	if got := use().Machine("10.0.0.1"); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	for i := range fsm.MaxClientAddresses {
		s.must(call(fmt.Sprint("10.0.1.", i), 200))
	}
	if u := use(); len(u.Machines) != fsm.MaxClientAddresses || u.Machine("10.0.0.1") == want || u.Last() != s.m.State().Time() {
		t.Errorf("the oldest machine stays, or a call lies in the future: %+v", u)
	}
	s.turnsDown(call("others", 1), fsm.CodeInvalid, "not an IP address")
	s.turnsDown(fsm.RecordCredentialUse{Calls: make([]fsm.CredentialCall, fsm.MaxCredentialCalls+1)}, fsm.CodeInvalid, "at most")

	forged := shown
	forged.Key[0]++
	if state := s.m.State(); state.UsageRecordID("", shown) != shown.Serial || state.UsageRecordID("", forged) != "" {
		t.Error("a call must count if, and only if, it has the recorded key")
	}
	s.must(fsm.RevokeCertificates{Serial: shown.Serial, Reason: "replaced"})
	s.must(call("10.0.0.2", 200))
	if m := use().Machine("10.0.0.2"); !m.Last.IsZero() {
		t.Errorf("a revoked certificate is still watched: %+v", m)
	}
}

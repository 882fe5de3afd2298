package fsm_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
)

func (s *stage) wantQuorumEnds(want ...fsm.QuorumEnd) {
	s.t.Helper()
	if diff := cmp.Diff(want, s.m.State().Approvals().QuorumEnds(s.clock)); diff != "" {
		s.t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestAQuorumEndsWhenRequestsAreFirstRefused(t *testing.T) {
	cluster(t, true).wantQuorumEnds()
	b := officersAt(t, 1)
	end := fsm.QuorumEnd{Rule: "grant (2 of @officers)", Quorum: 2, At: opening.Add(daysOf(20)), Ending: []fsm.Who{"olga", "omar"}}
	b.wantQuorumEnds(end)

	b.onDay(15)
	b.renewOwn("b2", "d2")
	end.At = opening.Add(daysOf(25))
	b.wantQuorumEnds(end)

	b.clock = end.At
	b.expect(fsm.CodeNeedsApproval, b.credentialForApp())
	b.clock = end.At.Add(time.Millisecond)
	b.expect(fsm.CodeConflict, b.credentialForApp())

	b.onDay(40)
	end.Ending = []fsm.Who{"auditor/otto", "olga", "omar"}
	b.wantQuorumEnds(end)
}

func TestAQuorumThatRevocationsEndedHasEndedNow(t *testing.T) {
	b := officersAt(t, 1)
	b.must(fsm.RevokeCertificates{Serial: "b1"})
	b.must(fsm.RevokeCertificates{Serial: "b2"})
	b.wantQuorumEnds(fsm.QuorumEnd{Rule: "grant (2 of @officers)", Quorum: 2, At: b.clock, Ending: []fsm.Who{"olga", "omar"}})
}

func TestQuorumEndsOfPasskeysClassesAndWallets(t *testing.T) {
	ending := func(rule string) fsm.QuorumEnd {
		return fsm.QuorumEnd{Rule: rule, Quorum: 2, At: opening.Add(daysOf(90)), Ending: []fsm.Who{"olga", "omar"}}
	}
	newFinance(t, 1).wantQuorumEnds(ending("destroy (2 of @finance (up to 1 by passkey))"))

	f := newFinance(t, 2) // the provider's users need no certificates
	f.wantQuorumEnds()

	class, _ := f.m.State().Classes().Get("standard")
	class.Name = "roots"
	class.Approvals = []fsm.Approval{
		{Operation: "destroy", Quorum: 2, Groups: []string{fsm.CustodiansGroup, "finance"}},
		{Operation: "use", Quorum: 2, Groups: []string{"finance"}},
	}
	f.must(fsm.CreateClass{Class: class})
	rules := hotRules()
	rules.Approvers.Group = "finance"
	f.must(walletKey("hot", fsm.Ethereum, rules))
	f.must(walletKey("warm", fsm.Ethereum, rules))
	f.wantQuorumEnds(ending("use in class roots (2 of @finance)"), ending("wallet hot and 1 more (2 of @finance)"))
}

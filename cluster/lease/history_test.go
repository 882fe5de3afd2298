package lease_test

import (
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// judged is one exchange of a node whose history the leader judges so.
func (b *board) judged(node string, applied uint64, j lease.Judgement) error {
	b.t.Helper()
	h := b.holders[node]
	r := h.Renew(fixed(2), fixed(applied))
	r.Judged, r.JudgedAt, r.History.Index = j, applied, applied
	g, err := b.table.Renew(r, fixed(b.floor))
	if err != nil {
		return err
	}
	return h.Install(g, fixed(applied))
}

// TestAnotherHistory: who disagrees with a majority gets nothing and loses what it has, and is told so only when there is a majority.
func TestAnotherHistory(t *testing.T) {
	b := newBoard(t, "n1", "n2", "n3")
	for range 2 {
		if err := b.judged("n1", 5, lease.Agrees); !errors.Is(err, lease.ErrNoEvidence) {
			t.Errorf("a leader alone with its history: %v", err)
		}
		if err := b.judged("n3", 5, lease.Disagrees); !errors.Is(err, lease.ErrNoEvidence) {
			t.Errorf("one word against another: %v", err)
		}
	}
	b.settle(5, "n1", "n2")
	if err := b.judged("n3", 5, lease.Undecided); !errors.Is(err, lease.ErrOutvoted) || b.holders["n3"].Lease().Valid() {
		t.Errorf("while it is ahead of the leader: %v", err)
	}
	if err := b.judged("n3", 5, lease.Agrees); err != nil {
		t.Errorf("with the majority's history: %v", err)
	}
	if err := b.judged("n3", 5, lease.Disagrees); !errors.Is(err, lease.ErrOutvoted) || b.holders["n3"].Lease().Valid() {
		t.Errorf("with another one again: %v", err)
	}
}

// One wrong bit can make a leader apply an entry in another way than all followers.
func TestOnlyVotersThatHaveReachedTheDifferenceOutvoteANode(t *testing.T) {
	b := newBoard(t, "n1", "n2", "n3")
	b.settle(5, "n1", "n2", "n3")
	if err := b.judged("n1", 6, lease.Agrees); err != nil {
		t.Fatal(err)
	}
	if err := b.judged("n2", 6, lease.Disagrees); !errors.Is(err, lease.ErrDisputed) {
		t.Errorf("while n3 has not reported that entry: %v", err)
	}
	if err := b.judged("n3", 6, lease.Agrees); err != nil {
		t.Fatal(err)
	}
	if err := b.judged("n2", 7, lease.Disagrees); !errors.Is(err, lease.ErrOutvoted) {
		t.Errorf("after n3 has sided with the leader: %v", err)
	}
}

// TestAnOutvotedLeader grants nothing as soon as most voters disagree, itself included.
func TestAnOutvotedLeader(t *testing.T) {
	b := newBoard(t, "n1", "n2", "n3")
	b.settle(5, "n1", "n2", "n3")
	if err := b.judged("n2", 5, lease.Disagrees); !errors.Is(err, lease.ErrOutvoted) {
		t.Errorf("the first: %v", err)
	}
	for _, node := range []string{"n3", "n2"} {
		if err := b.judged(node, 5, lease.Disagrees); !errors.Is(err, lease.ErrOutvoted) {
			t.Errorf("%s: %v", node, err)
		}
	}
	if err := b.judged("n1", 5, lease.Agrees); !errors.Is(err, lease.ErrOutvoted) {
		t.Errorf("the leader's own renewal: %v", err)
	}
}

// TestTheBeginningOfAHistoryIsNoVoice: a process that has not applied what earlier leaders forbade makes no majority with a leader.
func TestTheBeginningOfAHistoryIsNoVoice(t *testing.T) {
	b := newBoard(t, "n1", "n2", "n3")
	b.table.Inherit(5)
	for range 3 {
		for _, node := range []string{"n1", "n2"} {
			if g := b.renew(node, map[string]uint64{"n1": 5, "n2": 4}[node]); !g.Zero() {
				t.Errorf("%s got %s", node, g.Duration)
			}
		}
	}
	b.settle(5, "n1", "n2")
}

// TestAReplacementIsNotOutvoted: a process that is told so never serves again, so it must not inherit the verdict on an earlier one.
func TestAReplacementIsNotOutvoted(t *testing.T) {
	b := newBoard(t, "n1", "n2", "n3")
	b.table.Inherit(5)
	b.settle(5, "n1", "n2")
	if err := b.judged("n3", 5, lease.Disagrees); !errors.Is(err, lease.ErrOutvoted) {
		t.Fatalf("the node with another history: %v", err)
	}
	b.table.Recount("n3")
	g, err := b.table.Renew(lease.Renew{Node: "n3", Boot: "replacement", Term: 2, Judged: lease.Agrees}, fixed(b.floor))
	if err != nil || g.Outvoted || !g.Zero() {
		t.Errorf("its replacement, which has applied nothing yet: %+v, %v", g, err)
	}
}

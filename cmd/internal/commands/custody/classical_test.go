package custody_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// Programs of earlier releases read the rosters also for commands that open no share.
func TestCustodiansReadTheRostersOfAPostQuantumMaster(t *testing.T) {
	c, p, _ := replacing(t, false)
	reply, err := c.as(t, p.holders[0]).GetRosters(within(t), &vaultpb.GetRostersRequest{})
	if err != nil || !reply.GetMaster().GetPostQuantum() {
		t.Errorf("%v, %v", reply.GetMaster(), err)
	}
}

func wantInOrder(t *testing.T, screen string, texts ...string) {
	t.Helper()
	rest := strings.Join(strings.Fields(screen), " ")
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			t.Fatalf("%q is missing, or comes too early, in:\n%s", text, screen)
		}
	}
}

// classicalCluster has a master key that is not post-quantum, as earlier releases made them.
func classicalCluster(t *testing.T) *watched {
	t.Helper()
	w := watch(t, unaltered)
	w.classical.Store(true)
	hold(t, w.cluster, 2, &people{cards: w.people.cards[:2], holders: w.people.holders[:2]})
	return w
}

// rotates returns what alice and bob see.
func (w *watched) rotates() string {
	w.t.Helper()
	e := &terminal{t: w.t, cluster: w.cluster}
	w.must(e.run("ceremony", "rotate-master", "--reason", "due", "--identity", w.people.paths["alice"], "--identity", w.people.paths["bob"]))
	wantInOrder(w.t, e.text, "keep one until", "rehearse a restore", "conclave ceremony forget")
	return e.stderr.String() + e.text
}

func TestARotationThatStaysClassicalWarns(t *testing.T) {
	wantInOrder(t, classicalCluster(t).rotates(), "3. Next", "the new master key is not post-quantum", "conclave help rotate-master")
}

func TestTheFirstPostQuantumRotationAndItsUndoingAreAnnounced(t *testing.T) {
	w := classicalCluster(t)
	s := w.state()
	w.classical.Store(false)
	wantInOrder(t, w.rotates(), "3. Next", "is now post-quantum", "rotate those keys", "log key again")

	before, _ := s.Roster()
	next := before
	next.Version, next.Previous, next.Nodes, next.Signatures = 2, fsm.RosterHash(before), before.Nodes[:1], nil
	r := epoch.Request{Chain: s.Rosters(), Begin: fsm.BeginEpoch{Epoch: 2, Roster: next, Expires: fsm.TimeOf(time.Now().Add(time.Hour))}}
	var screen string
	if _, err := (custodian.Knowledge{}).Sign(w.people.open(t, "alice"), r, func(line string) { screen += line + "\n" }); err == nil {
		t.Error("signed without an answer")
	}
	wantInOrder(t, screen, "the old master key, which is not post-quantum", "afterwards: conclave ceremony rotate-master")
}

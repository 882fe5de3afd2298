package fsm_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const (
	movedKey   fsm.KeyName = "f/moved"
	moveSource string      = "vault/transit/moved"
)

// moving is a cluster into which movedKey is being moved.
type moving struct{ folder }

func firstMoved(version fsm.Version) fsm.ImportKey {
	k := newKey(string(movedKey), 1)
	k.Material = ownMaterial("moved", version)
	return fsm.ImportKey{Key: k, ImportKey: "n1/" + uuid("import key"), Source: moveSource, Version: version}
}

// newMoving imports the given versions, and proves none.
func newMoving(t *testing.T, first fsm.Version, later ...fsm.Version) moving {
	m := moving{newFolder(t)}
	m.must(firstMoved(first))
	for _, n := range later {
		m.must(m.next(n))
	}
	return m
}

func (m moving) next(n fsm.Version) fsm.ImportVersion {
	next := fsm.RotateKey{Name: movedKey, ID: m.key(movedKey).ID, Version: n, Material: ownMaterial("moved", n)}
	return fsm.ImportVersion{Next: next, ImportKey: "n1/" + uuid("import key"), Source: moveSource}
}

func passes(n fsm.Version) fsm.RecordProof {
	return fsm.RecordProof{Name: movedKey, Version: n, Passed: true, Witness: "sample"}
}

// wantUsable checks the primary version, and that only the given versions allow any use, even with a reason for an exception.
func (m moving) wantUsable(primary fsm.Version, usable ...fsm.Version) {
	m.t.Helper()
	s := restored(m.t, snapshot(m.t, m.m.State())).State()
	k, want := s.KeyRecord(movedKey), map[fsm.Version]bool{}
	for _, n := range usable {
		want[n] = true
	}
	for _, v := range k.Versions {
		allowed := false
		for _, op := range []fsm.Action{fsm.OpEncrypt, fsm.OpDecrypt, fsm.OpVerify, fsm.OpRewrap, fsm.OpExport} {
			allowed = allowed || s.Permit(op, k, v, "a reason").Allowed
		}
		if allowed != want[v.Version] {
			m.t.Errorf("version %d, %s with the proof %q: usable is %t", v.Version, v.State, v.Proof, allowed)
		}
	}
	if k.Primary != primary {
		m.t.Errorf("version %d is primary, want %d", k.Primary, primary)
	}
}

func TestOnlyItsProofMakesAMovedVersionUsable(t *testing.T) {
	m := newMoving(t, 3, 4, 6, 7)
	m.wantUsable(3)
	m.turnsDown(fsm.ChangeKey{Name: movedKey, Action: fsm.ActionActivate}, fsm.CodeState, "run the move again")
	m.turnsDown(fsm.UpdateKey{Name: movedKey, Version: 4, ActivateAt: new(m.clock.Add(time.Hour))}, fsm.CodeState, "run the move again")
	m.must(passes(6))
	m.wantUsable(6, 6)
	m.must(passes(3))
	m.must(fsm.RecordProof{Name: movedKey, Version: 7})
	m.wantUsable(6, 3, 6)
	for n, why := range map[fsm.Version]string{3: "recorded as passed", 5: "recorded as trimmed", 7: "recorded as failed"} {
		m.turnsDown(passes(n), fsm.CodeState, why)
		if k := m.key(movedKey); m.m.State().PermitProof(fsm.OpEncrypt, &k, k.Versions[n-1]).Allowed {
			t.Errorf("version %d can be tried again", n)
		}
	}
	m.turnsDown(passes(8), fsm.CodeNotFound, "no version 8")
	m.turnsDown(fsm.CompleteMove{Name: movedKey}, fsm.CodeState, "version 4")

	m.must(fsm.ChangeKey{Name: movedKey, Action: fsm.ActionCompromise, Reason: "stolen"})
	m.wantUsable(6, 3, 6)
	m.turnsDown(passes(4), fsm.CodeState, "is compromised")
	if k := m.key(movedKey); len(k.Versions[6].Blob) == 0 {
		t.Error("a failed proof has destroyed the version")
	}
}

func TestAProofDoesNotEndASuspensionOrALockdown(t *testing.T) {
	m := newMoving(t, 1, 2)
	m.must(passes(1))
	tries := func() bool {
		k := m.key(movedKey)
		return m.m.State().PermitProof(fsm.OpEncrypt, &k, k.Versions[1]).Allowed
	}
	if !tries() {
		t.Fatal("an open version cannot be tried")
	}
	m.must(fsm.ChangeKey{Name: movedKey, Action: fsm.ActionSuspend, Reason: "doubt"})
	m.turnsDown(passes(2), fsm.CodeState, "is suspended")
	if tries() {
		t.Error("a suspended key can be tried")
	}
	m.must(fsm.ChangeKey{Name: movedKey, Action: fsm.ActionResume})
	m.must(fsm.StartLockdown{Selector: fsm.Selector{Class: fsm.ClassStandard}, Reason: "doubt"})
	if tries() {
		t.Error("a key can be tried in a lockdown")
	}
}

func TestAMovedKeyTakesVersionsOnlyFromItsSource(t *testing.T) {
	m := newMoving(t, 2)
	change := func(how func(*fsm.ImportVersion)) fsm.ImportVersion {
		c := m.next(3)
		how(&c)
		return c
	}
	m.turnsDown(m.next(1), fsm.CodeVersionConflict, "has version 1 already")
	m.turnsDown(m.next(fsm.MaxVersions+1), fsm.CodeLimit, "at most")
	m.turnsDown(change(func(c *fsm.ImportVersion) { c.Source = "" }), fsm.CodeInvalid, "gets its next versions from there")
	m.turnsDown(change(func(c *fsm.ImportVersion) { c.Source = "other" }), fsm.CodeExists, "not moved from that source")
	m.turnsDown(change(func(c *fsm.ImportVersion) { c.Next.Suspended = true }), fsm.CodeInvalid, "only its proof")
	m.turnsDown(m.next(3).Next, fsm.CodeInvalid, "key allow-rotation")

	byHand := firstMoved(1)
	byHand.Key, byHand.Source, byHand.Version = newKey("f/own", 1), "", 0
	m.must(byHand)
	m.turnsDown(change(func(c *fsm.ImportVersion) { c.Next.Name, c.Next.ID = "f/own", byHand.Key.ID }), fsm.CodeExists, "not moved")
	m.turnsDown(fsm.RecordProof{Name: "f/own", Version: 1}, fsm.CodeState, "needs no proof")
	m.turnsDown(fsm.CompleteMove{Name: "f/own"}, fsm.CodeState, "not moved")

	m.turnsDown(firstMoved(0), fsm.CodeInvalid, "both its source and its number")
	dated := firstMoved(1)
	dated.Key.DeactivateAt = m.clock.Add(time.Hour)
	m.turnsDown(dated, fsm.CodeInvalid, "without dates")
}

func TestNothingEndsAMovedKeyUntilItsTrialEnds(t *testing.T) {
	m := newMoving(t, 1, 2)
	m.must(passes(1))
	m.turnsDown(fsm.AllowRotation{Name: movedKey, SourceVersion: 2}, fsm.CodeState, "version 2")
	m.must(passes(2))
	m.must(fsm.CompleteMove{Name: movedKey})
	if _, events := m.apply(fsm.CompleteMove{Name: movedKey}); len(events) > 0 || !m.key(movedKey).Move.Complete {
		t.Errorf("a repetition logs %v, and leaves %+v", events, m.key(movedKey).Move)
	}

	ending := fsm.Class{Name: "ending", Lease: fsm.LeaseLeased, UsageLog: fsm.UsageBuffered, MinDestroyWait: 7 * aDay}
	ending.RotateEvery, ending.OriginatorPeriod = 365*aDay, 1000*aDay
	m.must(fsm.CreateClass{Class: ending})
	other := firstMoved(1)
	other.Key = newKey("f/other", 1)
	other.Key.Class = ending.Name
	m.turnsDown(other, fsm.CodeConflict, "originator period")
	if breaks := ending.Check(m.m.State(), fsm.Class{}, movedKey, m.clock, 1).Breaks; len(breaks) != 1 ||
		!strings.Contains(breaks[0].Why, "key allow-rotation") {
		t.Errorf("the class conflicts in %+v", breaks)
	}

	m.pass(time.Second)
	m.retire()
	m.live(400)
	m.wantUsable(2, 1, 2)

	m.turnsDown(fsm.AllowRotation{Name: movedKey}, fsm.CodeInvalid, "give either")
	m.turnsDown(fsm.AllowRotation{Name: movedKey, SourceVersion: 3}, fsm.CodeConflict, "2 here, and 3 in its source")
	m.must(fsm.AllowRotation{Name: movedKey, SourceVersion: 2})
	m.live(1)
	m.wantUsable(3, 1, 2, 3)
	m.turnsDown(m.next(4), fsm.CodeInvalid, "generated in the cluster")
	m.must(fsm.AllowRotation{Name: movedKey, SourceGone: true})
}

func TestEndingATrialNeedsTheApprovalOfARotation(t *testing.T) {
	m := newMoving(t, 1)
	m.must(passes(1))
	m.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "rotate", Quorum: 1}})
	m.approved(fsm.AllowRotation{Name: movedKey, SourceGone: true}, custodian("ada"))
	if k := m.key(movedKey); k.OnTrial() {
		t.Error("the key is still on trial")
	}
}

func TestAMoveNeedsItsFeatureLevel(t *testing.T) {
	s := cluster(t, true)
	s.raiseTo(fsm.MoveLevel - 1)
	for _, c := range []fsm.Command{firstMoved(1), passes(1), fsm.CompleteMove{Name: movedKey}, fsm.AllowRotation{Name: movedKey}} {
		s.turnsDown(c, fsm.CodeUnsupported, "feature level 7")
	}
}

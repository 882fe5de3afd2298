package fsm_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

// anyOrder is something that an administrator may order about the key k.
func anyOrder(r *rand.Rand, k fsm.Key, now fsm.Time) fsm.Command {
	version, later := fsm.Version(r.IntN(len(k.Versions)+1)*r.IntN(2)), now.Add(time.Duration(1+r.IntN(99))*time.Hour)
	actions := []fsm.Action{
		fsm.ActionActivate, fsm.ActionSuspend, fsm.ActionSuspend, fsm.ActionResume, fsm.ActionRevoke, fsm.ActionDestroy, fsm.ActionDestroy, fsm.ActionCancelDestroy,
	}
	switch n := r.IntN(len(actions) + 4); n - len(actions) {
	case 0:
		next := len(k.Versions) + 1
		return fsm.RotateKey{ID: k.ID, Name: "k", Version: fsm.Version(next), Material: ownMaterial(next), ActivateAt: later * fsm.Time(r.IntN(2))}
	case 1:
		return fsm.UpdateKey{Name: "k", Primary: version}
	case 2, 3:
		return fsm.UpdateKey{Name: "k", Version: version, DeactivateAt: &later}
	default:
		return fsm.ChangeKey{Name: "k", Version: version, Action: actions[n], Reason: "superseded"}
	}
}

// TestNothingRevokedComesBack: whatever is ordered, a version that was in use and was revoked never signs again. After a restore it does not either, when keys are
// released in bulk. And no version ends later there, or has a date that was ordered for another one.
func TestNothingRevokedComesBack(t *testing.T) {
	start := afterBackup(t)
	r := seed.Rand(t)
	for round := range 600 {
		fork := func(s *stage) *stage { c := *s; c.m = fsm.Continue(s.m.State()); return &c }
		l, revoked, dated := lost{stage: fork(start.stage)}, map[fsm.Version]bool{}, map[fsm.Version]bool{}
		for step := range 24 {
			if step == 8 {
				l.restored = fork(l.stage)
			}
			c := anyOrder(r, l.key("k"), l.clock)
			if result, _ := fork(l.stage).apply(c); result.Code != fsm.CodeOK {
				continue
			} else if l.restored == nil {
				l.must(c)
			} else {
				l.order(c)
			}
			for _, v := range l.key("k").Versions {
				if c, ok := c.(fsm.ChangeKey); ok && c.Action == fsm.ActionRevoke && (c.Version == 0 || c.Version == v.Version) && !v.ActivatedAt.IsZero() {
					revoked[v.Version] = true
				}
				dated[v.Version] = dated[v.Version] || plannedEnd(v) != 0
				if revoked[v.Version] && (v.State == fsm.StateActive || v.State == fsm.StateSuspended) {
					t.Fatalf("round %d: version %d was revoked, and is %s", round, v.Version, v.State)
				}
			}
		}
		for _, c := range []fsm.Command{
			fsm.ReleaseKeys{Class: fsm.ClassStandard}, fsm.ReleaseKeys{All: true},
			fsm.ChangeKey{Name: "k", Action: fsm.ActionCancelDestroy}, fsm.ChangeKey{Name: "k", Action: fsm.ActionResume}, fsm.ChangeKey{Name: "k", Action: fsm.ActionActivate},
		} {
			_, _ = l.restored.apply(c) // where it fits
		}
		k := l.restored.key("k")
		for i, v := range k.Versions {
			signs, end := l.restored.m.State().Permit(fsm.OpSign, &k, v, "").Allowed, plannedEnd(l.key("k").Versions[i])
			if signs && revoked[v.Version] {
				t.Errorf("round %d: version %d was revoked, and signs after the restore", round, v.Version)
			}
			if signs && end != 0 && (plannedEnd(v) == 0 || plannedEnd(v) > end) || plannedEnd(v) != 0 && !dated[v.Version] {
				t.Errorf("round %d: version %d was to end at %s, and after the restore at %s", round, v.Version, end, plannedEnd(v))
			}
		}
	}
}

func plannedEnd(v fsm.KeyVersion) fsm.Time {
	if v.Dates == nil {
		return 0
	}
	return v.Dates.DeactivateAt
}

// TestOnlyAResumptionGivesAUseBack: no other order about a version lets it decrypt again, and a restored cluster allows no use that the lost one refused.
func TestOnlyAResumptionGivesAUseBack(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	start := afterBackup(t)
	may := func(s *stage, op fsm.Action, version int) bool {
		k := s.key("k")
		return s.m.State().Permit(op, &k, k.Versions[version], "").Allowed
	}
	r := seed.Rand(t)
	for round := range 1000 {
		fork := func(s *stage) *stage { c := *s; c.m = fsm.Continue(s.m.State()); return &c }
		l := lost{stage: fork(start.stage)}
		for step := range 16 {
			if step == 6 {
				l.restored = fork(l.stage)
			}
			c, before := anyOrder(r, l.key("k"), l.clock), fork(l.stage)
			if result, _ := fork(l.stage).apply(c); result.Code != fsm.CodeOK {
				continue
			} else if l.restored == nil {
				l.must(c)
			} else {
				l.order(c)
			}
			for i, was := range before.key("k").Versions {
				stopped := was.State == fsm.StateSuspended || was.Before == fsm.StateSuspended || was.Suspension != nil
				if stopped && fsm.ActionOf(c) != fsm.ActionResume && may(l.stage, fsm.OpDecrypt, i) {
					t.Fatalf("round %d: %s ended the suspension of version %d", round, fsm.ActionOf(c), i+1)
				}
			}
		}
		for i := range l.restored.key("k").Versions {
			for d := range fsm.Deeds() {
				if d.Uses() && d.Has(fsm.NeedsMaster) && may(l.restored, d.Action, i) && !may(l.stage, d.Action, i) {
					t.Fatalf("round %d: %s with version %d was refused, and is allowed after the restore", round, d.Action, i+1)
				}
			}
		}
	}
}

// TestASuspendedKeyStaysOutOfUse: no order and no date lets it sign, but for a resumption, or a rotation that says so.
func TestASuspendedKeyStaysOutOfUse(t *testing.T) {
	start := afterBackup(t).stage
	r := seed.Rand(t)
	for round := range 500 {
		s := *start
		s.m = fsm.Continue(start.m.State())
		s.must(fsm.RotateKey{ID: s.key("k").ID, Name: "k", Version: 2, Material: ownMaterial(2), ActivateAt: s.clock.Add(time.Hour)})
		s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "theft"})
		for range 8 {
			c := anyOrder(r, s.key("k"), s.clock)
			if r.IntN(4) == 0 {
				c = fsm.UpdateKey{Name: "k", Version: 2, ActivateAt: new(s.clock.Add(time.Hour))}
			}
			if fsm.ActionOf(c) != fsm.ActionResume {
				s.apply(c)
			}
		}
		for _, v := range s.key("k").Versions {
			if v.State == fsm.StateActive || v.State == fsm.StatePreActive && v.Dates != nil && v.Dates.ActivateAt != 0 {
				t.Fatalf("round %d: version %d is %s, with the dates %+v", round, v.Version, v.State, v.Dates)
			}
		}
	}
}

package fsm_test

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// A stop takes uses of a key away, and one action is meant to give them back.
type stop struct {
	name  string
	by    fsm.Command // nil: the key waits for its activation
	until fsm.Action
	later bool // it is about the key, so later versions protect nothing either
}

var locked = fsm.Selector{Label: fsm.Label{Name: "team", Value: "shop"}}

var stops = []stop{
	{"suspension", fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "doubt"}, fsm.ActionResume, true},
	{"lockdown", fsm.StartLockdown{Selector: locked, Reason: "doubt"}, fsm.ActionOf(fsm.LiftLockdown{}), true},
	{"lockdown of a class", fsm.StartLockdown{Selector: fsm.Selector{Class: "a"}, Reason: "doubt"}, fsm.ActionOf(fsm.LiftLockdown{}), true},
	{"compromise", fsm.ChangeKey{Name: "k", Action: fsm.ActionCompromise, Reason: "stolen"}, fsm.ActionOf(fsm.RecordException{}), false},
	{"destruction", fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy}, fsm.ActionCancelDestroy, false},
	{"a date", nil, fsm.ActionActivate, true},
}

// TestNoWayRoundAStop plays every short history of a key, then a stop, then every short sequence of commands. None gives a use back unless it has asked both
// for the right to the action that ends the stop and for its approval. A new command about keys belongs in moves.
func TestNoWayRoundAStop(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	history, ways := 2, 2
	if os.Getenv("CONCLAVE_LONG") == "1" {
		history, ways = 3, 3
	}
	for _, stop := range stops {
		t.Run(stop.name, func(t *testing.T) {
			t.Parallel()
			pasts, stopped := []position{stop.start(t)}, 0
			if stop.by != nil {
				pasts = reach(pasts[0], history, func(fsm.Command, *fsm.State, fsm.Needs) bool { return true })
			}
			for _, p := range pasts {
				if stop.by != nil {
					var ok bool
					if p, _, ok = p.after(stop.by); !ok {
						continue
					}
				}
				stopped++
				left, k := stop.uses(p), p.state.KeyRecord("k")
				for _, q := range reach(p, ways, stop.unguarded) {
					for _, u := range stop.uses(q) {
						v, old := k.Version(u.version)
						stops := u.op == fsm.OpEncrypt && (old || stop.later) || !v.ActivatedAt.IsZero() // what was not active has protected nothing
						if stops && !slices.Contains(left, u) {
							t.Fatalf("version %d can %s without %s, after:%s", u.version, u.op.Verb(), stop.until, q)
						}
					}
				}
			}
			if stopped == 0 {
				t.Error("no history allows the stop")
			}
		})
	}
}

// start has a key "k" of class "a". The board, and nobody else, approves what ends the stop.
func (st stop) start(t *testing.T) position {
	s := cluster(t, true)
	olga := s.hire(fsm.RoleUser, "olga", "b1")
	s.must(fsm.ChangeGroup{Name: "board", Add: []fsm.Member{olga.member()}})
	class, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	for _, class.Name = range []string{"a", "b", "open"} {
		class.DecryptWhileSuspended = class.Name == "open"
		s.must(fsm.CreateClass{Class: class})
	}
	key := fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "aes-256-gcm", Class: "a", Labels: []fsm.Label{locked.Label}, Material: material(1)}
	if key.Material.Exportable = true; st.by == nil {
		key.ActivateAt = s.clock.Add(365 * 24 * time.Hour)
	}
	s.must(key)
	rule := fsm.RequireApproval{Rule: fsm.Approval{Operation: st.until.Deed().Approval, Quorum: 1, Groups: []string{"board"}}}
	if s.m.State().Approvals().Rule(rule.Rule.Operation).Quorum > 0 {
		s.approved(rule, custodian("bo"))
	} else {
		s.must(rule)
	}
	return position{state: s.m.State(), clock: s.clock}
}

// unguarded reports whether a command lacks the right or the approval that ends the stop.
func (st stop) unguarded(c fsm.Command, s *fsm.State, needs fsm.Needs) bool {
	right := fsm.ActionOf(c) == st.until || slices.Contains(s.Concerned(c).Also, st.until)
	return !right || !slices.ContainsFunc(needs.Rules, func(a fsm.Approval) bool { return slices.Contains(a.Groups, "board") })
}

type versionUse struct {
	version fsm.Version
	op      fsm.Action
}

// uses are those that somebody has who cannot end the stop.
func (st stop) uses(p position) (all []versionUse) {
	k := p.state.KeyRecord("k")
	for _, v := range k.Versions {
		for _, op := range []fsm.Action{fsm.OpEncrypt, fsm.OpDecrypt, fsm.OpExport} {
			permit := p.state.Permit(op, k, v, "a reason")
			if permit.Exception {
				c := fsm.RecordException{Name: k.Name, ID: k.ID, Version: v.Version, Operation: op, Reason: "a reason", Node: "n1"}
				_, needs, ok := p.after(c)
				permit.Allowed = ok && st.unguarded(c, p.state, needs)
			}
			if permit.Allowed {
				all = append(all, versionUse{v.Version, op})
			}
		}
	}
	return all
}

// position is a state, and how it came about.
type position struct {
	state *fsm.State
	clock fsm.Time
	path  []fsm.Command
}

func (p position) String() (lines string) {
	for _, c := range p.path {
		lines += fmt.Sprintf("\n%s %v", fsm.ActionOf(c), c)
	}
	return lines
}

// after tries a command with every approval. A nil one lets two hours pass.
func (p position) after(c fsm.Command) (position, fsm.Needs, bool) {
	if c == nil {
		p.clock = p.clock.Add(2 * time.Hour)
		for {
			due := slices.DeleteFunc(p.state.Schedule().Due(p.clock, 100, nil), func(d fsm.Due) bool { return d.Subject != "k" })
			if len(due) == 0 {
				return p, fsm.Needs{}, true
			}
			var ok bool
			if p, _, ok = p.after(fsm.ExecuteDue{Due: due[0], Material: ownMaterial(due[0])}); !ok {
				return p, fsm.Needs{}, false
			}
		}
	}
	r, next, needs := p.state.Try(fsm.Entry{Command: c, Actor: alice, RequestID: requestID(p.clock, 1<<20+len(p.path))}.Stamped(p.clock))
	if r.Code != fsm.CodeOK {
		return p, needs, false
	}
	return position{next, p.clock, append(slices.Clip(p.path), c)}, needs, true
}

// reach lists the positions that at most so many moves lead to, those with short ways first.
func reach(from position, moves int, may func(fsm.Command, *fsm.State, fsm.Needs) bool) []position {
	all, seen := []position{from}, map[string]bool{}
	for begin := 0; moves > 0; moves-- {
		last := all[begin:]
		begin = len(all)
		for _, p := range last {
			for _, c := range p.moves() {
				q, needs, ok := p.after(c)
				if !ok || c != nil && !may(c, p.state, needs) {
					continue
				}
				if shape := q.shape(); !seen[shape] {
					seen[shape], all = true, append(all, q)
				}
			}
		}
	}
	return all
}

// shape is equal for positions that differ only in when things happened.
func (p position) shape() string {
	k := p.state.KeyRecord("k")
	class, _ := p.state.Classes().Get(k.Class)
	shape := fmt.Sprint(k.Primary, k.Class, class.DecryptWhileSuspended, k.Labels, len(p.state.Cluster().Lockdowns))
	for _, v := range k.Versions {
		shape += fmt.Sprint(v.State, v.Before, v.ActivatedAt.IsZero(), v.Suspension, v.Dates)
	}
	return shape
}

// moves are the commands that can change what the key does.
func (p position) moves() []fsm.Command {
	k, soon := p.state.KeyRecord("k"), p.clock.Add(time.Hour)
	class, _ := p.state.Classes().Get(k.Class)
	class.DecryptWhileSuspended = true
	all := []fsm.Command{
		nil, fsm.UpdateKey{Name: k.Name, RemoveLabels: []string{locked.Label.Name}}, fsm.UpdateKey{Name: k.Name, RotateEvery: new(fsm.MinPeriod)},
		fsm.SetKeyClass{Name: k.Name, Class: "b"}, fsm.SetKeyClass{Name: k.Name, Class: "open"}, fsm.UpdateClass{Class: class},
		fsm.LiftLockdown{Selector: locked}, fsm.LiftLockdown{Selector: fsm.Selector{Class: "a"}},
	}
	next := fsm.Version(len(k.Versions) + 1)
	for _, at := range []fsm.Time{0, soon} {
		for _, suspended := range []bool{false, true} {
			all = append(all, fsm.RotateKey{Name: k.Name, ID: k.ID, Version: next, Material: ownMaterial(next), ActivateAt: at, Suspended: suspended})
		}
	}
	for v := range next { // 0 is the whole key
		for _, a := range []fsm.Action{
			fsm.ActionActivate, fsm.ActionSuspend, fsm.ActionResume, fsm.ActionDeactivate, fsm.ActionCompromise, fsm.ActionDestroy, fsm.ActionCancelDestroy,
		} {
			all = append(all, fsm.ChangeKey{Name: k.Name, Version: v, Action: a, Reason: "so I say"})
		}
		all = append(all, fsm.UpdateKey{Name: k.Name, Primary: v}, fsm.UpdateKey{Name: k.Name, Version: v, ActivateAt: &soon}, fsm.UpdateKey{Name: k.Name, Version: v, DeactivateAt: &soon})
	}
	return all
}

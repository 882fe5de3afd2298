package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/transport/kind"
)

// keyPlan has the changes that make a cluster's keys what a file says.
type keyPlan struct {
	Steps     []*step
	Unchanged int
	Missing   map[string]error // by name: keys that someone must create or import

	whole  *Plan
	failed error // in Finish
}

func newKeyPlan(ctx context.Context, a *Plan, want []Spec) (*keyPlan, error) {
	steps, err := a.compareKeys(ctx, want)
	p := &keyPlan{Steps: []*step{}, Unchanged: len(want) - len(steps), Missing: map[string]error{}, whole: a}
	for _, s := range steps {
		if s.missing != nil {
			p.Missing[s.Name] = s.missing
		} else {
			p.Steps = append(p.Steps, s)
		}
	}
	return p, err
}

// Describe returns the plan for people, and whether it changes the rights of a key that exists.
func (p *keyPlan) Describe() (diff, summary string, rights bool) {
	var b strings.Builder
	created, others := 0, 0
	for _, s := range p.Steps {
		mark := "~"
		if s.have == nil {
			mark, created = "+", created+1
		}
		if slices.ContainsFunc(s.Changes, func(d Difference) bool { return d.Rights }) {
			others++
		}
		fmt.Fprintf(&b, "%s %s\n", mark, s.Name)
		for _, d := range s.Changes {
			b.WriteString(d.String())
		}
		b.WriteString(s.LastUse.line())
	}
	const format = "Keys: %d to create, %d to update (%d with other rights), %d unchanged."
	return b.String(), fmt.Sprintf(format, created, len(p.Steps)-created, others, p.Unchanged), others > 0
}

// Classes lists those that keys are created in or moved to.
func (p *keyPlan) Classes() []string {
	all := map[string]bool{}
	for _, s := range p.Steps {
		if s.have == nil || differs(s.have.Class, s.want.Class) {
			all[*s.want.Class] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// RestrictingClasses lists those that Restrict moves keys to. Any other class is created after the file's new approval rules,
// which may apply to it.
func (p *keyPlan) RestrictingClasses() []string {
	all := map[string]bool{}
	for _, s := range p.Steps {
		if s.first != nil && s.first.Class != nil {
			all[*s.first.Class] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// Restrict makes the changes that only take rights away, and leaves those that are not safe yet to Finish. A second call repeats those
// that failed.
func (p *keyPlan) Restrict(ctx context.Context) error {
	steps := slices.DeleteFunc(slices.Clone(p.Steps), func(s *step) bool { return s.first == nil })
	return p.each(ctx, steps, func(s *step) error {
		complete, err := p.advance(ctx, s, *s.first)
		if err != nil {
			return s.Record(keybatch.Open, "", err)
		}
		switch s.first = nil; {
		case !complete:
			return s.Record(keybatch.Open, p.whyDeferred(s), nil)
		case len(s.towards(s.want).Changes) == 0:
			return s.Record(keybatch.Done, "", nil)
		}
		return s.Record(keybatch.Open, "its restrictions are in force", nil)
	})
}

// advance writes the part of a description that is safe now, and reports whether that was all of it.
func (p *keyPlan) advance(ctx context.Context, s *step, want Spec) (complete bool, err error) {
	a := p.whole.access
	a.keyLock.Lock()
	want, edits, complete := s.safePart(a, want)
	a.keyLock.Unlock()
	part := s.towards(want)
	if len(part.Changes) == 0 {
		return complete, nil
	}
	if err = p.whole.writeKey(ctx, part); err == nil {
		s.have, s.still = new(SpecOf(part.written)), append(s.still, part.still...)
	}
	a.keyLock.Lock()
	defer a.keyLock.Unlock()
	a.settle(edits, err)
	return complete, err
}

// safePart tries the edits of a description in the order in which writeKey makes them.
func (s *step) safePart(a *access, want Spec) (_ Spec, edits []*edit, complete bool) {
	complete = true
	waits := func(user string) bool {
		e := a.edits[fact{ofKey, s.Name, user}]
		if e == nil || a.try(e) {
			edits = append(edits, cmp.Or(e, &edit{}))
			return false
		}
		complete = false
		return true
	}
	if s.have != nil && differs(s.have.Class, want.Class) && waits("") { // the other settings may need the new class
		want = Spec{Name: want.Name, Algorithm: want.Algorithm, Users: want.Users, Exportable: want.Exportable}
	}
	gained, lost := s.userChanges(want)
	for _, user := range gained {
		if waits(user) {
			want.Users = lookup.Except(lookup.ShortNames(want.Users), []string{user})
		}
	}
	for _, user := range lost {
		if waits(user) {
			want.Users = append(slices.Clip(want.Users), user)
		}
	}
	return want, edits, complete
}

func (s *step) userChanges(want Spec) (gained, lost []string) {
	if want.Users == nil {
		return nil, nil
	}
	had, wanted := cmp.Or(s.have, &Spec{}).Users, lookup.ShortNames(want.Users)
	return lookup.Except(wanted, had), lookup.Except(had, wanted)
}

func (p *keyPlan) whyDeferred(s *step) string {
	p.whole.access.keyLock.Lock()
	defer p.whole.access.keyLock.Unlock()
	return p.whole.whyDeferred(s.removals)
}

// each counts a key that waits for approval as open. It says that approval is needed only if nothing else is wrong.
func (p *keyPlan) each(ctx context.Context, steps []*step, do func(*step) error) error {
	err := p.whole.Each(ctx, len(steps), func(i int) error {
		s := steps[i]
		if s.err = do(s); kind.Of(s.err) == kind.NeedsApproval {
			s.Result = keybatch.Open
		}
		return s.err
	})
	return p.worst(err)
}

func (p *keyPlan) worst(err error) error {
	i := slices.IndexFunc(p.Steps, func(s *step) bool { return s.Result == keybatch.Failed })
	if i >= 0 && kind.Of(err) == kind.NeedsApproval {
		return p.Steps[i].err
	}
	return err
}

// Awaits reports whether a key waits for approval.
func (p *keyPlan) Awaits() bool {
	return slices.ContainsFunc(p.Steps, func(s *step) bool { return kind.Of(s.err) == kind.NeedsApproval })
}

// HoldBack says why the keys that have no error of their own were not finished.
func (p *keyPlan) HoldBack(why string) {
	for _, s := range p.Steps {
		if !s.Finished() && s.err == nil {
			s.Detail = strings.TrimPrefix(s.Detail+"; "+why, "; ")
		}
	}
}

// towards is the step from what the key is to another description.
func (s *step) towards(want Spec) *step {
	part := &step{keyResult: s.keyResult, want: want, have: s.have, unchecked: s.unchecked}
	part.compare(*cmp.Or(s.have, new(SpecOf(nil))))
	return part
}

// Finish makes the other changes, except to keys whose restrictions are not in force. After a deferral, a second call goes on with the
// keys that have not failed.
func (p *keyPlan) Finish(ctx context.Context) error {
	settled := func(s *step) bool { return s.first != nil || s.Finished() || s.err != nil }
	err := p.each(ctx, slices.DeleteFunc(slices.Clone(p.Steps), settled), func(s *step) error {
		complete, err := p.advance(ctx, s, s.want)
		if err == nil && !complete {
			return s.Record(keybatch.Open, p.whyDeferred(s), nil)
		}
		return s.Record(keybatch.Done, "", err)
	})
	if keybatch.StopsAll(err) || ctx.Err() != nil {
		return cmp.Or(err, keybatch.Interrupted(ctx))
	}
	if p.failed = p.worst(cmp.Or(p.failed, err)); !every(p.Steps, settled) {
		return deferral{p.failed}
	}
	return p.failed
}

// SumUp says what became of the keys, and counts them together with other results. If err is not nil, it returns an error of the same kind.
func (p *keyPlan) SumUp(others []string, err error, again string) error {
	for _, s := range p.Steps {
		if !s.Finished() && s.Detail != "" && !keybatch.StopsAll(s.err) {
			p.whole.Say("key %s: %s", s.Name, s.Detail)
		}
	}
	var results []keyResult
	for _, s := range p.Steps {
		results = append(results, s.keyResult)
		p.whole.Host.WarnStillAdmitted(s.Name, s.still)
	}
	for _, result := range others {
		results = append(results, keyResult{Result: result})
	}
	return p.whole.SumUp(results, err, again)
}

package reconcile

import (
	"context"
	"maps"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// deferral is the result of a write that has left some of its edits for later, because they are not safe yet.
type deferral struct {
	failed error // of the edits that it did send
}

func (deferral) Error() string { return waitsForOthers }

const waitsForOthers = "waits for other changes, so that access is neither interrupted nor widened in between"

// errNoOrder is for changes that wait for each other.
func errNoOrder(what string) error {
	return conflict(what + ": every order of the remaining changes would interrupt or widen someone's access; " +
		"change the rules in one commit, and the members and keys in another")
}

// guard gives a change a write that sends only the items that are safe at that time. Each item stands for the edit of one fact.
func guard[T any](p *Plan, c *change, items []T, factOf func(T) fact, send func(context.Context, []T) error) *change {
	for _, item := range items {
		c.edits = append(c.edits, p.access.edits[factOf(item)])
	}
	c.write = func(ctx context.Context) (err error) {
		var ready []T
		var sent []*edit
		for i, e := range c.edits {
			if e.progress != made && p.access.try(e) {
				ready, sent = append(ready, items[i]), append(sent, e)
			}
		}
		if len(ready) > 0 {
			err = send(ctx, ready)
			p.access.settle(sent, err)
		}
		if err == nil && len(unmade(c.edits)) > 0 {
			return deferral{}
		}
		return err
	}
	return c
}

func unmade(edits []*edit) []*edit {
	return slices.DeleteFunc(slices.Clone(edits), func(e *edit) bool { return e.progress == made })
}

// whyDeferred names the excess of removals that wait.
func (p *Plan) whyDeferred(removals []*edit) string {
	if removals = unmade(removals); len(removals) == 0 {
		return waitsForOthers
	}
	return "kept until its replacement is in force; its excess over the file: " + p.access.excess(removals...)
}

// planBridges shows every temporary grant that bridge may add.
func (p *Plan) planBridges() {
	if !p.Prune || p.want.grants == nil || len(p.leavers) == 0 {
		return
	}
	stuck := p.access.mayGetStuck()
	for _, c := range p.changes {
		for _, e := range c.edits {
			if e.member == nil || !e.removes || !stuck[e] {
				continue
			}
			for _, r := range e.group.rights {
				prunable := p.want.folders.Governs(string(r.rule.Scope)) // by the next run, if this one is interrupted
				if prunable && !r.rule.Deny && r.move.edit == nil && r.holds(before, false) {
					e.copies = append(e.copies, r)
					text := ruleText(grantOf(e.copyOf(r))) + " (only if the changes wait for each other)"
					c.Changes = append(c.Changes, Difference{Field: "temporary grant", Change: text, Rights: true})
				}
			}
		}
	}
}

func (e *edit) copyOf(r *right) fsm.Rule {
	rule := r.rule.Rule
	rule.Who = e.member.who
	return rule
}

// mayGetStuck returns the edits that may end up waiting for each other. It puts all edits in doubt, so that an edit that is safe
// nevertheless is safe in any order. Call it before the first write.
func (a *access) mayGetStuck() map[*edit]bool {
	stuck := map[*edit]bool{}
	for _, e := range a.edits {
		stuck[e], e.progress = true, maybeMade
	}
	for had := 0; had != len(stuck); {
		had = len(stuck)
		maps.DeleteFunc(stuck, func(e *edit, _ bool) bool { return a.try(e) })
	}
	for _, e := range a.edits {
		e.progress = notMade
	}
	return stuck
}

// bridge unties changes that wait for each other, as when two groups exchange both members and grants. A member who cannot leave a
// group gets copies of its grants, which changes nobody's access. The copies are then pruned like any grant that the file lacks, by
// this run or by the next one. bridge reports whether it has added changes.
func (p *Plan) bridge() bool {
	for _, c := range p.changes {
		for _, e := range unmade(c.edits) {
			if len(e.copies) > 0 && p.bridgeFor(e) {
				return true
			}
		}
	}
	return false
}

func (p *Plan) bridgeFor(leave *edit) bool {
	a, own := p.access, names{}
	for _, r := range leave.member.seats[0].subject.rights {
		if !r.exact && (r.holds(now, true) || r.holds(after, true)) {
			own[r.rule.ID()] = true
		}
	}
	var copies []*vaultpb.Grant
	var edits []*edit
	for _, r := range leave.copies {
		if rule := leave.copyOf(r); r.edit.holds(now, false) && own.add(rule.ID()) == nil {
			e := &edit{removes: true}
			a.addRule(&fsm.Grant{Rule: rule}, e)
			copies, edits = append(copies, grantOf(rule)), append(edits, e)
		}
	}
	helps := len(copies) > 0 && a.safe(leave)
	set := func(to progress) {
		for _, e := range edits {
			e.progress = to
		}
	}
	if set(made); !helps { // a copy that does not exist is like one that has been removed
		return false
	}
	add := p.add(ofGrant, "to "+string(leave.member.who), create, neutral, func(ctx context.Context) error {
		err := p.changeGrants(copies)(ctx)
		set(notMade)
		a.settle(edits, err)
		return err
	})
	for i, g := range copies {
		p.Say("note: adding the temporary grant %s, which keeps that access while the groups change", ruleText(g))
		add.note("temporary rule", ruleText(g))
		a.edits[ruleFact(g)] = edits[i]
		p.guardRemoval(p.add(ofGrant, g.GetId(), remove, restricts, nil), g).note("temporary rule", "remove "+ruleText(g)).after = add
	}
	return true
}

func grantOf(r fsm.Rule) *vaultpb.Grant {
	g := &vaultpb.Grant{
		Id: r.ID(), Who: string(r.Who), Actions: r.Actions, Path: string(r.Scope), Factor: r.Factor, From: r.From, Hours: r.Hours,
	}
	for _, pair := range r.Context {
		g.Context = append(g.Context, &vaultpb.Label{Name: pair.Name, Value: pair.Value})
	}
	return g
}

// removals returns the edits of a change that takes access away.
func (c *change) removals() []*edit {
	if c.LastUse == nil {
		return nil
	}
	return c.edits
}

package reconcile

import "github.com/conclave-vault/conclave/fsm"

// extension describes a change that may make existing grants allow more: a template of a CA, or the settings of a provider or an
// external CA. A grant that the file takes away must be gone first, or it would allow what neither file does.
type extension struct {
	ca, authority string // one of them
	mayRestrict   bool
}

// orderExtensions makes each extension wait for the removals that it concerns. One that may also restrict must precede new grants
// instead, so no order is known to be safe if there are both. The plan then says so.
func (p *Plan) orderExtensions() {
	byExtension := grouped(p.changes, func(c *change) extension { return c.extends })
	delete(byExtension, extension{})
	for x, changes := range byExtension {
		losses, gains := p.editsWithin(x)
		goesFirst := x.mayRestrict && gains
		if len(losses) == 0 || goesFirst && every(losses, p.access.safe) {
			continue // the stages have the right order
		}
		excess := p.access.excess(losses...)
		for _, c := range changes {
			line := Difference{Field: "order", Change: "waits for the removal of " + excess}
			if goesFirst {
				line.Field, line.Change = "warning", "it takes effect before the removal of "+excess+"; to avoid that, split the commit"
			} else {
				c.follows = losses
			}
			c.Changes = append(c.Changes, line)
		}
	}
}

// editsWithin returns the removals of access that an extension applies to, and whether anyone gains such access.
func (p *Plan) editsWithin(x extension) (losses []*edit, gains bool) {
	a, within, actions := p.access, &region{path: fsm.Everything}, allActions
	if x.ca != "" {
		within, actions = a.keyRegion(x.ca, p.keyFacts[x.ca].class), only(fsm.OpIssue)
	}
	for _, e := range a.edits {
		loses := false
		for who, r := range e.affects {
			calls, named := within.intersect(&r.region), a.namedActions(r, who.role).and(actions)
			switch {
			case e.dropped || calls == nil || x.authority != "" && who.who.Authority() != x.authority:
			case !e.takes(r):
				gains = gains || !a.search(who, calls, named, gain).empty()
			case !r.rule.Deny:
				loses = loses || !a.search(who, calls, named, loss).empty()
			}
		}
		if loses {
			losses = append(losses, e)
		}
	}
	return losses, gains
}

package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// leavers are the members of one group that the file lacks.
type leavers struct {
	group   string
	members []string

	denied, gives, approves bool // what the group stands for now
	lifted                  bool // --lift names the group
	empties                 bool
	partial                 bool // see standing
}

func (p *Plan) findLeavers(s standing, have groupSpec, want *groupSpec) {
	name, stay := have.Name, grouped(want.Members, memberName)
	l := leavers{group: name, denied: s.denied[name], gives: s.gives[name], approves: s.approves[name], empties: len(stay) == 0}
	if l.members = slices.DeleteFunc(slices.Clone(have.Members), func(who string) bool { return stay[who] != nil }); len(l.members) == 0 {
		return
	}
	if l.lifted = l.denied && p.lifts("@"+name); l.lifted || p.Prune {
		for _, who := range l.members {
			p.access.planRemoval(memberOf(name)(who))
		}
	}
	l.partial = s.partial
	p.leavers = append(p.leavers, l)
}

func (p *Plan) removeMembers(l leavers) {
	switch {
	case l.lifted:
		p.leave(l, l.members, effectOf(l.gives, true), ", to whom the group's denies then no longer apply")
	case l.denied && p.Prune:
		p.leaveDeniedGroup(l)
	case l.denied && !l.gives:
		p.keepDenied(l, l.members)
	case p.Prune:
		p.leave(l, l.members, restricts, "")
	default:
		p.keptAccess(ofGroup, l.group, "members", strings.Join(l.members, ", "))
	}
}

func (p *Plan) leave(l leavers, members []string, e effect, remark string) {
	action, unknown := update, ""
	if l.empties && len(members) == len(l.members) {
		action = remove
	}
	if l.approves {
		unknown = "the group approves requests, which is not a use of a key"
	} else if l.partial {
		unknown = "you may not read all keys and grants"
	}
	c := p.add(ofGroup, l.group, action, e, nil).note("members", "remove "+strings.Join(members, ", ")+remark).removesAccess(unknown)
	c.need(subject(ofGroup, l.group), subject(ofApprovers, l.group)) // the cluster refuses to leave a rule with too few approvers
	// Leaving may need approval, and a later change of the rules would outdate the request.
	if l.denied {
		c.need(subject(ofRules, "@"+l.group))
	}
	guard(p, c, members, memberOf(l.group), func(ctx context.Context, ready []string) error {
		return p.changeGroup(&vaultpb.ChangeGroupRequest{Name: l.group, Remove: ready})(ctx)
	})
}

func (p *Plan) keepDenied(l leavers, members []string) *change {
	return p.kept(ofGroup, l.group, "members", strings.Join(members, ", ")+" (a deny names this group)", "--lift @"+l.group)
}

// leaveDeniedGroup removes the members who gain nothing by escaping the group's denies. A group that only denies may be the response
// to an incident, and keeps all members. A member who stays in a group that gives something keeps what the file takes away.
func (p *Plan) leaveDeniedGroup(l leavers) {
	willGive := l.approves || slices.ContainsFunc(p.access.subjectNamed("@"+l.group).rights, func(r *right) bool {
		return !r.rule.Deny && r.holds(after, true)
	})
	// A group that loses all its grants gives its members nothing, so their leaving is not worth a request.
	worthLeaving := willGive || l.gives && !p.grantMayNeedApproval()
	var leave, stay, reasons []string
	for _, who := range l.members {
		e := p.access.edits[memberOf(l.group)(who)]
		if why := p.escapes(e); why == "" && worthLeaving {
			leave = append(leave, who)
		} else {
			stay, reasons, e.dropped = append(stay, who), append(reasons, why), !willGive
		}
	}
	if len(leave) > 0 {
		p.leave(l, leave, restricts, ", who can do nothing else that the group's denies forbid")
	}
	if len(stay) == 0 {
		return
	}
	if c := p.keepDenied(l, stay); willGive {
		why := "the group's access stays with " + someOf(stay) + ", because " + someOf(slices.Compact(reasons))
		try := "remove the other access, deny it in the member's own name, or pass " + suggest.Args("--lift %s", "@"+l.group).String()
		c.note("fails", why).refusal = kind.New(kind.Conflict, c.String()+": "+why, map[string]string{kind.MetaTry: try})
	}
}

// escapes says why a member may gain access by leaving a group, or returns "".
func (p *Plan) escapes(leave *edit) string {
	if !p.has.seesAll(fsm.Everything) {
		return "you may not read all keys and grants, and so cannot tell what leaving its denies would allow"
	}
	a, who := p.access, leave.member
	for _, deny := range leave.group.denies {
		if !deny.edit.holds(before, true) {
			continue
		}
		gained := a.search(who, &deny.region, a.actionsOf(deny, who.role), gain)
		if !gained.empty() && !slices.Contains(p.Lift, deny.rule.ID()) {
			return fmt.Sprintf("leaving deny %s may allow %s %s", deny.rule.ID(), fsm.Quoted(who.who), gained)
		}
	}
	return ""
}

// Refusal returns an error if the plan keeps access that the file and the flags take away.
func (p *Plan) Refusal() (err error) {
	for _, c := range p.changes {
		err = cmp.Or(err, c.refusal)
	}
	return err
}

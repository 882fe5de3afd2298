package reconcile

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// addition is a rule that the cluster lacks.
type addition struct {
	grant    *vaultpb.Grant
	needs    []string
	narrows  string         // the id of a removed grant that allows all that this one does
	replaces *vaultpb.Grant // a removed grant that the same command takes along, if that is safe
}

func (a addition) fact() fact { return ruleFact(a.grant) }

func (a addition) size() int {
	if a.replaces == nil {
		return proto.Size(a.grant)
	}
	return proto.Size(a.grant) + len(ruleText(a.replaces))
}

func (p *Plan) sendAdditions(ctx context.Context, all []addition) error {
	var add []*vaultpb.Grant
	var ids []string
	var removed []*edit
	for _, a := range all {
		add = append(add, a.grant)
		if e := p.access.edits[ruleFact(a.replaces)]; e != nil && e.progress == notMade && p.access.try(e) {
			ids, removed = append(ids, a.replaces.GetId()), append(removed, e)
		}
	}
	err := p.changeGrants(add, ids...)(ctx)
	p.access.settle(removed, err)
	return err
}

// covers reports whether a rule applies to every call that another rule of the same subject applies to.
func (a *access) covers(wide, narrow *right) bool {
	return wide.contains(&narrow.region) && a.actionsOf(narrow, fsm.RoleUser).minus(a.actionsOf(wide, fsm.RoleUser)).empty()
}

// findReplaced pairs new grants with the removed ones of which they are edits.
func (p *Plan) findReplaced(additions []addition, extra []*vaultpb.Grant) {
	a, removed, taken := p.access, map[*edit]*vaultpb.Grant{}, names{}
	for _, g := range extra {
		if e := a.edits[ruleFact(g)]; e != nil && !g.GetDeny() {
			removed[e] = g
		}
	}
	for i := range additions {
		one := &additions[i]
		fresh := a.edits[one.fact()].rights[0]
		for old := range fresh.neighbours() {
			if old.rule.Who != fresh.rule.Who || removed[old.edit] == nil {
				continue
			}
			g := removed[old.edit]
			if one.narrows == "" && a.covers(old, fresh) {
				one.narrows = g.GetId()
			}
			shared := a.namedActions(old, fsm.RoleUser).and(a.namedActions(fresh, fsm.RoleUser))
			if one.replaces == nil && !taken[g.GetId()] && !shared.empty() && old.intersect(&fresh.region) != nil {
				one.replaces, taken[g.GetId()] = g, true
			}
		}
	}
}

// tightenedDenies finds the denies that a newer one in the file makes redundant, so that removing them lifts nothing. The newer deny
// must be an administrator's, because any other gives way to some callers. Where the removal would need approval, the old deny is kept
// like any other, so that a restriction never ends in a request.
func (p *Plan) tightenedDenies(diff ruleDiff) (map[string]string, error) {
	if !p.Prune || !slices.ContainsFunc(diff.extra, (*vaultpb.Grant).GetDeny) {
		return nil, nil
	}
	caller, err := p.has.caller()
	if err != nil || p.grantMayNeedApproval() || caller.applier().Role() != fsm.RoleAdministrator {
		return nil, err
	}
	a, inFile, tightened := newAccess(), map[*right]*vaultpb.Grant{}, map[string]string{}
	for _, g := range slices.Concat(diff.fresh, diff.common) {
		if g.GetDeny() && cmp.Or(fsm.Actor(g.GetMadeBy()), caller.applier()).Role() == fsm.RoleAdministrator {
			r := a.rightOf(&fsm.Grant{Rule: ruleOf(g)}, nil)
			a.register(&r)
			inFile[&r] = g
		}
	}
	for _, g := range diff.extra {
		if !g.GetDeny() {
			continue
		}
		old := a.rightOf(&fsm.Grant{Rule: ruleOf(g)}, nil)
		for r := range old.neighbours() {
			if at := inFile[r].GetMadeAt(); (at == nil || at.AsTime().After(g.GetMadeAt().AsTime())) && a.covers(r, &old) {
				tightened[g.GetId()] = inFile[r].GetId()
			}
		}
	}
	return tightened, nil
}

package reconcile

import (
	"context"
	"maps"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// knownGroups returns the groups whose members the caller can find out. It marks the other groups that the rules name
// as opaque, and so must precede the first rule of the model.
//
// A team's lead may not list groups, but WhoCan names the members of each group that has a grant in the lead's folder.
func (p *Plan) knownGroups(ctx context.Context, rules, fresh []*vaultpb.Grant) ([]groupSpec, error) {
	groups, err := p.has.groups()
	if kind.Of(err) != kind.Denied {
		return groups, p.has.tolerate(err, "the groups")
	}
	existing := grouped(rules, (*vaultpb.Grant).GetWho)
	subjects := grouped(slices.Concat(rules, fresh), (*vaultpb.Grant).GetWho)
	for _, name := range slices.Sorted(maps.Keys(subjects)) {
		if who := fsm.ShortName(name); !who.IsGroup() || who.Authority() != "" {
			continue
		}
		group := string(fsm.ShortName(name))
		if members := p.membersThrough(ctx, existing[group]); len(members) > 0 {
			groups = append(groups, groupSpec{Name: group[1:], Members: members})
			continue
		}
		p.access.opaque[group] = true
		p.has.noteUnknown("the members of " + group + ", so anyone counts as a possible member")
	}
	return groups, nil
}

// membersThrough asks who holds one of a group's grants. An empty result does not prove that the group is empty: the
// call may have failed.
func (p *Plan) membersThrough(ctx context.Context, rules []*vaultpb.Grant) (members []string) {
	for _, g := range rules {
		rule := ruleOf(g)
		i := slices.IndexFunc(grantable, func(d *fsm.Deed) bool { return d.Scoped() && rule.Names(d) })
		if rule.Deny || i < 0 || !p.has.seesRules(rule.Scope) {
			continue
		}
		query := &vaultpb.WhoCanRequest{Action: string(grantable[i].Action), Path: wholePath(rule.Scope)}
		reply, err := p.client.WhoCan(ctx, query)
		if err != nil {
			return nil
		}
		for _, holder := range reply.GetItems() {
			if holder.GetGroup() == g.GetWho() {
				members = append(members, holder.GetWho())
			}
		}
		return sortedSet(members)
	}
	return nil
}

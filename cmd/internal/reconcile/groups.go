package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// unknownNames needs no assumption, because the cluster refuses a change that names nobody.
const unknownNames = "whether the identities, groups and providers that the file adds exist"

// needsOf returns the groups and authorities that a change depends on. It refuses names that neither the cluster nor the file has.
func (p *Plan) needsOf(groups []string, people ...string) (needs []string, _ error) {
	groups = slices.Clone(groups)
	for _, text := range people {
		who := fsm.ShortName(text)
		if name := who.Authority(); name != "" {
			all, err := p.has.authorities()
			if err == nil && cmp.Or(named(all, name), named(p.want.providers, name), named(p.want.external, name)) == nil {
				return nil, badArgument(fmt.Sprintf("%s: neither the cluster nor the file has a provider or external CA %s", who, name), "")
			} else if err := p.has.tolerate(err, unknownNames); err != nil {
				return nil, err
			}
			needs = append(needs, subject(ofAuthority, name))
		} else if who.IsGroup() {
			groups = append(groups, string(who[1:]))
		} else if err := p.checkName(who); err != nil {
			return nil, err
		}
	}
	for _, name := range groups {
		all, err := p.has.groups()
		if err == nil && name != fsm.CustodiansGroup && cmp.Or(groupNamed(all, name), groupNamed(p.want.groups, name)) == nil {
			return nil, badArgument("neither the cluster nor the file has a group "+name, "")
		} else if err := p.has.tolerate(err, unknownNames); err != nil {
			return nil, err
		}
		needs = append(needs, subject(ofGroup, name))
	}
	return needs, nil
}

// checkName refuses an identity that the cluster has never had. The cluster forgets expired credentials but not their names, so only a
// trial can tell. Any other refusal of the trial says nothing about the name.
func (p *Plan) checkName(who fsm.Who) error {
	if p.checked[string(who)] {
		return nil
	}
	p.checked[string(who)] = true
	holders, err := p.has.holders()
	if err != nil || holders[string(who)] {
		return p.has.tolerate(err, unknownNames)
	}
	if err := p.has.tryName(who); kind.Of(err) == kind.NotFound {
		return kind.New(kind.NotFound, err.Error(), map[string]string{kind.MetaTry: "conclave client-cert list, and conclave token list"})
	}
	return nil
}

// standing says which groups give their members something, and which are denied something.
type standing struct {
	gives, denied, approves names
	partial                 bool // rules or wallets that the caller may not read may also name a group
}

func (p *Plan) standing() (standing, error) {
	s := standing{gives: names{}, denied: names{}, approves: names{}}
	rules, errRules := p.has.rules()
	approvals, errApprovals := p.has.approvals()
	classes, errClasses := p.has.classes()
	wallets, errWallets := p.has.wallets()
	for _, g := range rules {
		if name, is := strings.CutPrefix(g.GetWho(), "@"); is && g.GetDeny() {
			s.denied[name] = true
		} else if is {
			s.gives[name] = true
		}
	}
	approvers := approversOf(approvals...)
	for _, class := range classes {
		approvers = append(approvers, approversOf(class.GetApprovals()...)...)
	}
	for _, w := range wallets {
		approvers = append(approvers, w.GetRules().GetApprovers().GetGroup())
	}
	for _, name := range approvers {
		s.gives[name], s.approves[name] = true, true
	}
	const what = "what membership of a group allows and forbids"
	s.partial = errApprovals != nil || errWallets != nil || !p.has.seesAll(fsm.Everything)
	if s.partial {
		p.has.noteUnknown(what)
	}
	return s, cmp.Or(errRules, p.has.tolerate(errApprovals, what), errClasses, p.has.tolerate(errWallets, what))
}

func (p *Plan) planGroups(ctx context.Context) error {
	if p.want.groups == nil {
		return nil
	}
	all, err := p.has.groups()
	if err != nil {
		return err
	}
	s, err := p.standing()
	if err != nil {
		return err
	}
	for _, want := range p.want.groups {
		if err := cmp.Or(lookup.OwnNames(ctx, p.client, want.Members...), p.addMembers(s, groupNamed(all, want.Name), want)); err != nil {
			return fmt.Errorf("group %s: %w", want.Name, err)
		}
	}
	for _, have := range all {
		p.findLeavers(s, have, cmp.Or(groupNamed(p.want.groups, have.Name), &groupSpec{}))
	}
	return nil
}

func (p *Plan) changeGroup(req *vaultpb.ChangeGroupRequest) func(context.Context) error {
	return p.sends(func(ctx context.Context, reason string) error {
		req.Reason = reason
		return errOf(p.client.ChangeGroup(ctx, req))
	})
}

// addMembers has no effect on a group that nothing names yet. The grants and rules that will name it have their own lines.
func (p *Plan) addMembers(s standing, have *groupSpec, want groupSpec) error {
	action := update
	if have == nil {
		have, action = &groupSpec{}, create
	}
	var add, people []string
	for _, member := range want.Members {
		if who := memberName(member); !slices.Contains(have.Members, who) {
			add, people = append(add, member), append(people, who)
			p.access.planAddition(fact{ofGroup, want.Name, who})
		}
	}
	needs, err := p.needsOf(nil, people...)
	if err == nil && len(add) > 0 {
		c := p.add(ofGroup, want.Name, action, effectOf(s.denied[want.Name], s.gives[want.Name]), nil).
			note("members", "add "+strings.Join(add, ", ")).need(needs...).provide(subject(ofGroup, want.Name))
		if c.Effect == restricts {
			c.denies = strings.Join(add, ", ") + " in @" + want.Name
		}
		guard(p, c, add, memberOf(want.Name), func(ctx context.Context, ready []string) error {
			return p.changeGroup(&vaultpb.ChangeGroupRequest{Name: want.Name, Add: ready})(ctx)
		})
	}
	return err
}

func memberOf(group string) func(member string) fact {
	return func(member string) fact { return fact{ofGroup, group, memberName(member)} }
}

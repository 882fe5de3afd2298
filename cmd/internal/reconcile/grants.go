package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxBatch bounds the bytes of the grants in one command, which must fit into a request for approval.
const maxBatch = 16 << 10

// ruleOf is for a grant that the cluster has, or that the file's reader has checked.
func ruleOf(g *vaultpb.Grant) fsm.Rule {
	rule, _ := api.RuleOf(g)
	return rule
}

// ruleText is the rule as the arguments of conclave grant or conclave deny.
func ruleText(g *vaultpb.Grant) string {
	_, text, _ := strings.Cut(ruleOf(g).String(), " ")
	return text
}

// sameRule allows for the case of a provider's names in a deny, which the cluster changes to the spelling that it knows.
func sameRule(want, have *vaultpb.Grant) bool {
	if want.GetId() == have.GetId() {
		return true
	}
	if who := fsm.Who(have.GetWho()); have.GetDeny() && who.Authority() != "" && who.Alike(fsm.ShortName(want.GetWho())) {
		rule := ruleOf(want)
		rule.Who = who
		return rule.ID() == have.GetId()
	}
	return false
}

func kindOfRule(g *vaultpb.Grant) string {
	if g.GetDeny() {
		return ofDeny
	}
	return ofGrant
}

func (p *Plan) changeGrants(add []*vaultpb.Grant, remove ...string) func(context.Context) error {
	return p.sends(func(ctx context.Context, reason string) error {
		reply, err := p.client.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: add, Remove: remove, Reason: reason})
		for _, g := range reply.GetItems() {
			if g.GetOrphaned() != "" && !g.GetDeny() { // a deny comes before the keys that it is for
				p.Say("warning: grant %s: %s", ruleText(g), g.GetOrphaned())
			}
		}
		return err
	})
}

func (p *Plan) planRules(ctx context.Context) error {
	if p.want.grants == nil && p.want.denies == nil {
		return nil
	}
	all, err := p.has.rules()
	if err != nil {
		return err
	}
	extra, wanted := map[string]*vaultpb.Grant{}, slices.Concat(p.want.denies, p.want.grants)
	for _, g := range all {
		if g.GetDeny() && p.want.denies != nil || !g.GetDeny() && p.want.grants != nil {
			extra[g.GetId()] = g
		}
	}
	var fresh []*vaultpb.Grant
	var people []string
	for _, want := range wanted {
		have := extra[want.GetId()]
		if have == nil && want.GetDeny() {
			if i := slices.IndexFunc(all, func(g *vaultpb.Grant) bool { return sameRule(want, g) }); i >= 0 {
				have = all[i]
			}
		}
		if people = append(people, want.GetWho()); have == nil {
			fresh = append(fresh, want)
			continue
		}
		delete(extra, have.GetId())
		p.updateRule(have, want)
	}
	pruned := slices.DeleteFunc(slices.Clone(all), func(g *vaultpb.Grant) bool { return !p.Prune || g.GetDeny() || extra[g.GetId()] == nil })
	if err := cmp.Or(lookup.OwnNames(ctx, p.client, people...), p.addRules(fresh, pruned), p.warnOfGaps(fresh, pruned)); err != nil {
		return err
	}
	p.warnOfEmptyPaths(ctx, fresh)
	for _, g := range all {
		if extra[g.GetId()] == nil {
			continue
		}
		if write := p.changeGrants(nil, g.GetId()); g.GetDeny() {
			what := fmt.Sprintf("%s (by %s, reason %q)", ruleText(g), fsm.WhoOf(fsm.Actor(g.GetMadeBy())), g.GetReason())
			p.extraDenial(ofDeny, g.GetId(), "rule", what, g.GetId(), write)
		} else {
			p.extra(ofGrant, g.GetId(), "rule", ruleText(g), restricts, write)
		}
	}
	return nil
}

// updateRule replaces a rule in one command, if the file gives it another owner or review period.
func (p *Plan) updateRule(have, want *vaultpb.Grant) {
	next := proto.CloneOf(have)
	next.Owner = cmp.Or(string(fsm.ShortName(want.GetOwner())), have.GetOwner())
	if want.GetReviewAfter().AsDuration() != 0 {
		next.ReviewAfter = want.GetReviewAfter()
	}
	if len(differences(grantForm, have, next)) > 0 {
		p.add(kindOfRule(have), have.GetId(), update, neutral, p.changeGrants([]*vaultpb.Grant{next}, have.GetId())).
			note("rule", ruleText(have)).compare(grantForm, have, next)
	}
}

// addRules adds each deny by itself, so that a wrong one stops no other. The grants of one identity or group go into one command, so
// that approvers get one request for them. That command is the same in a later run, whatever else has been done by then.
func (p *Plan) addRules(fresh, pruned []*vaultpb.Grant) error {
	batches, needsOf := map[string][]*vaultpb.Grant{}, map[*vaultpb.Grant][]string{}
	for _, g := range fresh {
		needs, err := p.needsOfRule(g)
		switch who := string(fsm.ShortName(g.GetWho())); {
		case err != nil:
			return fmt.Errorf("%s %s: %w", kindOfRule(g), ruleText(g), err)
		case p.staysEmpty(who):
			p.Say("warning: %s %s is left out, because a group without members cannot be created", kindOfRule(g), ruleText(g))
		case g.GetDeny():
			p.add(ofDeny, g.GetId(), create, restricts, p.changeGrants([]*vaultpb.Grant{g})).note("rule", ruleText(g)).need(needs...)
		default:
			batches[who], needsOf[g] = append(batches[who], g), needs
		}
	}
	for _, who := range slices.Sorted(maps.Keys(batches)) {
		for rest := batches[who]; len(rest) > 0; {
			n, size := 1, proto.Size(rest[0])
			for ; n < len(rest) && size+proto.Size(rest[n]) <= maxBatch; n++ {
				size += proto.Size(rest[n])
			}
			c := p.add(ofGrant, "to "+who, create, neutral, p.changeGrants(rest[:n]))
			for _, g := range rest[:n] {
				line := Difference{Field: "rule", Change: ruleText(g), Rights: true}
				if i := slices.IndexFunc(pruned, func(old *vaultpb.Grant) bool { return covers(ruleOf(old), ruleOf(g)) }); i >= 0 {
					line.Change += " (narrows " + pruned[i].GetId() + ")"
				} else {
					c.Effect, line.Widens = widens, true
				}
				c.need(needsOf[g]...).Changes = append(c.Changes, line)
			}
			rest = rest[n:]
		}
	}
	return nil
}

// covers reports whether a grant allows all that another does. It compares actions and hours only by their text.
func covers(wide, narrow fsm.Rule) bool {
	inNetworks := func(text string) bool {
		inner, err := netip.ParsePrefix(text)
		return err == nil && slices.ContainsFunc(wide.From, func(text string) bool {
			outer, err := netip.ParsePrefix(text)
			return err == nil && outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
		})
	}
	return wide.Who == narrow.Who && wide.Scope.Contains(narrow.Scope) &&
		every(narrow.Actions, func(action string) bool { return slices.Contains(wide.Actions, action) }) &&
		every(wide.Context, func(pair fsm.Label) bool { return slices.Contains(narrow.Context, pair) }) &&
		(!wide.Factor || narrow.Factor) && (wide.Hours == "" || wide.Hours == narrow.Hours) &&
		(len(wide.From) == 0 || len(narrow.From) > 0 && every(narrow.From, inNetworks))
}

func every[T any](all []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(all, func(one T) bool { return !holds(one) })
}

// warnOfGaps names the grants that are removed before their replacements can be approved.
func (p *Plan) warnOfGaps(fresh, pruned []*vaultpb.Grant) error {
	for _, old := range pruned {
		if !slices.ContainsFunc(fresh, func(g *vaultpb.Grant) bool {
			return !g.GetDeny() && ruleOf(g).Who == ruleOf(old).Who && ruleOf(g).Scope.Overlaps(ruleOf(old).Scope)
		}) {
			continue
		}
		rules, err := p.has.approvals()
		if ruleFor(slices.Concat(rules, p.want.approvals), "grant") == nil {
			return unlessDenied(err)
		}
		p.Say("warning: %s loses grant %s at once, and its replacement waits for approval; "+
			"to avoid the gap, apply without --prune first", old.GetWho(), old.GetId())
	}
	return nil
}

// warnOfEmptyPaths names the paths of new denies that have no key, in the cluster or in the file. needsOfRule has checked the classes.
func (p *Plan) warnOfEmptyPaths(ctx context.Context, fresh []*vaultpb.Grant) {
	seen := names{string(fsm.Everything): true}
	for _, g := range fresh {
		scope := fsm.Scope(g.GetPath())
		if _, byClass := scope.Class(); !g.GetDeny() || byClass || seen[g.GetPath()] {
			continue
		}
		seen[g.GetPath()] = true
		if !slices.ContainsFunc(p.want.keys, func(k Spec) bool { return scope.Contains(fsm.Scope(k.Name)) }) {
			p.Host.WarnOfEmptyPath(ctx, g.GetPath())
		}
	}
}

func (p *Plan) needsOfRule(g *vaultpb.Grant) ([]string, error) {
	needs, err := p.needsOf(nil, g.GetWho())
	name, byClass := fsm.Scope(g.GetPath()).Class()
	if err != nil || !byClass {
		return needs, err
	}
	class, err := p.classNamed(name)
	if err == nil && class == nil {
		err = badArgument("neither the cluster nor the file has a class "+name, "")
	}
	return append(needs, subject(ofClass, name)), err
}

// staysEmpty reports whether who is a group that the cluster lacks, and that has no members in the file. Its rules apply to nobody.
func (p *Plan) staysEmpty(who string) bool {
	name, isGroup := strings.CutPrefix(who, "@")
	if want := groupNamed(p.want.groups, name); !isGroup || want == nil || len(want.Members) > 0 {
		return false
	}
	all, _ := p.has.groups() // planGroups has read them
	return groupNamed(all, name) == nil
}

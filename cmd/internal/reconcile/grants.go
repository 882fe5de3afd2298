package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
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

// ruleKey is equal for the same rule in a file and in the cluster, which changes a provider's name in a deny to the case that it knows.
func ruleKey(g *vaultpb.Grant) string {
	if !g.GetDeny() {
		return g.GetId()
	}
	rule := ruleOf(g)
	rule.Who = fsm.Who(folded(rule.Who))
	return rule.ID()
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

// ruleDiff has the grants and denies of the sections that a file has.
type ruleDiff struct {
	fresh, common, extra []*vaultpb.Grant  // only in the file, in both, and only in the cluster
	tightened            map[string]string // the ids of extra denies, each with the deny of the file that takes its place
	spared               names             // the ids of extra grants that only --lift removes
}

// compareRules also registers the edits of rules.
func (p *Plan) compareRules(ctx context.Context) (diff ruleDiff, _ error) {
	if p.want.grants == nil && p.want.denies == nil {
		return diff, nil
	}
	all, err := p.governs.rules()
	if err != nil {
		return diff, err
	}
	byKey, wanted := grouped(all, ruleKey), names{}
	var people []string
	for _, want := range slices.Concat(p.want.denies, p.want.grants) {
		people = append(people, want.GetWho())
		switch same := byKey[ruleKey(want)]; {
		case same != nil:
			have := same[max(0, slices.IndexFunc(same, func(g *vaultpb.Grant) bool { return g.GetId() == want.GetId() }))]
			wanted[have.GetId()], diff.common = true, append(diff.common, have)
			p.updateRule(have, want)
		case p.staysEmpty(string(fsm.ShortName(want.GetWho()))):
			p.Say("warning: %s %s is left out, because a group without members cannot be created", kindOfRule(want), ruleText(want))
		default:
			diff.fresh = append(diff.fresh, want)
			p.access.planAddition(ruleFact(want))
		}
	}
	for _, g := range all {
		if managed := g.GetDeny() && p.want.denies != nil || !g.GetDeny() && p.want.grants != nil; managed && !wanted[g.GetId()] {
			diff.extra = append(diff.extra, g)
		}
	}
	diff.tightened, err = p.tightenedDenies(diff)
	diff.spared = names{}
	for _, g := range diff.extra {
		diff.spared[g.GetId()] = p.databaseNeeds(g)
		needsLift := g.GetDeny() || diff.spared[g.GetId()]
		if !needsLift && p.Prune || needsLift && p.lifts(g.GetId()) || diff.tightened[g.GetId()] != "" {
			p.access.planRemoval(ruleFact(g))
		}
	}
	return diff, cmp.Or(err, lookup.OwnNames(ctx, p.client, people...))
}

// planRules adds each deny by itself, so that a wrong one stops no other.
func (p *Plan) planRules(diff ruleDiff) error {
	denies := map[string]*change{}
	var grants []addition
	for _, g := range diff.fresh {
		needs, err := p.needsOfRule(g)
		if err != nil {
			return fmt.Errorf("%s %s: %w", kindOfRule(g), ruleText(g), err)
		}
		if !g.GetDeny() {
			grants = append(grants, addition{grant: g, needs: needs})
			continue
		}
		c := p.add(ofDeny, g.GetId(), create, restricts, nil).note("rule", ruleText(g)).need(needs...).provide(subject(ofRules, g.GetWho()))
		c.denies = ruleText(g)
		denies[g.GetId()] = guard(p, c, []addition{{grant: g}}, addition.fact, p.sendAdditions)
	}
	p.findReplaced(grants, diff.extra)
	p.addGrants(grants)
	for _, g := range diff.extra {
		var c *change
		switch id, by := g.GetId(), diff.tightened[g.GetId()]; {
		case by != "":
			c = p.add(ofDeny, id, remove, neutral, nil).note("rule", "remove "+ruleText(g)+" (deny "+by+" forbids all of it)")
			c.after = denies[by]
		case g.GetDeny():
			what := fmt.Sprintf("%s (by %s, reason %q)", ruleText(g), fsm.WhoOf(fsm.Actor(g.GetMadeBy())), g.GetReason())
			c = p.extraDenial(ofDeny, id, "rule", what, id, nil)
		case !diff.spared[id]:
			c = p.extra(ofGrant, id, "rule", ruleText(g), restricts, nil)
		case p.lifts(id):
			c = p.add(ofGrant, id, remove, restricts, nil).note("rule", "remove "+ruleText(g))
		default:
			c = p.kept(ofGrant, id, "rule", ruleText(g)+" (a database may need it at its next start)", suggest.Command("--lift %s", id))
		}
		if !g.GetDeny() {
			c.removesAccess("").provide(subject(ofRules, g.GetWho()))
		}
		if c.Action != keep {
			p.guardRemoval(c, g)
		}
	}
	return nil
}

func (p *Plan) guardRemoval(c *change, g *vaultpb.Grant) *change {
	return guard(p, c, []*vaultpb.Grant{g}, ruleFact, func(ctx context.Context, _ []*vaultpb.Grant) error {
		return p.changeGrants(nil, g.GetId())(ctx)
	})
}

// updateRule replaces a rule in one command, if the file gives it another owner or review period.
func (p *Plan) updateRule(have, want *vaultpb.Grant) {
	next := proto.CloneOf(have)
	next.Owner = cmp.Or(string(fsm.ShortName(want.GetOwner())), have.GetOwner())
	if want.GetReviewAfter().AsDuration() != 0 {
		next.ReviewAfter = want.GetReviewAfter()
	}
	if next.GetOwner() != have.GetOwner() || next.GetReviewAfter().AsDuration() != have.GetReviewAfter().AsDuration() {
		p.add(kindOfRule(have), have.GetId(), update, neutral, p.changeGrants([]*vaultpb.Grant{next}, have.GetId())).
			note("rule", ruleText(have)).compare(grantForm, have, next)
	}
}

// addGrants puts the grants of one identity or group into one command, so that approvers get one request for them. Those that only
// narrow get their own, because nothing holds them back.
func (p *Plan) addGrants(all []addition) {
	batches := grouped(all, func(a addition) string { return fmt.Sprintln(fsm.ShortName(a.grant.GetWho()), a.narrows == "") })
	for _, key := range slices.Sorted(maps.Keys(batches)) {
		for rest := batches[key]; len(rest) > 0; {
			n, size := 1, rest[0].size()
			for ; n < len(rest) && size+rest[n].size() <= maxBatch; n++ {
				size += rest[n].size()
			}
			c := p.add(ofGrant, "to "+string(fsm.ShortName(rest[0].grant.GetWho())), create, widens, nil)
			for _, a := range rest[:n] {
				line := Difference{Field: "rule", Change: ruleText(a.grant), Rights: true, Widens: a.narrows == ""}
				if a.narrows != "" {
					c.Effect, c.narrows, line.Change = neutral, true, line.Change+" (narrows "+a.narrows+")"
				}
				c.need(a.needs...).Changes = append(c.Changes, line)
			}
			guard(p, c, rest[:n], addition.fact, p.sendAdditions)
			rest = rest[n:]
		}
	}
}

// warnOfEmptyPaths names the paths of new denies that have no key, in the cluster or in the file. needsOfRule has checked the classes.
func (p *Plan) warnOfEmptyPaths(ctx context.Context, fresh []*vaultpb.Grant) {
	const withNearMatches = 5 // each search for similar names lists all keys
	empty := names{}
	for _, g := range fresh {
		if _, byClass := fsm.Scope(g.GetPath()).Class(); g.GetDeny() && !byClass && g.GetPath() != string(fsm.Everything) {
			empty[g.GetPath()] = true
		}
	}
	for name := range p.keyFacts {
		for path := range pathsAround(fsm.Scope(name)) {
			delete(empty, string(path))
		}
	}
	for i, path := range slices.Sorted(maps.Keys(empty)) {
		if i < withNearMatches {
			p.Host.WarnOfEmptyPath(ctx, path)
		} else {
			p.Say("warning: NOTHING REACHED: you can see no key in %s either", path)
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

package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The kinds of change.
const (
	ofClass    = "class"
	ofGroup    = "group"
	ofProvider = "provider"
	ofExternal = "external CA"
	ofApproval = "approval"
	ofDeny     = "deny"
	ofGrant    = "grant"
	ofTemplate = "template"
	ofList     = "address list"
	ofWallet   = "wallet"
	ofKey      = "key"
	ofKeys     = "keys"

	// ofAuthority is for needs only: a name does not say whether it is a provider's or an external CA's.
	ofAuthority = "authority"
	// ofRules is provided by restrictions of the rules that name a group.
	ofRules = "rules of"
	// ofApprovers is provided by changes to the rules that name a group, after which the group may need fewer members.
	ofApprovers = "approvers"
)

// Plan has the changes that make a cluster what a file says.
type Plan struct {
	Options
	client  *client.Client
	want    *File
	has     cluster
	governs cluster // the part of has that is in the file's folders
	changes []*change
	keys    *keyPlan
	classes map[string]*vaultpb.Class // that the plan creates or changes
	checked names                     // the identities that checkName has looked up
	lifted  map[string]bool           // the values of --lift that the plan has used

	access    *access
	keyFacts  map[string]keyFacts // of the keys in the model
	leavers   []leavers
	leftovers leftovers
	keepsDeny names // the denies that the file has, by ruleKey
}

// plan has the sections in the order in which their changes are made within a stage. Approval rules come last, so that a weaker rule does
// not apply to the other changes of the same file.
func (p *Plan) plan(ctx context.Context) error {
	for _, section := range []func(context.Context) error{
		p.checkCluster, p.checkFolders, p.planAuthorities, p.planGroups, p.planClasses, p.planLists, p.planKeys,
		p.planTemplates, p.planWallets, p.planAccess, p.pruneLists, p.pruneClasses, p.planApprovals, p.planLastUses,
	} {
		if err := section(ctx); err != nil {
			return err
		}
	}
	for _, what := range p.has.unknowns() {
		p.Say("note: with your permissions, this is unknown: %s", what)
	}
	for _, name := range p.Lift {
		if !p.lifted[name] && len(p.keys.Steps) == 0 { // a key may have used it
			p.Say("warning: --lift %s matches nothing that the file lacks", name)
		}
	}
	return nil
}

func (p *Plan) checkCluster(ctx context.Context) error {
	if p.want.cluster == "" {
		return nil
	}
	status, err := p.client.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err == nil && status.GetCluster() != p.want.cluster {
		return badArgument(fmt.Sprintf("the file is for cluster %.80q, but this is cluster %s", p.want.cluster, status.GetCluster()), "")
	}
	return err
}

// planAccess plans the changes that depend on who has which access: those of rules, and the removal of members.
func (p *Plan) planAccess(ctx context.Context) error {
	diff, err := p.compareRules(ctx)
	if err == nil {
		err = p.modelAccess(ctx, diff.fresh)
	}
	if err != nil {
		return err
	}
	for _, l := range p.leavers {
		p.removeMembers(l)
	}
	if err := p.planRules(diff); err != nil {
		return err
	}
	p.warnOfEmptyPaths(ctx, diff.fresh)
	p.planBridges()
	p.orderExtensions()
	for _, c := range p.changes {
		if waiting := slices.DeleteFunc(slices.Clone(c.removals()), p.access.safe); len(waiting) > 0 {
			c.Changes = append(c.Changes, Difference{Field: "order", Change: p.whyDeferred(waiting)})
		}
	}
	return nil
}

func (p *Plan) add(of, name, action string, e effect, write func(context.Context) error) *change {
	c := &change{Kind: of, Name: name, Action: action, Effect: e, Changes: []Difference{}, Result: keybatch.Open, write: write}
	p.changes = append(p.changes, c)
	return c
}

// extra plans for something that the cluster has and the file lacks. It stays without --prune.
func (p *Plan) extra(of, name, field, what string, e effect, write func(context.Context) error) *change {
	if p.Prune {
		return p.add(of, name, remove, e, write).note(field, "remove "+what)
	}
	if e == restricts {
		return p.keptAccess(of, name, field, what)
	}
	return p.kept(of, name, field, what, "--prune")
}

// extraDenial is extra for what forbids something. It may be the response to an incident, so it stays unless --lift names it.
func (p *Plan) extraDenial(of, name, field, what, id string, write func(context.Context) error) *change {
	if p.lifts(id) {
		return p.add(of, name, remove, widens, write).note(field, "lift "+what)
	}
	return p.kept(of, name, field, what, suggest.Command("--lift %s", id))
}

func (p *Plan) lifts(id string) bool {
	p.lifted[id] = true
	return slices.Contains(p.Lift, id)
}

func (p *Plan) kept(of, name, field, what, flag string) *change {
	c := p.add(of, name, keep, neutral, nil).note(field, fmt.Sprintf("the file lacks %s; kept without %s", what, flag))
	c.Result = keybatch.Skipped
	return c
}

// provide and need return the change, for chaining.
func (c *change) provide(what ...string) *change {
	if c.Action != keep {
		c.provides = append(c.provides, what...)
	}
	return c
}

func (c *change) need(what ...string) *change {
	c.needs = append(c.needs, what...)
	return c
}

func subjects(of string, names []string) (all []string) {
	for _, name := range names {
		all = append(all, subject(of, name))
	}
	return all
}

// byHand plans something that apply cannot create. It fails when its turn comes, and holds back only what needs it.
func (p *Plan) byHand(of, name string, why error) {
	p.add(of, name, create, neutral, func(context.Context) error { return why }).note("by hand", why.Error()).provide(subject(of, name))
}

// sends returns a write that may need approval, which continues the caller's earlier request for it.
func (p *Plan) sends(write func(ctx context.Context, reason string) error) func(context.Context) error {
	return func(ctx context.Context) error {
		return p.send(ctx, func(reason string) error { return write(ctx, reason) })
	}
}

// errOf drops the reply of a call.
func errOf[R any](_ R, err error) error { return err }

func invalid(of, name string, err error) error {
	return badArgument(fmt.Sprintf("%s %s: %v", of, name, err), "")
}

func (p *Plan) planKeys(ctx context.Context) (err error) {
	for _, g := range p.want.denies {
		p.keepsDeny[ruleKey(g)] = true
	}
	if p.keys, err = newKeyPlan(ctx, p, p.want.keys); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(p.keys.Missing)) {
		p.byHand(ofKey, name, p.keys.Missing[name])
	}
	if len(p.keys.Steps) > 0 {
		classes := subjects(ofClass, p.keys.Classes())
		p.add(ofKeys, "", update, restricts, p.keys.Restrict).need(subjects(ofClass, p.keys.RestrictingClasses())...).hidden = true
		p.add(ofKeys, "", update, widens, p.keys.Finish).need(classes...).provide(ofKeys).hidden = true
	}
	return nil
}

// classNamed returns a class as it will be, or nil.
func (p *Plan) classNamed(name string) (*vaultpb.Class, error) {
	all, err := p.has.classes()
	return cmp.Or(p.classes[name], named(all, name)), err
}

// class is classNamed for callers that have read the classes.
func (p *Plan) class(name string) *vaultpb.Class {
	class, _ := p.classNamed(name)
	return class
}

// mayLeave reports whether a key may move out of the class that a deny rule names.
func (p *Plan) mayLeave(deny *vaultpb.Grant) bool {
	return p.keepsDeny[ruleKey(deny)] || slices.Contains(p.Lift, deny.GetId())
}

func badArgument(why, try string) error {
	if try == "" {
		return kind.New(kind.InvalidArgument, why, nil)
	}
	return kind.New(kind.InvalidArgument, why, map[string]string{kind.MetaTry: try})
}

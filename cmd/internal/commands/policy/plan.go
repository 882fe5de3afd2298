package policy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/keys"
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
	// ofApprovers is provided by changes to the rules that name a group, after which the group may need fewer members.
	ofApprovers = "approvers"
)

// planner compares a policy with a cluster. It writes nothing.
type planner struct {
	*applier
	client  *client.Client
	want    *policy
	has     cluster
	changes []*change
	keys    *keys.Plan
	classes map[string]*vaultpb.Class // that the plan creates or changes
	checked names                     // the identities that checkName has looked up
	lifted  map[string]bool           // the values of --lift that the plan has used
}

// plan has the sections in the order in which their changes are made within a stage. Approval rules come last, so that a weaker rule does
// not apply to the other changes of the same file.
func (p *planner) plan(ctx context.Context) error {
	p.classes, p.lifted, p.checked = map[string]*vaultpb.Class{}, map[string]bool{}, names{}
	for _, section := range []func(context.Context) error{
		p.planAuthorities, p.planGroups, p.planClasses, p.planLists, p.planKeys, p.planTemplates, p.planWallets, p.planRules,
		p.pruneLists, p.pruneClasses, p.planApprovals,
	} {
		if err := section(ctx); err != nil {
			return err
		}
	}
	for _, name := range p.lift {
		if !p.lifted[name] && len(p.keys.Steps) == 0 { // a key may have used it
			p.env.Say("warning: --lift %s matches nothing that the file lacks", name)
		}
	}
	return nil
}

func (p *planner) add(of, name, action string, e effect, write func(context.Context) error) *change {
	c := &change{Kind: of, Name: name, Action: action, Effect: e, Changes: []keys.Difference{}, Result: keys.Open, write: write}
	p.changes = append(p.changes, c)
	return c
}

// extra plans for something that the cluster has and the file lacks. It stays without --prune.
func (p *planner) extra(of, name, field, what string, e effect, write func(context.Context) error) *change {
	if p.prune {
		return p.add(of, name, remove, e, write).note(field, "remove "+what)
	}
	return p.kept(of, name, field, what, "--prune")
}

// extraDenial is extra for what forbids something. It may be the response to an incident, so it stays unless --lift names it.
func (p *planner) extraDenial(of, name, field, what, id string, write func(context.Context) error) *change {
	if p.lifts(id) {
		return p.add(of, name, remove, widens, write).note(field, "lift "+what)
	}
	return p.kept(of, name, field, what, "--lift "+id)
}

func (p *planner) lifts(id string) bool {
	p.lifted[id] = true
	return slices.Contains(p.lift, id)
}

func (p *planner) kept(of, name, field, what, flag string) *change {
	c := p.add(of, name, keep, neutral, nil).note(field, fmt.Sprintf("the file lacks %s; kept without %s", what, flag))
	c.Result = keys.Skipped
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
func (p *planner) byHand(of, name string, why error) {
	p.add(of, name, create, neutral, func(context.Context) error { return why }).note("by hand", why.Error()).provide(subject(of, name))
}

// sends returns a write that may need approval, which continues the caller's earlier request for it.
func (p *planner) sends(write func(ctx context.Context, reason string) error) func(context.Context) error {
	return func(ctx context.Context) error {
		return p.Send(ctx, func(reason string) error { return write(ctx, reason) })
	}
}

// errOf drops the reply of a call.
func errOf[R any](_ R, err error) error { return err }

func invalid(of, name string, err error) error {
	return cli.BadArgument(fmt.Sprintf("%s %s: %v", of, name, err), "")
}

// unlessDenied is for reading what only improves a plan. The cluster still checks the change itself.
func unlessDenied(err error) error {
	if kind.Of(err) == kind.Denied {
		return nil
	}
	return err
}

func (p *planner) planKeys(ctx context.Context) (err error) {
	if !p.want.onlyKeys {
		p.Policy = &keys.Policy{Classes: p.classes, MayLeave: func(deny *vaultpb.Grant) bool {
			inFile := slices.ContainsFunc(p.want.denies, func(g *vaultpb.Grant) bool { return sameRule(g, deny) })
			return inFile || slices.Contains(p.lift, deny.GetId())
		}}
	}
	if p.keys, err = p.Plan(ctx, p.client, p.want.keys); err != nil || p.want.onlyKeys {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(p.keys.Missing)) {
		p.byHand(ofKey, name, p.keys.Missing[name])
	}
	if len(p.keys.Steps) > 0 {
		classes := subjects(ofClass, p.keys.Classes())
		p.add(ofKeys, "", update, restricts, p.keys.Restrict).need(classes...).hidden = true
		p.add(ofKeys, "", update, widens, p.keys.Finish).need(classes...).provide(ofKeys).hidden = true
	}
	return nil
}

// classNamed returns a class as it will be, or nil.
func (p *planner) classNamed(name string) (*vaultpb.Class, error) {
	all, err := p.has.classes()
	return cmp.Or(p.classes[name], named(all, name)), err
}

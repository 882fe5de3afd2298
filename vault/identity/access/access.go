package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/foreign"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Keeper answers for one node.
type Keeper struct{ plane *control.Plane }

// New makes one.
func New(plane *control.Plane) *Keeper { return &Keeper{plane} }

func invalid(err error) error { return fmt.Errorf("%w: %w", control.ErrInvalid, err) }

// Change is a change of grants as a caller writes it.
type Change struct {
	Add    []fsm.Grant
	Remove []string // ids
	Reason string
}

// Command puts the rules into their normal form, and finds those that the ids stand for. Of an id that is none only those hear who may see every grant.
func (ch Change) Command(s *fsm.State, c policy.Principal) (cmd fsm.ChangeGrants, err error) {
	cmd.Reason = ch.Reason
	for _, g := range ch.Add {
		if g.Who, err = s.ReadWho(string(g.Who)); err != nil {
			return cmd, invalid(err)
		}
		if g.From = policy.NormalNetworks(g.From); g.Deny {
			g.Who = s.Foreign().Respelled(g.Who)
		}
		if g.Rule, err = g.Normal(); err == nil {
			err = policy.CheckRule(g.Rule)
		}
		if err == nil {
			g.Who, err = s.Foreign().Resolve(g.Who)
		}
		if g.Deny && err == nil && c.ID.Role() != fsm.RoleAdministrator {
			g.Reach = reach(s, c, g.Scope)
		}
		if g.Owner != "" && err == nil {
			g.Owner, err = s.ReadWho(string(g.Owner))
		}
		if err != nil {
			return cmd, invalid(err)
		}
		cmd.Add = append(cmd.Add, g)
	}
	for _, id := range ch.Remove {
		g := s.Access().Grant(id)
		for _, was := range slices.Backward(s.Access().Changes()) { // a request that is repeated finds it gone
			if g != nil {
				break
			} else if was.Removed && was.Grant.ID() == id {
				g = &was.Grant
			}
		}
		if g == nil {
			return cmd, cmp.Or(policy.Authorize(s, c, fsm.ActionGrant, within(fsm.Everything)),
				fmt.Errorf("%w: there is no grant %.40q; see conclave grant list", guard.ErrNotFound, id))
		}
		cmd.Remove = append(cmd.Remove, g.Rule)
	}
	return cmd, nil
}

// reach is the widest scope around another that a caller governs; empty if there is none.
func reach(s *fsm.State, c policy.Principal, inner fsm.Scope) fsm.Scope {
	around := []fsm.Scope{fsm.Everything}
	for i := range inner {
		if inner[i] == '/' {
			around = append(around, inner[:i])
		}
	}
	if i := slices.IndexFunc(around, func(scope fsm.Scope) bool { return policy.Authorize(s, c, fsm.ActionGrant, within(scope)) == nil }); i >= 0 {
		return around[i]
	}
	return ""
}

// resolve reads whom a caller names.
func resolve(s *fsm.State, text string) (fsm.Who, error) {
	who, err := s.ReadWho(text)
	if err != nil {
		return who, err
	}
	return s.Foreign().Resolve(who)
}

func within(scope fsm.Scope) fsm.Resource { return fsm.Resource{Scopes: []fsm.Scope{scope}} }

// ChangeGrants returns the grants that were added. What narrows is in force on every node by then.
func (k *Keeper) ChangeGrants(ctx context.Context, c policy.Principal, id fsm.RequestID, ch Change) (added []Listed, index uint64, err error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ListGrants, fsm.Resource{})
	if err != nil {
		return nil, 0, err
	}
	cmd, err := ch.Command(s, c)
	if err != nil {
		return nil, 0, err
	}
	done, err := k.plane.Order(ctx, c, id, cmd)
	s = k.plane.State()
	living := newCensus(s, c)
	for _, asked := range cmd.Add {
		if g := s.Access().Grant(asked.ID()); g != nil && err == nil {
			added = append(added, living.listed(g))
		}
	}
	return added, done.Index, err
}

// Review confirms grants or revokes them.
func (k *Keeper) Review(ctx context.Context, c policy.Principal, id fsm.RequestID, d fsm.DecideReview) (uint64, error) {
	if _, err := k.plane.CurrentFor(ctx, c, fsm.ListGrants, fsm.Resource{}); err != nil { // the right depends on the grants' paths, which this node may not know yet
		return 0, err
	}
	done, err := k.plane.Write(ctx, c, id, []any{d.Grants, d.Revoke, d.Reason}, d)
	return done.Index, err
}

// Listed is a grant with what is wrong with it.
type Listed struct {
	*fsm.Grant
	Orphaned string // why it is for nobody, or for no key; empty: neither
}

// Filter chooses grants; what is empty chooses all.
type Filter struct {
	Who   fsm.Who   // or a group of the cluster that he is in
	Scope fsm.Scope // those that contain it, or lie within it
}

// visible returns what chooses the grants that a caller asks for and may see: his own, and those of the paths that he oversees or governs.
func (f Filter) visible(s *fsm.State, c policy.Principal) (_ func(*fsm.Grant) bool, err error) {
	if f.Who != "" {
		f.Who, err = resolve(s, string(f.Who))
	}
	if f.Scope != "" && err == nil {
		f.Scope, err = fsm.ParseScope(string(f.Scope))
	}
	if err != nil {
		return nil, invalid(err)
	}
	me, sees := fsm.WhoOf(c.ID), map[fsm.Scope]bool{}
	return func(g *fsm.Grant) bool {
		if f.Who != "" && !names(s, g, f.Who, knownGroups(s, f.Who)) || f.Scope != "" && !f.Scope.Contains(g.Scope) && !g.Scope.Contains(f.Scope) {
			return false
		}
		if _, asked := sees[g.Scope]; !asked {
			sees[g.Scope] = Oversees(s, c, g.Scope)
		}
		return sees[g.Scope] || names(s, g, me, c.Groups)
	}, nil
}

func oversees(s *fsm.State, c policy.Principal, on fsm.Resource) bool {
	return policy.Authorize(s, c, fsm.ReadGrants, on) == nil || policy.Authorize(s, c, fsm.ActionGrant, on) == nil
}

// Oversees reports whether a caller may see all grants on a scope.
func Oversees(s *fsm.State, c policy.Principal, scope fsm.Scope) bool {
	return oversees(s, c, within(scope))
}

// AppliesTo reports whether a grant is for a caller, who therefore cannot confirm it in a review.
func AppliesTo(s *fsm.State, c policy.Principal, g *fsm.Grant) bool {
	return names(s, g, fsm.WhoOf(c.ID), c.Groups)
}

// names reports whether a grant is for somebody, by his name or by a group.
func names(s *fsm.State, g *fsm.Grant, who fsm.Who, groups policy.Names) bool {
	group, vouched := strings.CutPrefix(string(g.Who), "@"+who.Authority()+"/")
	return g.Who == who || vouched && groups.Has(group) || slices.Contains(s.Access().GroupsOf(who), g.Who)
}

// Grants lists a page by id, from after an id on.
func (k *Keeper) Grants(ctx context.Context, c policy.Principal, f Filter, after string, size int) (page []Listed, next string, index uint64, err error) {
	s, visible, size, err := k.listing(ctx, c, f, size)
	if err != nil {
		return nil, "", 0, err
	}
	living := newCensus(s, c)
	for g := range s.Access().GrantsAfter(after) {
		if !visible(g) {
			continue
		}
		if len(page) == size {
			return page, page[size-1].ID(), s.Applied(), nil
		}
		if g.Deny && !oversees(s, c, within(g.Scope)) { // whom it names does not hear whether there is such a key
			page = append(page, Listed{Grant: g})
			continue
		}
		page = append(page, living.listed(g))
	}
	return page, "", s.Applied(), nil
}

// History is a page of the changes of grants, the oldest first.
type History struct {
	Changes []*fsm.GrantChange
	More    bool
	Since   uint64 // it has every change after this index
	Index   uint64
}

// History lists the changes after the one with a number.
func (k *Keeper) History(ctx context.Context, c policy.Principal, f Filter, after uint64, size int) (History, error) {
	s, visible, size, err := k.listing(ctx, c, f, size)
	if err != nil {
		return History{}, err
	}
	h, all := History{Index: s.Applied()}, s.Access().Changes()
	if len(all) > 0 && all[0].Number > 1 {
		h.Since = all[0].Index
	}
	all = slices.DeleteFunc(all, func(one *fsm.GrantChange) bool { return one.Number <= after || !visible(&one.Grant) })
	h.Changes, h.More = all[:min(size, len(all))], len(all) > size
	return h, nil
}

func (k *Keeper) listing(ctx context.Context, c policy.Principal, f Filter, asked int) (s *fsm.State, visible func(*fsm.Grant) bool, size int, err error) {
	if s, err = k.plane.CurrentFor(ctx, c, fsm.ListGrants, fsm.Resource{}); err != nil {
		return nil, nil, 0, err
	}
	if size, err = control.PageSize(asked); err != nil {
		return nil, nil, 0, err
	}
	visible, err = f.visible(s, c)
	return s, visible, size, err
}

// census knows who has a valid credential of the cluster.
type census struct {
	state *fsm.State
	valid map[fsm.Who]bool
}

// newCensus goes by the time of the call, because the log's time is up to an hour behind in an idle cluster.
func newCensus(s *fsm.State, caller policy.Principal) census {
	n, now := census{s, map[fsm.Who]bool{}}, max(s.Time(), caller.Call.At)
	for _, c := range s.Certificates("", 0) {
		if c.RevokedAt == 0 && !now.After(c.End()) && !s.Compromises().Stolen(c.Key) {
			n.valid[fsm.WhoOf(fsm.ActorOf(s.ClusterID(), c.Role, c.Name))] = true
		}
	}
	return n
}

// gone says why nobody can call by a name; empty if somebody may.
func (n census) gone(who fsm.Who) string {
	switch a := n.state.Foreign().Authority(who.Authority()); {
	case who.Authority() != "" && a == nil:
		return who.Authority() + " is no longer trusted"
	case a != nil:
		if _, denied := a.DeniesAlike(strings.TrimPrefix(string(who), a.Name+"/")); denied {
			return string(who) + " is denied"
		}
		if name := strings.Replace(string(who), a.Name+"/", "", 1); a.Provider == nil {
			if err := foreign.CanName(*a, name); err != nil && who.IsGroup() {
				return "the rule of " + a.Name + " makes no group " + name[1:]
			} else if err != nil {
				return err.Error()
			}
		}
	case who.IsGroup():
		if g := n.state.Access().Group(string(who[1:])); g == nil || !slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return n.gone(m.Who) == "" }) {
			return "nobody in " + string(who) + " has a valid credential"
		}
	case !n.valid[who]:
		return string(who) + " has no valid credential"
	}
	return ""
}

func (n census) listed(g *fsm.Grant) Listed {
	class, byClass := g.Scope.Class()
	a := n.state.Foreign().Authority(g.Who.Authority())
	switch gone := n.gone(g.Who); {
	case gone != "":
		return Listed{g, gone}
	case a != nil && a.Provider != nil && !g.Who.IsGroup() && n.state.Access().Identity(g.Who.Actor(n.state.ClusterID())) == nil:
		return Listed{g, "nobody has logged in as " + string(g.Who) + " yet; conclave token list shows the names of sessions"}
	case n.gone(g.Owner) != "" && !strings.HasPrefix(string(g.Owner), string(fsm.RoleCustodian)+"/"):
		return Listed{g, "its owner is gone: " + n.gone(g.Owner)}
	case g.Scope == fsm.Everything || g.Names(fsm.ActionOf(fsm.CreateKey{}).Deed()):
	case byClass && n.state.Classes().Count(class) == 0, !byClass && !n.hasKey(fsm.KeyName(g.Scope)):
		return Listed{g, "there is no key in " + string(g.Scope)}
	}
	return Listed{g, n.lacksTemplate(g)}
}

// lacksTemplate says that a grant is for a template that no authority in its scope has; empty if one has, or it names none.
func (n census) lacksTemplate(g *fsm.Grant) string {
	at := slices.IndexFunc(g.Context, func(l fsm.Label) bool { return l.Name == fsm.TemplateContext })
	if at < 0 || !g.Names(fsm.OpIssue.Deed()) || g.Names(fsm.OpEncrypt.Deed()) || g.Names(fsm.OpDecrypt.Deed()) { // a cipher's context may have that name too
		return ""
	}
	for _, one := range n.state.Issuers().All() {
		if _, has := one.Template(g.Context[at].Value); has && (g.Scope.Contains(fsm.Scope(one.Key)) || g.Scope == fsm.ScopeOfClass(n.state.KeyRecord(one.Key).Class)) {
			return ""
		}
	}
	return fmt.Sprintf("no authority in %s has a template %q", g.Scope, g.Context[at].Value)
}

func (n census) hasKey(path fsm.KeyName) bool {
	k := n.state.KeyRecord(path)
	return k != nil && !k.Destroyed() || len(n.state.Keys(string(path)+"/", "", 1)) > 0
}

// ChangeGroup adds and removes members. One to add is WHO, or WHO=SERIAL to say which of his certificates approves. Without a serial it is his only one.
func (k *Keeper) ChangeGroup(ctx context.Context, c policy.Principal, id fsm.RequestID, name string, add, remove []string, reason string) (uint64, error) {
	cmd := fsm.ChangeGroup{Name: strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(name), "group/"), "@"), Reason: reason}
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(cmd), fsm.Resource{})
	if err != nil {
		return 0, err
	}
	if len(add)+len(remove) > fsm.MaxMembers {
		return 0, invalid(fmt.Errorf("a group has at most %d members", fsm.MaxMembers))
	}
	for _, text := range add {
		m, err := member(s, text)
		if err != nil {
			return 0, invalid(err)
		}
		cmd.Add = append(cmd.Add, m)
	}
	for _, text := range remove {
		who, err := resolve(s, text)
		if err != nil {
			return 0, invalid(err)
		}
		cmd.Remove = append(cmd.Remove, leaving(s, cmd.Name, who)...)
	}
	done, err := k.plane.Write(ctx, c, id, []any{name, add, remove, reason}, cmd)
	return done.Index, err
}

func member(s *fsm.State, text string) (m fsm.Member, err error) {
	name, serial, named := strings.Cut(text, "=")
	if m.Who, err = resolve(s, name); err != nil {
		return m, err
	}
	switch origins, c := s.Access().Origins(m.Who), s.CertificateRecord(serial); {
	case named && c != nil:
		m.Origin = cmp.Or(c.Origin, serial)
	case named:
		m.Origin = serial
	case len(origins) > 1:
		return m, fmt.Errorf("%d certificates were issued to %s (%s); ask which is theirs, and write "+
			"%[2]s=SERIAL", len(origins), m.Who, strings.Join(origins, ", "))
	case len(origins) == 1:
		m.Origin = origins[0]
	}
	return m, nil
}

// leaving returns the members that a removal means: each spelling of the name, unless a deny names the group, where leaving gives rights.
func leaving(s *fsm.State, group string, who fsm.Who) (all []fsm.Who) {
	denied := slices.ContainsFunc(s.Access().Grants(), func(g *fsm.Grant) bool { return g.Deny && string(g.Who) == "@"+group })
	if g := s.Access().Group(group); g != nil && !denied {
		for _, m := range g.Members {
			if who.Alike(m.Who) {
				all = append(all, m.Who)
			}
		}
	}
	if len(all) == 0 {
		return []fsm.Who{who}
	}
	return all
}

// Membership is a member of a group, and whether he can approve now.
type Membership struct {
	Group string
	fsm.Member
	Approves bool
}

// Groups lists the members of all groups, the custodians first.
func (k *Keeper) Groups(ctx context.Context, c policy.Principal) (all []Membership, index uint64, err error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadGroups, fsm.Resource{})
	if err != nil {
		return nil, 0, err
	}
	for _, who := range s.Approvals().Approvers(fsm.Approval{}, "") {
		all = append(all, Membership{fsm.CustodiansGroup, fsm.Member{Who: who}, true})
	}
	for _, g := range s.Access().Groups() {
		living := s.Approvals().Approvers(fsm.Approval{Groups: []string{g.Name}, Passkeys: 1}, "")
		if len(g.Members) == 0 { // grants or rules still name it
			all = append(all, Membership{Group: g.Name})
		}
		for _, m := range g.Members {
			all = append(all, Membership{g.Name, m, slices.Contains(living, m.Who)})
		}
	}
	return all, s.Applied(), nil
}

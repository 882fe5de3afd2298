package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type keyResult = keybatch.Result

// step is the plan for one key, and then its result.
type step struct {
	keyResult
	Action  string       `json:"action"` // create or update
	Changes []Difference `json:"changes"`
	LastUse *lastUse     `json:"last_use,omitempty"`

	removals []*edit // of its users and its old class

	want      Spec
	have      *Spec                     // nil: the key does not exist
	edit      *vaultpb.UpdateKeyRequest // all changes but class and limit
	still     []*vaultpb.StillAdmitted
	risk      string // to the funds at its address
	destroyed string // the warning that its new class destroys versions
	doubt     string // why the key may not be the one that is meant
	unstated  string // the part of doubt that the file could settle

	missing   error        // it does not exist, and apply cannot create it
	first     *Spec        // the part of want that only restricts, until it is written; nil: there is none
	unchecked bool         // its new class was not in the cluster when the plan was made
	written   *vaultpb.Key // as write left it
	err       error        // of its latest write
}

// Difference is one line of a plan.
type Difference struct {
	Field  string `json:"field"`
	Change string `json:"change"`
	Rights bool   `json:"rights"` // it changes who may do what with a key that exists
	Widens bool   `json:"widens"` // it allows, or may allow, something that is not allowed now
}

// WidensMark ends each line of a plan that widens access.
const WidensMark = " (widens access)"

// String is the line as a plan shows it, below the name of what changes.
func (d Difference) String() string {
	mark, end := " ", ""
	if d.Rights {
		mark = "!"
	}
	if d.Widens {
		end = WidensMark
	}
	return fmt.Sprintf("  %s %s: %s%s\n", mark, d.Field, document.OneLine(d.Change), end)
}

// compareKeys returns a step for each key that differs from its description. It writes nothing.
func (p *Plan) compareKeys(ctx context.Context, specs []Spec) ([]*step, error) {
	if err := keybatch.CatchUp(ctx, p.client); err != nil {
		return nil, err
	}
	if _, err := p.has.classes(); err != nil {
		return nil, err
	}
	var users []string
	steps := make([]*step, len(specs))
	for i, want := range specs {
		steps[i], users = &step{keyResult: keyResult{Name: want.Name}, want: want}, append(users, want.Users...)
	}
	if err := lookup.OwnNames(ctx, p.client, users...); err != nil {
		return nil, err
	}
	slices.Sort(users)
	if len(p.want.providers)+len(p.want.external) == 0 { // otherwise the file may bring the users' providers
		p.Host.WarnOfUsers(ctx, usersLabel(slices.Compact(users)))
	}
	err := p.Each(ctx, len(steps), func(i int) error { return steps[i].Record(keybatch.Open, "", p.planKey(ctx, steps[i])) })
	p.sayFailures(steps)
	if err == nil {
		err = p.noteLockdowns()
	}
	var assigned, destroying []string
	for _, s := range steps {
		if s.destroyed != "" && !slices.Contains(destroying, s.destroyed) { // once for each class
			destroying = append(destroying, s.destroyed)
			p.Say("warning: %s", s.destroyed)
		}
		if s.want.Class != nil && len(s.Changes) > 0 {
			assigned = append(assigned, *s.want.Class)
		}
		if s.unstated != "" {
			p.leftovers.keys = append(p.leftovers.keys, s.unstated)
		}
		for _, warning := range []string{s.doubt, s.risk} {
			if warning != "" {
				p.Say("warning: %s", warning)
			}
		}
	}
	if err == nil {
		p.warnOfDependants(ctx, steps)
		p.Host.WarnOfBoundary(ctx, assigned)
	}
	return slices.DeleteFunc(steps, func(s *step) bool { return len(s.Changes) == 0 && s.missing == nil }), err
}

// warnOfDependants says what depends on the keys that get another class or a tighter limit, or that can no longer be exported.
func (p *Plan) warnOfDependants(ctx context.Context, steps []*step) {
	var narrowed []string
	for _, s := range steps {
		if s.have == nil {
			continue
		}
		limited := differs(s.have.Limit, s.want.Limit) && !s.want.Limit.looser(s.have.Limit)
		if limited || differs(s.have.Class, s.want.Class) || differs(s.have.Exportable, s.want.Exportable) {
			narrowed = append(narrowed, s.Name)
		}
	}
	p.Host.WarnOfKeys(ctx, narrowed)
}

// sayFailures lists the keys that failed. A single one is named by the command's error.
func (p *Plan) sayFailures(steps []*step) {
	if failed := slices.DeleteFunc(slices.Clone(steps), func(s *step) bool { return s.Result != keybatch.Failed }); len(failed) > 1 {
		for _, s := range failed {
			p.Say("%s: %s", s.Name, s.Detail)
		}
	}
}

func conflict(why string) error { return kind.New(kind.Conflict, why, nil) }

// lacks does not stop the plan, because a key such as a wallet may need the file's groups and lists before it can be created.
func (s *step) lacks(why string) error {
	s.missing = conflict(why)
	return nil
}

func (p *Plan) planKey(ctx context.Context, s *step) error {
	reply, err := p.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: s.Name})
	have, want := SpecOf(reply.GetKey()), &s.want
	switch {
	case kind.Of(err) == kind.NotFound && !want.kind().Applied:
		return s.lacks(cmp.Or(want.kind().CreatedBy, "it is "+want.kind().Noun+", which apply cannot create: create it first"))
	case kind.Of(err) == kind.NotFound && want.Imported && want.kind().Marks.Derivation != fsm.DerivationNone:
		return s.lacks("it is marked as imported, so it cannot be generated: import it first, see conclave help move-from-vault")
	case kind.Of(err) == kind.NotFound && want.Imported:
		return s.lacks("it is marked as imported, so it cannot be generated: run conclave key import first")
	case kind.Of(err) == kind.NotFound:
		s.Action, want.Class = "create", cmp.Or(want.Class, new(fsm.ClassStandard))
	case err != nil:
		return err
	case !slices.ContainsFunc(reply.GetKey().GetVersions(), alive):
		return conflict("it is destroyed, and names are never reused: remove it from the file")
	case want.Algorithm != have.Algorithm:
		return conflict("it is a key for " + have.Algorithm + ", and that cannot change: give the new key another name")
	case want.Wallet != "" && want.Wallet != have.Wallet:
		return conflict("it is not a wallet for " + want.Wallet + ", and that cannot change: give the new wallet another name")
	case want.Issues != "" && want.Issues != have.Issues:
		return conflict("it was not made to issue " + want.Issues + ", and that cannot change: give the new key another name")
	case want.Kind != "" && want.Kind != have.kind().Name:
		return conflict("it is " + have.kind().Noun + ", and its kind cannot change to " + want.Kind + ": give the new key another name")
	case differs(have.RotateEvery, want.RotateEvery) && have.kind().Rotation != fsm.RotatesByTime:
		return conflict("it cannot have rotate_every: " + have.kind().WhyNotRotated())
	case differs(have.RotateEvery, want.RotateEvery) && reply.GetKey().GetNoRotation():
		return conflict("it cannot have rotate_every: it was imported without allow_rotation")
	case differs(have.Exportable, want.Exportable) && *want.Exportable:
		return conflict("it is not exportable, and that cannot change: give the new key another name")
	default:
		s.Action, s.have = "update", &have
		if want.Labels != nil && have.Labels[vaulttext.DerivedLabel] == "true" && want.Labels[vaulttext.DerivedLabel] != "true" {
			p.Say("warning: without the label %s=true, Vault's API no longer demands a context for %s", vaulttext.DerivedLabel, s.Name)
		}
		if doubts := want.doubts(reply.GetKey()); doubts != "" {
			if who, err := lookup.StrangerBehind(ctx, p.client, reply.GetKey()); err != nil {
				return err
			} else if who != "" {
				s.doubt = fmt.Sprintf("%s was made by %s: %s", s.Name, who, doubts)
				if all := want.unstated(have); len(all) > 0 {
					s.unstated = fmt.Sprintf("%s (made by %s: %s)", subject(ofKey, s.Name), who, strings.Join(all, "; "))
				}
			}
		}
	}
	name := *cmp.Or(want.Class, have.Class)
	switch class := p.class(name); {
	case class == nil:
		return badArgument(fmt.Sprintf("there is no class %.40q", name), "conclave class list")
	case !class.GetExport() && *cmp.Or(want.Exportable, new(false)):
		return conflict("class " + name + " allows no export: write exportable: false")
	case class.GetExact() && want.Limit != nil: // else the key would differ from the file for ever
		want.Limit.Exact = true
	}
	s.compare(have)
	s.risk = s.addressRisk(reply.GetKey(), p.class(name))
	if (s.have == nil || differs(s.have.Class, want.Class)) && want.kind().AutoDestroy {
		s.destroyed = advice.DestroyingClass(p.class(name))
	}
	switch misfit := want.fits(p.class(name)); {
	case len(s.Changes) == 0:
		return keybatch.AwaitForce(ctx, p.client, reply.GetKey())
	case fsm.KeyName(s.Name).Own():
		return kind.New(kind.Denied, "keys below "+fsm.OwnKeys+" are reserved for the cluster: remove it from the file", nil)
	case errors.Is(misfit, fsm.ErrInvalid):
		return badArgument(misfit.Error(), "")
	case misfit != nil:
		return conflict(misfit.Error())
	case s.have == nil:
		return nil
	case !differs(have.Class, want.Class):
		s.first = s.restrictions(false)
	default:
		if err := p.planMove(ctx, s); err != nil {
			return err
		}
	}
	return p.planLockdowns(s, reply.GetKey())
}

// addressRisk warns if the step puts a key that may hold funds under a rotation or a period. now is nil for a new key.
func (s *step) addressRisk(now *vaultpb.Key, class *vaultpb.Class) string {
	if s.have != nil && !differs(s.have.Class, s.want.Class) && s.edit.GetRotateEvery() == nil {
		return ""
	}
	then := &vaultpb.Key{Name: s.Name, Algorithm: s.want.Algorithm, Kind: s.want.kind().Name}
	if now != nil {
		then = proto.CloneOf(now)
	}
	then.RotateEvery = cmp.Or(s.edit.GetRotateEvery(), then.GetRotateEvery())
	if s.want.Labels != nil {
		then.Labels, _ = LabelChanges(nil, s.want.Labels)
	}
	return advice.AddressRiskIn(then, class)
}

// planMove plans the move of a key to another class.
func (p *Plan) planMove(ctx context.Context, s *step) (err error) {
	from, to := *s.have.Class, *s.want.Class
	var check *vaultpb.CheckClassReply
	if s.unchecked = p.classes[to] != nil; s.unchecked {
		is, was := api.ClassOf(p.class(to)), api.ClassOf(p.class(from))
		check = &vaultpb.CheckClassReply{Raised: fsm.Raised(is, was), Lowered: fsm.Lowered(is, was)}
	} else if check, err = p.checkMove(ctx, s); err != nil {
		return err
	}
	lowered := check.GetLowered()
	guarded := len(slices.DeleteFunc(slices.Clone(lowered), fsm.ReasonSufficesToLower)) > 0
	switch {
	case len(check.GetBreaks())+len(check.GetFollows()) > 0:
		return s.errByHand(check)
	case len(lowered) > 0 && !guarded && p.Reason == "" && !p.DryRun:
		return badArgument("its new class lowers "+strings.Join(lowered, ", ")+", which needs --reason", "")
	}
	grants, err := p.has.rulesOn()
	if err != nil {
		return err
	}
	var leaves, gains []string
	for _, g := range slices.Concat(grants[fsm.ScopeOfClass(from)], grants[fsm.ScopeOfClass(to)]) {
		switch scope := fsm.Scope(g.GetPath()); {
		case !g.GetDeny() && scope == fsm.ScopeOfClass(to):
			gains = append(gains, g.GetId())
		case !g.GetDeny() || scope != fsm.ScopeOfClass(from):
		case !p.mayLeave(g):
			return conflict(fmt.Sprintf("in class %s it would escape deny %s, which is not in the file: add that deny, or pass --lift %[2]s",
				to, g.GetId()))
		default:
			leaves = append(leaves, g.GetId())
		}
	}
	s.list("controls", true, "raise", check.GetRaised())
	s.widening("controls", "lower", lowered)
	s.widening("denies", "leave", leaves)
	s.widening("grants", "come under", gains)
	signsOff := func(g *vaultpb.Grant) bool { return advice.GivesSignOff(g, to) }
	if slices.ContainsFunc(grants[fsm.ScopeOfClass(to)], signsOff) && p.destroyNeedsApproval(from, to) {
		s.Changes = append(s.Changes, Difference{
			Field: "approval", Change: "it comes under a grant of sign-off, which needs the approvals to destroy it",
		})
	}
	s.first = s.restrictions(len(lowered)+len(leaves)+len(gains) == 0)
	return nil
}

func (p *Plan) checkMove(ctx context.Context, s *step) (*vaultpb.CheckClassReply, error) {
	return p.client.CheckClass(ctx, &vaultpb.CheckClassRequest{Key: s.Name, Class: &vaultpb.Class{Name: *s.want.Class}})
}

func (s *step) seeMove() string {
	return ": see " + suggest.Command("conclave key set-class %s %s --dry-run", s.Name, *s.want.Class)
}

func (s *step) errByHand(check *vaultpb.CheckClassReply) error {
	for _, effect := range check.GetFollows() {
		if fsm.ControlNamed(effect.GetControl()).HasAny(fsm.EndsDecryption | fsm.DestroysVersions) {
			return conflict(fmt.Sprintf("its new class would affect version %d at once (%s), so move it by hand%s",
				effect.GetVersion(), effect.GetWhy(), s.seeMove()))
		}
	}
	return conflict("it does not fit its new class, or would be rotated or deactivated at once, so move it by hand" + s.seeMove())
}

// restrictions returns the part of a step that only takes rights away, or nil. moves says that the change of class belongs to it.
func (s *step) restrictions(moves bool) *Spec {
	have, want := s.have, s.want
	part := Spec{Name: want.Name, Algorithm: want.Algorithm}
	if moves {
		part.Class = want.Class
	}
	if lose := lookup.Except(have.Users, lookup.ShortNames(want.Users)); want.Users != nil && len(lose) > 0 {
		part.Users = lookup.Except(have.Users, lose)
	}
	if differs(have.Exportable, want.Exportable) {
		part.Exportable = want.Exportable
	}
	inItsClass := moves || !differs(have.Class, want.Class) // the present class may not admit the limit
	if inItsClass && differs(have.Limit, want.Limit) && !want.Limit.looser(have.Limit) {
		part.Limit = want.Limit
	}
	if part.Class == nil && part.Users == nil && part.Exportable == nil && part.Limit == nil {
		return nil
	}
	return &part
}

// looser compares two limits as the budgets of classes are compared. A limit without a period counts for ever.
func (l *limitSpec) looser(was *limitSpec) bool {
	class := func(l *limitSpec) fsm.Class {
		period := cmp.Or(time.Duration(l.Per), math.MaxInt64)
		return fsm.Class{Exact: l.Exact, Budget: fsm.Budget{Operations: l.Operations, Bytes: l.Bytes, Period: period}}
	}
	return was != nil && len(fsm.Lowered(class(l), class(was))) > 0
}

func alive(v *vaultpb.KeyVersion) bool { return !strings.HasPrefix(v.GetState(), "destroyed") }

// differs is false for a field that the file leaves out.
func differs[T comparable](have, want *T) bool { return want != nil && (have == nil || *have != *want) }

// compare fills in the differences and the request in one pass, so that what is done is what was shown.
func (s *step) compare(have Spec) {
	want, edit := s.want, &vaultpb.UpdateKeyRequest{}
	s.edit = edit
	changed(s, "algorithm", false, &have.Algorithm, &want.Algorithm)
	if s.have == nil {
		changed(s, "kind", false, &have.kind().Name, &want.kind().Name) // nothing for an ordinary key
	}
	changed(s, "class", true, have.Class, want.Class)
	if want.Labels != nil {
		edit.SetLabels, edit.RemoveLabels = LabelChanges(have.Labels, want.Labels)
		for _, l := range edit.GetSetLabels() {
			var was *string
			if value, has := have.Labels[l.GetName()]; has {
				was = &value
			}
			changed(s, "label "+l.GetName(), false, was, &l.Value)
		}
		s.list("labels", false, "remove", edit.GetRemoveLabels())
	}
	if gain, lose := s.userChanges(want); len(gain)+len(lose) > 0 {
		s.widening("users", "add", gain)
		s.list("users", true, "remove", lose)
		edit.SetLabels = append(edit.SetLabels, usersLabel(want.Users))
	}
	if want.Links != nil { // validate has checked their form
		edit.AddLinks = linksOf(s.list("links", false, "add", lookup.Except(want.Links, have.Links)))
		edit.RemoveLinks = linksOf(s.list("links", false, "remove", lookup.Except(have.Links, want.Links)))
	}
	if changed(s, "description", false, have.Description, want.Description) {
		edit.Description = want.Description
	}
	if changed(s, "purpose", false, have.Purpose, want.Purpose) {
		edit.Purpose = want.Purpose
	}
	if changed(s, "rotate_every", false, have.RotateEvery, want.RotateEvery) {
		edit.RotateEvery = durationpb.New(time.Duration(*want.RotateEvery))
	}
	if changed(s, "exportable", true, have.Exportable, want.Exportable) && s.have != nil {
		edit.NeverExportable = true
		s.Changes[len(s.Changes)-1].Change += ", for good"
	}
	if changed(s, "limit", true, have.Limit, want.Limit) {
		s.Changes[len(s.Changes)-1].Widens = want.Limit.looser(have.Limit)
	}
}

// changed notes a field that differs, and reports whether it does.
func changed[T comparable](s *step, field string, rights bool, have, want *T) bool {
	if !differs(have, want) {
		return false
	}
	text, _ := document.Encode(want) // texts and numbers always encode
	if was, _ := document.Encode(have); s.have != nil && have != nil {
		text = fmt.Appendf(nil, "%s -> %s", was, text)
	}
	s.Changes = append(s.Changes, Difference{Field: field, Change: string(text), Rights: rights && s.have != nil})
	return true
}

// list notes what happens to items, if there are any, and returns them.
func (s *step) list(field string, rights bool, verb string, items []string) []string {
	if len(items) > 0 {
		s.Changes = append(s.Changes, Difference{Field: field, Change: verb + " " + strings.Join(items, ", "), Rights: rights && s.have != nil})
	}
	return items
}

// widening is list for what gives access.
func (s *step) widening(field, verb string, items []string) {
	if len(s.list(field, true, verb, items)) > 0 {
		s.Changes[len(s.Changes)-1].Widens = true
	}
}

func usersLabel(users []string) *vaultpb.Label {
	return &vaultpb.Label{Name: fsm.UsersLabel, Value: strings.Join(users, ",")}
}

var errOvertaken = conflict("somebody changed it after the plan was made")

// writeKey carries out one step. Users come last, so that nobody gets a key before its class and limit hold.
func (p *Plan) writeKey(ctx context.Context, s *step) (err error) {
	c, want, edit := p.client, s.want, s.edit
	var reply *vaultpb.KeyReply
	if s.have == nil {
		req := &vaultpb.CreateKeyRequest{
			Name: s.Name, Algorithm: want.Algorithm, Class: *want.Class, Labels: edit.GetSetLabels(),
			Description: edit.GetDescription(), Purpose: edit.GetPurpose(),
			Links: edit.GetAddLinks(), RotateEvery: edit.GetRotateEvery(), Exportable: want.Exportable != nil && *want.Exportable,
		}
		marks := want.kind().Marks
		req.Issues, req.Derived = string(marks.Issues), marks.Derivation != fsm.DerivationNone
		req.Convergent = marks.Derivation == fsm.DerivationConvergent
		if edit = new(vaultpb.UpdateKeyRequest); want.Limit != nil {
			edit.SetLabels, req.Labels = req.Labels, nil
		}
		done := p.Generating(want.Algorithm)
		reply, err = c.CreateKey(ctx, req)
		done()
	} else if reply, err = c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: s.Name}); err == nil &&
		!reflect.DeepEqual(SpecOf(reply.GetKey()), *s.have) {
		return errOvertaken
	}
	users := lookup.UsersOf(reply.GetKey())
	if err == nil && differs(new(reply.GetKey().GetClass()), want.Class) {
		if s.unchecked {
			if check, err := p.checkMove(ctx, s); err != nil {
				return err
			} else if len(check.GetBreaks())+len(check.GetFollows()) > 0 {
				return s.errByHand(check)
			}
		}
		err = p.send(ctx, func(reason string) (err error) {
			reply, err = c.SetKeyClass(ctx, &vaultpb.SetKeyClassRequest{Name: s.Name, Class: *want.Class, Reason: reason})
			return err
		})
	}
	if l := want.Limit; err == nil && differs(SpecOf(reply.GetKey()).Limit, l) {
		limit := &vaultpb.UseLimit{Operations: l.Operations, Bytes: l.Bytes, Per: durationpb.New(time.Duration(l.Per)), Exact: l.Exact}
		reply, err = c.SetBudget(ctx, &vaultpb.SetBudgetRequest{Name: s.Name, Limit: limit})
	}
	if s.written = reply.GetKey(); err != nil || proto.Size(edit) == 0 {
		return err
	}
	if !slices.Equal(users, lookup.UsersOf(reply.GetKey())) {
		return errOvertaken
	}
	edit.Name, edit.Revision = s.Name, reply.GetKey().GetRevision()
	reply, err = c.UpdateKey(ctx, edit)
	s.written, s.still = reply.GetKey(), reply.GetStillAdmitted()
	return err
}

package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/ca"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transit"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// applier makes keys what a manifest says.
type applier struct {
	batch
	client              *client.Client
	classes             map[string]*vaultpb.Class
	path, reason        string
	dryRun, allowRights bool
}

// step is the plan for one key, and then its result.
type step struct {
	keyResult
	Action  string       `json:"action"` // create or update
	Changes []difference `json:"changes"`

	want  keySpec
	have  *keySpec                  // nil: the key does not exist
	edit  *vaultpb.UpdateKeyRequest // all changes but class and limit
	still []*vaultpb.StillAdmitted
	doubt string // why the key may not be the one that is meant
}

type difference struct {
	Field  string `json:"field"`
	Change string `json:"change"`
	Rights bool   `json:"rights"` // it changes who may do what with a key that exists
}

func applyCommand(e *cli.Env) *cobra.Command {
	var a applier
	c := &cobra.Command{
		Use: "apply", Short: "Create and update keys from a YAML file", Args: cobra.NoArgs,
		Long: "Create and update keys from a YAML file. The command shows its plan and asks for confirmation. If you run it again, it makes " +
			"only the remaining changes.\n\n" +
			"It never destroys a key, and does not change keys or fields that the file omits. conclave help bulk describes the format, and " +
			"conclave export writes such a file.",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			a.client = c
			return a.run(cmd.Context())
		}),
	}
	a.flags(e, c)
	f := c.Flags()
	f.StringVarP(&a.path, "file", "f", "", "YAML or JSON `file`; - is stdin")
	f.BoolVar(&a.dryRun, "dry-run", false, "only show the plan")
	f.BoolVar(&a.allowRights, "change-rights", false,
		"with --yes: also change the users, class, usage limit and exportability of existing keys")
	f.StringVar(&a.reason, "reason", "", "reason to record in the log when keys move to another class")
	cli.Required(c, "file")
	return c
}

func (a *applier) run(ctx context.Context) error {
	e := a.env
	text, err := e.ReadInput(a.path, maxManifest, "several files, for example one for each --prefix of conclave export")
	if err != nil {
		return err
	}
	restore := cli.CollectEarly()
	m, err := parseManifest(text)
	restore()
	if err != nil {
		return cli.BadArgument(a.path+": "+err.Error(), "conclave help bulk")
	}
	steps, err := a.plan(ctx, m)
	if err != nil {
		return fmt.Errorf("%w; nothing was done", err)
	}
	diff, created, rights := describePlan(steps)
	summary := fmt.Sprintf("Keys: %d to create, %d to update (%d with other rights), %d unchanged.", created, len(steps)-created, rights, len(m.Keys)-len(steps))
	if e.Structured() { // stdout is for the object, and a person must still see the plan before the question
		_, err = fmt.Fprint(e.Deps.Stderr, cli.PrintableLines(diff))
	} else {
		err = e.WriteText(cli.PrintableLines(diff))
	}
	switch {
	case err != nil:
	case a.dryRun || len(steps) == 0:
		e.Say("%s", summary)
	case rights > 0 && !a.allowRights && (e.Flags.Yes || !e.Person()):
		err = cli.BadArgument("the lines marked ! change rights, which needs separate confirmation; nothing was done",
			"the same command with --yes --change-rights to confirm")
	default:
		if err = e.Decide(ctx, summary); err == nil {
			err = a.carryOut(ctx, steps)
		}
	}
	if e.Structured() {
		err = cmp.Or(err, e.Print(map[string]any{"items": steps, "unchanged": len(m.Keys) - len(steps)}))
	}
	return err
}

func describePlan(steps []*step) (diff string, created, rights int) {
	var b strings.Builder
	for _, s := range steps {
		mark := "~"
		if s.have == nil {
			mark, created = "+", created+1
		}
		if slices.ContainsFunc(s.Changes, func(d difference) bool { return d.Rights }) {
			rights++
		}
		fmt.Fprintf(&b, "%s %s\n", mark, s.Name)
		for _, d := range s.Changes {
			if mark = " "; d.Rights {
				mark = "!"
			}
			fmt.Fprintf(&b, "  %s %s: %s\n", mark, d.Field, cli.OneLine(d.Change))
		}
	}
	return b.String(), created, rights
}

// plan returns a step for each key that differs from its description. It writes nothing.
func (a *applier) plan(ctx context.Context, m manifest) ([]*step, error) {
	if err := catchUp(ctx, a.client); err != nil {
		return nil, err
	}
	classes, err := a.client.ListClasses(ctx, &vaultpb.ListClassesRequest{})
	if err != nil {
		return nil, err
	}
	a.classes = map[string]*vaultpb.Class{}
	for _, class := range classes.GetItems() {
		a.classes[class.GetName()] = class
	}
	var users []string
	steps := make([]*step, len(m.Keys))
	for i, want := range m.Keys {
		steps[i], users = &step{keyResult: keyResult{Name: want.Name}, want: want}, append(users, want.Users...)
	}
	if err := cli.OwnNames(ctx, a.client, users...); err != nil {
		return nil, err
	}
	slices.Sort(users)
	warnOfStrangers(a.env, ctx, a.client, []*vaultpb.Label{usersLabel(slices.Compact(users))})
	err = a.each(ctx, len(steps), func(i int) error { return steps[i].record(resultOpen, "", a.planKey(ctx, steps[i])) })
	a.sayFailures(steps)
	for _, s := range steps {
		if s.doubt != "" {
			a.env.Say("warning: %s", s.doubt)
		}
	}
	return slices.DeleteFunc(steps, func(s *step) bool { return len(s.Changes) == 0 }), err
}

// sayFailures lists the keys that failed. A single one is named by the command's error.
func (a *applier) sayFailures(steps []*step) {
	if failed := slices.DeleteFunc(slices.Clone(steps), func(s *step) bool { return s.Result != resultFailed }); len(failed) > 1 {
		for _, s := range failed {
			a.env.Say("%s: %s", s.Name, s.Detail)
		}
	}
}

func conflict(why string) error { return kind.New(kind.Conflict, why, nil) }

func (a *applier) planKey(ctx context.Context, s *step) error {
	reply, err := a.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: s.Name})
	have, want := specOf(reply.GetKey()), &s.want
	switch {
	case kind.Of(err) == kind.NotFound && !want.kind().Applied:
		return conflict(cmp.Or(want.kind().CreatedBy, "it is "+want.kind().Noun+", which apply cannot create: create it first"))
	case kind.Of(err) == kind.NotFound && want.Imported && want.kind().Marks.Derivation != fsm.DerivationNone:
		return conflict("it is marked as imported, so it cannot be generated: import it first, see conclave help move-from-vault")
	case kind.Of(err) == kind.NotFound && want.Imported:
		return conflict("it is marked as imported, so it cannot be generated: run conclave key import first")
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
		if want.Labels != nil && have.Labels[transit.DerivedLabel] == "true" && want.Labels[transit.DerivedLabel] != "true" {
			a.env.Say("warning: without the label %s=true, Vault's API no longer demands a context for %s", transit.DerivedLabel, s.Name)
		}
		if doubts := want.doubts(reply.GetKey()); doubts != "" {
			if who, err := ca.StrangerBehind(ctx, a.client, reply.GetKey()); err != nil {
				return err
			} else if who != "" {
				s.doubt = fmt.Sprintf("%s was made by %s: %s", s.Name, who, doubts)
			}
		}
	}
	name := *cmp.Or(want.Class, have.Class)
	switch class := a.classes[name]; {
	case class == nil:
		return cli.BadArgument(fmt.Sprintf("there is no class %.40q", name), "conclave class list")
	case !class.GetExport() && *cmp.Or(want.Exportable, new(false)):
		return conflict("class " + name + " allows no export: write exportable: false")
	case class.GetExact() && want.Limit != nil: // else the key would differ from the file for ever
		want.Limit.Exact = true
	}
	s.compare(have)
	switch misfit := want.fits(a.classes[name]); {
	case len(s.Changes) == 0:
		return awaitForce(ctx, a.client, reply.GetKey())
	case fsm.KeyName(s.Name).Own():
		return kind.New(kind.Denied, "keys below "+fsm.OwnKeys+" are reserved for the cluster: remove it from the file", nil)
	case errors.Is(misfit, fsm.ErrInvalid):
		return cli.BadArgument(misfit.Error(), "")
	case misfit != nil:
		return conflict(misfit.Error())
	case s.have == nil || !differs(have.Class, want.Class):
		return nil
	}
	check, err := a.client.CheckClass(ctx, &vaultpb.CheckClassRequest{Key: s.Name, Class: &vaultpb.Class{Name: *want.Class}})
	if err != nil {
		return err
	}
	lowered, see := check.GetLowered(), fmt.Sprintf(": see conclave key set-class %s %s --dry-run", s.Name, *want.Class)
	switch {
	case len(slices.DeleteFunc(slices.Clone(lowered), fsm.Loosens)) > 0:
		return kind.New(kind.NeedsApproval, "its new class lowers controls, which needs approval"+see, nil)
	case len(check.GetBreaks())+len(check.GetFollows()) > 0:
		return conflict("it does not fit its new class, or would be rotated or deactivated at once, so move it by hand" + see)
	case len(lowered) > 0 && a.reason == "" && !a.dryRun:
		return cli.BadArgument("its new class lowers "+strings.Join(lowered, ", ")+", which needs --reason", "")
	}
	s.list("controls", true, "raise", check.GetRaised())
	s.list("controls", true, "lower", lowered)
	return nil
}

func alive(v *vaultpb.KeyVersion) bool { return !strings.HasPrefix(v.GetState(), "destroyed") }

// differs is false for a field that the file leaves out.
func differs[T comparable](have, want *T) bool { return want != nil && (have == nil || *have != *want) }

// compare fills in the differences and the request in one pass, so that what is done is what was shown.
func (s *step) compare(have keySpec) {
	want, edit := s.want, &vaultpb.UpdateKeyRequest{}
	s.edit = edit
	changed(s, "algorithm", false, &have.Algorithm, &want.Algorithm)
	if s.have == nil {
		changed(s, "kind", false, &have.kind().Name, &want.kind().Name) // nothing for an ordinary key
	}
	changed(s, "class", true, have.Class, want.Class)
	if want.Labels != nil {
		edit.SetLabels, edit.RemoveLabels = labelChanges(have.Labels, want.Labels)
		for _, l := range edit.GetSetLabels() {
			var was *string
			if value, has := have.Labels[l.GetName()]; has {
				was = &value
			}
			changed(s, "label "+l.GetName(), false, was, &l.Value)
		}
		s.list("labels", false, "remove", edit.GetRemoveLabels())
	}
	wanted := cli.ShortNames(want.Users)
	if gain, lose := cli.Except(wanted, have.Users), cli.Except(have.Users, wanted); want.Users != nil && len(gain)+len(lose) > 0 {
		s.list("users", true, "add", gain)
		s.list("users", true, "remove", lose)
		edit.SetLabels = append(edit.SetLabels, usersLabel(want.Users))
	}
	if want.Links != nil { // validate has checked their form
		edit.AddLinks, _ = splitLinks("link", s.list("links", false, "add", cli.Except(want.Links, have.Links)))
		edit.RemoveLinks, _ = splitLinks("link", s.list("links", false, "remove", cli.Except(have.Links, want.Links)))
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
	changed(s, "limit", true, have.Limit, want.Limit)
}

// changed notes a field that differs, and reports whether it does.
func changed[T comparable](s *step, field string, rights bool, have, want *T) bool {
	if !differs(have, want) {
		return false
	}
	text, _ := cli.Encode(want) // texts and numbers always encode
	if was, _ := cli.Encode(have); s.have != nil && have != nil {
		text = fmt.Appendf(nil, "%s -> %s", was, text)
	}
	s.Changes = append(s.Changes, difference{field, string(text), rights && s.have != nil})
	return true
}

// list notes what happens to items, if there are any, and returns them.
func (s *step) list(field string, rights bool, verb string, items []string) []string {
	if len(items) > 0 {
		s.Changes = append(s.Changes, difference{field, verb + " " + strings.Join(items, ", "), rights && s.have != nil})
	}
	return items
}

func usersLabel(users []string) *vaultpb.Label {
	return &vaultpb.Label{Name: fsm.UsersLabel, Value: strings.Join(users, ",")}
}

func (a *applier) carryOut(ctx context.Context, steps []*step) error {
	err := a.each(ctx, len(steps), func(i int) error { return steps[i].record(resultDone, "", a.write(ctx, steps[i])) })
	a.sayFailures(steps)
	results := make([]keyResult, len(steps))
	for i, s := range steps {
		results[i] = s.keyResult
		warnStillAdmitted(a.env, s.Name, s.still)
	}
	return a.sumUp(results, err, "the same command again: it plans only what is left")
}

var errOvertaken = conflict("somebody changed it after the plan was made")

// write carries out one step. Users come last, so that nobody gets a key before its class and limit hold.
func (a *applier) write(ctx context.Context, s *step) (err error) {
	c, want, edit := a.client, s.want, s.edit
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
		done := a.generating(want.Algorithm)
		reply, err = c.CreateKey(ctx, req)
		done()
	} else if reply, err = c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: s.Name}); err == nil && !reflect.DeepEqual(specOf(reply.GetKey()), *s.have) {
		return errOvertaken
	}
	users := cli.UsersOf(reply.GetKey())
	if err == nil && differs(new(reply.GetKey().GetClass()), want.Class) {
		reply, err = c.SetKeyClass(ctx, &vaultpb.SetKeyClassRequest{Name: s.Name, Class: *want.Class, Reason: a.reason})
	}
	if l := want.Limit; err == nil && differs(specOf(reply.GetKey()).Limit, l) {
		limit := &vaultpb.UseLimit{Operations: l.Operations, Bytes: l.Bytes, Per: durationpb.New(time.Duration(l.Per)), Exact: l.Exact}
		reply, err = c.SetBudget(ctx, &vaultpb.SetBudgetRequest{Name: s.Name, Limit: limit})
	}
	if err != nil || proto.Size(edit) == 0 {
		return err
	}
	if !slices.Equal(users, cli.UsersOf(reply.GetKey())) {
		return errOvertaken
	}
	edit.Name, edit.Revision = s.Name, reply.GetKey().GetRevision()
	reply, err = c.UpdateKey(ctx, edit)
	s.still = reply.GetStillAdmitted()
	return err
}

package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/ca"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func lockdownCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "lockdown", Short: "Suspend all keys with a given class, label or owner at once"}
	columns := []cli.Column{cli.At("keys"), cli.At("since"), {Title: "BY", Value: cli.Who("by")}, cli.At("reason")}
	c.AddCommand(
		lockdownOrder(e, "start", "Suspend the matching keys on every node, including keys that are created later",
			(*client.Client).StartLockdown),
		lockdownOrder(e, "lift", "Lift a lockdown, with approval; each key returns to its own state", (*client.Client).LiftLockdown),
		&cobra.Command{
			Use: "list", Short: "List the lockdowns in force", Args: cobra.NoArgs,
			RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
				reply, err := c.ListLockdowns(cmd.Context(), &vaultpb.ListLockdownsRequest{})
				if err != nil {
					return err
				}
				return e.ShowItems(cli.Message(reply.ProtoReflect()), cli.Layout{Brief: columns, Wide: columns})
			}),
		})
	return c
}

func lockdownOrder(e *cli.Env, verb, short string, order func(*client.Client, context.Context, *vaultpb.LockdownRequest, ...grpc.CallOption) (*vaultpb.OrderReply, error)) *cobra.Command {
	req := &vaultpb.LockdownRequest{}
	c := &cobra.Command{
		Use: verb + " --class NAME|--label NAME=VALUE|--owner WHO --reason TEXT", Short: short, Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if verb == "start" {
				if err := e.Confirm(cmd.Context(),
					"Every key of "+req.GetClass()+req.GetLabel()+req.GetOwner()+" will stop working immediately. "+
						"Lifting the lockdown needs approval."); err != nil {
					return err
				}
			}
			req.RequestId = e.Flags.RequestID
			err := e.Show(order(c, cmd.Context(), req))
			if verb == "start" {
				impact.Reach{Env: e, Client: c}.Lockdown(cmd.Context(), req, err)
			}
			return err
		}),
	}
	c.Flags().StringVar(&req.Class, "class", "", "the keys of this class")
	c.Flags().StringVar(&req.Label, "label", "",
		"the keys with this `name=value` label; users=bob matches every key that lists bob as a user")
	c.Flags().StringVar(&req.Owner, "owner", "", "the keys that this identity currently owns, for example bob or administrator/ada")
	c.MarkFlagsOneRequired("class", "label", "owner")
	c.MarkFlagsMutuallyExclusive("class", "label", "owner")
	e.CompleteFlag(c, "class", cli.ClassNames)
	cli.WhyFlag(c, &req.Reason, true)
	if verb == "start" {
		e.AsksFirst(c)
	}
	return c
}

// response takes the steps that package incident finds, and shows them.
type response struct {
	env      *cli.Env
	client   *client.Client
	key      *vaultpb.Key
	reason   string
	occurred *timestamppb.Timestamp
	refuse   bool   // the signatures of the compromised versions
	moved    bool   // the funds at the key's addresses
	version  uint32 // whose uses are shown; 0: all
	analyst  incident.Analyst
	steps    []any
	unknown  []string          // what could not be read, so the steps may be incomplete
	twins    *vaultpb.KeyReply // the latest answer that named other keys with the same material
}

func incidentCommand(e *cli.Env) *cobra.Command {
	var back impact.Trial
	var reason, occurred string
	var refuse, moved bool
	var version uint32
	c := keyArg(e, "incident", "Respond to a key compromise: review uses, suspend, record, rotate, rewrap", func(
		cmd *cobra.Command, c *client.Client, name string,
	) (err error) {
		in := &response{
			env: e, client: c, analyst: incident.New(c, e.Look().Now), reason: reason, refuse: refuse, moved: moved, version: version,
		}
		if in.occurred, err = cli.ParseTime("occurred", occurred); err != nil {
			return err
		}
		if e.Flags.RequestID != "" {
			return cli.BadArgument("--request-id identifies one request, but this command makes several", "")
		}
		return in.run(cmd.Context(), name, back)
	})
	c.Long = "Without --reason, this command changes nothing. It shows who used the key and where, who can use it, and the steps to " +
		"take.\n\n" +
		"With --reason, it performs the steps and asks before each one: it suspends the key, records every version as compromised, and " +
		"creates a new version. It then revokes an intermediate CA at each parent in this cluster. If you only suspect a compromise, " +
		"answer no after the first step. A key whose address may hold funds is only suspended, until you pass --funds-moved.\n\n" +
		"With -o json, the output is an incident record that you can keep. Each step is also in the lifecycle log. " +
		"See conclave help stolen-key."
	c.Flags().StringVar(&reason, "reason", "", "perform the steps, and record this description of the incident in the log")
	c.Flags().Var(cli.Instant{Into: &occurred}, "occurred", "estimated `time` of the compromise, in RFC 3339 (default: now)")
	refuseSignaturesFlag(c, &refuse)
	fundsMovedFlag(c, &moved)
	back.SinceFlag(c)
	versionFlag(e, c, &version, "show only the uses of this version; not with --reason, whose steps apply to every version")
	c.MarkFlagsMutuallyExclusive("version", "reason")
	e.AsksFirst(c)
	return c
}

// run suspends before it reads the logs, which may take long.
func (in *response) run(ctx context.Context, name string, back impact.Trial) error {
	reply, err := in.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name, Twins: true})
	if err != nil {
		return err
	}
	in.key, in.twins = reply.GetKey(), reply
	reaches := func(v *vaultpb.KeyVersion) bool { return v.GetVersion() >= in.version }
	if in.version != 0 && !slices.ContainsFunc(in.key.GetVersions(), reaches) {
		return kind.New(kind.NotFound, fmt.Sprintf("key %q has no version %d", name, in.version), nil)
	}
	if warning := advice.Unrecognised(in.key, 0); warning != "" {
		in.env.Say("%s", warning)
	}
	err = in.step(ctx, incident.Suspend(in.key), "Key "+name+" will be suspended on every node; conclave key resume undoes it.",
		in.change(ctx, &vaultpb.ChangeKeyRequest{Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: in.reason}))
	if err != nil {
		return err
	}
	warnOfCRLs(ctx, in.env, in.client, 0, in.key)
	record := in.survey(ctx, back)
	switch risk := advice.StrandsFunds(in.key, 0); {
	case risk == "" || in.moved:
		err = in.report(ctx)
	case in.reason == "":
		in.env.Say("warning: %s", risk)
		err = in.report(ctx)
	default:
		err = in.stopForFunds(ctx, risk)
	}
	if record = record.With("steps", in.steps); len(in.twins.GetSamePrivateKey()) > 0 {
		warnOfTwins(in.env, in.twins)
		record = record.With("same_key", in.twins.GetSamePrivateKey())
	}
	if len(in.unknown) > 0 {
		record = record.With("unknown", in.unknown)
	}
	if in.env.Structured() {
		return errors.Join(err, in.env.Print(record))
	}
	columns := cli.ColumnsOf("step", "state", "command")
	return errors.Join(err, in.env.ShowItems(cli.Object{{Name: "items", Value: record.Get("steps")}}, cli.Layout{Brief: columns, Wide: columns}))
}

// report records the compromise, rotates the key and revokes it at its parents. It then adds the steps that are left to a person.
func (in *response) report(ctx context.Context) error {
	name := in.key.GetName()
	revoke := &vaultpb.ChangeKeyRequest{
		Name: name, Action: vaultpb.KeyAction_KEY_ACTION_REVOKE, Reason: "key-compromise: " + in.reason, OccurredAt: in.occurred,
		RefuseSignatures: in.refuse,
	}
	warnOfCopies(in.env, in.key, revoke)
	err := in.step(ctx, incident.Record(in.key, in.refuse), advice.Lasting(revoke), in.change(ctx, revoke))
	recorded := err == nil && in.reason != ""
	if end := incident.EndTrial(in.key); err == nil && end != nil {
		what := "Key " + name + " will rotate from now on, and the vault that it was moved from will lack its new versions."
		err = in.step(ctx, end, what, func() (*vaultpb.KeyReply, error) {
			return in.client.AllowRotation(ctx, &vaultpb.AllowRotationRequest{Name: name, SourceGone: true})
		})
	}
	if rotate := incident.Rotate(in.key); err == nil && rotate != nil {
		what := "A new version of " + name + " will become primary for everyone who can use the key: deny the attacker access first."
		err = in.step(ctx, rotate, what, func() (*vaultpb.KeyReply, error) {
			return in.client.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: name})
		})
		if err != nil {
			err = fmt.Errorf("the compromise of %s is recorded, but the key was not rotated (%s): %w", name, rotate.GetCommand(), err)
		}
	}
	var revocations []incident.Revocation
	var unrevoked error
	if recorded && in.key.GetIssues() == string(fsm.IssuesX509) { // also if the rotation has failed
		revocations, unrevoked = in.revokeAtParents(ctx)
	}
	if err == nil && in.reason != "" { // also what an earlier run has ordered
		if err = in.await(ctx); err != nil {
			in.env.Say("the steps have been taken: %s shows when they are in force. Another run with --reason would record the "+
				"new version as compromised too", suggest.Command("conclave key show %s", name))
		}
	} else if err == nil && in.key.GetBarrier().GetState() == "pending" {
		in.env.Say("warning: the latest change of %s is not yet in force on every node; %s shows when it is", name,
			suggest.Command("conclave key show %s", name))
	}
	in.yours(ctx, revocations)
	return errors.Join(err, unrevoked) // the commands to run come last
}

// stopForFunds ends the response after the suspension, which can be undone to move the funds.
func (in *response) stopForFunds(ctx context.Context, risk string) error {
	pending := in.await(ctx)
	in.note(incident.Record(in.key, in.refuse))
	for _, step := range incident.Replace(in.key) {
		in.note(step)
	}
	in.yours(ctx, nil)
	why := "key " + in.key.GetName() + " is suspended, but the compromise is recorded only with --funds-moved: " + risk
	return errors.Join(pending, kind.New(kind.KeyState, why, nil))
}

// await waits until the key's own steps are in force on every node, and notes that.
func (in *response) await(ctx context.Context) error {
	if err := keybatch.AwaitForce(ctx, in.client, in.key); err != nil {
		return err
	}
	for _, step := range in.steps {
		if state := &step.(cli.Object)[1]; state.Value == "pending" {
			state.Value = "done"
		}
	}
	return nil
}

func (in *response) note(s *vaultpb.IncidentStep) {
	in.steps = append(in.steps, cli.Object{}.With("step", s.GetStep()).With("state", s.GetState()).With("command", s.GetCommand()))
}

// yours adds the revocations that were tried and the steps that are left to a person, and says what could not be read.
func (in *response) yours(ctx context.Context, tried []incident.Revocation) {
	rest := in.analyst.FollowUp(ctx, in.key)
	for _, gap := range rest.Gaps {
		in.env.Say("warning: the steps may be incomplete, because %s could not be read: %s", gap.What, cli.OneLine(gap.Err.Error()))
		in.unknown = append(in.unknown, cli.OneLine(gap.String()))
	}
	ca.WarnOf(in.env, rest.Warnings)
	for _, r := range tried {
		in.note(r.Step)
	}
	for _, s := range rest.Steps {
		noted := slices.ContainsFunc(tried, func(r incident.Revocation) bool { return r.Step.GetCommand() == s.GetCommand() })
		if noted || (in.refuse && s.GetStep() == "refuse") { // the step record does the latter
			continue
		}
		in.note(s)
	}
}

// stepWait is how long a step that is committed waits for a lost node before the next one begins: a little more than a serving lease takes to run out.
const stepWait = 5 * time.Second

func (in *response) change(ctx context.Context, req *vaultpb.ChangeKeyRequest) func() (*vaultpb.KeyReply, error) {
	return func() (*vaultpb.KeyReply, error) {
		req.Name, req.RequestId = in.key.GetName(), warrant.NewRequestID(time.Now())
		brief, cancel := context.WithTimeout(ctx, stepWait)
		defer cancel()
		reply, err := in.client.ChangeKey(brief, req)
		if k := kind.Of(err); ctx.Err() == nil && (k == kind.Deadline || k == kind.Unavailable) { // it may not be committed yet
			return in.client.ChangeKey(ctx, req)
		}
		return reply, err
	}
}

// step does one thing if it is needed and there is a reason, and notes how it stands.
func (in *response) step(ctx context.Context, s *vaultpb.IncidentStep, what string, do func() (*vaultpb.KeyReply, error)) error {
	defer in.note(s)
	if s.GetState() == incident.NotNeeded || in.reason == "" {
		return nil
	}
	if err := in.env.Decide(ctx, what); err != nil {
		return err
	}
	reply, err := do()
	if kind.Of(err) == kind.KeyState && s.GetStep() == "suspend" { // nothing of it is in use
		s.State = incident.NotNeeded
		return nil
	} else if kind.Of(err) == kind.BarrierPending { // a lost node may serve for a minute yet, or decrypt for a day: the next steps cannot wait for that
		s.State = "pending"
		reply, err = in.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: in.key.GetName()})
		in.key = cmp.Or(reply.GetKey(), in.key)
		return err
	} else if err != nil {
		return err
	}
	in.key, s.State = reply.GetKey(), "done"
	if len(reply.GetSamePrivateKey()) > 0 {
		in.twins = reply
	}
	return nil
}

// survey finds who used the key and who can, and shows it to a person at once. What the caller may not read is said, and stops nothing.
func (in *response) survey(ctx context.Context, back impact.Trial) cli.Object {
	name := in.key.GetName()
	record := cli.Object{{Name: "key", Value: name}, {Name: "reason", Value: in.reason}, {Name: "time", Value: time.Now().UTC().Truncate(time.Second)}}
	part := func(member, title string, table cli.Layout, reply proto.Message, err error) {
		if err != nil {
			in.env.Say("warning: cannot determine %s: %s", title, cli.OneLine(err.Error()))
			in.unknown = append(in.unknown, title+": "+cli.OneLine(err.Error()))
			return
		}
		items := cli.Message(reply.ProtoReflect()).Get("items")
		if record = record.With(member, items); !in.env.Structured() {
			rows, _ := cli.RowsOf(items)
			_ = in.env.WriteText(strings.ToUpper(title[:1]) + title[1:] + ":\n" + in.env.Look().Table(table).Add(rows) + "\n") // the last table meets the same error
		}
	}
	what, query := "it", &vaultpb.ReplayUsesRequest{Key: name, Version: in.version, Summary: true}
	if in.version != 0 {
		what, record = fmt.Sprint("version ", in.version), record.With("version", uint64(in.version))
	}
	uses, err := back.Uses(ctx, in.env, in.client, query)
	part("uses", "who used "+what+" since "+cmp.Or(back.Since, impact.LastDays+" ago"), impact.UsedTable, uses, err)
	if at := uses.GetCountedSince(); at != nil {
		record = record.With("uses_counted_since", at.AsTime())
		in.env.Say("the counts include these callers' uses since %s; conclave usage list shows single uses", plain.Stamp(at.AsTime()))
	}
	text, unlisted := coverage(in.key, query, uses)
	if err == nil && text != "" && !in.env.Structured() {
		_ = in.env.WriteText(text + "\n\n") // as in part
	}
	if !unlisted.IsZero() {
		record = record.With("unlisted_use_at", unlisted)
	}
	if len(uses.GetUnanswered()) > 0 { // people keep the record, but not the warnings
		record = record.With("uses_missing", cli.Message(uses.ProtoReflect()).Get("unanswered"))
	}
	holders, err := in.analyst.Holders(ctx, in.key)
	part("can", "who can "+incident.MainAction(in.key), impact.HolderTable, holders, err)
	return record
}

// coverage says what a list of uses does not show by itself. Where nodes are missing, the key's replicated last use may be later than
// any in the list, and is returned too. It asks no node, because a report of compromise may be waiting.
func coverage(k *vaultpb.Key, q *vaultpb.ReplayUsesRequest, uses *vaultpb.ReplayUsesReply) (text string, unlisted time.Time) {
	complete := len(uses.GetUnanswered()) == 0
	for _, v := range k.GetVersions() {
		last := v.GetLastUsedAt().AsTime()
		wanted := v.GetLastUsedAt() != nil && last.After(q.GetSince().AsTime()) && (q.GetVersion() == 0 || q.GetVersion() == v.GetVersion())
		listed := slices.ContainsFunc(uses.GetItems(), func(u *vaultpb.UseSum) bool { return !advice.UsedAfter(last, u.GetLast().AsTime()) })
		if !complete && wanted && !listed && last.After(unlisted) {
			unlisted = last
		}
	}
	switch {
	case !unlisted.IsZero():
		text = "A caller who is missing from the record used it on " + plain.Stamp(unlisted) + "."
	case len(uses.GetItems()) > 0:
	case complete:
		text = "No recorded use since " + plain.Stamp(q.GetSince().AsTime()) + "."
	default:
		text = "The record of this period is incomplete, so it may have been used."
	}
	return text, unlisted
}

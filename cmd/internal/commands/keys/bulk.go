package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/reconcile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// job is one change to many keys, and the first line of its results file. The keys are chosen once, when it begins.
type job struct {
	Action         string            `json:"action"`
	Reason         string            `json:"reason,omitempty"`
	SuspendedFor   string            `json:"suspended_for,omitempty"`
	States         []string          `json:"states,omitempty"` // that the selector named
	Set            map[string]string `json:"set,omitempty"`
	Remove         []string          `json:"remove,omitempty"`
	Class          string            `json:"class,omitempty"`
	IdleFor        time.Duration     `json:"idle_for_ns,omitempty"`
	Destroy        bool              `json:"destroy,omitempty"`
	Unfinished     bool              `json:"include_unfinished,omitempty"`
	Finished       bool              `json:"finished,omitempty"`
	AcceptGaps     bool              `json:"accept_gaps,omitempty"`
	Below          uint32            `json:"below,omitempty"`
	ReplacedBefore time.Time         `json:"replaced_before,omitzero"`
	Keys           []chosenKey       `json:"keys"`
}

type chosenKey struct {
	Name   string `json:"name"`
	ID     string `json:"id"`     // another cluster may have the same names
	Newest uint32 `json:"newest"` // version; a key with a later one is not rotated again

	Versions []uint32 `json:"versions,omitempty"` // to retire
	Below    uint32   `json:"below,omitempty"`    // the version below which to sign off
}

var bulkActions = map[string]string{
	"rotate":  "Rotate the selected keys that are active",
	"suspend": "Suspend the selected keys",
	"resume":  "Resume the selected keys that were suspended for a given reason",
	"label":   "Set or remove labels on the selected keys",

	"set-class": "Move the selected keys to a class, unless that ends a version's use at once",
	"retire":    "Deactivate old versions that are finished or idle, and have no other dependant",
	"sign-off":  "State that no data needs old versions, or retire those of a folder",
}

func bulkCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "bulk", Short: "Rotate, suspend, resume, label, classify, sign off or retire many keys"}
	for action := range bulkActions {
		c.AddCommand(bulkAction(e, action))
	}
	var b batch
	again := &cobra.Command{
		Use: "continue FILE", Short: "Continue a job from its results file, without repeating finished work", Args: cobra.ExactArgs(1),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			j, err := openJournal(args[0])
			if err != nil {
				return err
			}
			defer func() { _ = filelock.Close(j.file) }()
			left := slices.DeleteFunc(slices.Clone(j.Keys), func(k chosenKey) bool { return j.before[k.Name].Finished() })
			if len(left) > 0 {
				if err := e.Decide(cmd.Context(), j.question(left)); err != nil {
					return err
				}
			}
			if err := keybatch.CatchUp(cmd.Context(), c); err != nil {
				return err
			}
			return j.run(cmd.Context(), &b, c)
		}),
	}
	b.flags(e, again)
	c.AddCommand(again)
	return c
}

func bulkAction(e *cli.Env, action string) *cobra.Command {
	todo, query := job{Action: action}, &vaultpb.ListKeysRequest{}
	var b batch
	var all, dryRun bool
	var path, replacedBefore string
	var set []string
	c := &cobra.Command{
		Use: action, Short: bulkActions[action], Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if slices.ContainsFunc(selectorFlags, cmd.Flags().Changed) == all {
				return cli.BadArgument("choose keys either with --prefix, --label, --class, --algorithm and --state, or with --all", "")
			}
			if err := listflag.NotEmpty(cmd.Flags(), selectorFlags...); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			labels, err := cli.SplitPairs("set", set)
			if err != nil {
				return err
			}
			todo.Set, todo.States = reconcile.LabelMap(labels), query.GetStates()
			cutOff, err := cli.ParseSince("replaced-before", replacedBefore, time.Now())
			if err != nil {
				return err
			} else if cutOff != nil {
				todo.ReplacedBefore = cutOff.AsTime()
			}
			if cmd.Flags().Changed("idle-for") && todo.IdleFor <= 0 {
				return cli.BadArgument("--idle-for must be longer than zero", "")
			}
			if err := todo.validate(); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			path = cmp.Or(path, "conclave-"+action+time.Now().UTC().Format("-20060102-150405.000")+".jsonl")
			if !dryRun && errors.Is(wholefile.Vacant(path), fs.ErrExist) {
				return cli.BadArgument(path+" exists already, so this job may have begun",
					suggest.Command("conclave bulk continue %s", path)+"   (or another --results for a new job)")
			}
			var plan []keyResult
			var suspendedIssuers, withAddresses []*vaultpb.Key
			rotated := impact.Rotations{}
			classOf := map[string]string{}
			retiring := map[string]*vaultpb.Key{} // only the keys that may hold funds
			held := map[string][]string{}
			var retired []*vaultpb.VersionDependants
			var needingApproval plannedActions
			var summary string // of a plan that is too long to list
			unmatched := slices.Clone(query.GetClasses())
			err = eachSelected(cmd, c, query, func(k *vaultpb.Key) {
				if action == "resume" && !cli.NamesExactly(k, query.GetLabels()) {
					e.Say("%s is left suspended: its users label has the name with different capitalisation", k.GetName())
					return
				}
				unmatched = slices.DeleteFunc(unmatched, func(class string) bool { return class == k.GetClass() })
				todo.Keys = append(todo.Keys, chosenKey{Name: k.GetName(), ID: k.GetId(), Newest: newest(k), Below: todo.cutOff(k)})
				o := keyResult{Name: k.GetName(), Result: "would " + action, Detail: todo.skips(k)}
				if o.Detail != "" {
					o.Result = resultWouldSkip
				}
				if action == "rotate" && o.Detail == "" {
					rotated.Add(k, false)
				}
				if action == "set-class" && o.Detail == "" && advice.MayHoldFunds(k) {
					withAddresses = append(withAddresses, k)
				}
				if action == "retire" && advice.MayHoldFunds(k) {
					retiring[k.GetName()] = k
				}
				if action == "retire" {
					for _, held := range advice.HeldDestructions(k) { // the job leaves these alone
						e.Say("%s: %s", k.GetName(), held)
					}
					held[k.GetName()] = heldVersions(k)
				}
				if action == "suspend" {
					warnOfCopies(e, k, &vaultpb.ChangeKeyRequest{Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND})
				}
				if action == "suspend" && o.Detail == "" && k.GetIssues() != "" {
					suspendedIssuers = append(suspendedIssuers, k)
				}
				plan, classOf[k.GetName()] = append(plan, o), k.GetClass()
			})
			warnOfCRLs(cmd.Context(), e, c, 0, suspendedIssuers...)
			if err == nil && len(plan) > 0 && len(unmatched) > 0 {
				e.Say("warning: NOTHING REACHED in class %s: none of its keys match", strings.Join(unmatched, ", "))
				impact.Reach{Env: e, Client: c}.NearKeys(cmd.Context(), unmatched...)
			}
			switch {
			case err != nil:
				return err
			case len(plan) == 0:
				impact.Reach{Env: e, Client: c}.NearKeys(cmd.Context(), slices.Concat(unmatched, query.GetLabels(), []string{strings.TrimSuffix(query.GetPrefix(), "/")})...)
				return kind.New(kind.NotFound, "no key matches, so nothing was done", nil)
			case action == "rotate":
				rotated.Warn(e)
			case action == "retire":
				retirement, err := todo.planRetirement(cmd.Context(), c, query, plan, classOf, held, retiring)
				if err != nil {
					return err
				}
				retired = retirement.retired
				retirement.warn(e, todo, dryRun)
				if dryRun && !e.Structured() && retirement.long(e) {
					summary = retirement.summary()
				}
			case action == "sign-off":
				needingApproval, err = todo.planSignOffs(cmd.Context(), &b, c, plan)
			case action == "set-class":
				impact.WarnOfAddresses(cmd.Context(), e, c, todo.Class, withAddresses...)
				impact.WarnOfDestroyingClass(cmd.Context(), e, c, todo.Class, nil)
				err = todo.planMoves(cmd.Context(), &b, c, query, plan, classOf)
			case action == "suspend" && dryRun: // the suspension itself does not wait for the answer
				q := selecting(&vaultpb.ListDependantsRequest{}, query)
				impact.Warn(e, ofChanged(advice.AskDependants(cmd.Context(), c, q, advice.ManyPatience), plan))
			}
			if err == nil && action != "sign-off" {
				needingApproval, err = todo.needingApproval(cmd.Context(), c, todo.plannedActions(plan, retired), classOf)
			}
			if err != nil {
				return err
			}
			err = todo.checkRoomForRequests(cmd.Context(), c, needingApproval, query)
			if dryRun {
				return cmp.Or(showPlan(e, plan, summary), err)
			} else if err != nil {
				return err
			}
			if err := e.Decide(cmd.Context(), todo.question(todo.Keys)); err != nil {
				return err
			}
			j, err := createJournal(path, todo)
			if err != nil {
				return err
			}
			defer func() { _ = filelock.Close(j.file) }()
			e.Say("results go to %s", path)
			return j.run(cmd.Context(), &b, c)
		}),
	}
	cli.ListFilter(e, c, query)
	b.flags(e, c)
	f := c.Flags()
	f.BoolVar(&all, "all", false, "select all keys")
	f.BoolVar(&dryRun, "dry-run", false, "only list the keys")
	f.StringVar(&path, "results", "", "new `file` for the results, which bulk continue reads; the default is conclave-"+action+"-TIME.jsonl")
	switch action {
	case "set-class":
		f.StringVar(&todo.Class, "to", "", "the `class` to move the keys to")
		f.StringVar(&todo.Reason, "reason", "", "reason to record in the log")
		cli.Required(c, "to")
		e.CompleteFlag(c, "to", cli.ClassNames)
	case "retire":
		cli.SpanFlag(c, &todo.IdleFor, "idle-for", "how long a version must have no recorded use, for example 90d; allow for yearly jobs")
		f.BoolVar(&todo.Destroy, "destroy", false, "also schedule their destruction, after the waiting period of their class")
		f.BoolVar(&todo.Unfinished, "include-unfinished", false,
			"also retire idle versions that stored data or a signer may still need; with --destroy, that data is lost")
		f.StringVar(&todo.Reason, "reason", "", "reason to record in the log")
		f.BoolVar(&todo.Finished, "finished", false, "only versions that a sign-off or their class's data lifetime has finished")
		f.BoolVar(&todo.AcceptGaps, "accept-gaps", false, "count a version as idle although a gap in the record may hide uses")
		c.MarkFlagsMutuallyExclusive("finished", "include-unfinished")
		cli.Required(c, "reason")
	case "sign-off":
		f.Var(cli.Instant{Into: &replacedBefore}, "replaced-before",
			"the `time` at which the re-encryption began, as a date, RFC 3339 or a duration ago: sign off the versions that were old by then")
		f.Uint32Var(&todo.Below, "below", 0, "sign off the versions below this `version` of every key")
		f.StringVar(&todo.Reason, "reason", "", "reason to record in the log")
		folder := folderOrder{env: e, query: query, replacedBefore: &replacedBefore, reason: &todo.Reason, dryRun: &dryRun}
		folder.addTo(c)
	case "label":
		listflag.LinesVar(f, &set, "set", "`name=value`, repeatable: add or replace this label")
		listflag.LinesVar(f, &todo.Remove, "remove", "`name` of a label to remove; repeatable")
	case "resume":
		f.StringVar(&todo.SuspendedFor, "suspended-for", "",
			"the `reason` given when the keys were suspended; keys suspended for another reason stay suspended")
		cli.Required(c, "suspended-for")
		fallthrough
	case "suspend":
		f.StringVar(&todo.Reason, "reason", "", "reason to record in the log")
		cli.Required(c, "reason")
	}
	return c
}

func showPlan(e *cli.Env, plan []keyResult, summary string) error {
	if summary == "" {
		return showResults(e, plan)
	}
	e.Say("nothing was changed; -o wide lists every key")
	return e.WriteText(cli.PrintableLines(summary))
}

func (j job) validate() error {
	_, setsUsers := j.Set[fsm.UsersLabel]
	switch {
	case bulkActions[j.Action] == "":
		return fmt.Errorf("there is no action %.40q", j.Action)
	case setsUsers || slices.Contains(j.Remove, fsm.UsersLabel):
		return errors.New("the users label controls who may use a key; change it with conclave apply, which shows who gains and loses access")
	case j.Action == "label" && len(j.Set)+len(j.Remove) == 0:
		return errors.New("--set or --remove is needed; --label only chooses keys")
	case slices.ContainsFunc(j.Remove, func(name string) bool { return strings.Contains(name, "=") }):
		return errors.New("--remove takes the name of a label, without a value; --label name=value chooses the keys")
	case slices.ContainsFunc(j.Remove, func(name string) bool { _, both := j.Set[name]; return both }):
		return errors.New("--set and --remove name the same label")
	case j.Action == "set-class" && j.Class == "":
		return errors.New("--to is empty; name a class")
	case j.Action == "retire" && (j.IdleFor < 0 || (j.IdleFor == 0 && !j.Finished)):
		return errors.New("choose versions with --finished, with --idle-for, or with both")
	case j.Action == "sign-off" && (j.Below == 0) == j.ReplacedBefore.IsZero():
		return errors.New("give either --replaced-before with the time at which the re-encryption began, or --below; " +
			"a key may have been rotated since then")
	case j.ReplacedBefore.After(time.Now()):
		return errors.New("--replaced-before is in the future; give the time at which the re-encryption began")
	case (j.Action == "suspend" || j.Action == "resume" || j.Action == "retire") && strings.TrimSpace(j.Reason) == "":
		return errors.New("--reason is empty; the log needs a reason for this change")
	}
	return cmp.Or(validLabels(j.Set), fsm.ValidReason(j.loggedReason()))
}

// ofChanged leaves out the keys that a plan skips.
func ofChanged(answer advice.Dependants, plan []keyResult) advice.Dependants {
	changed := map[string]bool{}
	for _, o := range plan {
		changed[o.Name] = o.Result != resultWouldSkip
	}
	answer.Items = slices.DeleteFunc(answer.Items, func(v *vaultpb.VersionDependants) bool { return !changed[v.GetKey()] })
	return answer
}

func (j job) question(keys []chosenKey) string {
	what := "to " + j.Action
	switch j.Action {
	case "set-class":
		what = "to move to class " + j.Class
	case "sign-off":
		keys = slices.DeleteFunc(slices.Clone(keys), func(k chosenKey) bool { return k.Below <= 1 })
		what = "with old versions to sign off"
	case "retire":
		keys = slices.DeleteFunc(slices.Clone(keys), func(k chosenKey) bool { return len(k.Versions) == 0 })
		if what = "with old versions to deactivate permanently"; j.Destroy {
			what = "with old versions to destroy"
		}
	}
	var names []string
	for _, k := range keys[:min(len(keys), 5)] {
		names = append(names, k.Name)
	}
	if more := len(keys) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("Keys %s (%d): %s.", what, len(keys), cmp.Or(strings.Join(names, ", "), "none"))
}

func newest(k *vaultpb.Key) (n uint32) {
	for _, v := range k.GetVersions() {
		n = max(n, v.GetVersion())
	}
	return n
}

// skips says why the job leaves a key alone; "" if it does not.
func (j job) skips(k *vaultpb.Key) string {
	state := k.GetState()
	some := func(is func(*vaultpb.KeyVersion) bool) bool { return slices.ContainsFunc(k.GetVersions(), is) }
	switch j.Action {
	case "rotate":
		if is := advice.KindOf(k); is.Rotation < fsm.RotatesByHand {
			return is.WhyNotRotated()
		}
		if s := fsm.StateNamed(state); s != fsm.StateActive && (s == fsm.StateSuspended || !slices.Contains(j.States, state)) {
			return "it is " + state + ", and a new version would put it into use"
		}
	case "suspend": // where a key may come into use without this order, the cluster's refusal must be seen
		if some(func(v *vaultpb.KeyVersion) bool {
			return v.GetActivateAt() != nil || fsm.StateNamed(v.GetState()).Accepts(fsm.ActionSuspend) && v.GetSuspendedFor() == ""
		}) {
			return ""
		}
		if some(func(v *vaultpb.KeyVersion) bool { return v.GetSuspendedFor() == j.Reason }) {
			return "it is suspended for this reason already"
		}
		if !some(func(v *vaultpb.KeyVersion) bool {
			return v.GetSuspendedFor() != "" || fsm.StateNamed(v.GetState()).Accepts(fsm.ActionActivate)
		}) {
			return "it is " + state
		}
	case "resume": // the cluster undoes the latest suspension
		var latest *vaultpb.KeyVersion
		for _, v := range k.GetVersions() {
			if v.GetSuspendedIndex() > latest.GetSuspendedIndex() {
				latest = v
			}
		}
		if latest == nil {
			return "it is " + state
		}
		if latest.GetSuspendedFor() != j.SuspendedFor {
			return "it was suspended for another reason: " + latest.GetSuspendedFor()
		}
	case "sign-off":
		if fsm.KeyName(k.GetName()).Own() {
			return "the cluster manages it"
		}
		if j.Below > k.GetPrimaryVersion() {
			return fmt.Sprintf("its primary version is %d, so no data has moved to version %d", k.GetPrimaryVersion(), j.Below)
		}
	case "set-class":
		if k.GetClass() == j.Class {
			return "it is in this class already"
		}
	case "label":
		if req := j.relabel(k); len(req.GetSetLabels())+len(req.GetRemoveLabels()) == 0 {
			return "its labels need no change"
		}
	}
	return ""
}

func (j job) relabel(k *vaultpb.Key) *vaultpb.UpdateKeyRequest {
	want := reconcile.LabelMap(k.GetLabels())
	maps.Copy(want, j.Set)
	for _, name := range j.Remove {
		delete(want, name)
	}
	req := &vaultpb.UpdateKeyRequest{Name: k.GetName()}
	req.SetLabels, req.RemoveLabels = reconcile.LabelChanges(reconcile.LabelMap(k.GetLabels()), want)
	return req
}

func (j *journal) run(ctx context.Context, b *batch, c *client.Client) error {
	results := make([]keyResult, len(j.Keys))
	for i, k := range j.Keys {
		if results[i] = *j.before[k.Name]; !results[i].Finished() {
			results[i] = keyResult{Name: k.Name, Result: resultOpen}
		}
	}
	err := b.Each(ctx, len(results), func(i int) error {
		o := &results[i]
		if o.Finished() {
			return nil
		}
		err := o.Record(j.change(ctx, b, c, j.Keys[i], j.before[o.Name].RequestID, o))
		return cmp.Or(j.note(*o), err)
	})
	shown := showResults(b.env, results)
	return cmp.Or(b.SumUp(results, err, suggest.Command("conclave bulk continue %s", j.file.Name())), shown)
}

// change does the job for one key. request is the id under which an earlier run asked for its rotation. A sign-off adds the
// versions that it skips to o.
func (j *journal) change(
	ctx context.Context, b *batch, c *client.Client, chosen chosenKey, request string, o *keyResult,
) (result, detail string, err error) {
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: chosen.Name})
	k := reply.GetKey()
	switch {
	case err != nil:
		return "", "", err
	case k.GetId() != chosen.ID:
		return "", "", kind.New(kind.Conflict, "the job selected a different key with this name; check that this is the same cluster", nil)
	case j.Action == "rotate" && newest(k) > chosen.Newest:
		return resultDone, fmt.Sprintf("version %d was made since the job began", newest(k)), keybatch.AwaitForce(ctx, c, k)
	case j.skips(k) != "":
		return resultSkipped, j.skips(k), keybatch.AwaitForce(ctx, c, k)
	case j.Action == "retire":
		return j.retire(ctx, c, chosen, k)
	case j.Action == "sign-off":
		return j.signOff(ctx, c, chosen, o)
	case j.Action == "set-class":
		return j.move(ctx, c, chosen.Name)
	case j.Action == "label":
		_, err = c.UpdateKey(ctx, j.relabel(k))
		return resultDone, "", err
	case j.Action != "rotate":
		action := changes[slices.IndexFunc(changes, func(ch change) bool { return ch.use == j.Action })].action
		_, err = c.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: chosen.Name, Action: action, Reason: j.Reason})
		return resultDone, "", err
	}
	// The earlier request may still be on its way, so its id is used again. Once that has expired it can do nothing, and another look at the key decides.
	id := request
	if id == "" {
		id = client.NewRequestID()
		if err := j.note(keyResult{Name: chosen.Name, Result: resultOpen, RequestID: id}); err != nil {
			return "", "", err
		}
	}
	done := b.Generating(k.GetAlgorithm())
	reply, err = c.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: chosen.Name, RequestId: id})
	done()
	if request != "" && kind.Of(err) == kind.RequestExpired {
		if err := keybatch.CatchUp(ctx, c); err != nil {
			return "", "", err
		}
		return j.change(ctx, b, c, chosen, "", o)
	}
	return resultDone, fmt.Sprintf("version %d", newest(reply.GetKey())), err
}

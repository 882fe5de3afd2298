package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func keyCommand(e *Env) *cobra.Command {
	c := &cobra.Command{Use: "key", Short: "Keys: create, look at, rotate, restrict, destroy"}
	c.AddCommand(keyCreate(e), keyGet(e), keyList(e), keyHistory(e), keyRotate(e), keyPublic(e), keyUpdate(e), keySetClass(e), keySetPrimary(e), keyBudget(e), keyRelease(e))
	c.AddCommand(keyImport(e), importKeyCommand(e), wrapForImport(e), keyExport(e))
	c.AddCommand(keyChanges(e)...)
	return c
}

// keyArg is a command of exactly one key.
func keyArg(e *Env, use, short string, run func(cmd *cobra.Command, c *client.Client, name string) error) *cobra.Command {
	return nameArg(e, keyNames, use, short, run)
}

// nameArg is a command of exactly one name, which the shell can complete.
func nameArg(e *Env, names completer, use, short string, run func(cmd *cobra.Command, c *client.Client, name string) error) *cobra.Command {
	return &cobra.Command{
		Use: use + " NAME", Short: short, Args: cobra.ExactArgs(1), ValidArgsFunction: e.completing(firstArgument(names)),
		RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, args []string) error { return run(cmd, c, args[0]) }),
	}
}

var keyTable = layout{
	[]column{at("name"), at("algorithm"), {"STATE", keyState}, at("class"), {"AGE", age}},
	append([]column{at("name"), at("algorithm"), {"STATE", keyState}}, columnsOf("primary_version", "class", "owner", "labels", "created_at", "next_rotation_at")...),
}

func age(o object) any {
	at, _ := o.get("created_at").(time.Time) // every key has one
	return since(at)
}

// since is a time that is shown as an age.
type since time.Time

// keyState is why a key cannot be used, if it cannot, and which of its other versions others may know, or are to be destroyed.
func keyState(o object) any {
	state, _ := o.get("state").(string)
	if o.get("held") == true {
		state = "held"
	}
	if text(o.get("lockdown")) != "" {
		state = "locked down"
	}
	versions, _ := o.get("versions").([]any)
	all := []string{state}
	for _, concern := range []struct {
		words  string
		states []string
	}{{"compromised", []string{"compromised"}}, {"to destroy", []string{"destroy-scheduled", "destroying"}}} {
		var those []any
		for _, v := range objects(versions) {
			if is, _ := v.get("state").(string); slices.Contains(concern.states, is) {
				those = append(those, v.get("version"))
			}
		}
		if those != nil && !slices.Contains(concern.states, state) {
			all = append(all, look{}.cell(those)+" "+concern.words)
		}
	}
	return strings.Join(all, ", ")
}

var versionTable = layout{
	[]column{at("version"), {"STATE", stateOf}, as("since", "changed_at"), {"LAST USED", lastUsed}, as("exported", "exported_at"), {"NEXT", next}, {"ORIGIN", foreignOrigin}, at("reason")},
	append([]column{at("version"), {"STATE", stateOf}}, append(columnsOf("origin", "reason", "created_at", "changed_at", "compromised_at", "destroy_at", "last_used_at", "exported_at"),
		column{"PLANNED", planned})...),
}

// lastUsed is as exact as the cluster knows it.
func lastUsed(o object) any {
	if at, ok := o.get("last_used_at").(time.Time); ok {
		return latestTold(at)
	}
	return nil
}

// latestTold is the time of a use after which there may have been others that no node has told of yet.
type latestTold time.Time

// foreignOrigin is that of a version which was not made here, and may be known elsewhere.
func foreignOrigin(o object) any {
	if o.get("origin") == "generated" {
		return nil
	}
	return o.get("origin")
}

// phrase is words and values that read as one.
type phrase []any

// next is what happens to a version by itself, and when.
func next(o object) any {
	for _, date := range [][2]string{{"destroyed", "destroy_at"}, {"active", "activate_at"}, {"deactivated", "originator_period_ends_at"}} {
		if v := o.get(date[1]); v != nil {
			return phrase{date[0], v}
		}
	}
	return nil
}

// stateOf is a version's state, and which nodes never confirmed that they erased it.
func stateOf(o object) any {
	if d, ok := o.get("destruction").(object); ok {
		if except, ok := d.get("except").([]any); ok && len(except) > 0 {
			return phrase{o.get("state"), "except on", except}
		}
	}
	return o.get("state")
}

// planned are the dates ahead of a version.
func planned(o object) any {
	var dates object
	for _, date := range [][2]string{{"activate_at", "activate_at"}, {"originator_period_ends_at", "deactivate_at"}} { // its own date or its class's
		if v := o.get(date[0]); v != nil {
			dates = append(dates, member{date[1], v})
		}
	}
	return dates
}

func keyCreate(e *Env) *cobra.Command {
	req := &vaultpb.CreateKeyRequest{}
	plan := &planFlags{}
	c := keyArg(e, "create", "Create a key with its first version", func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		if err = plan.create(req); err != nil {
			return err
		}
		req.Name, req.RequestId = name, e.flags.requestID
		e.warnOfStrangers(cmd.Context(), c, req.GetLabels())
		return e.show(c.CreateKey(cmd.Context(), req))
	})
	plan.ofNew(e, c, req, "its class: the rules for it (class list)")
	return c
}

// algorithmFlag is for commands that make a key of some algorithm, and of a new name.
func algorithmFlag(c *cobra.Command, algorithm *string) {
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.Flags().StringVar(algorithm, "algorithm", "", strings.Join(algorithms(), ", "))
	complete(c, "algorithm", algorithms()...)
	required(c, "algorithm")
}

func algorithms() []string {
	var all []string
	for _, a := range hsm.Algorithms() {
		all = append(all, string(a))
	}
	return all
}

func keyGet(e *Env) *cobra.Command {
	c := keyArg(e, "get", "Show a key and its versions", func(cmd *cobra.Command, c *client.Client, name string) error {
		reply, err := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: name, Twins: true})
		warnOfTwins(e, reply)
		return e.show(reply, err)
	})
	c.Long = c.Short + `.

Nodes tell each other of a key's first use within seconds, and of later ones every 15 minutes. So LAST USED says "in the last 3m" if a use 3 minutes ago is known and there may have been others since. With -o json, last_used_at is the time of the use that is known.

Of a usage limit, nodes reserve some uses ahead: "10 to 35 used" means that 10 are known and 25 reserved. Single uses, up to the second: conclave usage list --key NAME.`
	return c
}

func keyRotate(e *Env) *cobra.Command {
	var activateAt, public string
	var suspended bool
	c := keyArg(e, "rotate", "Make a new version, and use it from now on or from a date on", func(cmd *cobra.Command, c *client.Client, name string) error {
		at, err := parseTime("activate-at", activateAt)
		if err != nil {
			return err
		}
		req := &vaultpb.RotateKeyRequest{Name: name, RequestId: e.flags.requestID, ActivateAt: at, Suspended: suspended}
		if public != "" {
			if req.PublicKey, err = readPublicKey(e, public, "the holder's"); err != nil {
				return err
			}
		}
		return e.show(c.RotateKey(cmd.Context(), req))
	})
	c.Flags().StringVar(&public, "public-file", "", "`file` with the next public key of somebody else, whose former one was imported so")
	c.Flags().Var(instant{&activateAt}, "activate-at", "RFC 3339 `time` at which the new version becomes active and takes over; without it: now")
	c.Flags().BoolVar(&suspended, "suspended", false, "rotate a suspended key, too, which puts it into use again")
	return c
}

func keyList(e *Env) *cobra.Command {
	var pages paging
	query := &vaultpb.ListKeysRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the keys that you may see", Args: cobra.NoArgs,
		RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return printList(cmd, e, &pages, c.ListKeys, query, keyTable)
		}),
	}
	listFilter(e, c, query)
	listflag.Var(c.Flags(), &query.Contains, "contains", "only names with all of these parts, in small letters or capitals")
	c.Flags().Var(period{&query.DueWithin}, "due-within",
		"only keys that are rotated, activated, end or are destroyed so soon, for example 30d")
	pages.flags(c)
	return c
}

func keyHistory(e *Env) *cobra.Command {
	var pages paging
	var last uint32
	c := keyArg(e, "history", "Show what happened to a key, from the lifecycle log", func(cmd *cobra.Command, c *client.Client, name string) error {
		history := sayingFloor(e, c.KeyHistory)
		if cmd.Flags().Changed("last") {
			return e.listLast(cmd.Context(), func(ctx context.Context, token string) (*vaultpb.EventList, error) {
				return history(ctx, &vaultpb.KeyHistoryRequest{Name: name, PageToken: token, PageSize: maxPage})
			}, 0, uint64(last), time.Time{}, historyTable) // from the start: one key has few
		}
		return printList(cmd, e, &pages, history, &vaultpb.KeyHistoryRequest{Name: name}, historyTable)
	})
	pages.flags(c)
	lastFlag(c, &last)
	return c
}

func keyPublic(e *Env) *cobra.Command {
	req := &vaultpb.GetPublicKeyRequest{}
	c := keyArg(e, "public", "Print the public half as SubjectPublicKeyInfo PEM", func(cmd *cobra.Command, c *client.Client, name string) error {
		req.Name = name
		reply, err := c.GetPublicKey(cmd.Context(), req)
		if err != nil {
			return err
		}
		if e.structured() {
			return e.Print(reply)
		}
		return e.write(reply.GetPem())
	})
	versionFlag(e, c, &req.Version, "of the key; 0: the primary one")
	return c
}

// required marks a flag; that it exists is the caller's word, so a mistake shows in the first test.
func required(c *cobra.Command, flags ...string) {
	for _, f := range flags {
		if err := c.MarkFlagRequired(f); err != nil {
			panic(err)
		}
	}
}

func parseTime(flag, text string) (*timestamppb.Timestamp, error) {
	if text == "" {
		return nil, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return nil, badArgument(fmt.Sprintf("--%s %q is not a time like 2026-01-31T17:00:00Z", flag, text), "")
	}
	return timestamppb.New(t), nil
}

// planFlags are the words, links and dates of a key that create and update have in common.
type planFlags struct {
	description, purpose, activateAt, deactivateAt string
	links, labels                                  []string
	rotate                                         *durationpb.Duration
}

func (f *planFlags) add(c *cobra.Command) {
	s := c.Flags()
	s.StringVar(&f.description, "description", "", "what it is, in words")
	s.StringVar(&f.purpose, "purpose", "", "what it is for, in a word or two")
	listflag.LinesVar(s, &f.links, "link", "`kind=target`, repeatable; kinds: replaces, derived-from (names of keys), certificate")
	s.Var(instant{&f.activateAt}, "activate-at", "RFC 3339 `time` at which it becomes active")
	s.Var(instant{&f.deactivateAt}, "deactivate-at", "RFC 3339 `time` at which it is deactivated, if its class does not do it before")
	s.Var(period{&f.rotate}, "rotate-every", "rotate it automatically at this age, for example 90d; 0: as its class says, for AES-GCM and HMAC keys only")
}

// ofNew adds the flags of a key that is made.
func (f *planFlags) ofNew(e *Env, c *cobra.Command, key *vaultpb.CreateKeyRequest, class string) {
	algorithmFlag(c, &key.Algorithm)
	c.Flags().StringVar(&key.Class, "class", "standard", class)
	e.completeFlag(c, "class", classNames)
	listflag.LinesVar(c.Flags(), &f.labels, "label", "`name=value`, repeatable; users=a,b lists who may use the key")
	c.Flags().BoolVar(&key.Exportable, "exportable", false, "its material may be exported (key export), if its class permits; this cannot be allowed later")
	f.add(c)
}

func splitLinks(flag string, args []string) ([]*vaultpb.Link, error) {
	var links []*vaultpb.Link
	for _, arg := range args {
		name, target, ok := strings.Cut(arg, "=")
		if !ok || name == "" || target == "" {
			return nil, badArgument("--"+flag+" "+arg+" is not kind=target", "")
		}
		links = append(links, &vaultpb.Link{Kind: name, Target: target})
	}
	return links, nil
}

func (f *planFlags) update(cmd *cobra.Command, req *vaultpb.UpdateKeyRequest) (err error) {
	if cmd.Flags().Changed("description") {
		req.Description = &f.description
	}
	if cmd.Flags().Changed("purpose") {
		req.Purpose = &f.purpose
	}
	if cmd.Flags().Changed("rotate-every") {
		req.RotateEvery = durationpb.New(f.rotate.AsDuration()) // zero is not absent
	}
	if req.AddLinks, err = splitLinks("link", f.links); err != nil {
		return err
	}
	if req.ActivateAt, err = parseTime("activate-at", f.activateAt); err != nil {
		return err
	}
	if f.deactivateAt == "none" {
		req.ClearDeactivateAt = true
		return nil
	}
	req.DeactivateAt, err = parseTime("deactivate-at", f.deactivateAt)
	return err
}

func (f *planFlags) create(req *vaultpb.CreateKeyRequest) (err error) {
	req.Description, req.Purpose, req.RotateEvery = f.description, f.purpose, f.rotate
	if req.Labels, err = splitPairs("label", f.labels); err != nil {
		return err
	}
	if req.Links, err = splitLinks("link", f.links); err != nil {
		return err
	}
	if req.ActivateAt, err = parseTime("activate-at", f.activateAt); err != nil {
		return err
	}
	req.DeactivateAt, err = parseTime("deactivate-at", f.deactivateAt)
	return err
}

func keySetPrimary(e *Env) *cobra.Command {
	req := &vaultpb.UpdateKeyRequest{}
	c := keyArg(e, "set-primary", "Choose the version that is used when none is named", func(cmd *cobra.Command, c *client.Client, name string) error {
		req.Name, req.RequestId = name, e.flags.requestID
		return e.show(c.UpdateKey(cmd.Context(), req))
	})
	versionFlag(e, c, &req.Primary, "an active version of the key")
	required(c, "version")
	return c
}

func keySetClass(e *Env) *cobra.Command {
	req := &vaultpb.SetKeyClassRequest{}
	dryRun := false
	c := &cobra.Command{
		Use: "set-class NAME CLASS", Short: "Move a key to another class; lowering a control needs approval", Args: cobra.ExactArgs(2),
		ValidArgsFunction: e.completing(keyThenClass),
		RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if dryRun {
				return checkClass(e, cmd, c, &vaultpb.CheckClassRequest{Key: args[0], Class: &vaultpb.Class{Name: args[1]}},
					&vaultpb.ReplayUsesRequest{Key: args[0], Change: &vaultpb.ReplayUsesRequest_KeyClass{KeyClass: &vaultpb.SetKeyClassRequest{Name: args[0], Class: args[1]}}})
			}
			req.Name, req.Class, req.RequestId = args[0], args[1], e.flags.requestID
			reply, err := c.SetKeyClass(cmd.Context(), req)
			warnOfPlannedEnd(cmd.Context(), e, c, reply.GetKey())
			return e.show(reply, err)
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "why, for the log")
	dryRunFlag(c, &dryRun)
	return c
}

// listFilter are the flags that choose among keys.
func listFilter(e *Env, c *cobra.Command, q *vaultpb.ListKeysRequest) {
	s := c.Flags()
	s.StringVar(&q.Prefix, "prefix", "", "only names that begin with this")
	listflag.Var(s, &q.States, "state",
		"only keys whose primary version is in one of these states, or any version if it is pre-active, active, compromised "+
			"or to be destroyed; without it all but destroyed ones")
	listflag.Var(s, &q.Classes, "class", "only keys of these classes")
	listflag.Var(s, &q.Algorithms, "algorithm", "only keys for these algorithms")
	listflag.LinesVar(s, &q.Labels, "label", "`name or name=value`, repeatable: only keys with all of these")
	e.completeFlag(c, "prefix", keyNames)
	e.completeFlag(c, "class", classNames)
	complete(c, "algorithm", algorithms()...)
	complete(c, "state", states()...)
}

func states() []string {
	var all []string
	for s := fsm.StatePreActive; s <= fsm.StateDestroyedCompromised; s++ {
		all = append(all, s.String())
	}
	return slices.Clip(all)
}

func keyRelease(e *Env) *cobra.Command {
	req := &vaultpb.ReleaseKeysRequest{}
	c := &cobra.Command{
		Use: "release [NAME]", Short: "Let keys be used again that are held since the cluster was recovered or restored", Args: cobra.MaximumNArgs(1),
		Long: `Let keys be used again: one by its name, those of a class, those with a label, or all.

A cluster that lost its latest entries may have lost a revocation with them. So it holds every key that is older than the loss: nothing is signed, encrypted or decrypted with it until an administrator releases it.

First find out whether somebody suspended or revoked one of these keys shortly before the loss, or took users from it: look at the exported log and at tickets, and ask the owners. Do that again before you release the key.

A key that a restore could not restrict again is released only by its name. These are in: conclave log list --action key.hold`,
		ValidArgsFunction: e.completing(firstArgument(keyNames)),
		RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if len(args) > 0 {
				req.Name = args[0]
			}
			req.RequestId = e.flags.requestID
			return reach{e, c}.release(cmd.Context(), req)
		}),
	}
	f := c.Flags()
	f.StringVar(&req.Class, "class", "", "the keys of this class")
	f.StringVar(&req.Label, "label", "", "the keys with this label, `name=value`")
	f.BoolVar(&req.All, "all", false, "every key")
	f.StringVar(&req.Reason, "reason", "", "why, for the log")
	e.completeFlag(c, "class", classNames)
	return c
}

func keyBudget(e *Env) *cobra.Command {
	limit := &vaultpb.UseLimit{}
	var per time.Duration
	var none bool
	c := keyArg(e, "limit", "Limit how much a key may be used", func(cmd *cobra.Command, c *client.Client, name string) error {
		asked, err := budgetAsked(cmd, limit, per, none)
		if err != nil {
			return err
		}
		return e.show(c.SetBudget(cmd.Context(), &vaultpb.SetBudgetRequest{Name: name, RequestId: e.flags.requestID, Limit: asked, None: none}))
	})
	c.Aliases = []string{"budget"}
	c.Long = `Limit how much a key may be used: operations, bytes that they are given, or both, in every period or for the key's life.

Every use of the private or secret half counts (sign, encrypt, decrypt, mac, datakey); verifying does not. A use beyond the limit is refused with exit code 8. Periods of 24h begin at midnight UTC.

Each node reserves some uses ahead, so that a use need not wait for other nodes. If a node is killed, what it had reserved counts as used. With --exact the cluster counts every use before it is done: nothing is lost, but each use takes a round trip.

The new limit replaces the one before, and is in force on every node when the command returns; --none ends it. About how much is used so far: conclave key get NAME.`
	f := c.Flags()
	f.Uint64Var(&limit.Operations, "ops", 0, "how many operations; without it they are not limited")
	f.Uint64Var(&limit.Bytes, "bytes", 0, "how many bytes; without it they are not limited")
	f.DurationVar(&per, "per", 0, "the period, for example 24h; without it the limit is for the key's life")
	f.BoolVar(&limit.Exact, "exact", false, "count every operation before it is done")
	f.BoolVar(&none, "none", false, "end the limit")
	return c
}

// budgetAsked refuses what would not mean what it looks like: a limit of zero is none, and "none" with a number is a mistake.
func budgetAsked(cmd *cobra.Command, limit *vaultpb.UseLimit, per time.Duration, none bool) (*vaultpb.UseLimit, error) {
	for _, name := range []string{"ops", "bytes"} {
		if f := cmd.Flags().Lookup(name); f.Changed && f.Value.String() == "0" {
			return nil, badArgument(fmt.Sprintf("--%s 0 would forbid every use", name), "conclave key suspend NAME --reason TEXT")
		}
	}
	limited := limit.GetOperations() != 0 || limit.GetBytes() != 0
	switch {
	case none && (limited || per != 0 || limit.GetExact()):
		return nil, badArgument("--none ends the limit and goes with no other flag", "")
	case none:
		return nil, nil
	case !limited:
		return nil, badArgument("--ops, --bytes or --none is needed", "")
	case cmd.Flags().Changed("per") && per <= 0:
		return nil, badArgument("--per must be longer than zero", "")
	case per > 0:
		limit.Per = durationpb.New(per)
	}
	return limit, nil
}

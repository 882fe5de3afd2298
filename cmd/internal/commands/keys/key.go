package keys

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/audit"
	"github.com/conclave-vault/conclave/cmd/internal/commands/ca"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func keyCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "key", Short: "Keys: create, look at, rotate, restrict, destroy"}
	c.AddCommand(keyCreate(e), keyGet(e), keyList(e), keyHistory(e), keyRotate(e), keyPublic(e), keyUpdate(e), keySetClass(e), keySetPrimary(e), keyBudget(e), keyRelease(e))
	c.AddCommand(keyImport(e), importKeyCommand(e), wrapForImport(e), keyExport(e))
	c.AddCommand(keyChanges(e)...)
	return c
}

// keyArg is a command of exactly one key.
func keyArg(e *cli.Env, use, short string, run func(cmd *cobra.Command, c *client.Client, name string) error) *cobra.Command {
	return cli.NameArg(e, cli.KeyNames, use, short, run)
}

var keyTable = cli.Layout{
	Brief: []cli.Column{cli.At("name"), cli.At("algorithm"), {Title: "STATE", Value: cli.KeyState}, cli.At("class"), {Title: "AGE", Value: age}},
	Wide:  append([]cli.Column{cli.At("name"), cli.At("algorithm"), {Title: "STATE", Value: cli.KeyState}}, cli.ColumnsOf("primary_version", "class", "owner", "labels", "created_at", "next_rotation_at")...),
}

func age(o cli.Object) any {
	at, _ := o.Get("created_at").(time.Time) // every key has one
	return cli.Since(at)
}

func keyCreate(e *cli.Env) *cobra.Command {
	req := &vaultpb.CreateKeyRequest{}
	plan := &planFlags{}
	c := keyArg(e, "create", "Create a key with its first version", func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		if err = plan.create(req); err != nil {
			return err
		}
		req.Name, req.RequestId = name, e.Flags.RequestID
		warnOfStrangers(e, cmd.Context(), c, req.GetLabels())
		return e.Show(c.CreateKey(cmd.Context(), req))
	})
	plan.ofNew(e, c, req, "its class: the rules for it (class list)")
	return c
}

// algorithmFlag is for commands that make a key of some algorithm, and of a new name.
func algorithmFlag(c *cobra.Command, algorithm *string) {
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.Flags().StringVar(algorithm, "algorithm", "", strings.Join(cli.AlgorithmNames(), ", "))
	cli.Complete(c, "algorithm", cli.AlgorithmNames()...)
	cli.Required(c, "algorithm")
}

func keyGet(e *cli.Env) *cobra.Command {
	c := keyArg(e, "get", "Show a key and its versions", func(cmd *cobra.Command, c *client.Client, name string) error {
		reply, err := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: name, Twins: true})
		warnOfTwins(e, reply)
		return e.Show(reply, err)
	})
	c.Long = c.Short + `.

Nodes tell each other of a key's first use within seconds, and of later ones every 15 minutes. So LAST USED says "in the last 3m" if a use 3 minutes ago is known and there may have been others since. With -o json, last_used_at is the time of the use that is known.

Of a usage limit, nodes reserve some uses ahead: "10 to 35 used" means that 10 are known and 25 reserved. Single uses, up to the second: conclave usage list --key NAME.`
	return c
}

func keyRotate(e *cli.Env) *cobra.Command {
	var activateAt, public string
	var suspended bool
	c := keyArg(e, "rotate", "Make a new version, and use it from now on or from a date on", func(cmd *cobra.Command, c *client.Client, name string) error {
		at, err := cli.ParseTime("activate-at", activateAt)
		if err != nil {
			return err
		}
		req := &vaultpb.RotateKeyRequest{Name: name, RequestId: e.Flags.RequestID, ActivateAt: at, Suspended: suspended}
		if public != "" {
			if req.PublicKey, err = cli.ReadPublicKey(e, public, "the holder's"); err != nil {
				return err
			}
		}
		return e.Show(c.RotateKey(cmd.Context(), req))
	})
	c.Flags().StringVar(&public, "public-file", "", "`file` with the next public key of somebody else, whose former one was imported so")
	c.Flags().Var(cli.Instant{Into: &activateAt}, "activate-at", "RFC 3339 `time` at which the new version becomes active and takes over; without it: now")
	c.Flags().BoolVar(&suspended, "suspended", false, "rotate a suspended key, too, which puts it into use again")
	return c
}

func keyList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	query := &vaultpb.ListKeysRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the keys that you may see", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return cli.PrintList(cmd, e, &pages, c.ListKeys, query, keyTable)
		}),
	}
	cli.ListFilter(e, c, query)
	listflag.Var(c.Flags(), &query.Contains, "contains", "only names with all of these parts, in small letters or capitals")
	c.Flags().Var(cli.Period{Into: &query.DueWithin}, "due-within",
		"only keys that are rotated, activated, end or are destroyed so soon, for example 30d")
	pages.Flags(c)
	return c
}

func keyHistory(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	var last uint32
	c := keyArg(e, "history", "Show what happened to a key, from the lifecycle log", func(cmd *cobra.Command, c *client.Client, name string) error {
		history := audit.SayingFloor(e, c.KeyHistory)
		if cmd.Flags().Changed("last") {
			return audit.ListLast(e, cmd.Context(), func(ctx context.Context, token string) (*vaultpb.EventList, error) {
				return history(ctx, &vaultpb.KeyHistoryRequest{Name: name, PageToken: token, PageSize: cli.MaxPage})
			}, 0, uint64(last), time.Time{}, audit.HistoryTable) // from the start: one key has few
		}
		return cli.PrintList(cmd, e, &pages, history, &vaultpb.KeyHistoryRequest{Name: name}, audit.HistoryTable)
	})
	pages.Flags(c)
	audit.LastFlag(c, &last)
	return c
}

func keyPublic(e *cli.Env) *cobra.Command {
	req := &vaultpb.GetPublicKeyRequest{}
	c := keyArg(e, "public", "Print the public half as SubjectPublicKeyInfo PEM", func(cmd *cobra.Command, c *client.Client, name string) error {
		req.Name = name
		reply, err := c.GetPublicKey(cmd.Context(), req)
		if err != nil {
			return err
		}
		if e.Structured() {
			return e.Print(reply)
		}
		return e.WriteText(reply.GetPem())
	})
	versionFlag(e, c, &req.Version, "of the key; 0: the primary one")
	return c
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
	s.Var(cli.Instant{Into: &f.activateAt}, "activate-at", "RFC 3339 `time` at which it becomes active")
	s.Var(cli.Instant{Into: &f.deactivateAt}, "deactivate-at", "RFC 3339 `time` at which it is deactivated, if its class does not do it before")
	s.Var(cli.Period{Into: &f.rotate}, "rotate-every", "rotate it automatically at this age, for example 90d; 0: as its class says, for AES-GCM and HMAC keys only")
}

// ofNew adds the flags of a key that is made.
func (f *planFlags) ofNew(e *cli.Env, c *cobra.Command, key *vaultpb.CreateKeyRequest, class string) {
	algorithmFlag(c, &key.Algorithm)
	c.Flags().StringVar(&key.Class, "class", "standard", class)
	e.CompleteFlag(c, "class", cli.ClassNames)
	listflag.LinesVar(c.Flags(), &f.labels, "label", "`name=value`, repeatable; users=a,b lists who may use the key")
	c.Flags().BoolVar(&key.Exportable, "exportable", false, "its material may be exported (key export), if its class permits; this cannot be allowed later")
	f.add(c)
}

func splitLinks(flag string, args []string) ([]*vaultpb.Link, error) {
	var links []*vaultpb.Link
	for _, arg := range args {
		name, target, ok := strings.Cut(arg, "=")
		if !ok || name == "" || target == "" {
			return nil, cli.BadArgument("--"+flag+" "+arg+" is not kind=target", "")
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
	if req.ActivateAt, err = cli.ParseTime("activate-at", f.activateAt); err != nil {
		return err
	}
	if f.deactivateAt == "none" {
		req.ClearDeactivateAt = true
		return nil
	}
	req.DeactivateAt, err = cli.ParseTime("deactivate-at", f.deactivateAt)
	return err
}

func (f *planFlags) create(req *vaultpb.CreateKeyRequest) (err error) {
	req.Description, req.Purpose, req.RotateEvery = f.description, f.purpose, f.rotate
	if req.Labels, err = cli.SplitPairs("label", f.labels); err != nil {
		return err
	}
	if req.Links, err = splitLinks("link", f.links); err != nil {
		return err
	}
	if req.ActivateAt, err = cli.ParseTime("activate-at", f.activateAt); err != nil {
		return err
	}
	req.DeactivateAt, err = cli.ParseTime("deactivate-at", f.deactivateAt)
	return err
}

func keySetPrimary(e *cli.Env) *cobra.Command {
	req := &vaultpb.UpdateKeyRequest{}
	c := keyArg(e, "set-primary", "Choose the version that is used when none is named", func(cmd *cobra.Command, c *client.Client, name string) error {
		req.Name, req.RequestId = name, e.Flags.RequestID
		return e.Show(c.UpdateKey(cmd.Context(), req))
	})
	versionFlag(e, c, &req.Primary, "an active version of the key")
	cli.Required(c, "version")
	return c
}

func keySetClass(e *cli.Env) *cobra.Command {
	req := &vaultpb.SetKeyClassRequest{}
	dryRun := false
	c := &cobra.Command{
		Use: "set-class NAME CLASS", Short: "Move a key to another class; lowering a control needs approval", Args: cobra.ExactArgs(2),
		ValidArgsFunction: e.Completing(cli.KeyThenClass),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if dryRun {
				return checkClass(e, cmd, c, &vaultpb.CheckClassRequest{Key: args[0], Class: &vaultpb.Class{Name: args[1]}},
					&vaultpb.ReplayUsesRequest{Key: args[0], Change: &vaultpb.ReplayUsesRequest_KeyClass{KeyClass: &vaultpb.SetKeyClassRequest{Name: args[0], Class: args[1]}}})
			}
			req.Name, req.Class, req.RequestId = args[0], args[1], e.Flags.RequestID
			reply, err := c.SetKeyClass(cmd.Context(), req)
			ca.WarnOfPlannedEnd(cmd.Context(), e, c, reply.GetKey())
			return e.Show(reply, err)
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "why, for the log")
	dryRunFlag(c, &dryRun)
	return c
}

func keyRelease(e *cli.Env) *cobra.Command {
	req := &vaultpb.ReleaseKeysRequest{}
	c := &cobra.Command{
		Use: "release [NAME]", Short: "Let keys be used again that are held since the cluster was recovered or restored", Args: cobra.MaximumNArgs(1),
		Long: `Let keys be used again: one by its name, those of a class, those with a label, or all.

A cluster that lost its latest entries may have lost a revocation with them. So it holds every key that is older than the loss: nothing is signed, encrypted or decrypted with it until an administrator releases it.

First find out whether somebody suspended or revoked one of these keys shortly before the loss, or took users from it: look at the exported log and at tickets, and ask the owners. Do that again before you release the key.

A key that a restore could not restrict again is released only by its name. These are in: conclave log list --action key.hold`,
		ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if len(args) > 0 {
				req.Name = args[0]
			}
			req.RequestId = e.Flags.RequestID
			return impact.Reach{Env: e, Client: c}.Release(cmd.Context(), req)
		}),
	}
	f := c.Flags()
	f.StringVar(&req.Class, "class", "", "the keys of this class")
	f.StringVar(&req.Label, "label", "", "the keys with this label, `name=value`")
	f.BoolVar(&req.All, "all", false, "every key")
	f.StringVar(&req.Reason, "reason", "", "why, for the log")
	e.CompleteFlag(c, "class", cli.ClassNames)
	return c
}

func keyBudget(e *cli.Env) *cobra.Command {
	limit := &vaultpb.UseLimit{}
	var per time.Duration
	var none bool
	c := keyArg(e, "limit", "Limit how much a key may be used", func(cmd *cobra.Command, c *client.Client, name string) error {
		asked, err := budgetAsked(cmd, limit, per, none)
		if err != nil {
			return err
		}
		return e.Show(c.SetBudget(cmd.Context(), &vaultpb.SetBudgetRequest{Name: name, RequestId: e.Flags.RequestID, Limit: asked, None: none}))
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
			return nil, cli.BadArgument(fmt.Sprintf("--%s 0 would forbid every use", name), "conclave key suspend NAME --reason TEXT")
		}
	}
	limited := limit.GetOperations() != 0 || limit.GetBytes() != 0
	switch {
	case none && (limited || per != 0 || limit.GetExact()):
		return nil, cli.BadArgument("--none ends the limit and goes with no other flag", "")
	case none:
		return nil, nil
	case !limited:
		return nil, cli.BadArgument("--ops, --bytes or --none is needed", "")
	case cmd.Flags().Changed("per") && per <= 0:
		return nil, cli.BadArgument("--per must be longer than zero", "")
	case per > 0:
		limit.Per = durationpb.New(per)
	}
	return limit, nil
}

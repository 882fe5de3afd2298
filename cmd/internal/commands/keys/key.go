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
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func keyCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "key", Short: "Create, inspect, rotate, restrict and destroy keys"}
	c.AddCommand(keyCreate(e), keyGet(e), keyList(e), keyHistory(e), keyRotate(e), keyPublic(e), keyUpdate(e), keySetClass(e), keySetPrimary(e), keyBudget(e), keyRelease(e))
	c.AddCommand(keyImport(e), importKeyCommand(e), wrapForImport(e), keyExport(e), keyDependants(e), keySignOff(e), keyAllowRotation(e))
	c.AddCommand(keyChanges(e)...)
	return c
}

// keyArg is a command of exactly one key.
func keyArg(e *cli.Env, use, short string, run func(cmd *cobra.Command, c *client.Client, name string) error) *cobra.Command {
	return cli.NameArg(e, cli.KeyNames, use, short, run)
}

var keyTable = cli.Layout{
	Brief: []cli.Column{
		cli.At("name"), cli.At("algorithm"), keyState, cli.At("class"), {Title: "AGE", Value: age}, {Title: "KIND", Value: specialKind},
	},
	Wide: append([]cli.Column{cli.At("name"), cli.At("algorithm"), keyState},
		cli.ColumnsOf("primary_version", "class", "owner", "labels", "created_at", "next_rotation_at", "kind")...),
}

var keyState = cli.Column{Title: "STATE", Value: cli.KeyState}

// specialKind is empty for an ordinary key, so that a list of such keys keeps to 80 columns. It returns any as every cli.Column does.
func specialKind(o cli.Object) any {
	if o.Get("kind") == "ordinary" {
		return cli.Blank{}
	}
	return o.Get("kind")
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
		WarnOfStrangers(cmd.Context(), e, c, req.GetLabels())
		reply, err := c.CreateKey(cmd.Context(), req)
		if err == nil {
			e.WarnOfBoundary(cmd.Context(), c, req.GetClass())
			e.Warn(reply.GetWarnings())
			impact.WarnOfNewKey(cmd.Context(), e, c, reply.GetKey())
		}
		return e.Show(reply, err)
	})
	plan.ofNew(e, c, req, "class whose controls apply to the key (see class list)")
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
	c := keyArg(e, "show", "Show a key and its versions", func(cmd *cobra.Command, c *client.Client, name string) error {
		reply, err := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: name, Twins: true})
		warnOfTwins(e, reply)
		impact.SayReopening(e, reply.GetKey())
		impact.WarnOfSchedule(e, reply.GetKey())
		if reply.GetKey().GetIssues() != "" { // an active key can belong to a CA that cannot issue
			ca, _ := c.GetIssuer(cmd.Context(), &vaultpb.GetIssuerRequest{Name: name}) // a failure loses only the warnings
			e.Warn(advice.IssuerWarnings(ca.GetIssuer()))
		}
		for _, held := range advice.HeldDestructions(reply.GetKey()) {
			e.Say("%s", held)
		}
		sayAll(e, advice.UndecidedVersions(reply.GetKey()))
		advice.NameKeepers(cmd.Context(), c, reply.GetKey().GetName(), reply.GetKey().GetVersions())
		if err := e.Show(reply, err); err != nil || e.Structured() {
			return err
		}
		return showFates(e, advice.Fates(reply.GetKey().GetVersions()))
	})
	c.Long = c.Short + ". For a wallet's limits and pending transfers, use conclave wallet show. " +
		"For a CA's certificates and templates, use conclave ca show.\n\n" +
		`Nodes report a key's first use to each other within seconds, and later uses every 15 minutes. LAST USED therefore shows "in the ` +
		`last 3m" if the last known use was 3 minutes ago and there may have been others since. With -o json, last_used_at is the time of ` +
		"the last known use.\n\n" +
		`Nodes reserve part of a usage limit in advance: "10 to 35 used" means that 10 uses are known and 25 are reserved. For an ` +
		"up-to-date list of individual uses, run conclave usage list --key NAME."
	return c
}

func keyRotate(e *cli.Env) *cobra.Command {
	var activateAt, public string
	var suspended bool
	c := keyArg(e, "rotate", "Create a new version that takes over now or at a given time", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		at, err := cli.ParseTime("activate-at", activateAt)
		if err != nil {
			return err
		}
		req := &vaultpb.RotateKeyRequest{Name: name, RequestId: e.Flags.RequestID, ActivateAt: at, Suspended: suspended}
		if public != "" {
			if req.PublicKey, err = cli.ReadHoldersKey(e, public); err != nil {
				return err
			}
		}
		reply, err := c.RotateKey(cmd.Context(), req)
		rotated := impact.Rotations{}
		rotated.Add(reply.GetKey(), at != nil)
		rotated.Warn(e)
		return e.Show(reply, err)
	})
	c.Flags().StringVar(&public, "public-file", "", "`file` with the next public key, for a key that was imported with --public-file")
	c.Flags().Var(cli.Instant{Into: &activateAt}, "activate-at",
		"RFC 3339 `time` at which the new version becomes active and primary (default: now)")
	c.Flags().BoolVar(&suspended, "suspended", false, "rotate the key even if it is suspended, which puts it back into use")
	return c
}

func keyList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	query := &vaultpb.ListKeysRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the keys that you may see", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if err := fsm.CheckKindNames(query.GetKinds()...); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			return cli.PrintList(cmd, e, &pages, c.ListKeys, query, keyTable)
		}),
	}
	cli.ListFilter(e, c, query)
	listflag.Var(c.Flags(), &query.Kinds, "kind", "only keys of these kinds: "+strings.Join(fsm.KindNames(), ", "))
	cli.Complete(c, "kind", fsm.KindNames()...)
	listflag.Var(c.Flags(), &query.Contains, "contains", "only names that contain all of these strings, ignoring case")
	c.Flags().Var(cli.Period{Into: &query.DueWithin}, "due-within",
		"only keys due for rotation, activation, expiry or destruction within this time, for example 30d")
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
	var jwks bool
	var output jwksOutput
	c := keyArg(e, "public", "Print the public key as SubjectPublicKeyInfo PEM, or as a JWKS", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		if jwks {
			return output.write(cmd.Context(), e, c, name)
		}
		if output != (jwksOutput{}) {
			return cli.BadArgument("--out and --every need --jwks", "")
		}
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
	versionFlag(e, c, &req.Version, "key version; 0 means the primary version, unless that is compromised")
	c.Flags().BoolVar(&jwks, "jwks", false,
		"print a JSON Web Key Set for verifiers of JWTs, without the versions that are finished, compromised, suspended or being destroyed")
	output.flags(c)
	c.MarkFlagsMutuallyExclusive("jwks", "version")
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
	s.StringVar(&f.description, "description", "", "free-text description of the key")
	s.StringVar(&f.purpose, "purpose", "", "purpose of the key, in a word or two")
	listflag.LinesVar(s, &f.links, "link", "`kind=target`, repeatable; kinds: replaces, derived-from (names of keys), certificate")
	s.Var(cli.Instant{Into: &f.activateAt}, "activate-at", "RFC 3339 `time` at which the version becomes active")
	s.Var(cli.Instant{Into: &f.deactivateAt}, "deactivate-at",
		"RFC 3339 `time` at which the version is deactivated, unless its class deactivates it earlier")
	s.Var(cli.Period{Into: &f.rotate}, "rotate-every",
		"rotate the key automatically at this age, for example 90d; 0 uses the class's interval, "+
			"which in a built-in class applies only to AES-GCM keys")
}

// ofNew adds the flags of a key that is made.
func (f *planFlags) ofNew(e *cli.Env, c *cobra.Command, key *vaultpb.CreateKeyRequest, class string) {
	algorithmFlag(c, &key.Algorithm)
	c.Flags().StringVar(&key.Class, "class", "standard", class)
	e.CompleteFlag(c, "class", cli.ClassNames)
	listflag.LinesVar(c.Flags(), &f.labels, "label", "`name=value`, repeatable; users=a,b lists who may use the key")
	c.Flags().BoolVar(&key.Exportable, "exportable", false,
		"allow the key material to be exported (key export) if the class permits; you cannot enable this later")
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
		reply, err := c.UpdateKey(cmd.Context(), req)
		defer warnOfSwitch(cmd.Context(), e, c, reply.GetKey())
		return e.Show(reply, err)
	})
	versionFlag(e, c, &req.Primary, "an active version of the key")
	cli.Required(c, "version")
	return c
}

func keySetClass(e *cli.Env) *cobra.Command {
	req := &vaultpb.SetKeyClassRequest{}
	dryRun := false
	c := &cobra.Command{
		Use: "set-class NAME CLASS", Short: "Move a key to another class; a class with weaker controls needs approval", Args: cobra.ExactArgs(2),
		ValidArgsFunction: e.Completing(cli.KeyThenClass),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			impact.Warn(e, impact.OfKey(cmd.Context(), c, args[0], 0))
			move := &vaultpb.CheckClassRequest{Key: args[0], Class: &vaultpb.Class{Name: args[1]}}
			would, _ := c.CheckClass(cmd.Context(), move) // the change itself says what is wrong
			impact.WarnOfClassEffects(cmd.Context(), e, c, would)
			impact.WarnOfDestroyingClass(cmd.Context(), e, c, args[1], would)
			before, _ := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: args[0]})
			warned := impact.WarnOfAddresses(cmd.Context(), e, c, args[1], before.GetKey()) // first, because the move may end it at once
			if dryRun {
				return checkMove(e, cmd, c, args[0], args[1])
			}
			req.Name, req.Class, req.RequestId = args[0], args[1], e.Flags.RequestID
			reply, err := c.SetKeyClass(cmd.Context(), req)
			if err == nil {
				impact.SayReopening(e, reply.GetKey())
				if !warned {
					impact.WarnOfSchedule(e, reply.GetKey())
				}
				e.WarnOfBoundary(cmd.Context(), c, req.GetClass())
			}
			return e.Show(reply, err)
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	dryRunFlag(c, &dryRun)
	return c
}

func keyRelease(e *cli.Env) *cobra.Command {
	req := &vaultpb.ReleaseKeysRequest{}
	c := &cobra.Command{
		Use: "release [NAME]", Short: "Release keys that are held after a recovery or restore", Args: cobra.MaximumNArgs(1),
		Long: "Release held keys so that they can be used again. Select them by name, class or label, or release all.\n\n" +
			"A cluster that lost its latest log entries may also have lost a revocation. It therefore holds every key that was created before " +
			"the loss. A held key cannot sign, encrypt or decrypt until an administrator releases it.\n\n" +
			"First find out whether anyone suspended or revoked one of these keys, or removed users from it, shortly before the loss. Check " +
			"the exported log and your tickets, and ask the owners. Repeat any such change before you release the key.\n\n" +
			"If a restore could not reapply a key's restrictions, you can release that key only by name. To list these keys, run: conclave log " +
			"list --action key.hold\n\n" +
			"The cluster also does not know how much of a usage limit was spent before the loss, so it holds the limits of older keys and " +
			"refuses their use. --limits releases the limits instead of the keys. Uses that the cluster knows of still count.",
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
	f.BoolVar(&req.All, "all", false, "select all keys")
	f.BoolVar(&req.Limits, "limits", false, "release the usage limits of the selected keys, and not the keys")
	f.StringVar(&req.Reason, "reason", "", "reason to record in the log")
	e.CompleteFlag(c, "class", cli.ClassNames)
	return c
}

func keyBudget(e *cli.Env) *cobra.Command {
	limit := &vaultpb.UseLimit{}
	var per time.Duration
	var none bool
	var preview impact.Preview
	c := keyArg(e, "limit", "Limit how much a key may be used", func(cmd *cobra.Command, c *client.Client, name string) error {
		asked, err := budgetAsked(cmd, limit, per, none)
		if err != nil {
			return err
		}
		if preview.Dry {
			return preview.Show(cmd.Context(), e, c, name, 0)
		} else if !none {
			impact.Warn(e, impact.OfKey(cmd.Context(), c, name, 0))
		}
		return e.Show(c.SetBudget(cmd.Context(), &vaultpb.SetBudgetRequest{Name: name, RequestId: e.Flags.RequestID, Limit: asked, None: none}))
	})
	preview.Flag(c)
	c.Long = "Limit a key's operations, input bytes or both, per period or over the key's lifetime.\n\n" +
		"Every use of the private or secret key counts (sign, encrypt, decrypt, mac, datakey); verifying does not. A use beyond the limit " +
		"is refused with exit code 8. Periods of 24h begin at midnight UTC.\n\n" +
		"Each node reserves some uses in advance, so that a call need not wait for other nodes. If a node is killed, its reservation counts " +
		"as used. With --exact, the cluster counts every use before performing it: no uses are lost, but each one takes a round trip.\n\n" +
		"The new limit replaces the previous one, and is in force on every node when the command returns. --none removes the limit. To see " +
		"the approximate usage so far, run conclave key show NAME."
	f := c.Flags()
	f.Uint64Var(&limit.Operations, "ops", 0, "maximum number of operations (default: unlimited)")
	f.Uint64Var(&limit.Bytes, "bytes", 0, "maximum number of input bytes (default: unlimited)")
	f.DurationVar(&per, "per", 0, "period of the limit, for example 24h (default: the key's lifetime)")
	f.BoolVar(&limit.Exact, "exact", false, "count every operation before performing it")
	f.BoolVar(&none, "none", false, "remove the limit")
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
		return nil, cli.BadArgument("--none removes the limit and cannot be combined with other flags", "")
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

package policy

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/commands/keys"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/reconcile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
)

// Commands returns the top-level commands of this group.
func Commands(e *cli.Env) []*cobra.Command {
	return []*cobra.Command{applyCommand(e), exportCommand(e)}
}

// applier is one run of apply.
type applier struct {
	reconcile.Options
	idleFor *durationpb.Duration
	env     *cli.Env
	path    string
	check   bool
}

func applyCommand(e *cli.Env) *cobra.Command {
	a := &applier{env: e}
	c := &cobra.Command{
		Use: "apply", Short: "Create and update keys and the policy from a YAML file", Args: cobra.NoArgs,
		Long: `Create and update keys and the policy from a YAML file. The command shows its plan and asks for confirmation. It makes the
changes that restrict access before those that widen it, but keeps a grant until its replacement is in force. A change that needs
approval opens a request, and the command exits with code 5. If you run it again, it makes only the remaining changes. If the
file's sections lack access that --prune would remove, the command makes the other changes, and then exits with code 12.

It never destroys a key, and does not change keys or sections that the file omits. A change that takes a key out of a lockdown is
marked in the plan, and needs approval. conclave help bulk describes the format of keys, conclave help policy that of the other
sections, and conclave export writes such a file.`,
		Example: "  conclave apply -f policy.yaml --check\n" +
			"  conclave apply -f policy.yaml --prune --idle-for 90d --apply-denies --yes --change-rights",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if a.IdleFor = a.idleFor.AsDuration(); a.IdleFor == 0 && cmd.Flags().Changed("idle-for") {
				return cli.BadArgument("--idle-for must be longer than zero", "")
			}
			if a.IdleFor == 0 && (a.AcceptGaps || a.ApplyDenies) {
				return cli.BadArgument("--accept-gaps and --apply-denies need --idle-for", "")
			}
			return a.run(cmd.Context(), c)
		}),
	}
	a.Batch = keys.BatchFlags(e, c)
	f := c.Flags()
	f.StringVarP(&a.path, "file", "f", "", "YAML or JSON `file`; - is stdin")
	f.BoolVar(&a.DryRun, "dry-run", false, "only show the plan")
	f.BoolVar(&a.check, "check", false,
		fmt.Sprintf("only show the plan, and exit with code %d if the cluster differs from the file", kind.ExitDrift))
	f.BoolVar(&a.ChangeRights, "change-rights", false,
		"with --yes: also change the policy, and the users, class, usage limit and exportability of existing keys")
	f.BoolVar(&a.Prune, "prune", false,
		"remove what the file's sections lack within its folders, except keys, anything that denies, and databases' grants")
	f.Var(cli.Period{Into: &a.idleFor}, "idle-for",
		"change nothing if a removal cuts off a caller of this recent time, a client that fetches keys, or unknown callers; for example 90d")
	f.BoolVar(&a.AcceptGaps, "accept-gaps", false,
		"with --idle-for: go by the recorded callers, even if the record has a gap, as after the loss of a node")
	f.BoolVar(&a.ApplyDenies, "apply-denies", false,
		"if --idle-for stops the file, still apply its new denies, and exit with code 1")
	listflag.LinesVar(f, &a.Lift, "lift",
		"remove a deny or a database's grant that the file lacks, by the `name` that the plan shows; repeatable")
	f.StringVar(&a.Secrets, "secrets", "", "`directory` with the files PROVIDER.client_secret and PROVIDER.discovery_token")
	f.StringVar(&a.Reason, "reason", "", "reason to record in the log for changes of the policy, and when keys move to another class")
	cli.Required(c, "file")
	return c
}

func (a *applier) run(ctx context.Context, c *client.Client) error {
	e := a.env
	a.DryRun = a.DryRun || a.check
	text, err := e.ReadInput(a.path, reconcile.MaxFile, "several files, for example one for each --prefix of conclave export")
	if err != nil {
		return err
	}
	restore := cli.CollectEarly()
	want, err := reconcile.Parse(text)
	restore()
	if err != nil {
		return cli.BadArgument(a.path+": "+err.Error(), "conclave help bulk, and conclave help policy")
	}
	a.Host = host{env: e, client: c}
	p, err := reconcile.New(ctx, c, want, a.Options)
	if err != nil {
		return fmt.Errorf("%w; nothing was done", err)
	}
	diff, summary, rights := p.Describe()
	if e.Structured() { // stdout is for the object, and a person must still see the plan before the question
		_, err = fmt.Fprint(e.Deps.Stderr, cli.PrintableLines(diff))
	} else {
		err = e.WriteText(cli.PrintableLines(diff))
	}
	var omitted []reconcile.Omission
	inUse := p.InUse()
	onlyDenies := inUse != nil && a.ApplyDenies && len(p.WaitingDenies()) > 0
	switch {
	case err != nil:
	case a.check:
		omitted = p.Omissions()
		for _, o := range omitted {
			e.Say("note: %s", o)
		}
		e.Say("%s", summary)
	case a.DryRun || (inUse != nil && !onlyDenies):
		e.Say("%s", summary)
		err = inUse
	case !p.Writes():
		e.Say("%s", summary)
		err = p.Refusal()
	case rights && !a.ChangeRights && (e.Flags.Yes || !e.Person()):
		err = cli.BadArgument("the lines marked ! change rights, which needs separate confirmation; nothing was done",
			"the same command with --yes --change-rights to confirm")
	case onlyDenies:
		if err = e.Decide(ctx, "--idle-for stops this plan, so only its denies are applied."); err == nil {
			err = p.ApplyOnlyDenies(ctx)
		}
	default:
		if err = e.Decide(ctx, summary); err == nil {
			err = p.Apply(ctx)
		}
	}
	impact.Reach{Env: e, Client: c}.StoppedRenewals(ctx, p.AddedDenies())
	if e.Structured() {
		report := p.Report()
		report.NotCompared = omitted
		err = cmp.Or(err, e.Print(report))
	}
	if err == nil && a.check && diff != "" {
		return cli.ErrDrift
	}
	if left := p.Leftovers(); err == nil && left != nil && (a.check || !a.DryRun) {
		return cli.ExplainedDrift{Err: left}
	}
	return err
}

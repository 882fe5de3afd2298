package keys

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/vaultmove"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const fromVaultFlag = "from-vault"

// timePerVersion is the CPU time of an import key and of the calls that follow it, on an average machine.
const timePerVersion = 300 * time.Millisecond

// templateFlags are the flags of an ordinary import that also apply to every moved key.
var templateFlags = []string{"class", "label", "description", "purpose", "link", "exportable"}

// addFromVault gives key import its second form, which moves a whole transit mount. The command's flags fill key and plan.
func addFromVault(e *cli.Env, c *cobra.Command, key *vaultpb.CreateKeyRequest, plan *planFlags) {
	o, address, dryRun := vaultmove.Options{Template: key}, "", false
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	own.StringVar(&address, fromVaultFlag, "", "move every key of the transit mount at this `URL`, such as https://vault:8200/transit")
	own.BoolVar(&dryRun, "dry-run", false, "with --from-vault: show what would happen to each key, and change nothing")
	own.BoolVar(&o.SetExportable, "set-exportable", false, "with --from-vault: make the keys that move exportable in Vault, permanently")
	own.StringVar(&o.Folder, "into", "", "with --from-vault: the `folder` for the keys (default: the one that the mount maps to)")
	listflag.Var(own, &o.Only, "only", "with --from-vault: move only these `keys`")
	listflag.Var(own, &o.RSA, "rsa", "with --from-vault: what RSA keys are for, as `[KEY=]USE`: sign, decrypt or both")
	listflag.Var(own, &o.HMACHash, "hmac-hash",
		"with --from-vault: the hash of HMACs, as `[KEY=]HASH`: sha2-256 (default), sha2-384 or sha2-512")
	listflag.Var(own, &o.PlaintextHMAC, "plaintext-hmac",
		"with --from-vault: also move the HMAC keys of these `keys`, or of '*'; this machine reads them in plaintext")
	listflag.Var(own, &o.MinDecryption, "min-decryption-version",
		"with --from-vault: restore here a minimum that you lowered in Vault, as `KEY=VERSION`")
	own.IntVar(&o.Parallel, "parallel", 4, "with --from-vault: `number` of import keys to generate at once; each occupies a core of a node")
	c.Flags().AddFlagSet(own)
	c.Use = "import (NAME | --from-vault ADDRESS/MOUNT)"
	c.Long = c.Short + ".\n\nWith --from-vault, it copies every key and version of a transit mount from Vault or OpenBao, and proves that " +
		"each works. It reads Vault's token, CA and namespace as the command vault does. You can interrupt it, and run it again. " +
		"See conclave help move-from-vault."

	oneName, importOne := c.Args, c.RunE
	c.Args = func(cmd *cobra.Command, args []string) (err error) {
		moves := cmd.Flags().Changed(fromVaultFlag)
		cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			switch forMove := own.Lookup(f.Name) != nil; {
			case f.Changed && forMove && !moves:
				err = cli.BadArgument("--"+f.Name+" needs --from-vault", "")
			case f.Changed && !forMove && moves && !slices.Contains(templateFlags, f.Name):
				err = cli.BadArgument("--"+f.Name+" cannot be combined with --from-vault", "")
			}
		})
		switch {
		case err != nil || !moves:
			return cmp.Or(err, oneName(cmd, args))
		case len(args) > 0:
			return cli.BadArgument("with --from-vault, the keys keep their names", "--only with the names of some keys in Vault")
		}
		return cmp.Or(listflag.NotEmpty(cmd.Flags(), "only"), // each key has its own algorithm, so the flag is not required
			cmd.Flags().SetAnnotation("algorithm", cobra.BashCompOneRequiredFlag, []string{"false"}))
	}
	moveMount := e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := plan.create(key); err != nil {
			return err
		}
		source, err := vaultmove.Open(cmd.Context(), address, e.Getenv)
		if err != nil {
			return err
		}
		defer source.Close()
		move, err := vaultmove.Survey(cmd.Context(), source, c, o)
		if err != nil {
			return err
		}
		if n := move.Versions(); n > 0 {
			e.Say("%s to move, which takes about %s of the nodes' CPU time", impact.Amount(n, "version", "versions"),
				max(time.Second, time.Duration(n)*timePerVersion).Round(time.Second))
		}
		if !dryRun {
			e.WarnOfBoundary(cmd.Context(), c, key.GetClass())
			err = move.Run(progress.With(cmd.Context(), longDisplay(e)))
		}
		return cmp.Or(e.PrintText(move.Report, describeMove(&move.Report)), err)
	})
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed(fromVaultFlag) {
			return moveMount(cmd, args)
		}
		return importOne(cmd, args)
	}
}

// longDisplay shows a meter on a terminal. Anywhere else it writes a line now and then, because a move can take many minutes.
func longDisplay(e *cli.Env) progress.Display {
	return func(total int64, unit string) progress.Meter {
		if cli.IsTerminal(e.Deps.Stderr) {
			return cli.NewMeter(e, total, 1, unit)
		}
		return &lineMeter{env: e, total: total, unit: unit, began: time.Now(), said: time.Now()}
	}
}

const lineEvery = 15 * time.Second

type lineMeter struct {
	env         *cli.Env
	unit        string
	mu          sync.Mutex
	done, total int64
	began, said time.Time
}

// Add implements progress.Meter.
func (m *lineMeter) Add(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.done += n; time.Since(m.said) >= lineEvery {
		m.said = time.Now()
		left := time.Since(m.began) / time.Duration(m.done) * time.Duration(m.total-m.done)
		m.env.Say("%d of %d %s, %s left", m.done, m.total, m.unit, left.Round(time.Second))
	}
}

// End implements progress.Meter.
func (*lineMeter) End() {}

// describeMove has a paragraph for each key, and then the uses that stay behind, each with its keys.
func describeMove(r *vaultmove.Report) string {
	var lines, uses []string
	keysByUse, results := map[string][]string{}, map[vaultmove.Result]int{}
	for _, p := range r.Keys {
		results[p.Result]++
		lines = append(lines, fmt.Sprintf("%s (%s): %s", p.Name, cmp.Or(p.Type, "unread"), p.Result))
		for _, text := range slices.Concat(describeSteps(p), p.Problems, p.Notes) {
			lines = append(lines, "  "+text)
		}
		for _, use := range p.StaysBehind {
			if keysByUse[use] == nil {
				uses = append(uses, use)
			}
			keysByUse[use] = append(keysByUse[use], p.Name)
		}
	}
	if len(uses) > 0 {
		lines = append(lines, "", "These uses stay in Vault. Keep a key there if you need one of them:")
	}
	for _, use := range uses {
		lines = append(lines, "  "+use+": "+strings.Join(keysByUse[use], ", "))
	}
	var summary []string
	for _, result := range []vaultmove.Result{
		vaultmove.Planned, vaultmove.Moved, vaultmove.Unchanged, vaultmove.Blocked, vaultmove.Failed, vaultmove.Unfinished,
	} {
		if results[result] > 0 {
			summary = append(summary, fmt.Sprint(results[result], " ", result))
		}
	}
	lines = append(lines, "", impact.Amount(len(r.Keys), "key", "keys")+": "+cmp.Or(strings.Join(summary, ", "), "none moved")+".")
	if n := len(r.Leftovers); n > 0 {
		lines = append(lines, "An earlier run left "+impact.Amount(n, "temporary key", "temporary keys")+" in Vault, which a run removes first.")
	}
	if r.DryRun {
		lines = append(lines, "This was a dry run, so nothing has changed.")
	}
	return strings.Join(lines, "\n") + "\n"
}

// describeSteps lists the work for a key. It lists no versions for a key that has a problem.
func describeSteps(p *vaultmove.KeyPlan) (steps []string) {
	if p.SetsExportable {
		steps = append(steps, "in Vault: exportable=true, permanently")
	}
	if p.Result != vaultmove.Planned && p.Result != vaultmove.Moved {
		return steps
	}
	for _, t := range p.Targets {
		var parts []string
		if versions := slices.Concat(t.Prove, t.Import); len(versions) == 1 {
			parts = append(parts, fmt.Sprint("version ", versions[0]))
		} else if len(versions) > 1 {
			parts = append(parts, fmt.Sprint("versions ", versions[0], " to ", versions[len(versions)-1]))
		}
		if t.Plaintext {
			parts = append(parts, "read in plaintext")
		}
		if m := t.Minimums; m != nil && (len(parts) == 0 || max(m.Decryption, m.Encryption) > 1) {
			parts = append(parts, fmt.Sprintf("min_decryption_version %d, min_encryption_version %d", m.Decryption, m.Encryption))
		}
		if len(parts) > 0 {
			steps = append(steps, fmt.Sprintf("to %s (%s): %s", t.Name, t.Algorithm, strings.Join(parts, ", ")))
		}
	}
	return steps
}

func keyAllowRotation(e *cli.Env) *cobra.Command {
	var prefix, address string
	var all, gone, dryRun bool
	c := &cobra.Command{
		Use: "allow-rotation [NAME]", Short: "End the trial of keys that were moved from Vault, so that they can rotate",
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
	}
	c.Long = c.Short + ". This cannot be undone, and Vault cannot read what later versions encrypt. The command checks that Vault has no " +
		"later version, and no longer rotates the key itself. With NAME, it also takes a key that was imported with allow_rotation=false."
	c.RunE = e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
		ctx := cmd.Context()
		if many := all || prefix != ""; many == (len(args) > 0) {
			return cli.BadArgument("name either one key, or a folder with --prefix, or --all", "")
		}
		var source *vaultmove.Source
		if !gone {
			if source, err = vaultmove.Open(ctx, address, e.Getenv); err != nil {
				return err
			}
			defer source.Close()
		}
		trials := make([]*vaultmove.Trial, 1)
		if len(args) > 0 {
			trials[0], err = vaultmove.CheckTrial(ctx, source, c, args[0])
		} else if trials, err = vaultmove.CheckTrials(ctx, source, c, prefix); err == nil && len(trials) == 0 {
			err = kind.New(kind.NotFound, "none of these keys was moved from "+cmp.Or(address, "Vault"), nil)
		}
		if err != nil {
			return err
		}
		n := len(slices.DeleteFunc(slices.Clone(trials), func(t *vaultmove.Trial) bool { return t.Result != vaultmove.Planned }))
		if !dryRun && n > 0 {
			what := impact.Amount(n, "key", "keys") + " may rotate from now on, also on schedule, and Vault will not have the new versions. " +
				"This cannot be undone."
			if err := e.Confirm(ctx, what); err != nil {
				return err
			}
		}
		if !dryRun {
			err = vaultmove.AllowRotation(ctx, c, trials)
		}
		var text []string
		for _, t := range trials {
			text = append(text, strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", t.Name, t.Result, t.Problem), ": ")+"\n")
		}
		return cmp.Or(e.PrintText(map[string][]*vaultmove.Trial{"keys": trials}, strings.Join(text, "")), err)
	})
	s := c.Flags()
	s.StringVar(&prefix, "prefix", "", "all moved keys whose names begin with this `text`, such as shop/")
	s.BoolVar(&all, "all", false, "all moved keys; with --from-vault, those of that mount")
	s.StringVar(&address, fromVaultFlag, "", "`URL` of the transit mount that the keys came from, such as https://vault:8200/transit")
	s.BoolVar(&gone, "source-gone", false, "do not ask Vault, because it no longer has the keys; any later versions there can never follow")
	s.BoolVar(&dryRun, "dry-run", false, "check each key, and change nothing")
	e.AsksFirst(c)
	c.MarkFlagsOneRequired(fromVaultFlag, "source-gone")
	c.MarkFlagsMutuallyExclusive(fromVaultFlag, "source-gone")
	c.MarkFlagsMutuallyExclusive("prefix", "all")
	return c
}

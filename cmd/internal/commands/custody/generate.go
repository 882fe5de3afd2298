package custody

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type genesisFlags struct {
	identityFlags
	custodian.Opening
	o          custodian.Options
	custodians []string
}

func genesisCommand(env Env) *cobra.Command {
	var f genesisFlags
	cmd := &cobra.Command{
		Use:   "generate [--threshold K --custodian CARD…] [--identity FILE…]",
		Short: "Generate the master key and give each custodian a share of it",
		Long: "An administrator opens the ceremony with --threshold and --custodian. Then every custodian takes part with --identity, " +
			"each on their own machine. The program adds randomness to the key, verifies the share, and stores it in the identity file.\n\n" +
			"Choose more custodians than the threshold: a lost share can be replaced only while a threshold of shares remain.\n\n" +
			"Before anything is signed you see the custodians, the nodes, and sixteen verification words, which must be the same for " +
			"everyone. In scripts, give the words or the hash with --roster.\n\n" +
			"If you are interrupted, run the same command again. See: conclave help new-custodian",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			held, err := holdGenesis(cmd, env, &f)
			if err != nil {
				return err
			}
			return env.PrintText(newCeremonyView(held), afterGenesis(custodian.CeremonyOf(held), f.files))
		},
	}
	cmd.Flags().Uint32Var(&f.Threshold, "threshold", 0, "open the ceremony, with this number of custodians needed to unseal")
	listflag.LinesVar(cmd.Flags(), &f.custodians, "custodian", "public card `file` of a custodian (repeatable)")
	cmd.Flags().DurationVar(&f.TTL, "ttl", 0, "how long the ceremony stays open (0: 1 hour; at most 24h)")
	registerDealing(cmd, &f.o, &f.Exception)
	f.register(cmd)
	return cmd
}

// registerDealing adds the flags of every ceremony that deals shares.
func registerDealing(cmd *cobra.Command, o *custodian.Options, exception *string) {
	registerException(cmd, exception)
	registerWords(cmd, &o.Roster)
	cmd.Flags().BoolVar(&o.NoWait, "no-wait", false,
		"do not wait for the others: show who is next and exit; run the command again after their turn")
}

func registerException(cmd *cobra.Command, exception *string) {
	cmd.Flags().StringVar(exception, "exception", "",
		"reason for letting one person hold two shares or manage enough custodians to unseal; shown to everyone and logged")
}

func registerWords(cmd *cobra.Command, words *string) {
	cmd.Flags().StringVar(words, "roster", "", "expected verification `words` or hash of the ceremony (replaces the prompt)")
}

// confirmWords asks whether everybody sees the same verification words.
func confirmWords(env Env) func(context.Context, string) error {
	return func(ctx context.Context, question string) error {
		return custodian.InScripts(confirm(env)(ctx, question), "--roster WORDS")
	}
}

func warnIfAllAreNeeded(env Env, threshold uint32, custodians int) {
	if int(threshold) == custodians {
		warn(env.Stderr(), "warning: all %d custodians will be needed, so if one identity file is lost, every key is lost permanently; consider "+
			"aborting this ceremony and opening one with more custodians than the threshold", threshold)
	}
}

func masterMade(r fsm.Roster) string {
	return fmt.Sprintf("\nThe master key is made. Any %d of %s can unseal the cluster.\n\n", r.Threshold, custodian.CustodianNames(r))
}

func (f *genesisFlags) check() error {
	switch {
	case f.Threshold == 0 && len(f.files) == 0:
		return badUsage("give --threshold and --custodian to open the ceremony, --identity to take part, or both")
	case (f.Threshold > 0) != (len(f.custodians) > 0):
		return badUsage("--threshold and --custodian must be used together")
	case f.Threshold == 0 && f.Exception != "":
		return badUsage("--exception applies only when opening the ceremony")
	case int(f.Threshold) > len(f.custodians):
		return badUsage("a threshold of %d cannot be met by %d custodians", f.Threshold, len(f.custodians))
	case f.TTL < 0:
		return badUsage("--ttl must not be negative")
	}
	return nil
}

func holdGenesis(cmd *cobra.Command, env Env, f *genesisFlags) (held *vaultpb.Ceremony, err error) {
	ctx := cmd.Context()
	if f.Custodians, err = readCards(f.custodians); err != nil {
		return nil, err
	}
	holders, wipe, err := f.open(env)
	defer wipe()
	if err != nil {
		return nil, err
	}
	if f.Threshold > 0 {
		api, err := dialAs(ctx, env, nil)
		if err != nil {
			return nil, err
		}
		if held, err = custodian.StartGenesis(ctx, api, f.Opening); err != nil {
			return nil, err
		}
		sayf(env, "ceremony %s is open", held.GetId())
		warnIfAllAreNeeded(env, f.Threshold, len(f.Custodians))
	}
	if len(holders) == 0 {
		return held, nil
	}
	api, err := dialAs(ctx, env, holders)
	if err != nil {
		return nil, err
	}
	if interactive(cmd) || f.Threshold == 0 { // who opens it knows whom he chose
		f.o.Confirm, f.o.Rows = confirmWords(env), cli.Rows
	}
	return custodian.Genesis(ctx, api, holders, f.o, progress(env))
}

// afterGenesis is for who opened the ceremony (files is empty), or took part in it.
func afterGenesis(c fsm.Ceremony, files []string) string {
	r := c.Roster
	switch {
	case c.Phase == fsm.PhaseDone:
		return masterMade(r) +
			whatYouHold(files, destroyCopies, fmt.Sprintf("%d custodians unseal the cluster. To take part, run:\n\n  %s",
				r.Threshold, suggest.Command("conclave unseal %s", suggest.Each("--identity %s", files))))
	case len(files) > 0:
		return fmt.Sprintf("The master key is not made yet. The others have %s. After them, run this command again.\n",
			custodian.TimeLeft(c, time.Now()))
	}
	return fmt.Sprintf("The ceremony is open %s. Now tell %s to run:\n\n  conclave ceremony generate --identity FILE\n\n"+
		"They read these words to each other. On each node's machine, \"conclave health --config FILE\" shows them, too:%s\n"+
		"Once they have unsealed the cluster, see what it still needs with: conclave doctor --production\n",
		custodian.TimeLeft(c, time.Now()), custodian.CustodianNames(r), custodian.WordsOf(r))
}

// What to do with older copies of an identity file, after a cluster's first shares and after later ones.
const (
	destroyCopies = "are worthless to you: destroy them once you have new ones"
	keepACopy     = "lack the new share. If they hold an old share, keep one until a restore of a new backup has been rehearsed"
)

// whatYouHold is the three things that a custodian must know when he has got a share.
func whatYouHold(files []string, oldCopies, next string) string {
	return fmt.Sprintf("1. Your share is now in %s. Copies of that file made before now %s.\n\n"+
		"2. Copy it to two places that only you can access. Keep its passphrase somewhere else.\n\n"+
		"3. Next, %s\n", strings.Join(files, " and "), oldCopies, next)
}

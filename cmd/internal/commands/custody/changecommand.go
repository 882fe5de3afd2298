package custody

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

const changeHelp = "\n\nOne custodian starts the ceremony with --reason and the changes. The others pass only --identity. A " +
	"threshold of the current custodians must take part, as must everyone who will receive a share. Each first sees the change and " +
	"sixteen verification words, which must be the same for everyone. In scripts, pass the words with --roster. Without a " +
	"terminal, or with --batch, the custodian who passes --reason is not asked: the command signs and gives their share at once.\n\n" +
	"The old shares stay valid until the last new share is stored. If you are interrupted, run the same command again. See: conclave help "

func changeCustodiansCommand(env Env) *cobra.Command {
	return changeCommand(env, custodian.Change{}, &cobra.Command{
		Use:   "change-custodians [--reason TEXT --add CARD… --remove NAME… --threshold K] --identity FILE…",
		Short: "Change the custodians or the threshold, keeping the same master key",
		Long: "Deal new shares of the same master key. Old and new shares cannot be combined, but a threshold of old shares can " +
			"still recover the master key. The command therefore refuses a change after which former identity files hold that many. " +
			"Use rotate-master for such a change, and also if old shares may have been stolen." +
			changeHelp + "custodians",
	})
}

func rotateMasterCommand(env Env) *cobra.Command {
	return changeCommand(env, custodian.Change{NewMaster: true}, &cobra.Command{
		Use: "rotate-master [--reason TEXT --add CARD… --remove NAME… --threshold K] --identity FILE…", SuggestFor: []string{"rekey"},
		Short: "Generate a new master key and rewrap every key under it",
		Long: "Generate a new master key, for the same or different custodians. The nodes keep serving while they rewrap every key " +
			"inside their HSMs. Afterwards, an administrator runs retire-master." + changeHelp + "rotate-master",
	})
}

func changeCommand(env Env, change custodian.Change, cmd *cobra.Command) *cobra.Command {
	var f memberFlags
	var o custodian.Options
	var cards []string
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		switch {
		case len(f.files) == 0:
			return badUsage("--identity is needed")
		case change.Reason == "" && (len(cards) > 0 || len(change.Remove) > 0 || cmd.Flags().Changed("threshold") || change.TTL != 0 || change.Exception != ""):
			return badUsage("--reason is needed to begin a ceremony; to take part in one, give --identity alone")
		case cmd.Flags().Changed("threshold") && change.Threshold == 0:
			return badUsage("--threshold must be at least 2")
		}
		if change.Add, err = readCards(cards); err != nil {
			return err
		}
		holders, wipe, err := f.open(env)
		defer wipe()
		if err != nil {
			return err
		}
		o.Without, o.Confirm, o.Rows, o.Script = f.without, confirm(env), cli.Rows, !interactive(cmd)
		dial := func(h *custodian.Holder) (vaultpb.CeremoniesClient, error) {
			return dialAs(cmd.Context(), env, []*custodian.Holder{h})
		}
		done, err := custodian.ChangeShares(cmd.Context(), dial, holders, change, o, progress(env))
		if errors.Is(err, custodian.ErrExposesMaster) {
			return kind.New(kind.Ceremony, err.Error()+". If you cannot rotate the master key now, accept that with --accept-exposed-master",
				map[string]string{kind.MetaTry: asRotation(cmd)})
		}
		if err != nil {
			return err
		}
		return env.PrintText(newCeremonyView(done.Ceremony), afterChange(done, holders))
	}
	cmd.Flags().StringVar(&change.Reason, "reason", "", "start the ceremony, with this reason")
	listflag.LinesVar(cmd.Flags(), &cards, "add", "public card `file` of a new custodian (repeatable)")
	listflag.Var(cmd.Flags(), &change.Remove, "remove", "`names` of custodians who get no new share")
	cmd.Flags().Uint32Var(&change.Threshold, "threshold", 0, "new number of custodians needed to unseal (default: unchanged)")
	cmd.Flags().DurationVar(&change.TTL, "ttl", 0, "how long the ceremony stays open (0: 1 hour; at most 24h)")
	if !change.NewMaster {
		cmd.Flags().BoolVar(&change.AcceptExposed, "accept-exposed-master", false,
			"start the change even if former custodians can then recover the master key, and open every backup until it is rotated")
	}
	registerDealing(cmd, &o, &change.Exception)
	cmd.Flags().StringVar(&o.Ceremony, "ceremony", "", "`id` or id prefix of the ceremony, if several are open")
	f.register(cmd)
	return cmd
}

// asRotation returns the command line of a change of custodians, with rotate-master in its place.
func asRotation(cmd *cobra.Command) string {
	line := suggest.Args("conclave ceremony rotate-master")
	cmd.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, isList := f.Value.(pflag.SliceValue); isList {
			values = list.GetSlice()
		}
		for _, value := range values {
			switch name := "--" + f.Name; {
			case f.Name == "roster" || f.Name == "accept-exposed-master": // a rotation has other words, and no such flag
			case f.NoOptDefVal == "":
				line = line.With("%s %s", suggest.Words(name), value)
			case value == f.NoOptDefVal:
				line = line.With("%s", suggest.Words(name))
			default:
				line = line.With("%s", suggest.Words(name+"="+value))
			}
		}
	})
	return line.String()
}

// afterChange says in few lines what was done, and what comes next.
func afterChange(d custodian.Changed, holders []*custodian.Holder) string {
	c := custodian.CeremonyOf(d.Ceremony)
	var files []string
	for _, h := range holders {
		if ceremony.CheckMember(c.Roster, h.Public()) == nil {
			files = append(files, h.Path())
		}
	}
	switch {
	case c.Phase != fsm.PhaseDone && len(files) == 0:
		return fmt.Sprintf("Your part is done. The others can continue until %s with:\n\n  %s\n\nKeep your identity file "+
			"until they tell you that they have finished.\n", c.ExpiresAt,
			suggest.Command("conclave ceremony %s --identity FILE", c.Purpose))
	case c.Phase != fsm.PhaseDone:
		return fmt.Sprintf("The old shares are still in force. The ceremony waits until %s for %s:\n\n  %s\n\nAfter them, run "+
			"it again yourself.\n", c.ExpiresAt, d.Waiting, suggest.Command("conclave ceremony %s --identity FILE", c.Purpose))
	case len(files) == 0:
		return fmt.Sprintf("The custodians are %s now, and this identity is not one of them.\n\n"+
			"Its earlier shares, even from an aborted ceremony, are usable until the master key is rotated. Keep the file secret.\n",
			custodian.CustodianNames(c.Roster))
	}
	text := fmt.Sprintf("\nEach of %s has a new share, and any %d of them can unseal the cluster.\n\n", custodian.CustodianNames(c.Roster),
		c.Roster.Threshold)
	forget := "Only if that succeeds, delete your old share, if you had one:\n\n  " +
		suggest.Command("conclave ceremony forget %s", suggest.Each("--identity %s", files))
	if c.Purpose == fsm.PurposeRotation {
		text += whatYouHold(files, keepACopy, advice.RotationStep(d.Rotation)) +
			"\n4. After retire-master, rehearse a restore of the new backup together (conclave help rotate-master). " + forget + "\n"
		if note := cmp.Or(custodian.ClassicalWarning(c), advice.FirstPostQuantum(d.Rotation)); note != "" {
			text += "\n" + note + "\n"
		}
		return text
	}
	return text + whatYouHold(files, keepACopy, "an administrator saves a backup, and you rehearse a restore of it together "+
		"(conclave help custodians). "+forget)
}

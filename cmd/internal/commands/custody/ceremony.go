package custody

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/duration"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// CeremonyCommand is "conclave ceremony": starting ceremonies and taking part in them.
func CeremonyCommand(env Env, more ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ceremony",
		Short: "Generate and rotate the master key, change custodians, appoint administrators",
		Long: "Custodians take part with their identity file; they need no certificate. An administrator opens the ceremony that " +
			"generates the master key. To unseal the cluster, run conclave unseal.",
		SuggestFor: []string{"operator"}, // Vault's word
	}
	env = withBatch(env, cmd)
	cmd.AddCommand(inviteCommand(env), minutesCommand(env), verifyMinutesCommand(env))
	cmd.AddCommand(genesisCommand(env), rosterCommand(env), appointCommand(env), statusCommand(env), listCommand(env), abortCommand(env))
	cmd.AddCommand(recoverCommand(env))
	cmd.AddCommand(append(more, changeCustodiansCommand(env), rotateMasterCommand(env), drillCommand(env), forgetCommand(env))...)
	return cmd
}

// identityFlags name the identities that take part.
type identityFlags struct {
	files     []string
	phrase    passphraseFlags
	insteadOf string
}

func (f *identityFlags) register(cmd *cobra.Command) {
	listflag.LinesVar(cmd.Flags(), &f.files, "identity", "identity `file` of a custodian who takes part here (repeatable)")
	cmd.Flags().StringVar(&f.insteadOf, "instead-of", "",
		"the `node` whose recovery you signed for but which never took over; lets you use the former nodes again")
	f.phrase.register(cmd)
}

// open reads the identities; wipe ends all that were read, also after an error.
func (f *identityFlags) open(env Env) (holders []*custodian.Holder, wipe func(), err error) {
	path := ""
	ask, wipePhrase := f.phrase.source(env, func() string { return path })
	wipe = func() {
		wipePhrase()
		for _, h := range holders {
			h.Wipe()
		}
	}
	if len(f.files) > 0 {
		harden.Holder(env.Stderr())
	}
	for _, path = range f.files {
		h, err := f.phrase.open(env, path, ask)
		if err != nil {
			return holders, wipe, err
		}
		h.InsteadOf = f.insteadOf
		holders = append(holders, h)
	}
	return holders, wipe, nil
}

// orAsCustodian is for commands of administrators and custodians: who has no certificate may have an identity.
func (f *identityFlags) orAsCustodian(err error, command string) error {
	if len(f.files) == 0 && kind.Of(err) == kind.Unauthenticated {
		return custodian.Advised(err, "with an administrator's certificate, or as a custodian: "+command+" --identity FILE")
	}
	return err
}

// takePart connects as those whose identities are given.
func (f *identityFlags) takePart(ctx context.Context, env Env, do func(vaultpb.CeremoniesClient, []*custodian.Holder) error) error {
	holders, wipe, err := f.open(env)
	defer wipe()
	if err != nil {
		return err
	}
	api, err := dialAs(ctx, env, holders)
	if err != nil {
		return err
	}
	return do(api, holders)
}

func afterRoster(c *vaultpb.Ceremony, change custodian.RosterChange, identity string) string {
	r := rosters.Of(c.GetRoster())
	if c.GetPhase() != string(fsm.PhaseDone) {
		return fmt.Sprintf("Roster version %d is signed by %d of %d custodians. Next, another custodian runs the same command.\n%s", r.Version,
			len(r.Signatures), r.Threshold, orByID(c.GetId()))
	}
	if change.Restart != 0 && len(change.Admit) == 0 {
		return fmt.Sprintf("Roster version %d is in force. A node restarts without custodians within: %s.\n", r.Version,
			custodian.RestartLimit(r.RestartWithin()))
	}
	return fmt.Sprintf("Roster version %d is in force, with the nodes %s.\n\nNext, %d custodians give their shares to the "+
		"new nodes:\n\n  %s\n", r.Version, custodian.NodeNames(r), r.Threshold,
		suggest.Command("conclave unseal --identity %s", identity))
}

func progress(env Env) custodian.Progress {
	return func(text string) { warn(env.Stderr(), "%s", text) }
}

// dialAs connects as the first of the custodians who take part here, or, if there is none, as whom the environment says. Which of them is on the
// line does not matter: each signs for itself.
func dialAs(ctx context.Context, env Env, holders []*custodian.Holder) (vaultpb.CeremoniesClient, error) {
	conn, err := connect(ctx, env, holders)
	return vaultpb.NewCeremoniesClient(conn), err
}

func connect(ctx context.Context, env Env, holders []*custodian.Holder) (grpc.ClientConnInterface, error) {
	if len(holders) == 0 {
		return env.Dial(ctx)
	}
	conn, err := env.DialAs(ctx, string(holders[0].Name()), holders[0].Signer(), custodian.Follow(holders...))
	if err != nil {
		return nil, err
	}
	return custodianConn{conn, holders[0]}, nil
}

// custodianConn says who it is that the cluster does not know, and by what it would.
type custodianConn struct {
	grpc.ClientConnInterface
	holder *custodian.Holder
}

// Invoke implements grpc.ClientConnInterface.
func (c custodianConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	err := c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	if node := kind.Metadata(err)[kind.MetaNode]; status.Code(err) == codes.Unauthenticated && node != "" { // else this program did not accept the node
		why, try := "no ceremony with this card is open. If the others see one, it may have somebody else's card under your name: tell "+
			"them to say no", "ask whether the ceremony is open, and run this command again"
		if len(c.holder.Pins()) > 0 {
			why, try = "the others may have replaced this identity", "ask another custodian; if it is replaced, destroy the file when they tell you to"
		}
		return kind.New(kind.Unauthenticated, fmt.Sprintf("the cluster does not know the key of custodian %s: %s", c.holder.Name(), why), map[string]string{kind.MetaNode: node, kind.MetaTry: try})
	}
	if k := kind.Of(err); k == kind.Unavailable || k == kind.Deadline {
		return custodian.Advised(err,
			"contact the operators: more than half of the nodes must be running and able to reach each other; then run the command again")
	}
	return err
}

func readCards(paths []string) ([]fsm.Custodian, error) {
	var cards []fsm.Custodian
	for _, path := range paths {
		c, err := custodian.ReadCard(path)
		if err != nil {
			return nil, badUsage("%v", err)
		}
		cards = append(cards, c)
	}
	return cards, nil
}

// memberFlags are for when the nodes themselves cannot say who belongs to the cluster.
type memberFlags struct {
	identityFlags
	without []string
}

func (f *memberFlags) register(cmd *cobra.Command) {
	listflag.Var(cmd.Flags(), &f.without, "without",
		"if too few nodes answer, confirm that these `nodes` are down; list exactly those that do not answer (prompts if omitted)")
	f.identityFlags.register(cmd)
}

func (f *memberFlags) options(env Env) custodian.Options {
	return custodian.Options{Without: f.without, Confirm: confirm(env)}
}

// unsealTime bounds an unseal that nobody gave a --timeout: it waits for no other people, and a cluster that restarts has a leader again
// within seconds.
const unsealTime = time.Minute

// UnsealCommand is "conclave unseal".
func UnsealCommand(env Env) *cobra.Command {
	flags := &cobra.Command{}
	cmd := unsealCommand(withBatch(env, flags))
	cmd.Flags().AddFlagSet(flags.PersistentFlags())
	return cmd
}

func unsealCommand(env Env) *cobra.Command {
	var f memberFlags
	var confirmPersistent bool
	cmd := &cobra.Command{
		Use:   "unseal --identity FILE…",
		Short: "Unseal the cluster: give your share to every node",
		Long: "Unseal the cluster by giving your share to every node. Each custodian runs this command on their own machine.\n\nThe share " +
			"is encrypted to each node's own key, and any node can forward it. A node is unsealed as soon as it has as many " +
			"shares as the threshold.\n\n" +
			"Before the share is sent, more than half of the roster's nodes must confirm who belongs to the cluster now, so that no old or " +
			"stolen machine gets it. If fewer answer, you are asked whether the others are really down.\n\n" +
			"The command shows each node's seal mode first, and warns of a node with seal: " +
			"persistent, which stores the master key. With --confirm-persistent, it asks before it continues.\n\n" +
			"Exit code 6: a node got no share, because it does not answer or is not in the roster; the message says what to do. Nodes that " +
			"you name with --without do not count.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(f.files) == 0 {
				return badUsage("--identity is needed")
			}
			ctx := cmd.Context()
			holders, wipe, err := f.open(env)
			defer wipe()
			if err != nil {
				return err
			}
			conn, err := connect(ctx, env, holders)
			if err != nil {
				return err
			}
			if _, bounded := ctx.Deadline(); !bounded {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, unsealTime)
				defer cancel()
			}
			custodian.ExplainSilence(ctx, conn, progress(env))
			o := f.options(env)
			o.ConfirmPersistent = confirmPersistent
			report, err := custodian.Unseal(ctx, vaultpb.NewCeremoniesClient(conn), holders, o, progress(env))
			if report == nil || len(report.Nodes) == 0 {
				return err
			}
			if failed := env.PrintText(report, report.Text()); failed != nil || err != nil {
				return errors.Join(err, failed)
			}
			return report.LeftOut(f.without)
		},
	}
	confirmPersistentFlag(cmd, &confirmPersistent)
	f.register(cmd)
	return cmd
}

func rosterCommand(env Env) *cobra.Command {
	var f memberFlags
	var change custodian.RosterChange
	var keys []string
	var ceremony string
	cmd := &cobra.Command{
		Use:   "roster [--admit NODE…] [--leave-out NODE…] [--restart-within TIME] --identity FILE…",
		Short: "Sign the roster of nodes that may receive shares",
		Long: "A new node gets no share until the custodians have signed a roster that names its keys. Each custodian compares the " +
			"fingerprint of these keys with what \"conclave health --config FILE\" shows on the node's machine, for instance on the " +
			"telephone. The command refuses the first node with the embedded token among nodes with HSM devices, and the first with " +
			"seal: peers among nodes that avoid that mode.\n\nNodes that left the cluster also leave the roster. Use --leave-out " +
			"before you remove a node if too few of the roster's nodes would otherwise remain.\n\n" +
			"The first custodian opens the ceremony, and the others run the same command to sign. The roster takes effect when a threshold " +
			"of custodians have signed.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(f.files) == 0 {
				return badUsage("--identity is needed")
			}
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, holders []*custodian.Holder) error {
				o := f.options(env)
				o.Keys, o.Ceremony, o.Script = keys, ceremony, !interactive(cmd)
				held, err := custodian.Roster(cmd.Context(), api, holders, change, o, progress(env))
				if err != nil {
					return err
				}
				return env.PrintText(newCeremonyView(held), afterRoster(held, change, f.files[0]))
			})
		},
	}
	listflag.Var(cmd.Flags(), &change.Admit, "admit", "`nodes` to add to the roster with their current keys")
	listflag.Var(cmd.Flags(), &change.LeaveOut, "leave-out", "`nodes` to leave out of the roster although they are members")
	cmd.Flags().Func("restart-within", "how long after its last contact a node can still retrieve its restart key: a `time` from 1m to "+
		"168h, or never", func(text string) (err error) {
		if change.Restart = fsm.NoRestart; text != "never" {
			if change.Restart, err = duration.Parse(text); err != nil || change.Restart < fsm.MinRestart || change.Restart > fsm.MaxRestart {
				return errors.New("expected a duration from 1m to 168h, or never")
			}
		}
		return nil
	})
	registerChoice(cmd, &ceremony)
	acceptWeakerFlag(cmd, &change.AcceptWeaker)
	cmd.Flags().StringArrayVar(&keys, "key", nil,
		"`fingerprint` of a node to admit, as its machine shows it (repeatable) (prompts if omitted)")
	f.register(cmd)
	return cmd
}

// acceptWeakerFlag gives a command that admits nodes the flag for custodian.RosterChange.AcceptWeaker.
func acceptWeakerFlag(cmd *cobra.Command, on *bool) {
	cmd.Flags().BoolVar(on, "accept-weaker-node", false,
		"admit the first node with the embedded token or with seal: peers, although an attacker who controls it can copy every key")
}

func statusCommand(env Env) *cobra.Command {
	var f identityFlags
	var purpose string
	cmd := &cobra.Command{
		Use:   "status [ID]",
		Short: "Show a ceremony; by default the latest, optionally filtered by --purpose",
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, _ []*custodian.Holder) error {
				id, err := wholeID(cmd.Context(), api, append(args, "")[0])
				if err != nil {
					return f.orAsCustodian(err, "conclave ceremony status")
				}
				reply, err := api.GetCeremony(cmd.Context(), &vaultpb.GetCeremonyRequest{Id: id, Purpose: recordedAs(purpose)})
				if err != nil {
					return f.orAsCustodian(fmt.Errorf("reading the ceremony: %w", err), "conclave ceremony status")
				}
				return env.Print(newCeremonyView(reply.GetCeremony()))
			})
		},
	}
	registerPurpose(cmd, &purpose)
	f.register(cmd)
	return cmd
}

func abortCommand(env Env) *cobra.Command {
	var f identityFlags
	var reason string
	cmd := &cobra.Command{
		Use:   "abort ID --reason TEXT",
		Short: "Abort an open ceremony and record the reason in its minutes",
		Long: "An administrator can abort the ceremony that generates the master key. Any other ceremony can be aborted only by the " +
			"custodian who started it (--identity).\n\n" +
			"An unseal cannot be aborted. If you object to a ceremony, do not sign: by default it expires after an hour.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if reason == "" {
				return badUsage("--reason is needed: it goes into the minutes")
			}
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, _ []*custodian.Holder) error {
				id, err := wholeID(cmd.Context(), api, args[0])
				if err != nil {
					return f.orAsCustodian(err, suggest.Command("conclave ceremony abort %s --reason TEXT", args[0]))
				}
				reply, err := api.AbortCeremony(cmd.Context(),
					&vaultpb.AbortCeremonyRequest{RequestId: warrant.NewRequestID(time.Now()), Ceremony: id, Reason: reason})
				if err != nil {
					return f.orAsCustodian(fmt.Errorf("aborting the ceremony: %w", err),
						suggest.Command("conclave ceremony abort %s --reason TEXT", args[0]))
				}
				return env.Print(newCeremonyView(reply.GetCeremony()))
			})
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "why")
	f.register(cmd)
	return cmd
}

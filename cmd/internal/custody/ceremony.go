package custody

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/cmd/internal/harden"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// CeremonyCommand is "conclave ceremony": starting ceremonies and taking part in them.
func CeremonyCommand(env Env, more ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "ceremony",
		Short:      "Make and rotate the master key, unseal, change custodians, appoint administrators",
		Long:       `Custodians take part with their identity file; they need no certificate. An administrator opens the ceremony that makes the master key.`,
		SuggestFor: []string{"operator"}, // Vault's word
	}
	cmd.AddCommand(genesisCommand(env), UnsealCommand(env), rosterCommand(env), appointCommand(env), statusCommand(env), listCommand(env), abortCommand(env))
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
	cmd.Flags().StringArrayVar(&f.files, "identity", nil, "identity `file` of a custodian who takes part here (repeatable)")
	cmd.Flags().StringVar(&f.insteadOf, "instead-of", "", "`node` as which the cluster was to go on, by your own signature, and does not: for the former nodes then")
	f.phrase.register(cmd)
}

// open reads the identities; wipe ends all that were read, also after an error.
func (f *identityFlags) open(env Env) (holders []*Holder, wipe func(), err error) {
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
		h, err := OpenHolder(path, ask)
		if err != nil {
			return holders, wipe, err
		}
		h.insteadOf = f.insteadOf
		holders = append(holders, h)
	}
	return holders, wipe, nil
}

// orAsCustodian is for commands of administrators and custodians: who has no certificate may have an identity.
func (f *identityFlags) orAsCustodian(err error, command string) error {
	if len(f.files) == 0 && kind.Of(err) == kind.Unauthenticated {
		return advised(err, "with an administrator's certificate, or as a custodian: "+command+" --identity FILE")
	}
	return err
}

// takePart connects as those whose identities are given.
func (f *identityFlags) takePart(ctx context.Context, env Env, do func(vaultpb.CeremoniesClient, []*Holder) error) error {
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

// Texts at the end of a ceremony say in few lines what was done, and what comes next. The minutes have the rest.

// afterGenesis is for who opened the ceremony (identities is empty), or took part in it.
func afterGenesis(c *vaultpb.Ceremony, identities []string) string {
	r := rosterOf(c.GetRoster())
	if c.GetPhase() != string(fsm.PhaseDone) {
		return fmt.Sprintf("The ceremony is open until %s. Next, %s take part, all at the same time and each on an own machine, with ca.crt and the addresses of your nodes:\n\n"+
			"  export CONCLAVE_ADDR=HOST:PORT,… CONCLAVE_CACERT=ca.crt\n  conclave ceremony generate --identity FILE\n\nEach of them must see this fingerprint:%s",
			c.GetExpiresAt().AsTime().Format("15:04 MST"), custodianNames(r), strings.TrimSuffix(spoken(fsm.RosterHash(r)), "\n"))
	}
	return fmt.Sprintf("The master key is made. Each of %s has a share, and any %d of them open the cluster.\n\n"+
		"Yours is in %s since now: copy that file to where you keep things for years. Copies from before the ceremony have no share.\n\nNext, %[2]d custodians open the cluster:\n\n  conclave ceremony unseal --identity %[4]s\n",
		custodianNames(r), r.Threshold, strings.Join(identities, " and "), strings.Join(identities, " --identity "))
}

func afterRoster(c *vaultpb.Ceremony, change RosterChange, identity string) string {
	r := rosterOf(c.GetRoster())
	if c.GetPhase() != string(fsm.PhaseDone) {
		return fmt.Sprintf("Roster version %d is signed by %d of %d custodians. Next, another one runs the same command.\n%s", r.Version, len(r.Signatures), r.Threshold, orByID(c.GetId()))
	}
	if change.Restart != 0 && len(change.Admit) == 0 {
		return fmt.Sprintf("Roster version %d is in force. A node restarts without custodians within: %s.\n", r.Version, never(r.RestartWithin()))
	}
	return fmt.Sprintf("Roster version %d is in force, with the nodes %s.\n\nNext, %d custodians give the new ones their shares:\n\n  conclave ceremony unseal --identity %s\n", r.Version, nodeNames(r), r.Threshold, identity)
}

func custodianNames(r fsm.Roster) string {
	return strings.Join(each(r.Custodians, func(c fsm.Custodian) string { return string(c.Name) }), ", ")
}

func progress(env Env) Progress {
	return func(text string) { warn(env.Stderr(), "%s", text) }
}

func dial(ctx context.Context, env Env) (vaultpb.CeremoniesClient, error) {
	conn, err := env.Dial(ctx)
	if err != nil {
		return nil, err
	}
	return vaultpb.NewCeremoniesClient(conn), nil
}

// dialAs connects as the first of the custodians who take part here, or, if there is none, as whom the environment says. Which of them is on the
// line does not matter: each signs for itself.
func dialAs(ctx context.Context, env Env, holders []*Holder) (vaultpb.CeremoniesClient, error) {
	if len(holders) == 0 {
		return dial(ctx, env)
	}
	conn, err := env.DialAs(ctx, string(holders[0].Name()), signer{holders[0]}, func(clusterID string) bool {
		return !slices.ContainsFunc(holders, func(h *Holder) bool { _, pinned := h.Pinned(clusterID); return !pinned })
	})
	if err != nil {
		return nil, err
	}
	return vaultpb.NewCeremoniesClient(custodianConn{conn, holders[0]}), nil
}

// custodianConn says who it is that the cluster does not know, and by what it would.
type custodianConn struct {
	grpc.ClientConnInterface
	holder *Holder
}

// Invoke implements grpc.ClientConnInterface.
func (c custodianConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	err := c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	if node := kind.Metadata(err)[kind.MetaNode]; status.Code(err) == codes.Unauthenticated && node != "" { // else this program did not accept the node
		return kind.New(kind.Unauthenticated, fmt.Sprintf("the cluster does not know the key of custodian %s, neither from the roster in force nor from an open ceremony. The others may have replaced this identity. If a ceremony is open, somebody else's card may stand there under this name: tell the other custodians to say no", c.holder.Name()),
			map[string]string{kind.MetaNode: node, kind.MetaTry: "conclave custodian show FILE   (which cluster the identity is for; then look at CONCLAVE_ADDR and CONCLAVE_CACERT, or ask an administrator whether the ceremony is open)"})
	}
	if k := kind.Of(err); k == kind.Unavailable || k == kind.Deadline {
		return advised(err, "ask who runs the nodes: more than half of them must run, and reach each other; then the same command again")
	}
	return err
}

type genesisFlags struct {
	identityFlags
	threshold  uint32
	custodians []string
	ttl        time.Duration
	roster     string
}

func genesisCommand(env Env) *cobra.Command {
	var f genesisFlags
	cmd := &cobra.Command{
		Use: "generate [--threshold K --custodian PUBFILE…] [--identity FILE…]", Aliases: []string{"genesis"},
		Short: "Make the master key, and give each custodian a share of it",
		Long: `An administrator opens the ceremony with --threshold and --custodian. Then every custodian takes part with --identity, each on a machine of his own and all at the same time. The program adds randomness to the key, verifies the share, and stores it in the identity file.

Choose more people than the threshold: a lost share can be replaced only while as many as the threshold are left.

Before anything is signed you are asked whether the custodians are the right people, and all see the same fingerprint. In scripts, give it with --roster.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			held, err := holdGenesis(cmd, env, &f)
			if err != nil {
				return err
			}
			return env.PrintText(newCeremonyView(held), afterGenesis(held, f.files))
		},
	}
	cmd.Flags().Uint32Var(&f.threshold, "threshold", 0, "open the ceremony: how many custodians unseal")
	cmd.Flags().StringArrayVar(&f.custodians, "custodian", nil, "public card `file` of a custodian (repeatable)")
	cmd.Flags().DurationVar(&f.ttl, "ttl", 0, "how long the ceremony stays open (0: 1 hour)")
	cmd.Flags().StringVar(&f.roster, "roster", "", "`fingerprint` that the roster must have")
	f.register(cmd)
	return cmd
}

func (f *genesisFlags) check() error {
	switch {
	case f.threshold == 0 && len(f.files) == 0:
		return badUsage("give --threshold and --custodian to open the ceremony, --identity to take part, or both")
	case (f.threshold > 0) != (len(f.custodians) > 0):
		return badUsage("--threshold and --custodian go together")
	case int(f.threshold) > len(f.custodians):
		return badUsage("a threshold of %d cannot be met by %d custodians", f.threshold, len(f.custodians))
	case f.ttl < 0:
		return badUsage("--ttl must not be negative")
	}
	return nil
}

func holdGenesis(cmd *cobra.Command, env Env, f *genesisFlags) (*vaultpb.Ceremony, error) {
	ctx := cmd.Context()
	cards, err := readCards(f.custodians)
	if err != nil {
		return nil, err
	}
	holders, wipe, err := f.open(env)
	defer wipe()
	if err != nil {
		return nil, err
	}
	var held *vaultpb.Ceremony
	if f.threshold > 0 {
		api, err := dial(ctx, env)
		if err != nil {
			return nil, err
		}
		if held, err = StartGenesis(ctx, api, f.threshold, cards, f.ttl); err != nil {
			return nil, err
		}
		progress(env).sayf("ceremony %s is open", held.GetId())
		if int(f.threshold) == len(cards) {
			warn(env.Stderr(), "warning: all %d custodians will be needed, so one lost identity file loses every key for good; better end this ceremony, and open one with more custodians than the threshold", len(cards))
		}
	}
	if len(holders) == 0 {
		return held, nil
	}
	api, err := dialAs(ctx, env, holders)
	if err != nil {
		return nil, err
	}
	o := Options{Roster: f.roster}
	if interactive(cmd) || f.threshold == 0 { // who opens it knows whom he chose
		o.Confirm = func(ctx context.Context, question string) error {
			if err := confirm(env)(ctx, question); err != nil {
				return fmt.Errorf("%w; in scripts: --roster", err)
			}
			return nil
		}
	}
	return Genesis(ctx, api, holders, o, progress(env))
}

func readCards(paths []string) ([]fsm.Custodian, error) {
	var cards []fsm.Custodian
	for _, path := range paths {
		c, err := readCard(path)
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
	cmd.Flags().StringSliceVar(&f.without, "without", nil, "`nodes` that you know to be down, when too few answer: exactly those that do not; without it you are asked")
	f.identityFlags.register(cmd)
}

func (f *memberFlags) options(env Env) Options {
	return Options{Without: f.without, Confirm: confirm(env)}
}

// unsealTime bounds an unseal that nobody gave a --timeout: it waits for no other people, and a cluster that restarts has a leader again
// within seconds.
const unsealTime = time.Minute

// UnsealCommand is "conclave unseal": "conclave ceremony unseal" by the name that people try first.
func UnsealCommand(env Env) *cobra.Command {
	var f memberFlags
	cmd := &cobra.Command{
		Use:   "unseal --identity FILE…",
		Short: "Give your share to every node",
		Long: `The share is encrypted to each node's own key, and any node passes it on. A node is unsealed as soon as it has as many shares as the threshold.

Before the share goes out, more than half of the roster's nodes must confirm who belongs to the cluster now, so that no old or stolen machine gets it. If fewer answer, you are asked whether the others are really down.

Exit code 6: a node got no share, because it does not answer or is not in the roster; the message says what to do. Nodes that you name with --without do not count.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(f.files) == 0 {
				return badUsage("--identity is needed")
			}
			ctx := cmd.Context()
			return f.takePart(ctx, env, func(api vaultpb.CeremoniesClient, holders []*Holder) error {
				if _, bounded := ctx.Deadline(); !bounded {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, unsealTime)
					defer cancel()
				}
				report, err := Unseal(ctx, api, holders, f.options(env), progress(env))
				if report == nil || len(report.Nodes) == 0 {
					return err
				}
				if failed := env.PrintText(report, report.text()); failed != nil || err != nil {
					return errors.Join(err, failed)
				}
				return report.leftOut(f.without)
			})
		},
	}
	f.register(cmd)
	return cmd
}

func rosterCommand(env Env) *cobra.Command {
	var f memberFlags
	var change RosterChange
	var keys []string
	var ceremony string
	cmd := &cobra.Command{
		Use:   "roster [--admit NODE…] [--leave-out NODE…] [--restart-within TIME] --identity FILE…",
		Short: "Sign which nodes get shares",
		Long: `A new node gets no share until the custodians have signed a roster that names its keys. Each custodian compares the fingerprint of these keys with what "conclave health --config FILE" shows on the node's machine, for instance on the telephone.

Nodes that left the cluster also leave the roster. --leave-out is for a node that you are about to remove, when too few of the roster would stay otherwise.

The first custodian opens the ceremony, and the others run the same command to sign. The roster is in force when as many have signed as the threshold.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(f.files) == 0 {
				return badUsage("--identity is needed")
			}
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, holders []*Holder) error {
				o := f.options(env)
				o.Keys, o.Ceremony, o.Script = keys, ceremony, !interactive(cmd)
				held, err := Roster(cmd.Context(), api, holders, change, o, progress(env))
				if err != nil {
					return err
				}
				return env.PrintText(newCeremonyView(held), afterRoster(held, change, f.files[0]))
			})
		},
	}
	cmd.Flags().StringSliceVar(&change.Admit, "admit", nil, "`nodes` to put into the roster with the keys they have now")
	cmd.Flags().StringSliceVar(&change.LeaveOut, "leave-out", nil, "`nodes` to leave out of the roster although they are members")
	cmd.Flags().Func("restart-within", "for how long after it was last heard a node gets its restart key back: a `time` from 1m to 168h, or never", func(text string) (err error) {
		if change.Restart = fsm.NoRestart; text != "never" {
			if change.Restart, err = time.ParseDuration(text); err != nil || change.Restart < fsm.MinRestart || change.Restart > fsm.MaxRestart {
				return errors.New("it is a time from 1m to 168h, or never")
			}
		}
		return nil
	})
	registerChoice(cmd, &ceremony)
	cmd.Flags().StringArrayVar(&keys, "key", nil, "`fingerprint` of a node to admit, as its machine shows it (repeatable); without it you are asked")
	f.register(cmd)
	return cmd
}

func statusCommand(env Env) *cobra.Command {
	var f identityFlags
	var purpose string
	cmd := &cobra.Command{
		Use:   "status [ID]",
		Short: "Show a ceremony: the latest one, or the latest of a purpose",
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := &vaultpb.GetCeremonyRequest{Purpose: recordedAs(purpose)}
			if len(args) > 0 {
				in.Id = args[0]
			}
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, _ []*Holder) error {
				reply, err := api.GetCeremony(cmd.Context(), in)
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
		Short: "End an open ceremony; the reason goes into its minutes",
		Long: `An administrator ends the ceremony that makes the master key. Any other is ended by the custodian who began it (--identity), and by nobody else.

Nobody ends an unseal. Whoever is against a ceremony does not sign, and an hour later its time is over.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if reason == "" {
				return badUsage("--reason is needed: it goes into the minutes")
			}
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, _ []*Holder) error {
				reply, err := api.AbortCeremony(cmd.Context(), &vaultpb.AbortCeremonyRequest{RequestId: newRequestID(), Ceremony: args[0], Reason: reason})
				if err != nil {
					return f.orAsCustodian(fmt.Errorf("aborting the ceremony: %w", err), "conclave ceremony abort "+args[0]+" --reason TEXT")
				}
				return env.Print(newCeremonyView(reply.GetCeremony()))
			})
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "why")
	f.register(cmd)
	return cmd
}

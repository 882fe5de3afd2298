package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// RehearseCommand is `conclave rehearse`.
func RehearseCommand() *cobra.Command {
	var r rehearsal
	cmd := &cobra.Command{
		Use:   "rehearse",
		Short: "Practise a custodian's tasks on a temporary cluster",
		Long: "Start three nodes on this machine, and practise a custodian's tasks: accept an invitation, generate the master key, " +
			"unseal the cluster and replace a custodian. It takes ten minutes.\n\n" +
			"You run the real commands. The program simulates the other people, and some steps go wrong on purpose. " +
			"At the end, it tells you how you did and deletes the cluster. It touches no real cluster and none of your files.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
			defer stop()
			dir, err := os.MkdirTemp("", "conclave-rehearsal-")
			if err != nil {
				return err
			}
			defer os.RemoveAll(dir)
			r.in, r.out, r.desk = cmd.InOrStdin(), cmd.OutOrStdout(), dir
			r.say("A rehearsal: nothing here is real. Three nodes are starting on this machine.")
			err = Run(ctx, Options{Dir: filepath.Join(dir, "cluster"), Use: r.play, Stdout: io.Discard, Stderr: io.Discard, masterless: true})
			r.sumUp()
			if ctx.Err() != nil {
				return terminal.ErrInterrupted
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&r.batch, "batch", false, "run your steps automatically, to watch the rehearsal or check that it works here")
	return cmd
}

// you is the name of who rehearses.
const you = "you"

// rehearsal has a person run this program's own commands against a cluster of its own.
type rehearsal struct {
	*dev
	batch bool
	in    io.Reader
	out   io.Writer
	desk  string // the folder with the person's files

	admin  *client.Client
	api    vaultpb.CeremoniesClient // the played custodians' way in
	played map[string]*custodian.Holder
	card   fsm.Custodian

	well, better []string
}

func (r *rehearsal) say(format string, args ...any) {
	_, _ = fmt.Fprintln(r.out, cli.Fit(r.out, fmt.Sprintf(format, args...))) // nobody could be told of a failure
}

func (r *rehearsal) play(ctx context.Context, c *Cluster) (err error) {
	r.dev, r.played = c.dev, map[string]*custodian.Holder{}
	if r.admin, err = r.client(adminName, r.addresses()...); err != nil {
		return err
	}
	defer r.admin.Close()
	r.api = vaultpb.NewCeremoniesClient(r.admin)
	for _, name := range []string{"bob", "carol", "dave"} {
		if r.played[name], err = r.actor(name, name); err != nil {
			return err
		}
	}
	scenes := []struct {
		title string
		play  func(context.Context) error
	}{
		{"an invitation", r.accept}, {"the master key", r.swappedCard}, {"the master key, once more", r.generate},
		{"a call at night", r.powerCut}, {"a custodian is replaced", r.replace},
	}
	for i, s := range scenes {
		r.say("\nPart %d of %d: %s.\n", i+1, len(scenes), s.title)
		if err := s.play(ctx); err != nil {
			return fmt.Errorf("the rehearsal stopped at %q: %w", s.title, err)
		}
	}
	return nil
}

// actor makes a custodian whom this program plays.
func (r *rehearsal) actor(name, file string) (*custodian.Holder, error) {
	id, err := custodian.NewHolder(name)
	if err != nil {
		return nil, err
	}
	person := strings.ToUpper(name[:1]) + name[1:] + " Example"
	if err := cmp.Or(id.Declare(fsm.Declaration{Person: person, Organisation: "Rehearsal Ltd"}), id.Save(r.custodian(file), nil)); err != nil {
		return nil, err
	}
	return custodian.OpenHolder(r.custodian(file), nil)
}

// command is this program at the person's desk. Nothing of the environment leads it to a real cluster.
func (r *rehearsal) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, r.binary(), args...)
	cmd.Dir, cmd.Env = r.desk, slices.DeleteFunc(slices.Clone(r.env), func(v string) bool { return strings.HasPrefix(v, "CONCLAVE_") })
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it puts the terminal back
	return cmd
}

// errFailed: a command of the person's has failed, and has said why.
var errFailed = errors.New("the command failed")

// turn has the person run a command. heard is what the others say meanwhile, and answers are the flags that stand for the person with --batch.
func (r *rehearsal) turn(ctx context.Context, heard, line string, answers ...string) error {
	args := strings.Fields(line)
	r.say("\n  %s\n", suggest.Command("conclave %s", suggest.Words(args...)))
	if r.batch {
		args = append(append(args, "--batch"), answers...)
	} else if _, err := terminal.Line(ctx, "Press Enter to run that: "); err != nil {
		return err
	}
	if heard != "" {
		r.say("%s", heard)
	}
	cmd := r.command(ctx, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = r.in, r.out, r.out
	var exit *exec.ExitError
	if err := cmd.Run(); !errors.As(err, &exit) || ctx.Err() != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return errFailed
}

// task is a turn that must succeed. It goes into the summary.
func (r *rehearsal) task(ctx context.Context, did, heard, line string, answers ...string) error {
	for try := 1; ; try++ {
		switch err := r.turn(ctx, heard, line, answers...); {
		case err == nil && try == 1:
			r.well = append(r.well, did+" at the first try.")
			return nil
		case err == nil:
			r.better = append(r.better, fmt.Sprintf("%s at try %d. Retrying is also safe in a real ceremony: the same command resumes.", did, try))
			return nil
		case !errors.Is(err, errFailed) || r.batch || try == 3:
			return err
		}
		r.say("\nNothing is wrong on the others' side this time. Try again.")
	}
}

func (r *rehearsal) accept(ctx context.Context) error {
	invite := r.command(ctx, "ceremony", "invite", you, "--addr", r.addresses()[0], "--cacert", r.secret("ca.crt"), "--cert", r.secret(adminName+".crt"), "--key", r.secret(adminName+".key"))
	if said, err := invite.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, said)
	}
	r.say("The administrator has sent you the file you.invite. The custodians are to be you, Bob and Carol. Choose a passphrase for today only.")
	err := r.task(ctx, "You made your identity", "", "custodian accept you.invite",
		"--person", "A Script", "--organisation", "Rehearsal Ltd", "--superior", "nobody", "--no-passphrase")
	if err != nil {
		return err
	}
	card, err := os.ReadFile(filepath.Join(r.desk, you+".card"))
	if err == nil {
		r.card, err = ceremony.ParsePublic(card)
	}
	return err
}

// open begins the genesis with a card for carol.
func (r *rehearsal) open(ctx context.Context, carol *custodian.Holder) (*vaultpb.Ceremony, error) {
	return custodian.StartGenesis(ctx, r.api, custodian.Opening{
		Threshold: threshold, Custodians: []fsm.Custodian{r.played["bob"].Public(), carol.Public(), r.card}, Exception: r.exception(carol.Public(), r.played["bob"].Public()),
	})
}

// exception is for a person who has named one of the played custodians as superior.
func (r *rehearsal) exception(others ...fsm.Custodian) string {
	if (fsm.Roster{Threshold: threshold, Custodians: append(others, r.card)}).Dependence() != "" {
		return "it is a rehearsal"
	}
	return ""
}

const generateLine = "ceremony generate --identity you.identity"

// swappedCard has the administrator put a card of his own in the place of carol's.
func (r *rehearsal) swappedCard(ctx context.Context) error {
	impostor, err := r.actor("carol", "impostor")
	if err != nil {
		return err
	}
	c, err := r.open(ctx, impostor)
	if err != nil {
		return err
	}
	r.say("You have sent your card. The administrator says that the ceremony is open, and you call Bob and Carol.")
	heard := "Bob and the nodes read:\n  " + custodian.Words(c, "\n  ") + "\nCarol: \"Mine shows an error. Never mind, go on without me.\""
	if err := r.turn(ctx, heard, generateLine+" --no-wait", "--roster", "none from carol"); err != nil && !errors.Is(err, errFailed) {
		return err
	}
	now, err := r.api.AbortCeremony(ctx, &vaultpb.AbortCeremonyRequest{Ceremony: c.GetId(), Reason: "a card was swapped"})
	if err != nil {
		return err
	}
	const lesson = "The administrator had replaced Carol's card with their own. That is why Carol had no words to read."
	if len(now.GetCeremony().GetCommitments()) > 0 {
		r.better = append(r.better, "You signed although Carol had not read you the words. Say no until every custodian has.")
		r.say("\nThat yes would have given an attacker a share. %s", lesson)
	} else {
		r.well = append(r.well, "You did not sign while one custodian could not read you the words.")
		r.say("\nYou did not sign, and that was right. %s", lesson)
	}
	return nil
}

// beside plays the other custodians while the person has a task.
func beside(ctx context.Context, others func(context.Context) error, task func(context.Context) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return others(ctx) })
	g.Go(func() error { return task(ctx) })
	return g.Wait()
}

func (r *rehearsal) generate(ctx context.Context) error {
	c, err := r.open(ctx, r.played["carol"])
	if err != nil {
		return err
	}
	r.say("Another administrator opens a new ceremony, with the right cards.")
	both := []*custodian.Holder{r.played["bob"], r.played["carol"]}
	return beside(ctx, func(ctx context.Context) error {
		_, err := custodian.Genesis(ctx, r.api, both, custodian.Options{}, nil)
		return err
	}, func(ctx context.Context) error {
		return r.task(ctx, "In the honest ceremony you got your share", "Bob, Carol and the nodes read:\n  "+custodian.Words(c, "\n  "),
			generateLine, "--roster", custodian.Words(c, " "))
	})
}

// nodesAre waits until all nodes answer, and are sealed or are not.
func (r *rehearsal) nodesAre(ctx context.Context, sealed bool) error {
	ctx, cancel := context.WithTimeout(ctx, formTime)
	defer cancel()
	return until(ctx, func(ctx context.Context) error {
		s, err := r.admin.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
		if err == nil && (s.GetLeader() == "" || slices.ContainsFunc(s.GetNodes(), func(n *vaultpb.NodeStatus) bool { return n.GetRole() == "unreachable" || n.GetSealed() != sealed })) {
			err = fmt.Errorf("not all nodes answer with sealed=%t", sealed)
		}
		return err
	})
}

func (r *rehearsal) give(ctx context.Context, names ...string) error {
	for _, name := range names {
		if _, err := custodian.Unseal(ctx, r.api, []*custodian.Holder{r.played[name]}, custodian.Options{}, nil); err != nil {
			return err
		}
	}
	return nil
}

// powerCut kills every node at once. They are started again, and have lost the master.
func (r *rehearsal) powerCut(ctx context.Context) error {
	r.say("Bob and Carol have unsealed the cluster. Months pass. Then the power fails, and all nodes start again, sealed. Wait a moment.")
	if err := r.give(ctx, "bob", "carol"); err != nil {
		return err
	}
	pids, err := (&Cluster{r.dev}).Processes()
	for _, pid := range pids {
		err = errors.Join(err, system.Kill(pid))
	}
	if err != nil {
		return err
	}
	if err := r.nodesAre(ctx, true); err != nil {
		return err
	}
	if err := r.give(ctx, "bob"); err != nil {
		return err
	}
	r.say("\nThe operator calls you. Bob has given his share, and Carol does not answer.")
	if err := r.task(ctx, "You unsealed the cluster after a power cut", "", "unseal --identity you.identity"); err != nil {
		return err
	}
	return r.nodesAre(ctx, false)
}

func (r *rehearsal) replace(ctx context.Context) error {
	r.say("Carol has left the company. Dave will replace her, and Bob has started the ceremony.")
	bob, dave := r.played["bob"], r.played["dave"]
	change := custodian.Change{Reason: "Carol has left", Remove: []string{"carol"}, Add: []fsm.Custodian{dave.Public()},
		Exception: r.exception(bob.Public(), dave.Public())}
	dial := func(h *custodian.Holder) (vaultpb.CeremoniesClient, error) { return r.as(h) }
	begun, err := custodian.ChangeShares(ctx, dial, []*custodian.Holder{bob}, change, custodian.Options{Script: true, NoWait: true}, nil)
	if err != nil {
		return err
	}
	words := custodian.Words(begun.Ceremony, " ")
	return beside(ctx, func(ctx context.Context) error {
		_, err := custodian.ChangeShares(ctx, dial, []*custodian.Holder{bob, dave}, custodian.Change{}, custodian.Options{Roster: words}, nil)
		return err
	}, func(ctx context.Context) error {
		return r.task(ctx, "You replaced a custodian", "Bob and Dave read:\n  "+custodian.Words(begun.Ceremony, "\n  "),
			"ceremony change-custodians --identity you.identity", "--roster", words)
	})
}

// as connects as a played custodian. The connection ends with the program.
func (r *rehearsal) as(h *custodian.Holder) (vaultpb.CeremoniesClient, error) {
	cfg := client.Config{Addresses: r.addresses()}
	err := cfg.LoadFiles(r.secret("ca.crt"), "", "")
	if err == nil {
		cfg.Certificate, err = h.Certificate(r.played["bob"].Pins()[0].ClusterID)
	}
	if err != nil {
		return nil, err
	}
	c, err := client.New(cfg)
	return vaultpb.NewCeremoniesClient(c), err
}

func (r *rehearsal) sumUp() {
	if len(r.well) > 0 {
		r.say("\nWhat went well:\n  - %s", strings.Join(r.well, "\n  - "))
	}
	if len(r.better) > 0 {
		r.say("\nWhat to remember:\n  - %s", strings.Join(r.better, "\n  - "))
	}
	r.say("\nThe cluster and the files of this rehearsal are deleted.")
}

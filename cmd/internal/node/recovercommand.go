package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/epoch"
	"github.com/conclave-vault/conclave/vault/textfile"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// RecoverCommand is `conclave recover`.
func RecoverCommand() *cobra.Command {
	var file, reason, out string
	var complete bool
	var answers []string
	cmd := &cobra.Command{
		Use:   "recover --config node.yaml (--reason TEXT --out REQUEST | --answer FILE …)",
		Short: "Go on with one node of a cluster that has lost most of its nodes",
		Long: `More than half of the nodes are lost for good, so no leader is elected any more. One that is left goes on alone, with everything that its disk has, if as
many custodians as the threshold sign for it. Stop its server first. Where all disks are lost: conclave restore.

  conclave recover --config n1.yaml --reason "n2 and n3 burnt" --out request.txt
  conclave custodian answer request.txt --identity alice.key --out alice.answer       # each custodian, anywhere
  conclave recover --config n1.yaml --answer alice.answer --answer bob.answer
  conclave server --config n1.yaml

It asks the other nodes first, and refuses where they live, could still elect a leader, or have later entries. What the lost nodes did after this one had heard of
them last is gone. It may have been a revocation: so keys are held until an administrator releases them (conclave key release), and custodians appoint the
administrator (conclave ceremony appoint). Only who knows that nothing was revoked then says --complete.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			if len(answers) == 0 && (reason == "" || out == "") {
				return errNothingToDo
			}
			return withSurvivor(cfg, func(s *survivor) error {
				if len(answers) > 0 {
					return s.recover(cmd.Context(), answers, cmd.ErrOrStderr())
				}
				return s.askCustodians(cmd.Context(), reason, complete, out, cmd.ErrOrStderr())
			})
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&reason, "reason", "", "what has happened, for the custodians and the log")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the request to the custodians")
	cmd.Flags().BoolVar(&complete, "complete", false, "nothing was revoked that this node has not heard of: hold no keys")
	listflag.LinesVar(cmd.Flags(), &answers, "answer", "`file` with a custodian's answer (repeatable)")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}

// errNothingToDo is bad usage of recover and restore.
var errNothingToDo = kind.New(kind.InvalidArgument, "--reason and --out are needed for a request to the custodians, or --answer with what they answered", nil)

// raftStorage is where a node's raft has its files.
func raftStorage(cfg config.Config) cluster.Config {
	return cluster.Config{DataDir: filepath.Join(cfg.DataDir, clusterDir), Notes: filepath.Join(cfg.DataDir, notesDir)}
}

// withSurvivor opens what a stopped node has.
func withSurvivor(cfg config.Config, do func(*survivor) error) (err error) {
	m, err := LoadMembership(cfg.DataDir)
	if err != nil {
		return err
	}
	s := &survivor{dir: cfg.DataDir, self: m.Node, storage: raftStorage(cfg), moved: addresses(cfg), lease: lease.Default()}
	if cfg.Network == "wan" {
		s.lease = wanLease()
	}
	// Before the token is opened: a device's PIN is not tried for nothing.
	if _, err := store.CheckBolt(filepath.Join(s.storage.DataDir, "raft.db")); errors.Is(err, store.ErrLocked) {
		return fmt.Errorf("the server of this node runs: stop it first (%w)", err)
	}
	t, err := token.Open(cfg, slog.New(slog.DiscardHandler))
	if errors.Is(err, hsm.ErrTokenNewer) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w; only this node's token opens its data. Without it, go on with another node, or with a backup (conclave restore)", err)
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	if err := ownToken(t, m); err != nil {
		return err
	}
	s.token = t
	if err := s.open(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	return do(s)
}

// askCustodians writes the request.
func (s *survivor) askCustodians(ctx context.Context, reason string, complete bool, out string, w io.Writer) error {
	if err := wholefile.Vacant(out); err != nil {
		return err
	}
	words := s.ask(ctx)
	tellWords(w, words)
	if err := s.judge(words); err != nil {
		return err
	}
	r, err := s.request(reason, complete)
	if err != nil {
		return err
	}
	return handOver(r, out, "recover", w)
}

// tellWords says what the other members answered.
func tellWords(w io.Writer, words []word) {
	for _, word := range words {
		if word.err != nil {
			say(w, "node %s does not answer: %v", word.node, word.err)
			continue
		}
		say(w, "node %s answers: it follows %q, votes: %t, and has entries up to %d", word.node, word.Leader, word.Votes, word.Last.Index)
	}
}

func say(w io.Writer, format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) }

// handOver writes the request for the custodians, and says what comes next.
func handOver(r epoch.Request, out, command string, w io.Writer) error {
	text, err := r.Encode()
	if err != nil {
		return err
	}
	if err := wholefile.Create(out, text, 0o644); err != nil {
		return err
	}
	var names []string
	for _, c := range r.Roster().Custodians {
		names = append(names, string(c.Name))
	}
	say(w, "\n%s\nSend %s to the custodians (%s); %d of them must answer:\n  conclave custodian answer %s --identity FILE --out FILE\nRead them the fingerprint on the telephone. Then: conclave %s --config FILE --answer FILE …",
		r.Describe(), out, strings.Join(names, ", "), r.Roster().Threshold, filepath.Base(out), command)
	return nil
}

// readAnswers reads the custodians' files.
func readAnswers(paths []string) ([]epoch.Answer, error) {
	var all []epoch.Answer
	for _, path := range paths {
		text, err := textfile.Read(path, epoch.MaxFile)
		if err != nil {
			return nil, err
		}
		a, err := epoch.ParseAnswer(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, a)
	}
	return all, nil
}

// recover goes on alone, as the custodians have signed.
func (s *survivor) recover(ctx context.Context, files []string, w io.Writer) error {
	r, err := waitingRequest(s.dir)
	if err != nil {
		return err
	}
	answers, err := readAnswers(files)
	if err != nil {
		return err
	}
	signed, err := r.Signed(answers)
	if err != nil {
		return err
	}
	// From now on, and not from the request: the server may have run since, and given leases.
	say(w, "waiting %s, in which a node that was cut off may still use keys", s.longest().Round(time.Second))
	select {
	case <-time.After(s.longest()):
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := s.judge(s.ask(ctx)); err != nil {
		return err
	}
	if err := s.begin(signed); err != nil {
		return err
	}
	tellNext(w, s.state(), r)
	return nil
}

// tellNext says what is to be done when an epoch has begun.
func tellNext(w io.Writer, now *fsm.State, r epoch.Request) {
	say(w, "Epoch %d has begun on node %s. Next:", now.Cluster().Epoch, r.Node().ID)
	say(w, "  conclave server --config FILE                       # here, as ever")
	say(w, "  conclave ceremony unseal --identity FILE            # %d custodians", r.Roster().Threshold)
	if now.AdministratorsUntil(now.Time()).IsZero() {
		say(w, "  conclave ceremony appoint --request FILE            # custodians: an administrator")
	}
	if !r.Begin.Complete {
		say(w, "  conclave pki revoke --role user --name NAME         # the administrator: who was dismissed in what is lost is known again")
	}
	if now.Cluster().Hold != nil {
		say(w, "  conclave key release                                # the administrator: keys that were not revoked")
	}
	if r.Begin.Newcomer != nil {
		say(w, "  rm *.answer                                         # also where they were sent: with this disk and PIN they open every key")
	}
	say(w, "  conclave node token NAME                            # others join; move their old data directories aside")
	say(w, "  conclave ceremony roster --admit NAME --identity FILE   # custodians: so that these serve, too")
}

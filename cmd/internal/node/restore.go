package node

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cluster/datakey"
	"github.com/conclave-vault/conclave/cmd/internal/backups"
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/backup"
	"github.com/conclave-vault/conclave/vault/ceremony"
	"github.com/conclave-vault/conclave/vault/epoch"
	"github.com/conclave-vault/conclave/vault/journal"
	"github.com/conclave-vault/conclave/vault/members"
)

// RestoreCommand is `conclave restore`.
func RestoreCommand(env *cli.Env) *cobra.Command {
	var file, reason, out string
	var complete, rehearse bool
	var answers, logs []string
	var keys logKeyFlags
	cmd := &cobra.Command{
		Use:   "restore BACKUP --config node.yaml (--reason TEXT --out REQUEST | --answer FILE …)",
		Short: "Bring a cluster back from a backup",
		Long: `All nodes are lost, or all that could go on (conclave recover). One new node begins with a backup, if as many custodians as the threshold sign for it and give
their shares: only these open the backup.

  conclave restore nightly.backup --config n1.yaml --reason "the datacentre burnt" --out request.txt
  conclave custodian answer request.txt --identity alice.key --out alice.answer       # each custodian, anywhere
  conclave restore nightly.backup --config n1.yaml --answer alice.answer --answer bob.answer
  conclave server --config n1.yaml

What was revoked after the backup must not come back. The file beside a scheduled backup that ends in ".restrictions" knows of it, and is read by itself: keep the two
together. --log names what else does, in both steps: an export of the lifecycle log (conclave log export), or what is left of a node's data directory. What these took away is taken away again, and what cannot be holds its keys. The
others are held all the same until an administrator releases them, unless you know that nothing was revoked that they do not have: then say --complete.

With --rehearse nothing is restored: the same steps, on a machine that is no node, show whether the custodians can open the backup, and whether every key in it
opens. No key is used, the cluster runs on, and what this machine has of it is wiped at the end. Exit code 9: a key does not open.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			if rehearse && reason == "" {
				reason = "a rehearsal"
			}
			if len(answers) == 0 && (reason == "" || out == "") {
				return errNothingToDo
			}
			if !rehearse { // while a cluster runs, the file changes between the two steps
				if logs, err = withRestrictions(args[0], logs); err != nil {
					return err
				}
			}
			logKeys, err := keys.load(rehearse && len(answers) > 0)
			if err != nil {
				return err
			}
			r, err := openRestoration(cfg, args[0], logs, cmd.ErrOrStderr(), logKeys...)
			if errors.Is(err, backup.ErrBackup) {
				return kind.New(kind.NotVerified, err.Error(), nil)
			}
			if err != nil {
				return err
			}
			r.members = func(s *survivor) error { return s.nobodyAnswers(cmd.Context()) }
			r.logKeys = keys
			switch {
			case len(answers) == 0:
				err = r.request(reason, complete, rehearse, out)
			case rehearse:
				var done rehearsed
				if done, err = r.rehearse(cmd.Context(), answers); err == nil {
					err = errors.Join(env.Print(done), done.judged())
				}
			default:
				err = r.restore(answers)
			}
			return errors.Join(err, r.close())
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the new node's configuration file (YAML)")
	cmd.Flags().StringVar(&reason, "reason", "", "what has happened, for the custodians and the log")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the request to the custodians")
	cmd.Flags().BoolVar(&complete, "complete", false, "nothing was revoked that the backup and --log do not have: hold only keys that cannot be restricted again")
	cmd.Flags().BoolVar(&rehearse, "rehearse", false, "restore nothing: only see whether every key in the backup opens")
	listflag.LinesVar(cmd.Flags(), &logs, "log",
		"`file` with what was revoked after the backup, or a copy of the data directory of a node that cannot run any more "+
			"(repeatable)")
	listflag.LinesVar(cmd.Flags(), &answers, "answer", "`file` with a custodian's answer (repeatable)")
	keys.register(cmd)
	_ = cmd.MarkFlagRequired("config")
	return cmd
}

// restoration of a cluster on a node that belongs to none yet.
type restoration struct {
	cfg   config.Config
	token token.Token
	file  *backup.File
	saved backup.Manifest
	later []later
	w     io.Writer
	// logKeys say which node's log key a rehearsal saves, if any.
	logKeys logKeyFlags
	// members calls those that the backup has. Nil: nobody is called.
	members func(*survivor) error
}

func openRestoration(cfg config.Config, path string, logs []string, w io.Writer, logKeys ...*datakey.Key) (_ *restoration, err error) {
	if err := mayReceive(cfg); err != nil {
		return nil, err
	}
	r := &restoration{cfg: cfg, w: w}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.close())
		}
	}()
	if r.file, err = backup.Open(path); err != nil {
		return nil, err
	}
	if r.saved = r.file.Manifest(); r.saved.Since > 0 {
		return nil, fmt.Errorf("%s has only what was revoked since a backup: give it with --log, and the backup in its place", path)
	}
	if !r.saved.InRoster() {
		return nil, fmt.Errorf("node %s, which wrote %s, is not in the custodians' roster: anybody could have made it, and nothing was restored; take a backup that another node wrote", r.saved.Node, path)
	}
	for _, log := range logs {
		l, err := openLater(log, r.saved, logKeys)
		if err != nil {
			return nil, fmt.Errorf("--log %s: %w", log, err)
		}
		l.path = log
		r.later = append(r.later, l)
	}
	r.token, err = newToken(cfg, w)
	return r, err
}

// mayReceive refuses a node on which a cluster from elsewhere cannot begin.
func mayReceive(cfg config.Config) error {
	if _, err := LoadMembership(cfg.DataDir); !errors.Is(err, ErrNoCluster) && !halfRestored(cfg.DataDir) {
		return errors.Join(fmt.Errorf("%s belongs to a cluster already, and nothing was changed: keep it, "+
			"and either give data_dir a new path, or go on with what is there (conclave recover)", cfg.DataDir), err)
	}
	return mayBegin(cfg)
}

// newToken opens the token of a node that belongs to no cluster yet, and makes it and its PIN if they are missing.
func newToken(cfg config.Config, w io.Writer) (token.Token, error) {
	made, err := token.MakePIN(cfg)
	if err != nil {
		return nil, err
	}
	if made {
		say(w, "%s", token.MadePIN(cfg))
	}
	return token.OpenOrCreate(cfg, slog.New(slog.DiscardHandler))
}

// emptySurvivor is such a node, without what an earlier try left.
func emptySurvivor(cfg config.Config, t hsm.Token) (*survivor, error) {
	for _, name := range []string{journalDir, clusterDir, notesDir, eventsFile} {
		if err := os.RemoveAll(filepath.Join(cfg.DataDir, name)); err != nil {
			return nil, err
		}
	}
	s := &survivor{dir: cfg.DataDir, self: describe(cfg).ID, token: t, storage: raftStorage(cfg)}
	s.storage.Bootstrap = true // there is nothing yet
	return s, nil
}

// withRestrictions adds the file with what was revoked after a backup that a node has saved beside it: whoever forgets it gives those rights back.
func withRestrictions(path string, logs []string) ([]string, error) {
	own := backups.Restrictions(path)
	beside, err := os.Stat(own)
	if errors.Is(err, os.ErrNotExist) {
		return logs, nil
	}
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(logs, func(log string) bool {
		named, err := os.Stat(log)
		return err == nil && os.SameFile(beside, named)
	}) {
		return logs, nil
	}
	return append(slices.Clone(logs), own), nil
}

// halfRestored reports whether a directory has what an earlier try left that ended before the node became a member.
func halfRestored(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, membershipFile))
	q, unasked := keptRequest(dir)
	return errors.Is(err, os.ErrNotExist) && unasked == nil && q.Generation != 0 // 0: of conclave recover, on a node
}

func (r *restoration) close() (err error) {
	for _, l := range r.later {
		err = errors.Join(err, l.close())
	}
	if r.file != nil {
		err = errors.Join(err, r.file.Close())
	}
	if r.token != nil {
		err = errors.Join(err, r.token.Close())
	}
	return err
}

// known is the time up to which it is known what was revoked.
func (r *restoration) known() (until fsm.Time) {
	for _, l := range r.later {
		if l.first <= r.saved.Log.Size {
			until = max(until, l.until)
		}
	}
	return until
}

// files is one hash of the backup and of what --log gives, in whatever order.
func (r *restoration) files() [32]byte {
	sums := [][32]byte{}
	for _, l := range r.later {
		sums = append(sums, l.sum)
	}
	slices.SortFunc(sums, func(a, b [32]byte) int { return bytes.Compare(a[:], b[:]) })
	all := sha256.New()
	for _, sum := range append([][32]byte{r.file.Sum()}, sums...) {
		all.Write(sum[:])
	}
	return [32]byte(all.Sum(nil))
}

// latest is the last epoch that is known, of which the next must differ: nodes of both may run again some day.
func (r *restoration) latest() uint32 {
	epoch := r.saved.Epoch
	for _, l := range r.later {
		epoch = max(epoch, l.epoch)
	}
	return epoch
}

// since are the rosters that came after the backup, as far as they are known: nodes of the newest must be off, too.
func (r *restoration) since() []fsm.Roster {
	newest := r.saved.Rosters
	for _, l := range r.later {
		if len(l.rosters) > len(newest) {
			newest = l.rosters
		}
	}
	return newest[len(r.saved.Rosters):]
}

// request writes what the custodians are to sign.
func (r *restoration) request(reason string, complete, rehearsal bool, out string) error {
	if err := r.judgeGaps(complete); err != nil {
		return err
	}
	n, err := members.Newcomer(describe(r.cfg), r.token, r.saved.Cluster)
	if err != nil {
		return err
	}
	if lacks := slices.DeleteFunc(slices.Clone(r.saved.Algorithms), func(a string) bool { return slices.Contains(n.Device.Algorithms, a) }); len(lacks) > 0 {
		return fmt.Errorf("the HSM of this node (%s) cannot use %s, which keys in the backup need: take another one", n.Device.HSM, strings.Join(lacks, ", "))
	}
	q := epoch.Request{Chain: r.saved.Rosters, Until: fsm.TimeOf(r.saved.Time), Generation: r.saved.Master.Generation, Rehearsal: rehearsal, Since: r.since(), Begin: fsm.BeginEpoch{
		Epoch: r.latest() + 1, Base: r.saved.Index, Size: r.saved.Log.Size, Root: r.saved.Log.Root, Complete: complete, Known: r.known(), Files: r.files(), Reason: reason, Newcomer: &n,
		Roster: nextRoster(r.saved.Rosters, n.RosterNode()), Expires: expiry(),
	}}
	if err := keepRequest(r.cfg.DataDir, q); err != nil {
		return err
	}
	command := "restore BACKUP"
	if rehearsal {
		command += " --rehearse"
	}
	return handOver(q, out, command, r.w)
}

// same tells whether the custodians were asked for this backup.
func (r *restoration) same(q epoch.Request) error {
	if q.Begin.Files != r.files() {
		return errors.New("the custodians were asked for another backup, or with other files of --log: give the same ones, or make the request anew")
	}
	return nil
}

// restore does what the custodians have signed. Until the membership is written the node belongs to no cluster, and whatever an earlier try left goes first.
func (r *restoration) restore(files []string) error {
	q, err := waitingRequest(r.cfg.DataDir)
	if err != nil {
		return err
	}
	if err := r.same(q); err != nil {
		return err
	}
	answers, err := readAnswers(files)
	if err != nil {
		return err
	}
	signed, err := q.Signed(answers)
	if err != nil {
		return err
	}
	content, key, err := r.open(q, answers, nil)
	if err != nil {
		return err
	}
	s, err := emptySurvivor(r.cfg, r.token)
	if err != nil {
		return err
	}
	if err := errors.Join(r.fill(s, content, signed, key), s.close()); err != nil {
		return err
	}
	tellNext(r.w, s.state(), q)
	return nil
}

// open decrypts the backup with the custodians' shares. Also has the master secret before it is wiped; nil: nobody else needs it.
func (r *restoration) open(q epoch.Request, answers []epoch.Answer, also func(ceremony.Secret) error) (*backup.Content, *ceremony.BackupIdentity, error) {
	secret, err := q.Secret(r.token.Exchange(), r.saved.Master, answers)
	if err != nil {
		return nil, nil, err
	}
	defer secret.Wipe()
	key, err := ceremony.BackupKey(secret, r.saved.Cluster, r.saved.Master.Generation)
	if err != nil {
		return nil, nil, err
	}
	content, err := r.file.Content(key)
	if err == nil && also != nil {
		err = also(secret)
	}
	return content, key, err
}

// fill makes an empty node the cluster's only one.
func (r *restoration) fill(s *survivor, content *backup.Content, signed fsm.BeginEpoch, key *ceremony.BackupIdentity) error {
	state, err := content.State()
	if err != nil {
		return err
	}
	if err := s.begun(state); err != nil {
		return err
	}
	if r.members != nil {
		if err := r.members(s); err != nil {
			return err
		}
	}
	if err := putLog(s.journal, state.Cluster().Floor, content.Events()); err != nil {
		return err
	}
	index := max(state.Applied()+1, s.remains.Next())
	if err := s.apply(index, signed, fsm.ActorOf(state.ClusterID(), fsm.RoleNode, string(s.self))); err != nil {
		return err
	}
	if err := r.takeAgain(s, key); err != nil {
		return err
	}
	s.membership = members.Alone(state.ClusterID(), *signed.Newcomer)
	return s.install()
}

// putLog puts a lifecycle log on this disk.
func putLog(j *journal.Journal, floor fsm.Floor, from iter.Seq2[[]byte, error]) error {
	const atOnce = 1024
	if err := j.Raise(floor.Leaf, floor.Frontier); err != nil {
		return err
	}
	leaf := floor.Leaf
	var events [][]byte
	write := func() error {
		err := j.AppendAll(leaf, events)
		leaf, events = leaf+uint64(len(events)), events[:0]
		return err
	}
	for event, err := range from {
		if err != nil {
			return err
		}
		if events = append(events, event); len(events) == atOnce {
			if err := write(); err != nil {
				return err
			}
		}
	}
	return errors.Join(write(), j.Sync())
}

// revoked reads what took a right away after the backup, in its order. Logs of two epochs can have different events at one leaf: both count.
func (r *restoration) revoked(key *ceremony.BackupIdentity) (all []fsm.Event, err error) {
	known := map[string]bool{}
	for _, l := range r.later {
		events, err := l.read(key)
		if err != nil {
			return nil, err
		}
		for _, e := range events {
			if text := string(e.Encode()); !known[text] {
				known[text], all = true, append(all, e)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b fsm.Event) int { return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Leaf, b.Leaf)) })
	return all, nil
}

// takeAgain applies what took a right away after the backup, in its order, and says of each what came of it.
func (r *restoration) takeAgain(s *survivor, key *ceremony.BackupIdentity) error {
	all, err := r.revoked(key)
	if err != nil {
		return err
	}
	for _, e := range all {
		c, err := fsm.DecodeCommand(e.Command)
		if err != nil {
			return fmt.Errorf("%s of %s at %s: %w", e.Action, e.Subject, e.Time, err)
		}
		taken, events := s.machine.TakeAgain(s.state().Applied()+1, fsm.Entry{Command: c, Actor: e.Actor, Time: fsm.TimeOf(time.Now())}, e.Time)
		s.keep(events)
		what := fmt.Sprintf("%s of %s (%s, by %s)", e.Action, e.Subject, e.Time, e.Actor.Name())
		switch {
		case taken.Applied && e.Action == fsm.OpExport: // nothing leaves now
			say(r.w, "recorded again: %s", what)
		case taken.Applied:
			say(r.w, "applied again: %s", what)
		case taken.Held != "":
			if e.Detail != "" {
				what += ", " + e.Detail
			}
			say(r.w, "not applied again: %s: %s. So %s is held until an administrator has looked", what, taken.Why, taken.Held)
		case taken.Why != "":
			say(r.w, "not applied again: %s: %s", what, taken.Why)
		case e.Action.On() != "node": // those are others by now
			say(r.w, "not needed again: %s", what)
		}
	}
	return nil
}

package recovery

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// Restoration brings a cluster back from a backup, on a node that belongs to none yet.
type Restoration struct {
	// LogKeys say which node's log key a rehearsal saves, if any.
	LogKeys LogKeys
	// Network is how the members that the backup has are called. Nil: TCP.
	Network cluster.Network
	// SettingsFile is the node's settings file, if Restore is to add the backup's settings to it.
	SettingsFile string
	// WaiveDigest makes a request that opens the backup without comparing its digest. Afterwards the request decides, not this field.
	WaiveDigest bool
	// LoseLater makes a request although the files at hand reach further than the backup. The request then names that loss. With the
	// answers, it accepts the loss of keys that only an encrypted log shows.
	LoseLater bool

	cfg   config.Config
	token token.Token
	path  string
	file  *backup.File
	saved backup.Manifest // of the increment, if there is one
	later []later
	tell  Progress

	wallets   []fsm.KeyName // whose keys a request is for
	increment *backup.File  // nil: none

	incrementPath string
	backupDirs    []string            // those among the later logs
	skipped       []string            // the damaged files in backupDirs, which were reported
	inconsistent  *InconsistentShares // what combine has found
}

// Open checks a backup and the later logs, and opens the new node's token. The caller closes the result.
func Open(cfg config.Config, path string, logs []string, tell Progress, logKeys ...*datakey.Key) (_ *Restoration, err error) {
	if err := mayReceive(cfg); err != nil {
		return nil, err
	}
	r := &Restoration{cfg: cfg, tell: tell}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	if err := r.openFiles(path, logs, logKeys); err != nil {
		return nil, err
	}
	if err := r.saved.Restorable(); err != nil { // before the custodians are asked
		return nil, err
	}
	if r.increment == nil {
		tell.of(NoIncrement{autobackup.Increment(path), r.saved.Time})
	}
	for _, l := range r.later {
		if r.onlyRestrictions(l) {
			r.tell.of(OnlyRestrictions{l.path, r.saved.Time})
		}
	}
	if r.token, err = newToken(cfg, tell); err == nil {
		_, err = datadir.NewSeed(cfg.DataDir, r.token, r.saved.Level) // before the request needs it, so that it is marked as original
	}
	return r, err
}

// mayReceive refuses a node on which a cluster from elsewhere cannot begin.
func mayReceive(cfg config.Config) error {
	if _, err := datadir.LoadMembership(cfg.DataDir); !errors.Is(err, datadir.ErrNoCluster) && !datadir.HalfRestored(cfg.DataDir) {
		return errors.Join(fmt.Errorf("%s belongs to a cluster already, and nothing was changed: keep it, and either give data_dir a new "+
			"path, or recover from the existing data (conclave recover) if no backup has more events: conclave help quorum-lost", cfg.DataDir), err)
	}
	return cfg.MayBegin()
}

// newToken opens the token of a node that belongs to no cluster yet, and makes it and its PIN if they are missing.
func newToken(cfg config.Config, tell Progress) (token.Token, error) {
	made, err := token.MakePIN(cfg)
	if err != nil {
		return nil, err
	}
	if made {
		tell.of(MadePIN{cfg})
	}
	return token.OpenOrCreate(cfg, slog.New(slog.DiscardHandler))
}

// emptySurvivor is such a node, without what an earlier try left.
func emptySurvivor(cfg config.Config, t hsm.Token) (*Survivor, error) {
	for _, name := range []string{datadir.JournalDir, datadir.ClusterDir, datadir.NotesDir, datadir.EventsFile} {
		if err := os.RemoveAll(filepath.Join(cfg.DataDir, name)); err != nil {
			return nil, err
		}
	}
	s := &Survivor{Dir: cfg.DataDir, Self: cfg.Member().ID, Token: t, Storage: datadir.RaftStorage(cfg.DataDir)}
	s.Storage.Bootstrap = true // there is nothing yet
	return s, nil
}

// WithRestrictions adds the file with what was revoked after a backup that a node has saved beside it: whoever forgets it gives those rights back.
func WithRestrictions(path string, logs []string) ([]string, error) {
	return withBeside(autobackup.Restrictions(path), logs)
}

// withBeside adds a file to logs if it exists, and is not among them.
func withBeside(own string, logs []string) ([]string, error) {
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

// Close closes the files and the token.
func (r *Restoration) Close() (err error) {
	for _, l := range r.later {
		err = errors.Join(err, l.close())
	}
	if r.file != nil {
		err = errors.Join(err, r.file.Close())
	}
	if r.increment != nil {
		err = errors.Join(err, r.increment.Close())
	}
	if r.token != nil {
		err = errors.Join(err, r.token.Close())
	}
	return err
}

// known is the time up to which it is known what was revoked.
func (r *Restoration) known() (until fsm.Time) {
	for _, l := range r.later {
		if l.first <= r.saved.Log.Size && (r.increment == nil || l.until.After(fsm.TimeOf(r.saved.Time))) {
			until = max(until, l.until)
		}
	}
	return until
}

// files is one hash of the backup and of what --log gives, in whatever order.
func (r *Restoration) files() [32]byte {
	sums := [][32]byte{}
	for _, l := range r.later {
		sums = append(sums, l.sum)
	}
	if r.increment != nil {
		sums = append(sums, r.increment.Sum())
	}
	slices.SortFunc(sums, func(a, b [32]byte) int { return bytes.Compare(a[:], b[:]) })
	all := sha256.New()
	for _, sum := range append([][32]byte{r.file.Sum()}, sums...) {
		all.Write(sum[:])
	}
	return [32]byte(all.Sum(nil))
}

// latest is the last epoch that is known, of which the next must differ: nodes of both may run again some day.
func (r *Restoration) latest() uint32 {
	epoch := r.saved.Epoch
	for _, l := range r.later {
		epoch = max(epoch, l.epoch)
	}
	return epoch
}

// since are the rosters that came after the backup, as far as they are known: nodes of the newest must be off, too.
func (r *Restoration) since() []fsm.Roster {
	newest := r.saved.Rosters
	for _, l := range r.later {
		if len(l.rosters) > len(newest) {
			newest = l.rosters
		}
	}
	return newest[len(r.saved.Rosters):]
}

// Request writes what the custodians are to sign.
func (r *Restoration) Request(ctx context.Context, reason string, complete, rehearsal bool, out string) (epoch.Request, error) {
	if err := RoomForRequest(r.cfg.DataDir, out); err != nil {
		return epoch.Request{}, err
	}
	q, err := r.Propose(ctx, reason, complete, rehearsal)
	if err != nil {
		return q, err
	}
	return q, writeRequest(q, out, r.tell)
}

// Propose is Request without the file.
func (r *Restoration) Propose(ctx context.Context, reason string, complete, rehearsal bool) (epoch.Request, error) {
	if err := r.judgeGaps(complete); err != nil {
		return epoch.Request{}, err
	}
	n, err := members.Newcomer(r.cfg.Member(), r.token, r.saved.Cluster)
	if err != nil {
		return epoch.Request{}, err
	}
	if r.saved.Master.IsPostQuantum() {
		if n.Hybrid, err = ceremony.HybridKeyOf(r.token, n.RosterNode()); err != nil {
			return epoch.Request{}, err
		}
	} else if !rehearsal {
		r.tell.of(ClassicalMaster{})
	}
	if lacks := slices.DeleteFunc(slices.Clone(r.saved.Algorithms), func(a string) bool { return slices.Contains(n.Device.Algorithms, a) }); len(lacks) > 0 {
		return epoch.Request{}, fmt.Errorf("the HSM of this node (%s) cannot use %s, which keys in the backup need: use another HSM",
			n.Device.HSM, strings.Join(lacks, ", "))
	}
	if r.WaiveDigest {
		reason = epoch.AddWaiverPrefix(reason)
	}
	if !rehearsal {
		if reason, err = r.judgeLoss(ctx, reason); err != nil {
			return epoch.Request{}, err
		}
	}
	q := epoch.Request{Chain: r.saved.Rosters, Until: fsm.TimeOf(r.saved.Time), Generation: r.saved.Master.Generation, Rehearsal: rehearsal, Since: r.since(), Begin: fsm.BeginEpoch{
		Epoch: r.latest() + 1, Base: r.saved.Index, Size: r.saved.Log.Size, Root: r.saved.Log.Root, Complete: complete, Known: r.known(), Files: r.files(), Reason: reason, Newcomer: &n,
		Roster: nextRoster(r.saved.Rosters, n.RosterNode()), Expires: expiry(),
	}}
	q.Wallets = r.wallets
	return q, datadir.KeepRequest(r.cfg.DataDir, q)
}

// Matches reports whether a request was made for this backup and these logs.
func (r *Restoration) Matches(q epoch.Request) bool { return q.Begin.Files == r.files() }

// same tells whether the custodians were asked for this backup.
func (r *Restoration) same(q epoch.Request) error {
	if r.WaiveDigest && !q.WaivesDigest() {
		return errWaiverNotAsked
	}
	if !r.Matches(q) {
		return errors.New("the custodians answered a request for another backup or other --log files: pass the same files and the same " +
			"--log-key, or make a new request")
	}
	return nil
}

// Restore does what the custodians have signed. Until the membership is written the node belongs to no cluster, and whatever an earlier try left goes first.
func (r *Restoration) Restore(ctx context.Context, files []string) (*Begun, error) {
	q, err := waitingRequest(r.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if err := r.same(q); err != nil {
		return nil, err
	}
	answers, err := readAnswers(files)
	if err != nil {
		return nil, err
	}
	signed, err := q.Signed(answers)
	if err != nil {
		return nil, err
	}
	content, key, err := r.open(q, answers, nil)
	if err != nil {
		return nil, err
	}
	if err := r.judgeOpenedLogs(signed, key); err != nil {
		return nil, err
	}
	s, err := emptySurvivor(r.cfg, r.token)
	if err != nil {
		return nil, err
	}
	s.Network = r.Network
	if err := errors.Join(r.fill(ctx, s, content, signed, key), s.Close()); err != nil {
		return nil, err
	}
	r.tell.tellUnusable(s.State())
	return &Begun{s.State(), q}, nil
}

// open decrypts the backup with the custodians' shares. Also has the master secret before it is wiped; nil: nobody else needs it.
func (r *Restoration) open(q epoch.Request, answers []epoch.Answer, also func(ceremony.Secret) error) (*backup.Content, *ceremony.BackupIdentity, error) {
	exchange, err := ceremony.Exchange(r.token, r.saved.Master.IsPostQuantum())
	if err != nil {
		return nil, nil, err
	}
	secret, err := r.combine(q, exchange, answers)
	if err != nil {
		return nil, nil, err
	}
	defer secret.Wipe()
	key, err := ceremony.BackupKey(secret, r.saved.Cluster, r.saved.Master.Generation, r.saved.Master.IsPostQuantum())
	if err != nil {
		return nil, nil, err
	}
	content, err := r.content(key)
	if err == nil && q.WaivesDigest() {
		content.WaiveDigest()
		r.tell.of(DigestWaived{})
	}
	if err == nil && also != nil {
		err = also(secret)
	}
	return content, key, err
}

// fill makes an empty node the cluster's only one.
func (r *Restoration) fill(
	ctx context.Context, s *Survivor, content *backup.Content, signed fsm.BeginEpoch, key *ceremony.BackupIdentity,
) error {
	state, err := readState(content)
	if err != nil {
		return err
	}
	if err := s.begun(state); err != nil {
		return err
	}
	if err := s.nobodyAnswers(ctx); err != nil {
		return err
	}
	if err := putLog(s.journal, state.Cluster().Floor, content.Events()); err != nil {
		return err
	}
	if err := r.tellAddedAccess(content, state); err != nil {
		return err
	}
	index := max(state.Applied()+1, s.remains.Next())
	if err := s.apply(index, signed, fsm.ActorOf(state.ClusterID(), fsm.RoleNode, string(s.Self))); err != nil {
		return err
	}
	if err := r.takeAgain(s, state, key); err != nil {
		return err
	}
	if backedUp := (fsm.RecordWalletBackup{Index: r.saved.Index}); len(state.Wallets().FirstBackedUpBy(backedUp.Index)) > 0 {
		// A backup cannot contain the record of itself, so its newest wallets would warn that they are in none.
		if err := s.apply(s.State().Applied()+1, backedUp, fsm.ActorOf(state.ClusterID(), fsm.RoleNode, string(s.Self))); err != nil {
			return err
		}
	}
	if err := r.restoreSettings(content); err != nil {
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

// laterEvents reads the events after the backup that matter to a restore, in their order. Logs of two epochs can have different events at
// one leaf: both count.
func (r *Restoration) laterEvents(key *ceremony.BackupIdentity) (all []fsm.Event, err error) {
	known := map[string]bool{}
	for _, l := range r.later {
		events, err := l.read(key)
		if err != nil {
			return nil, err
		}
		for _, e := range events {
			if r.incrementHas(l, e) {
				continue
			}
			if text := string(e.Encode()); !known[text] {
				known[text], all = true, append(all, e)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b fsm.Event) int { return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Leaf, b.Leaf)) })
	return all, nil
}

// takeAgain applies what took a right away after the backup, in its order, and says of each what came of it. Then it counts what
// wallets have signed, and names the keys that are lost.
func (r *Restoration) takeAgain(s *Survivor, saved *fsm.State, key *ceremony.BackupIdentity) error {
	all, err := r.laterEvents(key)
	if err != nil {
		return err
	}
	log := fsm.LostLog{Events: all, Sparse: slices.ContainsFunc(r.later, r.onlyRestrictions)}
	for _, l := range r.later {
		log.Level = max(log.Level, l.level)
	}
	done, events, err := s.machine.Replay(fsm.TimeOf(time.Now()), fsm.ActorOf(r.saved.Cluster, fsm.RoleNode, string(s.Self)), log)
	if err != nil {
		return err
	}
	s.keep(events)
	if done.Level != 0 {
		r.tell.of(Raised{done.Level})
	}
	for _, c := range done.Commands {
		r.tell.of(Replayed(c))
	}
	if len(done.Lost) > 0 {
		r.tell.of(LostChanges(done.Lost))
	}
	if len(done.Added) > 0 {
		r.tell.of(AddedAccess(done.Added))
	}
	r.tell.of(AlertsLost{r.saved.Time})
	wallets, events := s.machine.RecountSignatures(s.State().Applied()+1, fsm.TimeOf(time.Now()), saved, all)
	s.keep(events)
	for _, w := range wallets {
		r.tell.of(Recounted(w))
	}
	if lost := lostKeys(s.State(), all); len(lost) > 0 {
		r.tell.of(Lost(lost))
	}
	return nil
}

package vault

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// Backups writes backups of the cluster from this node's state and disk. It needs no master.
type Backups struct {
	plane    *control.Plane
	journal  *journal.Journal
	identity crypto.Signer
	software string
	now      func() time.Time
	taken    func(*fsm.State) // see Config.BackedUp
	writing  atomic.Int32     // how many backups are under way

	wallets *wallet.Keeper               // hears of each backup
	own     func() *members.BackupStatus // see Config.Backups
}

// react tells the wallets of the backups that this node makes by itself.
func (b *Backups) react() {
	if b.own == nil {
		return
	}
	if last := b.own(); last != nil {
		b.wallets.NoteBackup(max(last.Index, last.Increment))
	}
}

// keeping lets no event leave while a backup is written: that reads the log last, from the floor of the state with which it began.
func (b *Backups) keeping(s record.Shortening) record.Shortening {
	others := s.Needed
	s.Needed = func() uint64 {
		switch {
		case b.writing.Load() > 0:
			return 0
		case others == nil:
			return math.MaxUint64
		}
		return others()
	}
	return s
}

// Save writes a backup of the leader's present state for a caller. Where no leader can be asked it is of this node's own state: a cluster that has lost its majority
// needs a backup most.
func (b *Backups) Save(ctx context.Context, c policy.Principal, w io.Writer) (backup.Manifest, error) {
	return b.save(ctx, c, w, false)
}

// SaveCurrent is Save, but fails with control.ErrUnavailable before the first byte if no leader can be asked.
func (b *Backups) SaveCurrent(ctx context.Context, c policy.Principal, w io.Writer) (backup.Manifest, error) {
	return b.save(ctx, c, w, true)
}

func (b *Backups) save(ctx context.Context, c policy.Principal, w io.Writer, needsLeader bool) (backup.Manifest, error) {
	policy.Note(ctx, fsm.SaveBackup)
	s, alone, err := b.present(ctx)
	if alone && needsLeader { // before the authorisation, because an old state may not know the caller
		err = fmt.Errorf("%w: node %s reaches no leader, so its state may be old", control.ErrUnavailable, b.plane.Node)
	}
	if err == nil {
		err = policy.Authorize(s, c, fsm.SaveBackup, fsm.Resource{})
	}
	if err != nil {
		return backup.Manifest{}, err
	}
	if err := s.CheckRecords(); err != nil { // after the first byte, the client can no longer turn to another node
		return backup.Manifest{}, b.explain(err)
	}
	m, err := b.write(ctx, s, alone, w)
	if err == nil {
		b.plane.Logger.Info("a client took a backup", "client", c.ID, "index", m.Index)
		if b.taken != nil {
			b.taken(s)
		}
	}
	return m, err
}

// SaveOwn is Save for this node itself.
func (b *Backups) SaveOwn(ctx context.Context, w io.Writer) (backup.Manifest, error) {
	s, alone, err := b.present(ctx)
	if err != nil {
		return backup.Manifest{}, err
	}
	return b.write(ctx, s, alone, w)
}

// State is the newest that this node has applied.
func (b *Backups) State() *fsm.State { return b.plane.State() }

// present is the leader's state, else this node's own (alone), unless that is known to lack something: a node that has just started is still applying its log.
func (b *Backups) present(ctx context.Context) (_ *fsm.State, alone bool, _ error) {
	s, err := b.plane.Current(ctx)
	if own := b.plane.State(); errors.Is(err, control.ErrUnavailable) && own.Initialised() && b.plane.Replica.Complete(own) == nil {
		return own, true, nil
	}
	return s, false, err
}

// SaveRestrictions writes what took a right away since a backup whose log had this many events.
func (b *Backups) SaveRestrictions(ctx context.Context, w io.Writer, since uint64) (backup.Manifest, error) {
	s := b.plane.State()
	if err := b.vouched(s); err != nil {
		return backup.Manifest{}, err
	}
	m, err := backup.WriteRestrictions(w, b.source(ctx, s, false), since)
	return m, b.explain(err)
}

// ErrUnvouched: nobody would believe a backup that this node wrote.
var ErrUnvouched = errors.New("this node is not in the custodians' roster, so its backups cannot be restored: save the backup on " +
	"another node")

// AwaitsAdmission reports whether the custodians have yet to put this node into a roster. A node that they have dropped
// from the roster is not waiting. Keys are compared, because a new machine may have the name of a former node.
func (b *Backups) AwaitsAdmission() bool {
	own, err := x509.MarshalPKIXPublicKey(b.identity.Public())
	if err != nil {
		return false // an attempt to save reports what is wrong with the key
	}
	for _, roster := range b.plane.State().Rosters() {
		if slices.ContainsFunc(roster.Nodes, func(n fsm.RosterNode) bool { return bytes.Equal(n.IdentityKey, own) }) {
			return false
		}
	}
	return true
}

// vouched keeps a node from writing a file that a restore would refuse, and that may replace one that it would accept.
func (b *Backups) vouched(s *fsm.State) error {
	if roster, convened := s.Roster(); convened && !control.Enrolled(s, roster, b.plane.Node) {
		return fmt.Errorf("%w: %w", control.ErrUnavailable, ErrUnvouched)
	}
	return nil
}

func (b *Backups) write(ctx context.Context, s *fsm.State, alone bool, w io.Writer) (backup.Manifest, error) {
	if err := b.vouched(s); err != nil {
		return backup.Manifest{}, err
	}
	b.writing.Add(1)
	defer b.writing.Add(-1)
	source := b.source(ctx, s, alone)
	source.Settings = b.collectSettings(ctx, s)
	m, err := backup.Write(untilDone{ctx, w}, source)
	return m, b.explain(err)
}

// untilDone ends a write with its context: a large state is written for a minute.
type untilDone struct {
	ctx context.Context
	w   io.Writer
}

// Write implements io.Writer.
func (u untilDone) Write(b []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	return u.w.Write(b)
}

func (b *Backups) source(ctx context.Context, s *fsm.State, alone bool) backup.Source {
	log := func(from uint64) iter.Seq2[[]byte, error] { return b.events(ctx, from, s.Tree().Size) }
	return backup.Source{State: s, Alone: alone, Log: log, Node: b.plane.Node, Identity: b.identity, Software: b.software, Now: b.now()}
}

func (b *Backups) explain(err error) error {
	switch {
	case errors.Is(err, fsm.ErrDamaged):
		return fmt.Errorf("node %s writes no backup until it restarts (conclave help state-damaged): %w", b.plane.Node, err)
	case errors.Is(err, backup.ErrNoMaster):
		return fmt.Errorf("%w: %w", control.ErrCeremony, err)
	case errors.Is(err, backup.ErrLog):
		return fmt.Errorf("%w: %w", control.ErrUnavailable, err)
	}
	return err
}

// Events are read in pieces of about a megabyte.
const (
	eventsAtOnce = 4096
	bytesAtOnce  = 1 << 20
)

// events yields the lifecycle log as this node's disk has it, from a leaf up to a size.
func (b *Backups) events(ctx context.Context, leaf, size uint64) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for leaf < size {
			found, err := b.journal.Read(leaf, eventsAtOnce, bytesAtOnce)
			if len(found) == 0 {
				b.awaitEvent(ctx, leaf)
				found, err = b.journal.Read(leaf, eventsAtOnce, bytesAtOnce)
			}
			if err == nil {
				err = ctx.Err()
			}
			if d := (*journal.Damage)(nil); errors.As(err, &d) || errors.Is(err, journal.ErrDropped) {
				err = fmt.Errorf("%w: event %d: %w", backup.ErrLog, leaf, err)
			}
			if err == nil && len(found) == 0 {
				return // the tree's root will not be the state's
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for _, r := range found {
				if !yield(r.Data, nil) {
					return
				}
			}
			leaf += uint64(len(found))
		}
	}
}

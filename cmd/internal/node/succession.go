package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// epochs is what a node knows of other epochs of its cluster, which may run beside its own.
type epochs struct {
	lived atomic.Int64          // fsm.Time at which the cluster was last in use with this node
	noted time.Time             // when that was written; of watchEpochs only
	rival atomic.Pointer[rival] // the last one that was met
}

// rival is another epoch that runs at the same time.
type rival struct {
	seen time.Time
	err  error
}

const (
	// lookAround is how often a node looks whether its cluster is in use, and a leader whether those run that were given up.
	lookAround = time.Minute
	// meetTime bounds the wait for a machine that is off.
	meetTime = 5 * time.Second
	// noteLived is how often the time goes to the disk, for the next start.
	noteLived = time.Hour
	// rivalAge is how long status speaks of another epoch that was not met again.
	rivalAge = 5 * lookAround
)

func (e *epochs) trouble() error {
	if r := e.rival.Load(); r != nil && time.Since(r.seen) < rivalAge {
		return r.err
	}
	return nil
}

// alarm says in status and in the log that two epochs run.
func (n *node) alarm(format string, args ...any) {
	next := &rival{time.Now(), fmt.Errorf("two clusters use the same keys, and neither sees the other's revocations: "+format, args...)}
	if before := n.epochs.trouble(); before == nil || before.Error() != next.err.Error() {
		n.log.Error("another epoch of this cluster runs", "err", next.err)
	}
	n.epochs.rival.Store(next)
}

// succeeded judges what a machine has shown: the proof that the cluster began another epoch without this node. It ends the node, and every later start of it. But custodians can have been asked for
// nothing: then the cluster has lived on since, and goes on. That word may be used late, with a stolen disk, and must not end those who have everything.
func (n *node) succeeded(proof []byte) error {
	known := n.written.Load()
	if len(known.Genesis) != sha256.Size { // it has only just joined, or there is no custodian yet
		return nil
	}
	s, err := epoch.ParseSuccession(proof, [sha256.Size]byte(known.Genesis), known.Epoch)
	if err != nil || !s.GaveUp(known.Key()) {
		return nil // from whoever it was: this node goes on
	}
	other := s.Begin.Roster.Nodes[0].ID
	if s.Begin.Epoch == known.Epoch {
		state := n.replica.State()
		own := state.Cluster().Begun
		switch {
		case own == nil || own.Epoch != known.Epoch || fsm.RosterHash(own.Roster) == fsm.RosterHash(s.Begin.Roster):
			return nil // the state is still old, or it is the same epoch
		case epoch.Later(*own, s.Begin):
			n.alarm("epoch %d began on node %s, too (%s). Custodians signed for that one first, so this one continues: stop the "+
				"server of node %s", known.Epoch, other, s.Begin.Reason, other)
			return nil
		case len(state.Nodes()) > 1 || n.lived().After(s.Begin.Expires):
			n.alarm("epoch %d began on node %s, too (%s). Custodians signed for that one last, but this one is in use: agree with the "+
				"operators which should continue, and stop all servers of the other", known.Epoch, other, s.Begin.Reason)
			return nil
		}
	} else if n.lived().After(s.Asked()) {
		n.alarm("epoch %d began on node %s (%s), and this cluster was in use after custodians had been asked for that. Stop "+
			"the server of node %s, and remove it here: %s. If it is the one that should continue, stop all servers of this one",
			s.Begin.Epoch, other, s.Begin.Reason, other, suggest.Command("conclave node remove %s --stolen", other))
		return nil
	}
	why := fmt.Sprintf("the former %s was given up when epoch %d of the cluster began on node %s (%s), "+
		"and can never come back as it was. "+
		"To let the machine join again: move %s away, and give it a new token (%s)",
		known.Node, s.Begin.Epoch, other, s.Begin.Reason, n.cfg.DataDir, suggest.Command("conclave node token %s", known.Node))
	err = fmt.Errorf("%w: %s", datadir.ErrGivenUp, why)
	n.fail(errors.Join(err, wholefile.Replace(filepath.Join(n.cfg.DataDir, datadir.GivenUpFile), []byte(why))))
	return err
}

// lived is when the cluster was last in use with this node, in this life or the one before.
func (n *node) lived() fsm.Time {
	if n.usesKeys() {
		return fsm.TimeOf(time.Now())
	}
	if at := n.epochs.lived.Load(); at != 0 {
		return fsm.Time(at)
	}
	text, err := os.ReadFile(filepath.Join(n.cfg.DataDir, datadir.NotesDir, datadir.LivedFile))
	if err != nil {
		return 0
	}
	at, err := time.Parse(time.RFC3339, string(text))
	if err != nil {
		return 0 // damaged: it is written anew
	}
	return fsm.TimeOf(at)
}

func (n *node) usesKeys() bool {
	return n.cluster.Leases.Current().Valid() && n.vault.Seal.Unsealed(n.replica.State()) == nil
}

// watchEpochs notes that the cluster is in use, and looks for other epochs of it, until ctx ends.
func (n *node) watchEpochs(ctx context.Context) error {
	every := time.NewTicker(lookAround)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		if n.cluster.IsLeader() {
			n.lookForGivenUp(ctx)
		}
		// A witness, or a node that has just started, uses no keys. Others count on its vote.
		if _, led := n.cluster.Leader(); !n.usesKeys() && !(led && n.vault.Members.InUse(ctx)) {
			continue
		}
		now := time.Now()
		n.epochs.lived.Store(int64(fsm.TimeOf(now)))
		if now.Sub(n.epochs.noted) < noteLived {
			continue
		}
		if err := wholefile.Replace(filepath.Join(n.cfg.DataDir, datadir.NotesDir, datadir.LivedFile), []byte(now.UTC().Format(time.RFC3339))); err != nil {
			n.log.Warn("noting that the cluster is in use", "err", err)
			continue
		}
		n.epochs.noted = now
	}
}

// lookForGivenUp calls the nodes that were given up when an epoch began. They know each other, and may have gone on.
func (n *node) lookForGivenUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, meetTime)
	defer cancel()
	s := n.replica.State()
	var all sync.WaitGroup
	defer all.Wait()
	for _, f := range s.Cluster().Former {
		if f.Addr == "" || slices.ContainsFunc(s.Nodes(), func(m fsm.Node) bool { return m.ClusterAddr == f.Addr }) { // there is another one now
			continue
		}
		all.Go(func() {
			found, err := n.cluster.Meet(ctx, cluster.Member{ID: cluster.NodeID(f.ID), Addr: f.Addr, Key: f.Key})
			switch {
			case err == nil && found.Leader != "":
				n.alarm("the former %s was given up when epoch %d began, "+
					"and runs with others: it follows node %s. Agree with the operators which "+
					"cluster should continue, and stop all servers of the other", f.ID, s.Cluster().Epoch, found.Leader)
			case errors.Is(err, cluster.ErrNotMember) && n.epochs.trouble() == nil:
				n.alarm("the former %s was given up when epoch %d began, "+
					"and runs in another epoch. Agree with the operators which cluster should "+
					"continue, and stop all servers of the other", f.ID, s.Cluster().Epoch)
			}
		})
	}
}

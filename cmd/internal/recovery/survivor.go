package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/rejoin"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/replica"
)

// ErrLives: most of the nodes could still act, so there is nothing to recover.
var ErrLives = errors.New("the cluster is not lost")

// Survivor is a stopped node of a cluster that was lost. WithSurvivor makes one from a configuration.
type Survivor struct {
	Dir     string
	Self    fsm.NodeID
	Token   hsm.Token
	Storage cluster.Config            // raft's
	Network cluster.Network           // nil: TCP
	Moved   map[cluster.NodeID]string // where members are found that have moved
	// StopBefore is the index of the first log entry to drop, with all later ones; 0: none is dropped.
	StopBefore uint64
	// BackupDir is the node's backup directory, if it has one. Propose refuses if a file there reaches further than this node.
	BackupDir string
	// LoseLater makes Propose write that loss into the request instead, as StopBefore does.
	LoseLater bool

	rest    datadir.Keys // set by Open and begun
	seed    members.Seed // the same
	journal *journal.Journal
	remains *cluster.Remains
	machine *fsm.Machine
	late    []fsm.Event // that the journal does not have yet
	dropped Dropped

	membership members.Membership // of a node that is restored, and becomes a member with the new epoch
}

// Open reads the state as the disk has it, the entries that may never have been committed included. Nothing is written.
func (s *Survivor) Open() (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if s.seed, err = datadir.RecordedSeed(s.Dir, s.Token); err != nil {
		return err
	}
	if err := s.unlock(); err != nil {
		return err
	}
	if err := datadir.SettleEvents(s.Dir, s.Storage, s.rest); err != nil {
		return err
	}
	if s.journal, err = datadir.OpenLog(s.Dir, s.rest.Logs); err != nil {
		return err
	}
	s.Storage.Recorded = replica.New(replica.Config{Journal: s.journal}).Recorded()
	if s.remains, err = cluster.OpenRemains(s.Storage); err != nil {
		return err
	}
	s.machine = fsm.New()
	return s.remains.Replay(s.machine.Restore, s.replay)
}

// unlock asks the token for the keys of the data directory.
func (s *Survivor) unlock() (err error) {
	s.rest, err = datadir.OpenKeys(s.Token, s.seed)
	s.Storage.Sealer = s.rest.Ring
	return err
}

// begun opens an empty node with a state from elsewhere.
func (s *Survivor) begun(state *fsm.State) (err error) {
	if s.seed, err = datadir.NewSeed(s.Dir, s.Token, state.FeatureLevel()); err != nil {
		return err
	}
	master, _ := state.Master()
	s.seed.Seals = master.IsPostQuantum() // the node deposits both secrets at its first start
	if err := s.unlock(); err != nil {
		return err
	}
	if s.journal, err = datadir.OpenLog(s.Dir, s.rest.Logs); err != nil {
		return err
	}
	s.machine = fsm.Continue(state)
	s.remains, err = cluster.OpenRemains(s.Storage)
	return err
}

// keep remembers events that the journal lacks.
func (s *Survivor) keep(events []fsm.Event) {
	next := s.journal.Next()
	if len(s.dropped) > 0 { // these events replace any that the dropped entries caused
		next = 0
	}
	s.late = append(s.late, slices.DeleteFunc(events, func(e fsm.Event) bool { return e.Leaf < next })...)
}

// Close closes the node's files, but not its token.
func (s *Survivor) Close() (err error) {
	if s.remains != nil {
		err = s.remains.Close()
	}
	if s.journal != nil {
		err = errors.Join(err, s.journal.Close())
	}
	s.remains, s.journal = nil, nil
	return err
}

// State is the one that was read.
func (s *Survivor) State() *fsm.State { return s.machine.Publish() }

// Reply is what another member says when this one asks whether the cluster lives.
type Reply struct {
	Node fsm.NodeID
	cluster.Standing
	Err error
}

// Disowns reports whether the member runs, and does not count the asking node as a member.
func (r Reply) Disowns() bool { return errors.Is(r.Err, cluster.ErrNotMember) }

// askTime bounds the wait for a machine that is off.
const askTime = 5 * time.Second

// off reports whether an error says that nobody of the cluster answers: whoever answers anything runs, and may use keys, also one that has joined anew since.
func off(err error) bool {
	return errors.Is(err, cluster.ErrUnreachable) && !errors.Is(err, cluster.ErrOutcomeUnknown) && !errors.Is(err, cluster.ErrReplaced)
}

// Ask calls every other member, with this node's own key.
func (s *Survivor) Ask(ctx context.Context) []Reply { return s.call(ctx, s.Self) }

// call calls every member but one.
func (s *Survivor) call(ctx context.Context, but fsm.NodeID) []Reply {
	harden.HybridTLS() // a running node that refused the handshake would be taken for a stopped one
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	state := s.State()
	words := []Reply{}
	for _, n := range state.Nodes() {
		if n.ID != but {
			words = append(words, Reply{Node: n.ID})
		}
	}
	var all sync.WaitGroup
	for i := range words {
		n, _ := state.Node(words[i].Node)
		to := cluster.Member{ID: cluster.NodeID(n.ID), Addr: cmp.Or(s.Moved[cluster.NodeID(n.ID)], n.ClusterAddr), Key: n.IdentityKey}
		all.Go(func() {
			words[i].Standing, words[i].Err = cluster.AskStanding(ctx, s.Network, state.ClusterID(), cluster.NodeID(s.Self), s.Token.Identity(), to)
		})
	}
	all.Wait()
	return words
}

// nobodyAnswers refuses to restore a cluster of which a node runs. The new node's key is strange to it, so any answer tells.
func (s *Survivor) nobodyAnswers(ctx context.Context) error {
	for _, w := range s.call(ctx, "") { // its name may have been another machine's
		if !off(w.Err) {
			return fmt.Errorf("%w: the former %s is still running. If its cluster has a leader, no restore is needed. Otherwise compare "+
				"it with the backup (conclave help quorum-lost). If the backup has more events, stop that server, keep its data "+
				"directory, and try again. If not, recover from that node (conclave recover)", ErrLives, w.Node)
		}
	}
	return nil
}

// startOrAbandon ends a refusal to recover while other nodes run.
const startOrAbandon = "start this node as usual (conclave server). Only if conclave help history-differs or entry-panics " +
	"led you here, stop all other servers and try again"

// Judge refuses to go on alone where others could go on too, or have more. Both halves would sign with the same keys.
func (s *Survivor) Judge(words []Reply) error {
	newest := Reply{Node: s.Self, Standing: cluster.Standing{Last: s.remains.Last()}}
	all, voters := s.remains.Voters(), []string{}
	if slices.Contains(all, cluster.NodeID(s.Self)) {
		voters = append(voters, "this node")
	}
	var unaware []string
	for _, w := range words {
		switch {
		case errors.Is(w.Err, cluster.ErrRemoved) && !members.Rejoined(s.State(), s.Self):
			return fmt.Errorf("%w: node %s has recorded this node's removal, so the others continued without it: %s",
				ErrLives, w.Node, rejoin.Advice)
		case errors.Is(w.Err, cluster.ErrNotMember):
			unaware = append(unaware, string(w.Node)) // refused last, because another peer's answer may be conclusive
			continue
		case off(w.Err):
			continue
		case w.Err != nil:
			return fmt.Errorf("%w: node %s is running but does not say whether it follows a leader (%w): repair it, or stop its server to "+
				"abandon it, and try again", ErrLives, w.Node, w.Err)
		case w.Leader != "" && fsm.NodeID(w.Leader) != s.Self:
			return fmt.Errorf("%w: node %s follows node %s: %s", ErrLives, w.Node, w.Leader, startOrAbandon)
		case w.Votes:
			voters = append(voters, string(w.Node))
		}
		if newest.Last.Before(w.Last) {
			newest = w
		}
	}
	stuckAlone := s.StopBefore != 0 && slices.Equal(all, []cluster.NodeID{cluster.NodeID(s.Self)})
	if len(voters) > len(all)/2 && !stuckAlone {
		return fmt.Errorf("%w: %s can elect a leader: %s", ErrLives, strings.Join(voters, " and "), startOrAbandon)
	}
	if newest.Node != s.Self {
		return fmt.Errorf("node %s has entries that this node lacks (up to %d, and here %d): recover on that machine", newest.Node, newest.Last.Index, s.remains.Last().Index)
	}
	if len(unaware) > 0 {
		return unknownTo(strings.Join(unaware, ", "))
	}
	return nil
}

// unknownTo refuses a recovery while running peers do not know this node. They missed its admission, or it missed its own removal. Only
// their logs tell which, and a peer tells an unknown node nothing about its log.
func unknownTo(peers string) error {
	return fmt.Errorf("this node is unknown to %[1]s, which may be behind, or may have seen it leave. On each machine, find the last "+
		"event's index with conclave log list --data-dir (conclave help quorum-lost). If it is highest here, stop the server on %[1]s, "+
		"and try again. Otherwise do not recover here: run conclave status on the machine with the highest index, and recover there "+
		"only if the cluster is lost", peers)
}

// longest is how long another node can go on using keys after it has lost the others. Neither this node's settings nor its state bound the
// length of serving leases: the others may have changed it in entries that this node lacks.
func (s *Survivor) longest() time.Duration {
	leases := lease.Default()
	if s.State().Barriers().HasAvailable() {
		return leases.W(leases.Available)
	}
	return leases.W(leases.Of(lease.Long))
}

// Request is what custodians sign. It is kept, so that their answers are for the same.
func (s *Survivor) Request(reason string, complete bool) (epoch.Request, error) {
	if err := s.checkStop(complete); err != nil {
		return epoch.Request{}, err
	}
	reason, err := s.dropped.disclose(reason)
	if err != nil {
		return epoch.Request{}, err
	}
	state := s.State()
	self, member := state.Node(s.Self)
	chain := state.Rosters()
	switch {
	case len(chain) == 0:
		return epoch.Request{},
			errors.New("the cluster has no master key yet, so there are no keys to recover: initialise a new cluster (conclave init)")
	case !member || self.RemovedAt != 0:
		return epoch.Request{},
			fmt.Errorf("according to its own log, node %s is no longer a member or is being removed: recover on another machine", s.Self)
	}
	tree := state.Tree()
	begin := fsm.BeginEpoch{
		Epoch: state.Cluster().Epoch + 1, Base: state.Applied(), Size: tree.Size, Root: tree.Root, Complete: complete, Reason: reason,
		Roster: nextRoster(chain, self.RosterNode()), Expires: expiry(),
	}
	r := epoch.Request{Begin: begin, Chain: chain, Until: state.Time()}
	return r, datadir.KeepRequest(s.Dir, r)
}

// nextRoster has the same custodians, and one node.
func nextRoster(chain []fsm.Roster, only fsm.RosterNode) fsm.Roster {
	next := chain[len(chain)-1]
	next.Version, next.Previous, next.Nodes, next.Signatures = next.Version+1, fsm.RosterHash(next), []fsm.RosterNode{only}, nil
	return next
}

// expiry of a request that is made now.
func expiry() fsm.Time { return fsm.TimeOf(time.Now().Add(epoch.Lifetime)) }

// waitingRequest is the one that answers are for. It may have come too late for them.
func waitingRequest(dir string) (epoch.Request, error) {
	r, err := datadir.KeptRequest(dir)
	if err == nil {
		err = r.Timely(time.Now())
	}
	return r, err
}

// Begin has the new epoch begin here. Before the snapshot has its name the node is what it was; afterwards it is the cluster.
func (s *Survivor) Begin(c fsm.BeginEpoch) error {
	if err := s.apply(s.remains.Next(), c, fsm.ActorOf(s.State().ClusterID(), fsm.RoleNode, string(s.Self))); err != nil {
		return err
	}
	return s.install()
}

// apply changes the state that was read.
func (s *Survivor) apply(index uint64, c fsm.Command, who fsm.Actor) error {
	r, events := s.machine.ApplyAlone(index, fsm.Entry{Command: c, Actor: who, Time: fsm.TimeOf(time.Now())})
	s.keep(events)
	return control.Refusal(r)
}

// install begins a raft group of this node with the state.
func (s *Survivor) install() error {
	state := s.State()
	self, _ := state.Node(s.Self)
	pending := datadir.PendingOf(state, s.late)
	pending.Cut = len(s.dropped) > 0
	if err := pending.Save(s.Dir, s.rest.Logs); err != nil {
		return err
	}
	only := cluster.Member{ID: cluster.NodeID(self.ID), Addr: self.ClusterAddr, Key: self.IdentityKey}
	if err := s.remains.Begin(only, state.Applied(), state.WriteSnapshot); err != nil {
		return err
	}
	if s.membership.Node != "" {
		s.membership.Seed = s.seed
		if err := datadir.SaveMembership(s.Dir, s.membership); err != nil {
			return err
		}
	}
	err := errors.Join(s.remains.Close(), s.journal.Close())
	s.remains, s.journal = nil, nil
	if err != nil {
		return err
	}
	return datadir.SettleEvents(s.Dir, s.Storage, s.rest)
}

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/datakey"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/cluster/rejoin"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/epoch"
	"github.com/conclave-vault/conclave/vault/journal"
	"github.com/conclave-vault/conclave/vault/members"
	"github.com/conclave-vault/conclave/vault/replica"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// Files of a data directory while a cluster begins a new epoch on it.
const (
	requestFile = "epoch.request" // what the custodians were asked
	eventsFile  = "epoch.events"  // of the beginning, until the lifecycle log has them
)

// ErrLives: most of the nodes could still act, so there is nothing to recover.
var ErrLives = errors.New("the cluster is not lost")

// survivor is a stopped node of a cluster that was lost.
type survivor struct {
	dir     string
	self    fsm.NodeID
	token   hsm.Token
	rest    atRest         // set by open and begun
	storage cluster.Config // raft's
	network cluster.Network
	moved   map[cluster.NodeID]string // where members are found that have moved
	lease   lease.Config

	journal *journal.Journal
	remains *cluster.Remains
	machine *fsm.Machine
	late    []fsm.Event // that the journal does not have yet

	membership members.Membership // of a node that is restored, and becomes a member with the new epoch
}

// open reads the state as the disk has it, the entries that may never have been committed included. Nothing is written.
func (s *survivor) open() (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if err := s.unlock(); err != nil {
		return err
	}
	if err := settleEvents(s.dir, s.storage, s.rest); err != nil {
		return err
	}
	if s.journal, err = openLog(s.dir, s.rest.logs); err != nil {
		return err
	}
	s.storage.Recorded = replica.New(replica.Config{Journal: s.journal}).Recorded()
	if s.remains, err = cluster.OpenRemains(s.storage); err != nil {
		return err
	}
	s.machine = fsm.New()
	return s.remains.Replay(s.machine.Restore, func(index uint64, command []byte) error {
		_, events, err := s.machine.Apply(index, command)
		s.keep(events)
		return err
	})
}

// unlock asks the token for the keys of the data directory.
func (s *survivor) unlock() (err error) {
	s.rest, err = openAtRest(s.token)
	s.storage.Sealer = s.rest.ring
	return err
}

// begun opens an empty node with a state from elsewhere.
func (s *survivor) begun(state *fsm.State) (err error) {
	if err := s.unlock(); err != nil {
		return err
	}
	if s.journal, err = openLog(s.dir, s.rest.logs); err != nil {
		return err
	}
	s.machine = fsm.Continue(state)
	s.remains, err = cluster.OpenRemains(s.storage)
	return err
}

// keep remembers events that the journal lacks.
func (s *survivor) keep(events []fsm.Event) {
	next := s.journal.Next()
	s.late = append(s.late, slices.DeleteFunc(events, func(e fsm.Event) bool { return e.Leaf < next })...)
}

func (s *survivor) close() (err error) {
	if s.remains != nil {
		err = s.remains.Close()
	}
	if s.journal != nil {
		err = errors.Join(err, s.journal.Close())
	}
	s.remains, s.journal = nil, nil
	return err
}

// state is the one that was read.
func (s *survivor) state() *fsm.State { return s.machine.Publish() }

// word is what another member says when this one asks whether the cluster lives.
type word struct {
	node fsm.NodeID
	cluster.Standing
	err error
}

// askTime bounds the wait for a machine that is off.
const askTime = 5 * time.Second

// off reports whether an error says that nobody of the cluster answers: whoever answers anything runs, and may use keys, also one that has joined anew since.
func off(err error) bool {
	return errors.Is(err, cluster.ErrUnreachable) && !errors.Is(err, cluster.ErrOutcomeUnknown) && !errors.Is(err, cluster.ErrReplaced)
}

// ask calls every other member, with this node's own key.
func (s *survivor) ask(ctx context.Context) []word { return s.call(ctx, s.self) }

// call calls every member but one.
func (s *survivor) call(ctx context.Context, but fsm.NodeID) []word {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	state := s.state()
	words := []word{}
	for _, n := range state.Nodes() {
		if n.ID != but {
			words = append(words, word{node: n.ID})
		}
	}
	var all sync.WaitGroup
	for i := range words {
		n, _ := state.Node(words[i].node)
		to := cluster.Member{ID: cluster.NodeID(n.ID), Addr: cmp.Or(s.moved[cluster.NodeID(n.ID)], n.ClusterAddr), Key: n.IdentityKey}
		all.Go(func() {
			words[i].Standing, words[i].err = cluster.AskStanding(ctx, s.network, state.ClusterID(), cluster.NodeID(s.self), s.token.Identity(), to)
		})
	}
	all.Wait()
	return words
}

// nobodyAnswers refuses to restore a cluster of which a node runs. The new node's key is strange to it, so any answer tells.
func (s *survivor) nobodyAnswers(ctx context.Context) error {
	for _, w := range s.call(ctx, "") { // its name may have been another machine's
		if !off(w.err) {
			return fmt.Errorf("%w: node %s of the backup runs. If its cluster has a leader nothing is to be restored; else go on with its disk (conclave recover), or stop its server if it is to be given up", ErrLives, w.node)
		}
	}
	return nil
}

// judge refuses to go on alone where others could go on too, or have more. Both halves would sign with the same keys.
func (s *survivor) judge(words []word) error {
	newest := word{node: s.self, Standing: cluster.Standing{Last: s.remains.Last()}}
	all, voters := s.remains.Voters(), []string{}
	if slices.Contains(all, cluster.NodeID(s.self)) {
		voters = append(voters, "this node")
	}
	for _, w := range words {
		switch {
		case errors.Is(w.err, cluster.ErrNotMember):
			return fmt.Errorf("%w: node %s answers that this node is no member any more, so the others went on without it: %s",
				ErrLives, w.node, rejoin.Advice)
		case off(w.err):
			continue
		case w.err != nil:
			return fmt.Errorf("%w: node %s runs, but does not say whether it follows a leader (%w): mend it, or stop its server if it is to be given up, and try again", ErrLives, w.node, w.err)
		case w.Leader != "" && fsm.NodeID(w.Leader) != s.self:
			return fmt.Errorf("%w: node %s follows node %s: start this node as ever (conclave server)", ErrLives, w.node, w.Leader)
		case w.Votes:
			voters = append(voters, string(w.node))
		}
		if newest.Last.Before(w.Last) {
			newest = w
		}
	}
	if len(voters) > len(all)/2 {
		return fmt.Errorf("%w: %s can elect a leader: start this node as ever (conclave server)", ErrLives, strings.Join(voters, " and "))
	}
	if newest.node != s.self {
		return fmt.Errorf("node %s has entries that this node lacks (up to %d, and here %d): recover on that machine", newest.node, newest.Last.Index, s.remains.Last().Index)
	}
	return nil
}

// longest is how long another node can go on using keys after it has lost the others.
func (s *survivor) longest() time.Duration {
	if s.state().Barriers().HasAvailable() {
		return s.lease.W(s.lease.Available)
	}
	return s.lease.W(s.lease.D)
}

// request is what custodians sign. It is kept, so that their answers are for the same.
func (s *survivor) request(reason string, complete bool) (epoch.Request, error) {
	state := s.state()
	self, member := state.Node(s.self)
	chain := state.Rosters()
	switch {
	case len(chain) == 0:
		return epoch.Request{}, errors.New("the cluster has no master yet, so there are no keys to go on with: found another one (conclave init)")
	case !member || self.RemovedAt != 0:
		return epoch.Request{}, fmt.Errorf("by its own log node %s is no member any more, or was ordered to leave: recover on another machine", s.self)
	}
	tree := state.Tree()
	begin := fsm.BeginEpoch{
		Epoch: state.Cluster().Epoch + 1, Base: state.Applied(), Size: tree.Size, Root: tree.Root, Complete: complete, Reason: reason,
		Roster: nextRoster(chain, self.RosterNode()), Expires: expiry(),
	}
	r := epoch.Request{Begin: begin, Chain: chain, Until: state.Time()}
	return r, keepRequest(s.dir, r)
}

// nextRoster has the same custodians, and one node.
func nextRoster(chain []fsm.Roster, only fsm.RosterNode) fsm.Roster {
	next := chain[len(chain)-1]
	next.Version, next.Previous, next.Nodes, next.Signatures = next.Version+1, fsm.RosterHash(next), []fsm.RosterNode{only}, nil
	return next
}

// expiry of a request that is made now.
func expiry() fsm.Time { return fsm.TimeOf(time.Now().Add(epoch.Lifetime)) }

// keepRequest keeps what custodians are asked. The answers are sealed to keys that a rehearsal wipes, so none takes the place of a request in earnest.
func keepRequest(dir string, r epoch.Request) error {
	if before, err := keptRequest(dir); err == nil && r.Rehearsal && !before.Rehearsal && before.Timely(time.Now()) == nil {
		return fmt.Errorf("%s waits for custodians' answers to a request in earnest, which a rehearsal would spoil: rehearse with another data directory, or remove %s", dir, filepath.Join(dir, requestFile))
	}
	text, err := r.Encode()
	if err != nil {
		return err
	}
	return wholefile.Replace(filepath.Join(dir, requestFile), text)
}

// waitingRequest is the one that answers are for. It may have come too late for them.
func waitingRequest(dir string) (epoch.Request, error) {
	r, err := keptRequest(dir)
	if err == nil {
		err = r.Timely(time.Now())
	}
	return r, err
}

// keptRequest reads the last request of a data directory.
func keptRequest(dir string) (r epoch.Request, err error) {
	text, err := os.ReadFile(filepath.Join(dir, requestFile))
	if errors.Is(err, os.ErrNotExist) {
		return r, errors.New("no request was made on this machine, or it is done: make one first, without --answer")
	}
	if err != nil {
		return r, err
	}
	return epoch.ParseRequest(text)
}

// begin has the new epoch begin here. Before the snapshot has its name the node is what it was; afterwards it is the cluster.
func (s *survivor) begin(c fsm.BeginEpoch) error {
	if err := s.apply(s.remains.Next(), c, fsm.ActorOf(s.state().ClusterID(), fsm.RoleNode, string(s.self))); err != nil {
		return err
	}
	return s.install()
}

// apply changes the state that was read.
func (s *survivor) apply(index uint64, c fsm.Command, who fsm.Actor) error {
	r, events := s.machine.ApplyAlone(index, fsm.Entry{Command: c, Actor: who, Time: fsm.TimeOf(time.Now())})
	s.keep(events)
	return control.Refusal(r)
}

// install begins a raft group of this node with the state.
func (s *survivor) install() error {
	state := s.state()
	self, _ := state.Node(s.self)
	if err := pendingOf(state, s.late).save(s.dir, s.rest.logs); err != nil {
		return err
	}
	only := cluster.Member{ID: cluster.NodeID(self.ID), Addr: self.ClusterAddr, Key: self.IdentityKey}
	if err := s.remains.Begin(only, state.Applied(), state.WriteSnapshot); err != nil {
		return err
	}
	if s.membership.Node != "" {
		if err := saveMembership(s.dir, s.membership); err != nil {
			return err
		}
	}
	err := errors.Join(s.remains.Close(), s.journal.Close())
	s.remains, s.journal = nil, nil
	if err != nil {
		return err
	}
	return settleEvents(s.dir, s.storage, s.rest)
}

// pendingEvents are those that the lifecycle log gets once the new epoch has begun. Had it them before, and the epoch did not begin, the old state would lack them.
type pendingEvents struct {
	Index  uint64 // at which the epoch begins
	First  uint64 // leaf
	Events [][]byte
}

func pendingOf(state *fsm.State, late []fsm.Event) pendingEvents {
	p := pendingEvents{Index: state.Applied(), First: state.Tree().Size - uint64(len(late))}
	for _, e := range late {
		p.Events = append(p.Events, e.Encode())
	}
	return p
}

func (p pendingEvents) save(dir string, key *datakey.Key) error {
	text, err := cbor.Marshal(p)
	if err != nil {
		return err
	}
	return saveSealed(dir, eventsFile, key, text)
}

// settleEvents gives the lifecycle log the events of an epoch that has begun: at once, or, if that was interrupted, before the node starts.
func settleEvents(dir string, storage cluster.Config, rest atRest) error {
	path := filepath.Join(dir, eventsFile)
	text, err := readSealed(dir, eventsFile, rest.logs)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var p pendingEvents
	if err == nil {
		err = cbor.Unmarshal(text, &p)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	storage.Sealer = rest.ring
	begun, err := cluster.HasBegun(storage, p.Index)
	if err != nil || !begun {
		return errors.Join(err, wholefile.Remove(path))
	}
	j, err := openLog(dir, rest.logs)
	if err != nil {
		return err
	}
	if err := errors.Join(j.Fill(p.First, p.Events), j.Close()); err != nil {
		return fmt.Errorf("recording the new epoch: %w", err)
	}
	return errors.Join(wholefile.Remove(path), wholefile.Remove(filepath.Join(dir, requestFile)))
}

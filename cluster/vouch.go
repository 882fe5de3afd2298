package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/internal/rejoin"
)

const (
	// vouchedTime is how long an answer about a node counts: raft opens several connections at once, and a stranger as many as it likes.
	vouchedTime = time.Second
	// maxVouched bounds the answers that are remembered: one for each machine that has come lately.
	maxVouched = 256
	maxAsking  = 8
)

// notedMembers are the members as this node knew them last, on the disk: after a restart its state is that of the latest snapshot, or empty. They lie apart
// from raft's storage, which has them too, because they matter most when that was lost or is an older copy.
type notedMembers struct {
	path string // empty: nowhere

	mu      sync.Mutex
	Index   uint64 // of the state that had them
	Members []raft.Server
}

// openNoted reads the members that this node noted. A new node without notes starts with the members that it was told when it joined. A node that has a log
// but lost its notes begins with those of raft's last configuration.
func openNoted(cfg *Config, fresh bool) (*notedMembers, error) {
	n := &notedMembers{}
	if fresh {
		n.Index, n.Members = cfg.IntroducedAt, servers(cfg.Introduced)
	}
	if cfg.Notes == "" {
		return n, nil
	}
	n.path = filepath.Join(cfg.Notes, membersFile)
	text, err := os.ReadFile(n.path)
	if errors.Is(err, os.ErrNotExist) {
		return n, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the known members: %w", err)
	}
	if text, err = store.WithoutSum(text); err != nil {
		return n, nil // as good as lost
	}
	return n, json.Unmarshal(text, n)
}

// update notes the members of the state at an index, if they are later and others.
func (n *notedMembers) update(index uint64, members []raft.Server) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(members) == 0 || index < n.Index || slices.Equal(members, n.Members) {
		return nil
	}
	n.Index, n.Members = index, members
	if n.path == "" {
		return nil
	}
	text, err := json.Marshal(n)
	if err == nil {
		err = store.WriteWhole(n.path, store.WithSum(text))
	}
	if err != nil {
		return fmt.Errorf("saving the known members: %w", err)
	}
	return nil
}

// membership is who belongs to the cluster, as far as this node knows, and which machines it therefore speaks with.
type membership struct {
	node    *Node
	noted   *notedMembers
	vouched *vouching // of machines that this node knows
	// strangers are the others, about whom maxAsking questions are asked at a time.
	strangers *vouching
	asking    chan struct{}
	seen      []raft.Server // the members of the last look, and leaders who of them could lead; of observe only
	leaders   map[machine]bool
	places    whereabouts
	// estranged is why the last node was refused that may have been a member.
	estranged atomic.Pointer[error]
	// over is why this node is a member no more, for good.
	over atomic.Pointer[error]
	// usurpers have wanted to undo what was committed, each with the reason. Whoever leads and does that was elected by nobody, or by nodes that have lost it.
	usurpers sync.Map // from machine to error
}

// known are the members by the latest that this node has heard: by its state, or, while that is older, as they were noted.
func (ms *membership) known() []raft.Server {
	applied := ms.node.cfg.Applied() // before the members, which may be newer
	members := servers(ms.node.cfg.Members())
	ms.noted.mu.Lock()
	defer ms.noted.mu.Unlock()
	switch {
	case len(members) > 0 && applied >= ms.noted.Index:
		return members
	case len(ms.noted.Members) > 0:
		return ms.noted.Members // never changed in place
	default:
		return ms.node.servers()
	}
}

// admit decides which machine may connect with a protocol. The name is the one in its certificate, and only for the log.
func (ms *membership) admit(ctx context.Context, proto string, name NodeID, m machine) error {
	if proto == protoRaft {
		return ms.admitRaft(ctx, name, m, true)
	}
	_, err := listed(ms.known(), name, m)
	return err
}

// admitRaft decides whether this node speaks raft with a machine, in either direction: it takes entries, snapshots and votes from members only. One that calls wants to lead, which
// a guest may not. While its state may be old this node asks the other members that it knows. DESIGN.md says which answers it believes.
func (ms *membership) admitRaft(ctx context.Context, name NodeID, m machine, calls bool) error {
	known := ms.known()
	_, stranger := listed(known, name, m)
	if why, usurps := ms.usurpers.Load(m); usurps && calls {
		return why.(error)
	}
	if stranger == nil && calls && !ms.mayLead(known, m) {
		stranger = fmt.Errorf("%w: %s has only just joined and cannot be the leader", ErrNotMember, name)
	}
	leads := ms.node.tenure.Load() != nil
	if err := ms.over.Load(); err != nil {
		return *err
	}
	if leads || stranger == nil && ms.node.Leases.Current().Valid() {
		return stranger
	}
	asked := ms.vouched
	if stranger != nil {
		select { // whoever likes can make a key, and each costs a question to all members
		case ms.asking <- struct{}{}:
			defer func() { <-ms.asking }()
		case <-ctx.Done():
			return fmt.Errorf("%w: %s, and too many other peers are awaiting confirmation", ErrNotMember, name)
		}
		asked = ms.strangers
	}
	v := asked.about(m, func() verdict { return ms.inquire(ctx, known, m) })
	if err := ms.over.Load(); err != nil {
		return *err
	}
	vouchers, against := v[fullMember], v[noMember]
	if calls {
		against = slices.Concat(against, v[guest])
	} else {
		vouchers = slices.Concat(vouchers, v[guest])
	}
	switch {
	case len(against) > 0:
		return fmt.Errorf("%w: %s, according to %s", ErrNotMember, name, list(against))
	case stranger == nil:
		return nil
	case 1+len(vouchers) > len(known)/2 && (len(vouchers) > 0 || ms.configured(m)): // this node is one of them, and is no voucher when it is alone
		ms.node.log.Info("a member that this node did not know", "peer", string(name), "vouched_for_by", list(vouchers))
		return nil
	}
	err := fmt.Errorf("%w: this node does not know the machine that calls itself %s, and too few of the members that it does know (%s) confirm that it is a member. If they were all replaced while this node was away, "+
		"%s", ErrNotMember, name, list(nodes(known)), rejoin.Advice)
	ms.estranged.Store(&err)
	return err
}

// configured reports whether raft's latest configuration on this node has a machine. It may be newer than the state that a node begins with.
func (ms *membership) configured(m machine) bool {
	return slices.ContainsFunc(ms.node.servers(), func(s raft.Server) bool { return machineIn(s.ID) == m })
}

// mayLead reports whether a member is no guest, or has a vote: its leader gave it that, who may know more than this node's state.
func (ms *membership) mayLead(known []raft.Server, m machine) bool {
	if _, usurps := ms.usurpers.Load(m); usurps {
		return false
	}
	votes := func(s raft.Server) bool { return machineIn(s.ID) == m && s.Suffrage == raft.Voter }
	return slices.ContainsFunc(known, votes) || slices.ContainsFunc(ms.node.servers(), votes)
}

// Trouble says why this node takes no full part in the consensus; nil if nothing is known to keep it.
func (n *Node) Trouble() error {
	if err := n.disk.stuck(); err != nil {
		return err
	}
	if err := n.members.over.Load(); err != nil {
		return *err
	}
	if err := n.Behind(); err != nil {
		return err
	}
	if err := n.Usurped(); err != nil && !n.Leases.Current().Valid() {
		return err
	}
	if n.Leases.Current().Valid() {
		n.members.estranged.Store(nil) // it has found the members again, whoever came before
	}
	if err := n.members.estranged.Load(); err != nil {
		return *err
	}
	return n.disk.gone()
}

func nodes(servers []raft.Server) (all []NodeID) {
	for _, s := range servers {
		all = append(all, nodeOf(s.ID))
	}
	return all
}

func list(all []NodeID) string { return strings.Join(names(all), ", ") }

// belonging is what a machine is to the cluster.
type belonging uint8

const (
	noMember belonging = iota
	guest              // see Member.Guest
	fullMember
	belongings
)

// verdict is which members say what of a machine.
type verdict [belongings][]NodeID

// vouching shares and remembers verdicts.
type vouching struct {
	mu     sync.Mutex
	recent map[machine]*vouchRound
}

type vouchRound struct {
	began time.Time
	done  chan struct{}
	verdict
}

func newVouching() *vouching { return &vouching{recent: make(map[machine]*vouchRound)} }

// about returns the verdict on a machine, asking for it if there is none of late.
func (v *vouching) about(m machine, ask func() verdict) verdict {
	v.mu.Lock()
	r := v.recent[m]
	if r != nil && time.Since(r.began) < vouchedTime {
		v.mu.Unlock()
		<-r.done // ask has a limit
		return r.verdict
	}
	if len(v.recent) >= maxVouched {
		clear(v.recent)
	}
	r = &vouchRound{began: time.Now(), done: make(chan struct{})}
	v.recent[m] = r
	v.mu.Unlock()
	defer close(r.done)
	r.verdict = ask()
	return r.verdict
}

// inquire asks the members that this node knows, but for the machine in question, whether that is a member now.
func (ms *membership) inquire(ctx context.Context, known []raft.Server, about machine) (v verdict) {
	ctx, cancel := context.WithTimeout(ctx, ms.node.timers().Heartbeat) // longer, and elections would wait for who is gone
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, s := range known {
		if machineIn(s.ID) == about || s.ID == ms.node.self {
			continue
		}
		asking.Go(func() {
			is, err := ask[belonging](ctx, ms.node, ms.node.control, nodeOf(s.ID), methodVouch, about)
			mu.Lock()
			defer mu.Unlock()
			if err == nil && is < belongings { // else it cannot be asked, or cannot know
				v[is] = append(v[is], nodeOf(s.ID))
			}
		})
	}
	asking.Wait()
	for _, who := range v {
		slices.Sort(who)
	}
	return v
}

// vouch says what a machine is, by a state that has all that was committed when it was asked. An error: this node cannot know.
func (ms *membership) vouch(ctx context.Context, about machine) (belonging, error) {
	if _, known := ms.node.Leader(); !known {
		return noMember, ErrNoLeader
	}
	index, err := ms.node.ReadIndex(ctx)
	if err != nil {
		return noMember, err
	}
	if err := ms.node.WaitApplied(ctx, index); err != nil {
		return noMember, err
	}
	members := servers(ms.node.cfg.Members())
	switch _, stranger := listed(members, "the machine", about); {
	case stranger != nil:
		return noMember, nil
	case ms.mayLead(members, about):
		return fullMember, nil
	}
	return guest, nil
}

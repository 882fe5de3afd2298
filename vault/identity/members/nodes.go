package members

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/health/topology"
	"github.com/conclave-vault/conclave/vault/policy"
)

// NodeAction is an order about a node.
type NodeAction string

const (
	NodeDrain   NodeAction = "drain"   // it uses no key any more; it replicates and votes as before
	NodeUndrain NodeAction = "undrain" // it uses keys again
	NodeRemove  NodeAction = "remove"  // it is drained and leaves the cluster
	// NodeRemoveIfSafe is NodeRemove, unless the quorum would depend on the node that leaves. It is an action, and not an option of
	// NodeRemove, because an older node rejects an unknown action but ignores an unknown field.
	NodeRemoveIfSafe NodeAction = "remove-if-safe"
)

// NodeChange is what a caller orders about a node.
type NodeChange struct {
	Node   fsm.NodeID
	Action NodeAction
	Reason string
	// WithoutReceipts is for the removal of one that is lost for good, see fsm.RemoveNode.
	WithoutReceipts bool
	// Stolen is for the removal of one that somebody else may have.
	Stolen bool
	// KeepTokens is for a theft that ends no API token, see fsm.RemoveNode.
	KeepTokens bool
}

func (ch NodeChange) command() (fsm.Command, error) {
	if (ch.WithoutReceipts || ch.Stolen) && ch.Action != NodeRemove {
		return nil, fmt.Errorf("%w: receipts and reports of a stolen node apply to a removal, not to %s", control.ErrInvalid, ch.Action)
	}
	switch ch.Action {
	case NodeDrain:
		return fsm.DrainNode{Node: ch.Node, Reason: ch.Reason}, nil
	case NodeUndrain:
		if ch.Reason != "" {
			return nil, fmt.Errorf("%w: undrain takes no reason", control.ErrInvalid)
		}
		return fsm.UndrainNode{Node: ch.Node}, nil
	case NodeRemove:
		return fsm.RemoveNode{Node: ch.Node, Reason: ch.Reason, WithoutReceipts: ch.WithoutReceipts, Stolen: ch.Stolen, KeepTokens: ch.KeepTokens}, nil
	default:
		return nil, fmt.Errorf("%w: %q is not an action for a node; use %s, %s or %s", control.ErrInvalid, ch.Action, NodeDrain, NodeUndrain, NodeRemove)
	}
}

// ChangeNode gives an order about a node. A drain is answered when the node can use no key any more, a removal when it has left the
// cluster too; *PendingError if the deadline ends before. A node that cannot be reached is waited for until its leases must have run
// out, and no longer.
func (k *Keeper) ChangeNode(ctx context.Context, c policy.Principal, id fsm.RequestID, ch NodeChange) (uint64, error) {
	// Every order about a node takes the same right, and who lacks it learns nothing about orders.
	if err := k.plane.Authorize(ctx, c, fsm.ActionOf(fsm.DrainNode{}), fsm.Resource{}); err != nil {
		return 0, err
	}
	ifSafe := ch.Action == NodeRemoveIfSafe && !ch.Stolen // the removal of a stolen node must not wait for other nodes
	if ch.Action == NodeRemoveIfSafe {
		ch.Action = NodeRemove
	}
	command, err := ch.command()
	if err != nil {
		return 0, err
	}
	if ch.Action == NodeRemove && ch.Node == k.plane.Node && len(k.plane.State().Nodes()) > 1 {
		// It would be cut off before it hears how that ended. The last node is refused by the state machine.
		return 0, fmt.Errorf("%w: node %s cannot remove itself; send the request to another node", control.ErrUnavailable, ch.Node)
	}
	if err := k.anotherServes(ctx, ch); err != nil {
		return 0, err
	}
	if ifSafe {
		if err := k.majorityStays(ctx, ch.Node); err != nil {
			return 0, err
		}
	}
	r, err := k.plane.Order(ctx, c, id, command)
	if pending, is := errors.AsType[*control.PendingError](err); is && ch.Action == NodeRemove && !ch.Stolen {
		// A node that is not waited for has acknowledged its removal. So it runs, and still votes.
		if len(pending.Pending) > 0 && !slices.Contains(pending.Pending, ch.Node) {
			pending.Advice = keepRunning(ch.Node, pending.Pending)
		}
	}
	if err == nil {
		err = k.plane.Settled(ctx, r.Barrier) // drained, or gone
	}
	return k.plane.Applied(), err
}

// majorityStays refuses a removal that the leader could not complete (missing, in package cluster), or after which the quorum
// would depend on a node that cannot survive an election.
func (k *Keeper) majorityStays(ctx context.Context, leaving fsm.NodeID) error {
	s := k.plane.State()
	if n, member := s.Node(leaving); !member || n.RemovedAt != 0 {
		return nil // a repeated request gets its first answer, and the state machine refuses any other
	}
	nodes, _ := k.askWithProgress(ctx, s, StatusQuery{SkipDigests: true})
	_, led := k.plane.Proposer.Leader()
	leader := topology.Leader{Known: led, Term: k.plane.Proposer.Term()}
	stay, short := 0, topology.Shortfall{}
	for _, n := range nodes {
		if !n.Voter || n.ID == leaving {
			continue
		}
		stay++
		if v := n.asVoter(); !v.Counts(leader) {
			short.Add(v)
		}
	}
	if short.Len() == 0 || stay-short.Len() > stay/2 {
		return nil
	}
	return &control.Refused{Code: fsm.CodeConflict, Message: fmt.Sprintf(
		"node %s was not removed, because only %d of the %d other voters can be relied on, which is no majority: %s",
		leaving, stay-short.Len(), stay, short.BeforeRemoval(string(leaving)))}
}

func (n NodeStatus) asVoter() topology.Voter {
	v := topology.Voter{ID: string(n.ID), Unreachable: n.Role == unreachable, NoLease: n.Standing == noLease, Behind: n.Behind, Term: n.Term}
	if n.Fitness != nil {
		v.Fitness = *n.Fitness
	}
	return v
}

func keepRunning(leaving fsm.NodeID, away []fsm.NodeID) string {
	names := make([]string, len(away))
	for i, id := range away {
		names[i] = string(id)
	}
	return fmt.Sprintf("keep %s running until %s is back", leaving, strings.Join(names, " or "))
}

// anotherServes refuses to take out the only node that uses keys. The state knows who is drained, and not who is sealed, as a node is after its restart.
func (k *Keeper) anotherServes(ctx context.Context, ch NodeChange) error {
	here := k.local(StatusQuery{SkipDigests: true})
	if ch.Action == NodeUndrain || ch.Stolen || (ch.Node != k.plane.Node && here.Lease && !here.Sealed) {
		return nil // without asking all of them, some of which may be lost
	}
	nodes, _ := k.ask(ctx, k.plane.State())
	serving := slices.DeleteFunc(nodes, func(n NodeStatus) bool { return n.Standing != fsm.StandingServing.String() })
	if len(serving) != 1 || serving[0].ID != ch.Node {
		return nil
	}
	return &control.Refused{Code: fsm.CodeConflict, Message: fmt.Sprintf(
		"node %s is the last one that serves, and no key could be used without it: undrain another, or have custodians unseal one (conclave "+
			"unseal); or seal the cluster (conclave seal)", ch.Node)}
}

// Device is what a token says of itself, as the state keeps it.
func Device(t hsm.Token) fsm.Device {
	info := t.Info()
	d := fsm.Device{HSM: line(info.Model, maxModel), Library: line(info.Library, maxDeviceText), HardwareSafe: info.HardwareSafe}
	if module := hsm.GoModule(); module != "" { // beside a device too: TLS, the logs and the shares are the program's work
		module = "; program built with " + module + "; outside that module: " + hsm.OutsideGoModule()
		d.Library = line(d.Library, maxDeviceText-len(module)) + module
	}
	for _, c := range t.Capabilities() {
		if c.Usable() {
			d.Algorithms = append(d.Algorithms, string(c.Algorithm))
		}
		if lacks := c.Lacks(); lacks != 0 {
			d.Lacks = append(d.Lacks, fsm.Lack{Algorithm: string(c.Algorithm), Why: line(c.Missing, maxDeviceText), Operations: lacks.Names()})
		}
		operations := some(c.Can.Names())
		if info.Derives && c.Algorithm.Family() == hsm.FamilyCipher {
			operations = append(operations, fsm.DerivesKeys)
		}
		d.Capabilities = append(d.Capabilities, fsm.Capability{Algorithm: string(c.Algorithm), Operations: operations})
	}
	slices.Sort(d.Algorithms)
	slices.SortFunc(d.Lacks, func(a, b fsm.Lack) int { return strings.Compare(a.Algorithm, b.Algorithm) })
	slices.SortFunc(d.Capabilities, func(a, b fsm.Capability) int { return strings.Compare(a.Algorithm, b.Algorithm) })
	return d
}

// Maker is what makes a token's keys of an algorithm, as the state keeps it.
func Maker(t hsm.Token, a hsm.Algorithm) string { return line(t.Info().Maker(a), fsm.MaxMadeBy) }

// some makes nil of no names, as reading the state back does.
func some(names []string) []string {
	if len(names) == 0 {
		return nil
	}
	return names
}

// Limits of the state machine on a device's words, in bytes.
const (
	maxModel      = 128
	maxDeviceText = 512
)

// line makes one line of a device's words, which may be anything: the state takes neither control characters nor more than limit.
func line(s string, limit int) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
	if len(s) > limit {
		s = strings.ToValidUTF8(s[:limit], "")
	}
	return s
}

// React tells the cluster when this node has other addresses, another datacenter or another HSM release than the state says. It never
// blocks.
func (k *Keeper) React(s *fsm.State) {
	if s.Cluster().GossipKnown != 0 && k.plane.Leads() {
		k.plane.Once(&k.rekeying, k.replaceGossipKey)
	}
	n, member := s.Node(k.plane.Node)
	if !member {
		return
	}
	var changes []fsm.Command
	move := fsm.MoveNode{Node: k.plane.Node, ClusterAddr: k.cfg.ClusterAddr, APIAddr: k.cfg.APIAddr}
	if n.Datacenter != k.cfg.Datacenter && s.FeatureLevel() >= fsm.DatacenterMoveLevel {
		move.Datacenter = k.cfg.Datacenter
	}
	if n.ClusterAddr != move.ClusterAddr || n.APIAddr != move.APIAddr || move.Datacenter != "" {
		changes = append(changes, move)
	}
	if device := k.currentDevice(); !n.Device.Equal(device) {
		changes = append(changes, fsm.DescribeDevice{Node: k.plane.Node, Device: device})
	}
	if len(changes) == 0 {
		return
	}
	k.plane.Once(&k.describing, func(ctx context.Context) {
		for _, c := range changes {
			if _, err := k.plane.Report(ctx, c); err != nil && ctx.Err() == nil {
				k.log.Warn("a change of this node is not yet recorded in the cluster", "change", changeOf(c), "err", err)
			}
		}
	})
}

// replaceGossipKey makes another one for the members that stay. What fails is found again by the next look at the state.
func (k *Keeper) replaceGossipKey(ctx context.Context) {
	key := make([]byte, gossipKeySize)
	defer clear(key)
	err := k.cfg.Token.Random(key)
	s := k.plane.State()
	next := fsm.ReplaceGossipKey{Known: s.Cluster().GossipKnown}
	for _, n := range s.Staying() {
		var sealed []byte
		if err == nil {
			sealed, err = ceremony.SealToNode(n.ExchangeKey, gossipInfo(s.ClusterID(), n.ID), key)
		}
		next.Keys = append(next.Keys, fsm.GossipKey{Node: n.ID, Sealed: sealed})
	}
	if err == nil {
		_, err = k.plane.Propose(ctx, next)
	}
	if err != nil && ctx.Err() == nil {
		k.log.Warn("gossip keeps a key that a former member knows, for now", "err", err)
	}
}

func changeOf(c fsm.Command) string {
	if _, moved := c.(fsm.MoveNode); moved {
		return "addresses"
	}
	return "hsm"
}

package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// Standing is a member's part in serving keys.
type Standing uint8

const (
	StandingServing  Standing = iota // it may use keys
	StandingDraining                 // it was ordered to stop, and may not have heard of it
	StandingDrained                  // it uses no key, until it is undrained
	StandingRemoving                 // it leaves the cluster once it is known to use no key
	StandingWitness                  // it never uses a key
)

var standingNames = [...]string{
	StandingServing: "serving", StandingDraining: "draining", StandingDrained: "drained", StandingRemoving: "removing",
	StandingWitness: "witness",
}

// String is the standing as users and events write it.
func (s Standing) String() string {
	if int(s) < len(standingNames) {
		return standingNames[s]
	}
	return fmt.Sprintf("standing %d", uint8(s))
}

// Standing of a member as this state knows it.
func (s *State) Standing(n Node) Standing {
	switch {
	case n.RemovedAt != 0:
		return StandingRemoving
	case n.Witness:
		return StandingWitness
	case n.DrainedAt == 0:
		return StandingServing
	case !s.Barriers().Done(n.DrainedAt):
		return StandingDraining
	default:
		return StandingDrained
	}
}

// DrainedAt is the index of the order by which a member uses no key; 0 if it may. It is asked for every use.
func (s *State) DrainedAt(id NodeID) uint64 {
	if s.drained == 0 {
		return 0
	}
	n, found := s.nodes.Get(id)
	if !found {
		return 0
	}
	return n.DrainedAt
}

// Incumbent is the process that serves as a node, the last that reported an unseal, and the index of that report; an empty boot id if
// none has since the node became a member, or it is none. What any other process of that name holds of leases counts for nothing, since nobody waits for
// it: it may run on a copy of the node's data, or on what it had as an earlier member.
func (s *State) Incumbent(id NodeID) (boot string, since uint64) {
	n, found := s.nodes.Get(id)
	if !found {
		return "", 0
	}
	return n.UnsealedBoot, n.UnsealedAt
}

// Serves reports whether a process is its node's incumbent, and the node was not ordered to drain. It is asked for every use.
func (s *State) Serves(id NodeID, boot string) bool {
	n, found := s.nodes.Get(id)
	return found && n.UnsealedBoot == boot && n.DrainedAt == 0
}

// member finds the node that an order is about.
func (x *execution) member(id NodeID) (Node, error) {
	n, known := x.state.Node(id)
	switch {
	case !known:
		return n, refuse(CodeNotFound, "there is no node %q", clip(string(id)))
	case n.RemovedAt != 0:
		return n, refuse(CodeConflict, "node %s is being removed since index %d, which cannot be undone: "+
			"admit it again once the removal is complete", id, n.RemovedAt)
	}
	return n, nil
}

// DrainNode takes a member out of the serving set: it uses no key any more, and replicates and votes as before.
type DrainNode struct {
	Node   NodeID `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

func (c DrainNode) apply(x *execution) error {
	n, err := x.member(c.Node)
	if err != nil {
		return err
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	if n.DrainedAt != 0 {
		return refuse(CodeConflict, "node %s has been %s since index %d", n.ID, x.state.Standing(n), n.DrainedAt)
	}
	if err := n.mayDrain(x); err != nil {
		return err
	}
	n.DrainedAt, n.LastDrain = x.index, x.index
	n.order(x, StandingServing, StandingDraining, c.Reason, "")
	x.state.drained++
	return nil
}

// replay does nothing: the restored cluster has other nodes.
func (DrainNode) replay(*restore) Taken { return Taken{} }

// order stores a node with an order that opens a barrier.
func (n Node) order(x *execution, from, to Standing, reason, detail string) {
	x.state.nodes.Set(n.ID, &n)
	x.restrict(nodeSubject(n.ID))
	x.emit(Event{Subject: nodeSubject(n.ID), From: from.String(), To: to.String(), Reason: reason, Detail: detail})
}

// mayDrain: a cluster whose last node serves no more is one whose keys are all out of use, and that has an order of its own.
func (n Node) mayDrain(x *execution) error {
	if n.DrainedAt == 0 && x.state.nodes.Len()-x.state.drained <= 1 {
		return refuse(CodeConflict, "node %s is the last one that serves: undrain or admit another first, or seal the cluster (conclave seal)", n.ID)
	}
	return x.roomForBarrier()
}

// UndrainNode takes it back in.
type UndrainNode struct {
	Node NodeID `cbor:"1,keyasint,omitempty"`
}

// apply waits for the drain's barrier: an acknowledgement that says "it signs nothing any more" must not come after it does.
func (c UndrainNode) apply(x *execution) error {
	n, err := x.member(c.Node)
	if err != nil {
		return err
	}
	switch x.state.Standing(n) {
	case StandingServing:
		return refuse(CodeConflict, "node %s is serving: there is nothing to undo", n.ID)
	case StandingWitness:
		return refuse(CodeConflict, "node %s is a witness and never uses keys: to change that, remove it and let it join again without "+
			"witness: true", n.ID)
	case StandingDraining:
		return refuse(CodeConflict, "node %s is still draining: wait until the drain is acknowledged (conclave node list)", n.ID)
	}
	if err := n.canServeAll(x); err != nil { // keys may have been made since that it cannot use
		return err
	}
	n.DrainedAt = 0
	x.state.nodes.Set(n.ID, &n)
	x.state.drained--
	x.emit(Event{Subject: nodeSubject(n.ID), From: StandingDrained.String(), To: StandingServing.String()})
	return nil
}

// stolen is the detail of the removal of a node whose machine somebody else may have.
const stolen = "stolen"

// RemoveNode drains a member, unless it is drained, and makes it no member once it is known to use no key any more.
type RemoveNode struct {
	Node   NodeID `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
	// WithoutReceipts removes it although it owes the receipts of destructions, for which it is named as an exception. That takes a reason.
	WithoutReceipts bool `cbor:"3,keyasint,omitempty"`
	// Stolen removes it whatever it owes, and whatever that leaves of the roster, because somebody else may have the machine. That takes a reason.
	Stolen bool `cbor:"4,keyasint,omitempty"`
	// KeepTokens: the thief cannot have read requests, as when the machine was off. Else a theft ends API tokens.
	KeepTokens bool `cbor:"5,keyasint,omitempty"`
}

// apply also takes back the tokens with which the node could come again: whoever removes it decides anew.
func (c RemoveNode) apply(x *execution) error {
	if n, _ := x.state.Node(c.Node); n.RemovedAt != 0 && c.Stolen && x.state.FeatureLevel() >= stolenMasterLevel {
		return c.reportLeavingNodeStolen(x, n)
	}
	n, err := x.member(c.Node)
	if err != nil {
		return err
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	if err := n.mayDrain(x); err != nil {
		return err
	}
	detail := ""
	if err := c.mayLeave(x, n); err != nil {
		return err
	}
	if c.Stolen {
		detail = stolen
		x.noteStolenNode(n)
	}
	from := x.state.Standing(n)
	if n.DrainedAt == 0 {
		n.DrainedAt = x.index
		x.state.drained++
	}
	n.RemovedAt, x.state.cluster.GossipKnown = x.index, x.index
	n.order(x, from, StandingRemoving, c.Reason, detail)
	for _, t := range x.state.tokens.Values() {
		if t.Node == n.ID {
			x.state.deleteToken(t.ID)
		}
	}
	x.abortRostersOf(n.ID)
	c.revokeSeenTokens(x)
	return nil
}

// noteStolenNode records that an attacker may have the node's copies of the cluster's CA key and of the master key.
func (x *execution) noteStolenNode(n Node) {
	x.state.cluster.Authority.Outlived = x.index
	if x.state.couldHaveMaster(n) {
		x.noteStolenMaster(n.ID)
	}
}

// reportLeavingNodeStolen adds what a theft requires to a removal that has not completed. That removal keeps its own barrier.
func (c RemoveNode) reportLeavingNodeStolen(x *execution, n Node) error {
	if err := cmp.Or(ValidReason(c.Reason), c.mayLeave(x, n)); err != nil {
		return err
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.noteStolenNode(n)
	removing := StandingRemoving.String()
	x.emit(Event{Subject: nodeSubject(n.ID), From: removing, To: removing, Reason: c.Reason, Detail: stolen})
	c.revokeSeenTokens(x)
	return nil
}

// replay matters only for a stolen node, because the restored cluster has other nodes. The event repeats the lost one, so that
// anyone who verifies signatures learns that the node was stolen.
func (c RemoveNode) replay(r *restore) Taken {
	if !c.Stolen {
		return Taken{}
	}
	taken := r.outliveAuthority(Event{Subject: nodeSubject(c.Node), To: StandingRemoving.String(), Reason: c.Reason, Detail: stolen})
	c.revokeSeenTokens(r.execution)
	r.noteStolenMaster(c.Node) // the node may have been admitted after the backup, so the backup's rosters cannot rule it out
	return taken
}

// mayLeave: one that somebody else may have is removed whatever it owes.
func (c RemoveNode) mayLeave(x *execution, n Node) error {
	switch {
	case !c.Stolen:
		if err := c.owesReceipt(x, n); err != nil {
			return err
		}
		return c.outnumbers(x, n)
	case strings.TrimSpace(c.Reason) == "":
		return invalid("removing a stolen node needs a reason, which is recorded in the lifecycle log (--reason)")
	default:
		return nil
	}
}

// abortRostersOf ends the ceremonies whose roster has a node which leaves: no custodian is to put it in force.
func (x *execution) abortRostersOf(id NodeID) {
	proposes := func(c Ceremony) bool {
		return slices.ContainsFunc(c.Roster.Nodes, func(n RosterNode) bool { return n.ID == id })
	}
	for _, purpose := range []Purpose{PurposeGenesis, PurposeRoster, PurposeCustodians, PurposeRotation} {
		x.abortCeremonies(purpose, proposes, "node "+string(id)+" was ordered to leave")
	}
}

// owesReceipt: a destruction ends with every node's receipt. A node that is lost for good never gives one, so whoever removes it says that the destruction has an
// exception, and why; settleNode names it.
func (c RemoveNode) owesReceipt(x *execution, n Node) error {
	owed := x.state.Schedule().AwaitingErasure(n.ID, 1)
	if len(owed) == 0 || c.WithoutReceipts && strings.TrimSpace(c.Reason) != "" {
		return nil
	}
	k, _ := x.state.KeyByID(owed[0].Key)
	return refuse(CodeConflict, "key %s version %d is being destroyed, and node %s has not confirmed that it erased it: "+
		"start the node and wait for its receipt; if the node is permanently lost, remove it with --without-receipts and a --reason, and the "+
		"key's record will list it as an exception", k.Name, owed[0].Version, n.ID)
}

// outnumbers: a custodian's program believes what more than half of the roster's nodes say of the cluster. So many must stay, or those that left could say it, and those
// that stay could not.
func (c RemoveNode) outnumbers(x *execution, n Node) error {
	roster, _ := x.state.Roster()
	if !slices.ContainsFunc(roster.Nodes, n.RosterNode().Equal) {
		return nil
	}
	stay := 0
	for _, rn := range roster.Nodes {
		if rn.ID != n.ID && x.state.GetsShares(rn) {
			stay++
		}
	}
	if 2*stay > len(roster.Nodes) {
		return nil
	}
	return refuse(CodeConflict, "without node %s only %d of the %d nodes in roster version %d would remain, and custodians "+
		"require more than half: they must first sign a roster without it, with: %s; if someone else may have the machine, "+
		"remove it immediately with --stolen", n.ID, stay, len(roster.Nodes), roster.Version,
		suggest.Command("conclave ceremony roster --leave-out %s", suggest.List(n.ID)))
}

// forget takes a node out of the state.
func (n Node) forget(x *execution) {
	x.state.nodes.Delete(n.ID)
	former := append(slices.Clone(x.state.cluster.Former), FormerNode{ID: n.ID, LeftAt: x.state.now, Key: n.IdentityKey})
	x.state.cluster.Former = former[max(0, len(former)-maxFormer):]
}

// settleNode takes a node out that was to be removed: it uses no key any more, wherever it is.
func (b PendingBarrier) settleNode(x *execution) {
	id, isNode := cutNode(b.Subject)
	n, known := x.state.Node(id)
	if !isNode || !known || n.RemovedAt != b.Index {
		return
	}
	n.forget(x)
	x.state.drained--
	x.emit(Event{Action: "node.removed", Subject: b.Subject, From: StandingRemoving.String()})
	x.settleDestructions(id)
	x.settleRotation(id)
	if open, ok := x.state.Ceremonies().Open(PurposeUnseal); ok && len(open.Unsealed) > 0 {
		open.endUnseal(x) // it may have been the last one that was waited for
		x.result.Ceremony = ""
	}
}

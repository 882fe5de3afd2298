package fsm

import (
	"bytes"
	"crypto/subtle"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

const nodePrefix = "node/"

func nodeSubject(id NodeID) string { return nodePrefix + string(id) }

func cutNode(subject string) (NodeID, bool) {
	id, ok := strings.CutPrefix(subject, nodePrefix)
	return NodeID(id), ok
}

const clusterSubject = "cluster"

// InitCluster is the first entry of every log.
type InitCluster struct {
	ClusterID    string        `cbor:"1,keyasint,omitempty"`
	Dev          bool          `cbor:"2,keyasint,omitempty"`
	FeatureLevel uint32        `cbor:"3,keyasint,omitempty"`
	Authority    []byte        `cbor:"4,keyasint,omitempty"` // DER, the founder's passing one
	Node         Node          `cbor:"5,keyasint,omitzero"`
	Certificates []Certificate `cbor:"6,keyasint,omitempty"`
}

func (c InitCluster) apply(x *execution) error {
	if err := c.check(x); err != nil {
		return err
	}
	x.state.cluster = Cluster{
		ID: c.ClusterID, Epoch: 1, Dev: c.Dev, FeatureLevel: c.FeatureLevel, CreatedAt: x.state.now,
		Authority: Authority{Certificate: c.Authority, Since: x.index},
	}
	x.emit(Event{Subject: clusterSubject, SubjectID: c.ClusterID, Detail: fmt.Sprintf("dev=%t", c.Dev)})
	c.Node.add(x, "")
	for _, cert := range c.Certificates {
		cert.record(x)
	}
	return nil
}

func (c InitCluster) check(x *execution) error {
	if x.state.Initialised() {
		return refuse(CodeExists, "the cluster %s already exists", x.state.cluster.ID)
	}
	if err := ValidClusterID(c.ClusterID); err != nil {
		return err
	}
	if c.FeatureLevel < oldestLevel {
		return invalid("feature level %d is too low: this release supports none below %d", c.FeatureLevel, oldestLevel)
	}
	if c.FeatureLevel > FeatureLevel {
		return x.halt("the cluster begins at feature level %d, and this release understands %d", c.FeatureLevel, FeatureLevel)
	}
	// Certificates are not parsed here: what a parser accepts changes with its release, and replicas may run two of them.
	if err := validSize("the CA certificate", c.Authority, 1, maxCertificate); err != nil {
		return err
	}
	if err := validNode(c.Node); err != nil {
		return err
	}
	if c.Node.Witness {
		return invalid("the first node cannot be a witness, because it must use keys: initialise the cluster on another node")
	}
	return x.checkFirstCertificates(c.Certificates)
}

func (x *execution) checkFirstCertificates(certificates []Certificate) error {
	seen := make(map[string]bool, len(certificates))
	for _, cert := range certificates {
		if err := cert.check(x, x.state.now); err != nil {
			return err
		}
		if seen[cert.Serial] {
			return refuse(CodeExists, "certificate %s is given twice", cert.Serial)
		}
		seen[cert.Serial] = true
	}
	return nil
}

// CreateJoinToken allows Node to join once before ExpiresAt.
type CreateJoinToken struct {
	ID        string `cbor:"1,keyasint,omitempty"`
	Node      NodeID `cbor:"2,keyasint,omitempty"`
	Hash      []byte `cbor:"3,keyasint,omitempty"`
	ExpiresAt Time   `cbor:"4,keyasint,omitempty"`
	// Witness: the node is to be one, which votes without custodians. The administrator says so, and not the machine that comes.
	Witness bool `cbor:"5,keyasint,omitempty"`
}

// apply also forgets expired tokens, so that the table needs no other care.
func (c CreateJoinToken) apply(x *execution) error {
	if err := validUUID("token id", c.ID); err != nil {
		return err
	}
	if err := ValidNodeID(string(c.Node)); err != nil {
		return err
	}
	if err := validSize("the token's hash", c.Hash, hashSize, hashSize); err != nil {
		return err
	}
	if !c.ExpiresAt.After(x.state.now) || c.ExpiresAt.After(x.state.now.Add(MaxJoinTokenLife)) {
		return invalid("a join token must expire within 24h from now, %s, not at %s", stamp(x.state.now), stamp(c.ExpiresAt))
	}
	if _, taken := x.state.tokens.Get(c.ID); taken {
		return refuse(CodeExists, "token %s already exists", c.ID)
	}
	expired := x.expiredTokens()
	if x.state.tokens.Len()-len(expired) >= MaxJoinTokens {
		return refuse(CodeLimit, "%d join tokens are valid: use them or wait until they expire", MaxJoinTokens)
	}
	if err := x.demandIf(true, x.deed.Approval); err != nil {
		return err
	}
	for _, id := range expired {
		x.state.deleteToken(id)
	}
	x.state.setToken(JoinToken{ID: c.ID, Node: c.Node, Hash: c.Hash, ExpiresAt: c.ExpiresAt, By: x.entry.Actor, With: x.entry.Credential.Serial, Witness: c.Witness})
	x.emit(Event{Subject: nodeSubject(c.Node), SubjectID: c.ID, Detail: "expires_at=" + stamp(c.ExpiresAt)})
	return nil
}

func (x *execution) expiredTokens() []string {
	var ids []string
	for _, t := range x.state.tokens.Values() {
		if !t.ExpiresAt.After(x.state.now) {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// AdmitNode uses a token. Applying it again with the same identity key returns the same result.
type AdmitNode struct {
	TokenID   string `cbor:"1,keyasint,omitempty"`
	TokenHash []byte `cbor:"2,keyasint,omitempty"`
	Node      Node   `cbor:"3,keyasint,omitzero"`
	// GossipSince says which gossip key the node was given.
	GossipSince uint64 `cbor:"4,keyasint,omitempty"`
}

func (AdmitNode) by(*State, NodeID) bool { return true } // the token inside is what counts

// apply makes the node a member. A member that lost its disk is removed first, whatever it still has: it has a vote in raft and
// does not remember how it voted, and what it had acknowledged as written is not there any more.
func (c AdmitNode) apply(x *execution) error {
	if err := validNode(c.Node); err != nil {
		return err
	}
	token, err := c.checkToken(x)
	if err != nil {
		return err
	}
	if token.UsedBy != nil {
		x.result.Index = token.UsedAt
		return nil
	}
	if err := c.Node.checkNewcomer(x); err != nil {
		return err
	}
	token.UsedBy, token.UsedAt, c.Node.With = c.Node.IdentityKey, x.index, token.With
	x.state.setToken(token)
	c.Node.add(x, token.ID)
	if c.GossipSince != x.state.cluster.GossipSince { // it was replaced meanwhile, so everybody gets another one
		x.state.cluster.GossipKnown = x.index
	}
	return nil
}

// MoveNode is a member's word that it has other addresses now, or another datacenter.
type MoveNode struct {
	Node        NodeID `cbor:"1,keyasint,omitempty"`
	ClusterAddr string `cbor:"2,keyasint,omitempty"`
	APIAddr     string `cbor:"3,keyasint,omitempty"`
	Datacenter  string `cbor:"4,keyasint,omitempty" level:"3"` // empty: it stays
}

func (c MoveNode) by(_ *State, from NodeID) bool { return c.Node == from }

// apply follows a member to other addresses; its keys and its name stay.
func (c MoveNode) apply(x *execution) error {
	n, known := x.state.Node(c.Node)
	if !known {
		return refuse(CodeNotFound, "there is no node %q", clip(string(c.Node)))
	}
	from := n.ClusterAddr + " " + n.APIAddr
	n.ClusterAddr, n.APIAddr = c.ClusterAddr, c.APIAddr
	detail := ""
	if c.Datacenter != "" {
		n.Datacenter, detail = c.Datacenter, "datacenter="+quote(c.Datacenter)
	}
	if err := validNode(n); err != nil {
		return err
	}
	x.state.nodes.Set(n.ID, &n)
	x.emit(Event{Subject: nodeSubject(n.ID), From: from, To: c.ClusterAddr + " " + c.APIAddr, Detail: detail})
	return nil
}

// DescribeDevice is a member's word that its HSM is another release now, or can do other things.
type DescribeDevice struct {
	Node   NodeID `cbor:"1,keyasint,omitempty"`
	Device Device `cbor:"2,keyasint,omitzero"`
}

func (c DescribeDevice) by(_ *State, from NodeID) bool { return c.Node == from }

// apply follows a member's HSM to another release. What the device lost cannot be refused, because it is a fact: the node
// answers so for each key, and new keys that need it are refused. But a hardware boundary does not come and go: a node that has
// another device joins anew.
func (c DescribeDevice) apply(x *execution) error {
	n, known := x.state.Node(c.Node)
	if !known {
		return refuse(CodeNotFound, "there is no node %q", clip(string(c.Node)))
	}
	c.Device = c.Device.sorted()
	if err := validDevice(c.Device); err != nil {
		return err
	}
	if c.Device.HardwareSafe != n.Device.HardwareSafe {
		return refuse(CodeConflict, "node %s was admitted with hardware_safe=%t: a node with another kind of HSM must join again",
			n.ID, n.Device.HardwareSafe)
	}
	if c.Device.Equal(n.Device) {
		return nil
	}
	from := n.Device
	n.Device = c.Device
	x.state.nodes.Set(n.ID, &n)
	detail := fmt.Sprintf("gained=%s lost=%s",
		quote(without(n.Device.Algorithms, from.Algorithms)), quote(without(from.Algorithms, n.Device.Algorithms)))
	if n.Device.Software != from.Software {
		detail += " software=" + quote(n.Device.Software)
	}
	x.emit(Event{Subject: nodeSubject(n.ID), From: from.name(), To: n.Device.name(), Detail: detail})
	return nil
}

// without lists what a has and b has not.
func without(a, b []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) }), " ")
}

// name is the device in one line of the log.
func (d Device) name() string { return strings.TrimSpace(d.HSM + " " + d.Library) }

// checkToken answers every fault of a token alike: a stranger must not learn which part was right.
func (c AdmitNode) checkToken(x *execution) (JoinToken, error) {
	t, ok := x.state.JoinToken(c.TokenID)
	good := ok && subtle.ConstantTimeCompare(t.Hash, c.TokenHash) == 1 && t.Node == c.Node.ID
	usedByIt := t.UsedBy != nil && bytes.Equal(t.UsedBy, c.Node.IdentityKey)
	unused := t.UsedBy == nil && t.ExpiresAt.After(x.state.now)
	if !good || !usedByIt && !unused {
		return JoinToken{}, refuse(CodeDenied, "the join token is not valid for node %s: create another (conclave node token)", c.Node.ID)
	}
	if t.Witness != c.Node.Witness {
		return JoinToken{}, refuse(CodeDenied, "witness is %t in the configuration of node %s, but %t in its join token: "+
			"change the configuration, or create another token (conclave node token, with --witness for a witness)",
			c.Node.Witness, c.Node.ID, t.Witness)
	}
	return t, nil
}

func (n Node) checkNewcomer(x *execution) error {
	old, known := x.state.Node(n.ID)
	switch {
	case old.RemovedAt != 0:
		return refuse(CodeConflict, "node %s is being removed: admit it again once the removal is complete (conclave node list)", n.ID)
	case known && !bytes.Equal(old.IdentityKey, n.IdentityKey):
		return refuse(CodeExists, "a node %s with another identity key is already a member: choose another name, or remove "+
			"that node first (%s)", n.ID, suggest.Command("conclave node remove %s", n.ID))
	case known:
		return refuse(CodeExists, "node %s is already a member: if it lost its disk, remove it first (%s), because its votes "+
			"still count", n.ID, suggest.Command("conclave node remove %s", n.ID))
	case x.state.nodes.Len() >= MaxNodes:
		return refuse(CodeLimit, "the cluster has %d nodes, which is its limit", MaxNodes)
	}
	for _, m := range x.state.nodes.Values() {
		if bytes.Equal(m.IdentityKey, n.IdentityKey) {
			return refuse(CodeConflict, "node %s has the identity key of node %s: give each node its own keystore", n.ID, m.ID)
		}
		if m.Witness && n.Witness {
			return refuse(CodeConflict, "node %s is already the cluster's witness, and several witnesses could form a majority "+
				"that serves no keys; remove it first (%s)", m.ID, suggest.Command("conclave node remove %s", m.ID))
		}
	}
	if n.Witness {
		return nil // it is asked for no key
	}
	return n.canServeAll(x)
}

func (n Node) canServeAll(x *execution) error {
	var err error
	x.state.scanKeys(func(_ KeyName, k *Key) bool {
		err = n.canServe(x, *k)
		return err == nil
	})
	return err
}

// canServe: any node is asked for any key, so a node that cannot use one of them does not join. Keys that are gone for good
// ask nothing of it.
func (n Node) canServe(x *execution, k Key) error {
	if !k.hasMaterial() || k.Name.Own() {
		return nil
	}
	if !slices.Contains(n.Device.Algorithms, k.Algorithm) {
		return refuse(CodeUnsupported, "node %s (%s) cannot use %s, which existing keys need%s", n.ID, n.Device.HSM, k.Algorithm, n.Device.lack(k.Algorithm))
	}
	if c, _ := x.state.Classes().Get(k.Class); c.HardwareOnly && !n.Device.HardwareSafe && !x.state.cluster.Dev {
		return refuse(CodeUnsupported, "node %s (%s) has no hardware boundary, and there are keys of class %s", n.ID, n.Device.HSM, k.Class)
	}
	return nil
}

// add makes a member of a node. What only this log says of members, the node does not say of itself.
func (n Node) add(x *execution, token string) {
	n.JoinedAt, n.UnsealedBoot, n.UnsealedAt, n.DrainedAt, n.RemovedAt = x.state.now, "", 0, 0, 0
	n.Generation, n.OpenedAt, n.LastDrain, n.Restart, n.Anchor = 0, 0, 0, nil, Anchor{}
	n.Device = n.Device.sorted()
	detail := fmt.Sprintf("hsm=%s hardware_safe=%t datacenter=%s", quote(n.Device.HSM), n.Device.HardwareSafe, quote(n.Datacenter))
	if n.Witness {
		n.DrainedAt, detail = x.index, detail+" witness=true"
		x.state.drained++
	}
	x.state.nodes.Set(n.ID, &n)
	x.emit(Event{Action: "node.admit", Subject: nodeSubject(n.ID), SubjectID: token, Detail: detail})
}

func validNode(n Node) error {
	if err := ValidNodeID(string(n.ID)); err != nil {
		return err
	}
	for _, field := range []struct {
		what, text string
		least, max int
	}{
		{"the node's cluster address", n.ClusterAddr, 1, maxAddress}, {"the node's API address", n.APIAddr, 1, maxAddress},
		{"the node's datacenter", n.Datacenter, 0, maxShort},
	} {
		if len(field.text) < field.least {
			return invalid("%s is missing", field.what)
		}
		if err := validText(field.what, field.text, field.max); err != nil {
			return err
		}
	}
	if err := validDevice(n.Device); err != nil {
		return err
	}
	return validNodeBytes(n)
}

func validNodeBytes(n Node) error {
	for _, field := range []struct {
		what       string
		bytes      []byte
		least, max int
	}{
		{"the node's identity key", n.IdentityKey, 1, maxPublicKey},
		{"the node's exchange key", n.ExchangeKey, exchangeKeySize, exchangeKeySize},
		{"the node's certificate", n.Certificate, 0, maxCertificate},
		{"the sealed gossip key", n.GossipKey, 0, maxSecrets},
	} {
		if err := validSize(field.what, field.bytes, field.least, field.max); err != nil {
			return err
		}
	}
	return n.checkHybridKey()
}

// ReplaceGossipKey gives the members that stay another key for gossip, each sealed to its HSM. Who left knows only the former one.
type ReplaceGossipKey struct {
	Known uint64      `cbor:"1,keyasint,omitempty"` // Cluster.GossipKnown
	Keys  []GossipKey `cbor:"2,keyasint,omitempty"`
}

// GossipKey is one node's copy.
type GossipKey struct {
	Node   NodeID `cbor:"1,keyasint,omitempty"`
	Sealed []byte `cbor:"2,keyasint,omitempty"`
}

func (c ReplaceGossipKey) apply(x *execution) error {
	if c.Known == 0 || c.Known != x.state.cluster.GossipKnown {
		return refuse(CodeConflict, "since index %d the gossip key was replaced, or another node has left: read the state again", c.Known)
	}
	staying := x.state.Staying()
	if len(staying) != len(c.Keys) {
		return refuse(CodeConflict, "there are %d gossip keys for %d remaining members: read the members again", len(c.Keys), len(staying))
	}
	for i, k := range c.Keys {
		if k.Node != staying[i].ID {
			return refuse(CodeConflict, "a gossip key is for node %q, not for %s", clip(string(k.Node)), staying[i].ID)
		}
		if err := validSize("the sealed gossip key", k.Sealed, 1, maxSecrets); err != nil {
			return err
		}
	}
	for _, k := range c.Keys {
		n, _ := x.state.Node(k.Node)
		n.GossipKey = k.Sealed
		x.state.nodes.Set(n.ID, &n)
	}
	x.state.cluster.GossipKnown, x.state.cluster.GossipSince = 0, x.index
	x.emit(Event{Subject: clusterSubject, SubjectID: x.state.cluster.ID, Detail: fmt.Sprintf("nodes=%d", len(c.Keys))})
	return nil
}

func (s *State) setToken(t JoinToken) {
	s.tokens.Set(t.ID, &t)
	s.schedule.Set(tokenDue(t))
}

func (s *State) deleteToken(id string) {
	if t, ok := s.JoinToken(id); ok {
		s.tokens.Delete(id)
		s.schedule.Delete(tokenDue(t))
	}
}

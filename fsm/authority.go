package fsm

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
)

// Authority signs the certificates by which clients know nodes. It has no other power: clients and nodes are known by their recorded keys.
type Authority struct {
	Certificate []byte  `cbor:"1,keyasint,omitempty"` // DER, signed by itself: what clients trust
	Key         KeyName `cbor:"2,keyasint,omitempty"` // of the vault; empty: the founder's passing one, which signs until the cluster has a master
	Since       uint64  `cbor:"3,keyasint,omitempty"` // index
	// Links are certificates by which each authority vouches for the one after it, the oldest first. So clients who know only a former one go on.
	Links [][]byte `cbor:"4,keyasint,omitempty"`
	// Outlived is the index of the order by which a stolen machine left, that may have had certificates signed; 0: none. The cluster makes another authority by itself.
	Outlived uint64 `cbor:"5,keyasint,omitempty"`
}

// Missing reports that the cluster's nodes are to make an authority without being asked: the vault has none yet, or one that a thief may have used.
func (a Authority) Missing() bool { return a.Key == "" || a.Outlived != 0 }

// MaxVouched bounds what a node shows behind its own certificate. Who has heard of no authority since needs the present one's certificate.
const MaxVouched = 8

// OwnKeys and AuthorityKeys are what the names of the cluster's own keys begin with, and those of its authorities. Only nodes use and change them.
const (
	OwnKeys       = "conclave/"
	AuthorityKeys = OwnKeys + "authority/"
)

// Own reports whether a name is for one of the cluster's own keys.
func (n KeyName) Own() bool { return strings.HasPrefix(string(n), OwnKeys) }

// ReplaceAuthority has clients know nodes by another key of the vault from now on.
type ReplaceAuthority struct {
	Key         KeyName `cbor:"1,keyasint,omitempty"`
	Certificate []byte  `cbor:"2,keyasint,omitempty"` // DER, signed by itself
	Link        []byte  `cbor:"3,keyasint,omitempty"` // DER, for the same key, signed by the authority before; empty: that one is lost
	Replaces    uint64  `cbor:"4,keyasint,omitempty"` // Since of the one before
	Reason      string  `cbor:"5,keyasint,omitempty"`
}

// by: a node makes an authority where there is none. To replace one takes an administrator.
func (ReplaceAuthority) by(s *State, from NodeID) bool {
	return s.cluster.Authority.Missing() && s.enrolled(from)
}

// apply: certificates are not parsed here, see InitCluster.
func (c ReplaceAuthority) apply(x *execution) error {
	before := x.state.cluster.Authority
	k := x.state.KeyRecord(c.Key)
	switch {
	case c.Replaces != before.Since:
		return refuse(CodeConflict, "the cluster CA of index %d was replaced at index %d: read it again", c.Replaces, before.Since)
	case k == nil || !strings.HasPrefix(string(c.Key), AuthorityKeys) || k.PrimaryVersion().State != StateActive:
		return refuse(CodeNotFound, "there is no active key %q for the cluster CA", clip(string(c.Key)))
	case c.Key == before.Key:
		return refuse(CodeExists, "%s is already the key of the cluster CA", c.Key)
	}
	if err := validSize("the CA certificate", c.Certificate, 1, maxCertificate); err != nil {
		return err
	}
	if err := validSize("the cross-certificate from the previous CA", c.Link, 0, maxCertificate); err != nil {
		return err
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	next := Authority{Certificate: c.Certificate, Key: c.Key, Since: x.index}
	if len(c.Link) > 0 {
		next.Links = append(slices.Clip(before.Links), c.Link)
		next.Links = next.Links[max(0, len(next.Links)-MaxVouched):]
	}
	x.state.cluster.Authority = next
	x.emit(Event{
		Subject: clusterSubject, SubjectID: x.state.cluster.ID, From: string(before.Key), To: string(c.Key), Reason: c.Reason,
		Detail: fmt.Sprintf("certificate=sha256:%x linked=%t", sha256.Sum256(c.Certificate), len(c.Link) > 0),
	})
	return nil
}

func (ReplaceAuthority) replay(r *restore) Taken { return r.outliveAuthority(r.authorityReplaced()) }

// outliveAuthority makes the nodes replace the backup's CA by themselves, and logs why. The CA's key is not ended, because it
// vouches for the next one.
func (r *restore) outliveAuthority(why Event) Taken {
	r.state.cluster.Authority.Outlived = r.index
	why.Command = r.encoded()
	r.emit(why)
	return Taken{Applied: true}
}

// authorityReplaced is the event which says that the lost epoch had replaced the CA.
func (r *restore) authorityReplaced() Event {
	return Event{
		Subject: clusterSubject, SubjectID: r.state.cluster.ID, From: string(r.state.cluster.Authority.Key),
		Reason: "it was replaced in the lost epoch: the nodes make another one",
	}
}

// CertifyNode is a member's word that the authority has signed its certificate for clients.
type CertifyNode struct {
	Node        NodeID `cbor:"1,keyasint,omitempty"`
	Certificate []byte `cbor:"2,keyasint,omitempty"` // DER
}

func (c CertifyNode) by(_ *State, from NodeID) bool { return c.Node == from }

func (c CertifyNode) apply(x *execution) error {
	n, known := x.state.Node(c.Node)
	if !known {
		return refuse(CodeNotFound, "there is no node %q", clip(string(c.Node)))
	}
	if err := validSize("the node's certificate", c.Certificate, 1, maxCertificate); err != nil {
		return err
	}
	n.Certificate = c.Certificate
	x.state.nodes.Set(n.ID, &n)
	detail := fmt.Sprintf("certificate=sha256:%x", sha256.Sum256(c.Certificate))
	if x.state.enrolled(n.ID) { // one that merely joined may say what it likes of itself
		detail += certifiedKey + base64.StdEncoding.EncodeToString(n.IdentityKey)
	}
	x.emit(Event{Subject: nodeSubject(n.ID), Detail: detail})
	return nil
}

// certifiedKey is before a node's identity key in the event of its certificate.
const certifiedKey = " key="

// CertifiedKey is the identity key (SubjectPublicKeyInfo, DER) that a node had when the event says that it was certified. So the log itself tells who signed its
// checkpoints, also when the node is gone and another has its name.
func (e Event) CertifiedKey() (node NodeID, key []byte, ok bool) {
	node, ok = cutNode(e.Subject)
	if !ok || e.Action != ActionOf(CertifyNode{}) && e.Action != ActionMigrate {
		return "", nil, false
	}
	key, err := base64.StdEncoding.DecodeString(e.Fields().Get("key"))
	return node, key, err == nil && len(key) > 0
}

// StolenNode is the node that an event says was removed because somebody else may have its machine, and with it its keys.
func (e Event) StolenNode() (NodeID, bool) {
	node, ok := cutNode(e.Subject)
	return node, ok && e.Action == ActionOf(RemoveNode{}) && e.Fields().Has(stolen)
}

// enrolled: a member that the custodians have put into the roster in force; before there is one, any.
func (s *State) enrolled(id NodeID) bool {
	r, convened := s.Roster()
	if !convened {
		_, member := s.Node(id)
		return member
	}
	return slices.ContainsFunc(r.Nodes, func(n RosterNode) bool { return n.ID == id && s.GetsShares(n) })
}

// usesKeys: a member that may have used keys: no witness, and none that has only joined. One that is leaving still reports what it did.
func (s *State) usesKeys(id NodeID) bool {
	n, member := s.Node(id)
	return member && !n.Witness && !s.IsGuest(n)
}

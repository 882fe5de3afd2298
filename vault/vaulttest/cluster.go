package vaulttest

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Administrator is the name of the first client.
const Administrator = "ada"

// Cluster is one or more nodes in this process. They end with the test.
type Cluster struct {
	ID string
	// NodeCA is the founder's authority, by which tests know the nodes all the time. It signs also such certificates as no cluster would.
	NodeCA *pki.Authority
	// Admin is the first administrator, as the nodes see it, and AdminCertificate what it shows them.
	Admin            policy.Principal
	AdminCertificate tls.Certificate
	// Custodians hold the shares of the master; empty before Genesis.
	Custodians []*ceremony.Identity
	// Alter, if set, changes what a node is made of that joins from then on.
	Alter func(*vault.Config)
	// Overhear, if set, gets each call by which Unseal gives a share, to make it again.
	Overhear func(again func() error)
	// HeedsCallers: as on a network, a proposal whose context has ended is not sent, or not answered.
	HeedsCallers bool

	t      testing.TB
	dir    string
	commit sync.Mutex // one entry at a time

	mu      sync.Mutex
	log     [][]byte
	started []*Node // all that ever were, in order; the first one leads
	members map[fsm.NodeID]*Node
	moved   chan struct{} // closed and replaced when a node's reach changes
}

// Start makes a cluster whose nodes have a master and are unsealed. Without names it is one node, n1.
func Start(t testing.TB, names ...fsm.NodeID) *Cluster {
	t.Helper()
	return StartAtLevel(t, fsm.FeatureLevel, names...)
}

// StartAtLevel is Start for a cluster that has not been raised beyond a feature level.
func StartAtLevel(t testing.TB, level uint32, names ...fsm.NodeID) *Cluster {
	t.Helper()
	c := foundAtLevel(t, level, nil, names...)
	c.Genesis()
	c.Unseal()
	return c
}

// Found makes a cluster without a master: its first node founds it, the others join.
func Found(t testing.TB, names ...fsm.NodeID) *Cluster {
	t.Helper()
	return FoundWith(t, nil, names...)
}

// FoundWith is Found with Cluster.Alter set from the start, so that it applies to the founder too.
func FoundWith(t testing.TB, alter func(*vault.Config), names ...fsm.NodeID) *Cluster {
	t.Helper()
	return foundAtLevel(t, fsm.FeatureLevel, alter, names...)
}

func foundAtLevel(t testing.TB, level uint32, alter func(*vault.Config), names ...fsm.NodeID) *Cluster {
	t.Helper()
	if len(names) == 0 {
		names = []fsm.NodeID{"n1"}
	}
	c := &Cluster{Alter: alter, t: t, dir: t.TempDir(), members: map[fsm.NodeID]*Node{}, moved: make(chan struct{})}
	t.Cleanup(c.stop)
	first := c.newNode(names[0])
	key := NewKey(t)
	f, cert, err := members.Found(first.description(), first.Token, false, members.Administrator{Name: Administrator, Key: key.Public(), Life: 365 * 24 * time.Hour}, wholeSecond())
	c.must(err)
	if level != fsm.FeatureLevel {
		entry, err := fsm.DecodeEntry(f.Entry)
		c.must(err)
		first := entry.Command.(fsm.InitCluster)
		first.FeatureLevel = level
		entry.Command = first
		f.Entry, err = fsm.EncodeEntry(entry)
		c.must(err)
	}
	c.ID = f.Membership.ClusterID
	c.AdminCertificate = Pair(cert, key)
	c.Admin = c.principal(fsm.RoleAdministrator, Administrator, cert)
	c.NodeCA, err = f.Authority.Open(first.Token, c.ID, first.ID)
	c.must(err)
	first.run(c.NodeCA)
	c.add(first)
	if r, ok := c.propose(f.Entry).(fsm.Result); !ok || r.Code != fsm.CodeOK {
		t.Fatalf("the founding was refused: %+v", r)
	}
	c.awaitHybridKey(first.ID)
	for _, id := range names[1:] {
		c.Join(id)
	}
	return c
}

// Join admits a node with a one-time token and starts it. One of the name of a node that was removed takes its place.
func (c *Cluster) Join(id fsm.NodeID) *Node {
	c.t.Helper()
	first := c.started[0]
	token, _, _, err := first.Members.CreateJoinToken(c.t.Context(), c.Admin, Request(), members.Invitation{Node: id})
	c.must(err)
	n := c.newNode(id)
	payload, err := members.JoinRequest(token, n.description(), n.Token)
	c.must(err)
	answer, err := first.Members.HandleJoin(c.t.Context(), payload)
	c.must(err)
	_, err = members.JoinReply(answer)
	c.must(err)
	n.run(nil)
	c.add(n)
	if _, convened := n.Replica.State().Roster(); !convened { // later it takes the custodians
		c.await(func(s *fsm.State) bool { record, _ := s.Node(id); return len(record.Certificate) > 0 })
	}
	c.awaitHybridKey(id)
	return n
}

// awaitHybridKey waits for the key that a node publishes in the background. Until then, custodians cannot give the node a share.
func (c *Cluster) awaitHybridKey(id fsm.NodeID) {
	c.t.Helper()
	c.await(func(s *fsm.State) bool {
		record, _ := s.Node(id)
		return s.FeatureLevel() < fsm.PostQuantumLevel || len(record.Hybrid.Key) > 0
	})
}

// Restart stops a node that does not lead, and starts another process on its token. The new process is sealed, and replays the log.
func (c *Cluster) Restart(id fsm.NodeID) *Node {
	c.t.Helper()
	old, n := c.Node(id), c.newNode(id)
	old.end()
	c.must(errors.Join(old.ended(), old.Token.Seal(c.t.Context(), false), n.Token.Close()))
	n.Token = old.Token
	n.run(nil)
	c.add(n)
	return n
}

// Log returns the entries that have been committed.
func (c *Cluster) Log() [][]byte {
	c.commit.Lock()
	defer c.commit.Unlock()
	return slices.Clone(c.log)
}

func (c *Cluster) add(n *Node) {
	c.commit.Lock()
	defer c.commit.Unlock()
	c.mu.Lock()
	if old := c.members[n.ID]; old != nil {
		old.reach = removed
	}
	c.members[n.ID] = n
	c.started = append(c.started, n)
	c.mu.Unlock()
	n.follow(c.log)
}

// Node returns a running node.
func (c *Cluster) Node(id fsm.NodeID) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[id]
}

// Nodes returns the running nodes in the order in which they joined.
func (c *Cluster) Nodes() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.started), func(n *Node) bool { return n.reach == removed })
}

// propose commits an entry and applies it wherever it gets to.
func (c *Cluster) propose(entry []byte) (result any) {
	c.commit.Lock()
	defer c.commit.Unlock()
	c.log = append(c.log, bytes.Clone(entry))
	for i, n := range c.Nodes() {
		if i == 0 {
			result = n.follow(c.log)
		} else if n.state() == connected && !n.lags.Load() {
			n.follow(c.log)
		}
	}
	return result
}

// Down ends a node as a power failure does: no call reaches it, and nobody waits for it, because its lease has run out.
func (c *Cluster) Down(id fsm.NodeID) { c.move(id, down) }

// Freeze cuts a node off while it still holds a lease: what restricts is committed, and pending until Up or Down.
func (c *Cluster) Freeze(id fsm.NodeID) { c.move(id, frozen) }

// Lag keeps new entries from a follower until it asks the leader for its index, as if they were still on their way.
func (c *Cluster) Lag(id fsm.NodeID) { c.Node(id).lags.Store(true) }

// Up ends Down and Freeze. The node has applied what it missed when Up returns.
func (c *Cluster) Up(id fsm.NodeID) { c.move(id, connected) }

func (c *Cluster) move(id fsm.NodeID, to reach) {
	c.t.Helper()
	c.commit.Lock()
	defer c.commit.Unlock()
	n := c.Node(id)
	if n == nil || n == c.started[0] && to != connected {
		c.t.Fatalf("node %s is not there, or leads and cannot be cut off", id)
	}
	if to == connected {
		n.follow(c.log)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n.reach = to
	close(c.moved)
	c.moved = make(chan struct{})
}

// Issue makes the certificate of a client whom the cluster knows, with the administrator's signature. It ends life after now; what of its time is over by
// then is for the caller to say. Whole seconds.
func (c *Cluster) Issue(role fsm.Role, name string, life, over time.Duration) tls.Certificate {
	c.t.Helper()
	id, key := Request(), NewKey(c.t)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	c.must(err)
	g := warrant.Warrant{Issuer: string(c.Admin.ID), Request: string(id), Role: string(role), Name: name, Key: sha256.Sum256(public), Life: life, Returning: true}
	signature, err := g.Sign(c.AdminCertificate.PrivateKey)
	c.must(err)
	cert, err := pki.NewClient(pki.ID{Cluster: c.ID, Role: string(role), Name: name}, key.Public(), g.Serial(), over+life, id.Second().Time().Add(-over))
	c.must(err)
	c.apply(id, fsm.RecordCertificate{Returning: true, Signature: signature, Certificate: fsm.Certificate{
		Credential: members.CredentialOf(cert), Role: role, Name: name, NotBefore: fsm.TimeOf(cert.NotBefore),
	}})
	return Pair(cert, key)
}

// Client issues a certificate and returns its holder, as the nodes see them.
func (c *Cluster) Client(role fsm.Role, name string) policy.Principal {
	c.t.Helper()
	return c.principal(role, name, c.Issue(role, name, time.Hour, 0).Leaf)
}

func (c *Cluster) principal(role fsm.Role, name string, cert *x509.Certificate) policy.Principal {
	return policy.Principal{ID: fsm.ActorOf(c.ID, role, name), Factors: policy.FactorCertificate, Credential: members.CredentialOf(cert)}
}

// Propose has the state machine apply an administrator's command that no vault has looked at. It must be accepted.
func (c *Cluster) Propose(cmd fsm.Command) {
	c.t.Helper()
	c.apply(Request(), cmd)
}

func (c *Cluster) apply(id fsm.RequestID, cmd fsm.Command) {
	c.t.Helper()
	e, err := fsm.EncodeEntry(fsm.Entry{Actor: c.Admin.ID, Credential: c.Admin.Credential, RequestID: id, Command: cmd}.Stamped(fsm.TimeOf(wholeSecond())))
	c.must(err)
	if r, ok := c.propose(e).(fsm.Result); !ok || r.Code != fsm.CodeOK {
		c.t.Fatalf("%T: %+v", cmd, r)
	}
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// stop waits for all nodes before it closes what they use: until then an entry that one proposes is applied by the others.
func (c *Cluster) stop() {
	for _, n := range c.started {
		n.end()
	}
	ended := make([]error, len(c.started))
	for i, n := range c.started {
		ended[i] = n.ended()
	}
	for i, n := range c.started {
		if err := errors.Join(ended[i], n.close()); err != nil {
			c.t.Errorf("node %s: %v", n.ID, err)
		}
	}
}

// Request makes a request id.
func Request() fsm.RequestID { return fsm.RequestID(warrant.NewRequestID(time.Now())) }

// NewKey makes a client's key.
func NewKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(fmt.Errorf("making a key: %w", err))
	}
	return key
}

// Pair is a certificate with its key, as TLS takes it.
func Pair(c *x509.Certificate, key *ecdsa.PrivateKey) tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{c.Raw}, PrivateKey: key, Leaf: c}
}

// NewAuthority makes an authority of a cluster that no vault keeps.
func NewAuthority(t testing.TB, cluster string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(cluster, NewKey(t), pki.PassingLife, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return a
}

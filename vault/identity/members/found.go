package members

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// Description is what a node says of itself when it founds or joins a cluster.
type Description struct {
	ID          fsm.NodeID
	Datacenter  string
	ClusterAddr string
	APIAddr     string
	APINames    []string // further names for its certificate
	Witness     bool
	Software    string // release of the program
}

// Describe adds what the node's token says.
func (d Description) Describe(t hsm.Token) (fsm.Node, error) {
	identity, err := x509.MarshalPKIXPublicKey(t.Identity().Public())
	if err != nil {
		return fsm.Node{}, fmt.Errorf("the node's identity key: %w", err)
	}
	device := Device(t)
	device.Software = line(d.Software, maxDeviceText)
	return fsm.Node{
		ID: d.ID, Datacenter: d.Datacenter, ClusterAddr: d.ClusterAddr, APIAddr: d.APIAddr, Witness: d.Witness, IdentityKey: identity,
		ExchangeKey: t.Exchange().PublicKey().Bytes(), Device: device,
	}, nil
}

// Certify signs what a node shows to clients. The certificate is for the hosts of the node's addresses, and for apiNames.
func Certify(by *pki.Authority, cluster string, n fsm.Node, now time.Time, apiNames ...string) (*x509.Certificate, error) {
	if err := ValidAPINames(apiNames); err != nil {
		return nil, fmt.Errorf("%w: the names of node %s: %w", control.ErrInvalid, n.ID, err)
	}
	key, err := x509.ParsePKIXPublicKey(n.IdentityKey)
	if err != nil {
		return nil, fmt.Errorf("the identity key of node %s: %w", n.ID, err)
	}
	return by.IssueNode(pki.ID{Cluster: cluster, Role: string(fsm.RoleNode), Name: string(n.ID)}, key, hosts(n, apiNames...), now)
}

// Founding is a new cluster on its first node.
type Founding struct {
	Membership Membership
	Authority  PassingAuthority
	// Certificate is the node's for clients, DER. The entry has it, too.
	Certificate []byte
	Entry       []byte // the first entry of the log, stamped; its secrets are sealed
}

// Administrator is the first client.
type Administrator struct {
	Name string
	Key  any // public key
	Life time.Duration
}

// Found makes a cluster: its id, its passing authority, its gossip key, the first node's and the first administrator's
// certificates. Secrets leave this function only sealed to the node's exchange key.
func Found(d Description, t hsm.Token, dev bool, admin Administrator, now time.Time) (Founding, *x509.Certificate, error) {
	var f Founding
	id := uuid.NewString()
	ca, err := newPassing(id, now)
	if err != nil {
		return Founding{}, nil, err
	}
	if f.Authority, err = sealPassing(ca, t, id, d.ID); err != nil {
		return Founding{}, nil, err
	}
	n, err := d.Describe(t)
	if err != nil {
		return Founding{}, nil, err
	}
	n.JoinedAt = fsm.TimeOf(now)
	node, err := Certify(ca, id, n, now, d.APINames...)
	if err != nil {
		return Founding{}, nil, err
	}
	if n.GossipKey, err = newGossipKey(t, id, n); err != nil {
		return Founding{}, nil, err
	}
	f.Membership, n.Certificate, f.Certificate = Alone(id, n), node.Raw, node.Raw
	cert, err := admin.certificate(id, now)
	if err != nil {
		return Founding{}, nil, err
	}
	f.Entry, err = fsm.EncodeEntry(fsm.Entry{
		Actor: fsm.ActorOf(id, fsm.RoleNode, string(d.ID)),
		Command: fsm.InitCluster{
			ClusterID: id, Dev: dev, FeatureLevel: fsm.FeatureLevel, Authority: ca.Certificate.Raw, Node: n,
			Certificates: []fsm.Certificate{recorded(cert, fsm.RoleAdministrator, admin.Name)},
		},
	}.Stamped(fsm.TimeOf(now)))
	if err != nil {
		return Founding{}, nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	if err := rehearse(f.Entry); err != nil {
		return Founding{}, nil, err
	}
	return f, cert, nil
}

// Newcomer is this node as the only member of a cluster that is restored from a backup. It has another key for gossip than the former members.
func Newcomer(d Description, t hsm.Token, cluster string) (fsm.Node, error) {
	n, err := d.Describe(t)
	if err == nil {
		n.GossipKey, err = newGossipKey(t, cluster, n)
	}
	return n, err
}

// Alone is the membership of a cluster's only node.
func Alone(cluster string, n fsm.Node) Membership {
	return Membership{ClusterID: cluster, Node: n.ID, GossipKey: n.GossipKey, Members: []Introduction{{ID: n.ID, Addr: n.ClusterAddr, Key: n.IdentityKey}}}
}

func newGossipKey(t hsm.Token, cluster string, n fsm.Node) ([]byte, error) {
	key := make([]byte, gossipKeySize)
	defer clear(key)
	if err := t.Random(key); err != nil {
		return nil, err
	}
	return ceremony.SealToNode(n.ExchangeKey, gossipInfo(cluster, n.ID), key)
}

// Reissue makes another administrator's certificate on the node that founded the cluster, for when the first one ended before the genesis. It is nobody's
// until the cluster has recorded it (RecordReissued), which it does before the genesis only: then there are custodians to appoint administrators,
// and a node's disk and PIN are as much a thief's as its owner's.
func Reissue(m Membership, a Administrator, now time.Time) (*x509.Certificate, error) {
	return a.certificate(m.ClusterID, now)
}

func (a Administrator) certificate(cluster string, now time.Time) (*x509.Certificate, error) {
	return pki.NewClient(pki.ID{Cluster: cluster, Role: string(fsm.RoleAdministrator), Name: a.Name}, a.Key, uuid.New(), a.Life, now)
}

// RecordReissued proposes a certificate that Reissue made.
func (k *Keeper) RecordReissued(ctx context.Context, der []byte) error {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	id, err := pki.ParseID(cert)
	if err != nil {
		return fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	_, err = k.plane.Report(ctx, fsm.RecordCertificate{Certificate: recorded(cert, fsm.RoleAdministrator, id.Name), Returning: true})
	return err
}

// rehearse applies the first entry to an empty state: were it refused later, in the log, the cluster would never begin.
func rehearse(entry []byte) error {
	r, _, err := fsm.New().Apply(1, entry)
	if err != nil {
		return err
	}
	if err := control.Refusal(r); err != nil {
		return fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	return nil
}

// CredentialOf a client's certificate is what the state must have recorded of it.
func CredentialOf(c *x509.Certificate) fsm.Credential {
	return fsm.Credential{Serial: pki.Serial(c), Key: pki.Fingerprint(c), NotAfter: fsm.TimeOf(c.NotAfter)}
}

func recorded(c *x509.Certificate, role fsm.Role, name string) fsm.Certificate {
	return fsm.Certificate{Credential: CredentialOf(c), Role: role, Name: name, NotBefore: fsm.TimeOf(c.NotBefore)}
}

package cluster

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Protocols of the cluster port, chosen by ALPN.
const (
	protoRaft = "conclave-raft/1"
	protoNode = "conclave-node/1"
	protoJoin = "conclave-join/1"
	// protoRelay carries another member's connection: see relay.go.
	protoRelay = "conclave-relay/1"
	// protoStranger is what protoNode becomes for a machine that is no member.
	protoStranger = "stranger"
)

// handshakeTimeout bounds a handshake: whoever connects and stays silent must not hold a slot for long.
const handshakeTimeout = 5 * time.Second

// identity proves this node to others, and finds out who they are.
type identity struct {
	clusterID string
	cert      *tls.Certificate

	hybridOnly func() bool // Config.HybridOnly
}

// noEnd is RFC 5280's date of a certificate that has no end (§4.1.2.5): the state says how long a node is a member.
var noEnd = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)

// NewCertificate is what a node shows on the cluster port. Nobody else has signed it: a member is its key. The name in it is for logs.
func NewCertificate(clusterID string, id NodeID, key crypto.Signer) (*tls.Certificate, error) {
	t := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: noEnd, Subject: pkix.Name{CommonName: string(id)}, URIs: []*url.URL{NodeURI(clusterID, id)}}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("the node's certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// self is the machine that this node is.
func (i *identity) self() machine { return machineOf(i.cert.Leaf.RawSubjectPublicKeyInfo) }

// base is what both directions share. Tickets are off so that every connection proves itself anew: a resumed one would skip
// the check of a member that has left since.
func (i *identity) base() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, Certificates: []tls.Certificate{*i.cert},
		DynamicRecordSizingDisabled: true, // a new connection would send a trial in small packets
	}
}

// server chooses by what the client offers. Each configuration lists only its own protocols, so that whatever is negotiated
// was checked as that protocol demands. The handshake proves a key. Whether that is a member's, the port asks afterwards.
func (i *identity) server() *tls.Config {
	mutual := i.base()
	mutual.NextProtos = []string{protoRaft, protoNode, protoRelay}
	mutual.ClientAuth = tls.RequireAnyClientCert
	mutual.VerifyConnection = func(s tls.ConnectionState) error {
		_, _, err := i.peer(s)
		return err
	}
	join := i.base()
	join.NextProtos = []string{protoJoin}

	outer := i.base()
	outer.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		chosen := mutual
		if len(hello.SupportedProtos) == 1 && hello.SupportedProtos[0] == protoJoin {
			chosen = join
		}
		chosen, cause := i.limitKeyExchange(chosen, hello.SupportedCurves)
		if !slices.Contains(hello.SupportedVersions, tls.VersionTLS13) {
			cause = nil // crypto/tls names the version, which is the first cause
		}
		if t, ok := hello.Conn.(*trackedConn); ok {
			t.offers(hello.SupportedProtos...)
			t.doomed = cause
		}
		return chosen, nil
	}
	return outer
}

// peer is the machine at the other end, and the name in its certificate, which must be a node's of this cluster.
func (i *identity) peer(s tls.ConnectionState) (NodeID, machine, error) {
	if len(s.PeerCertificates) == 0 {
		return "", "", fmt.Errorf("%w: no certificate", ErrPeer)
	}
	id, err := PeerID(s.PeerCertificates[0], i.clusterID)
	return id, machineOf(s.PeerCertificates[0].RawSubjectPublicKeyInfo), err
}

// client makes sure that the server is the machine that is wanted, by its key. Nobody signs for nodes, so there is nothing else to verify.
func (i *identity) client(proto string, want raft.ServerID) *tls.Config {
	c := i.base()
	c.NextProtos = []string{proto}
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(s tls.ConnectionState) error {
		id, found, err := i.peer(s)
		if err == nil && found != machineIn(want) {
			err = fmt.Errorf("%w: expected %s, found %s with a key that is not the member's", ErrReplaced, nodeOf(want), id)
		}
		return cmp.Or(err, i.checkKeyExchange(s.CurveID))
	}
	return c
}

// Fingerprint is the SHA-256 of a node's public key (SubjectPublicKeyInfo, DER).
type Fingerprint = [sha256.Size]byte

// pinned accepts a server that has a key.
func pinned(key Fingerprint) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, NextProtos: []string{protoJoin}, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || sha256.Sum256(s.PeerCertificates[0].RawSubjectPublicKeyInfo) != key {
				return fmt.Errorf("%w: its key is not that of the expected member", ErrPeer)
			}
			return nil
		},
	}
}

// dialTLS connects and finishes the handshake within ctx.
func dialTLS(
	ctx context.Context, dial func(context.Context, string) (net.Conn, error), addr string, config *tls.Config,
) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dialing %s: %w", addr, err)
	}
	conn := tls.Client(raw, config)
	if err := handshake(ctx, conn); err != nil {
		raw.Close()
		return nil, fmt.Errorf("handshake with %s: %w", addr, err)
	}
	return conn, nil
}

// handshake also insists on a protocol: TLS lets a peer answer without one.
func handshake(ctx context.Context, conn *tls.Conn) error {
	if err := conn.HandshakeContext(ctx); err != nil {
		return err
	}
	if conn.ConnectionState().NegotiatedProtocol == "" {
		return fmt.Errorf("%w: no protocol was negotiated", ErrPeer)
	}
	return nil
}

// peerConn is a handshaken connection with the machine that it proved to be; "" for a joiner.
type peerConn struct {
	net.Conn
	id      NodeID // in its certificate
	machine machine
	proto   string
}

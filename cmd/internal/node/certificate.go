package node

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// shown is the certificate that this node shows to clients.
type shown struct {
	path  string
	now   atomic.Pointer[tls.Certificate]
	index uint64        // of the state that it was taken from; for follow alone, as kept
	taken chan struct{} // closed once it is one that clients take
	kept  bool          // the files are as this process has made or found them
}

// certificateWait is how long a node that has just joined keeps clients waiting for its certificate. It takes a moment where somebody can sign one; in a sealed cluster
// nobody can, and then the port is still good for probes that ask for no certificate.
const certificateWait = 3 * time.Second

// wait returns when this node has a certificate that clients take, or has waited for long enough.
func (s *shown) wait(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, certificateWait)
	defer cancel()
	select {
	case <-s.taken:
	case <-ctx.Done():
	}
}

// openShown reads what the node showed last. One that has no certificate yet shows its key, and clients do not take it.
func openShown(dataDir, clusterID, id string, key hsm.Token) (*shown, error) {
	s := &shown{path: filepath.Join(dataDir, datadir.CertificateFile), taken: make(chan struct{})}
	text, err := textfile.Read(s.path, textfile.MaxPEM)
	if err == nil {
		_, err = store.WithoutSum(text)
	}
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, store.ErrDamaged) { // the state has it
		own, err := cluster.NewCertificate(clusterID, cluster.NodeID(id), key.Identity())
		s.now.Store(own)
		return s, err
	}
	if err != nil {
		return nil, err
	}
	chain, err := datadir.ReadCertificates(s.path)
	if _, line, found := bytes.Cut(text, []byte(indexMark)); found {
		_, _ = fmt.Sscan(string(line), &s.index) // without one, any state's certificate is later
	}
	s.now.Store(&tls.Certificate{Certificate: chain, PrivateKey: key.Identity()})
	close(s.taken)
	return s, err
}

// follow shows what a state has of this machine, unless that is older than what it shows: a state begins where the latest snapshot was taken. Dates alone do not tell: a certificate
// that was signed while the clocks were ahead begins later than the one that takes its place. The files are written after
// that: they matter at the next start, and to people on this machine.
func (s *shown) follow(own fsm.Node, by fsm.Authority, index uint64) error {
	before := s.now.Load()
	chain := append(slices.Clone(by.Links), own.Certificate)
	slices.Reverse(chain) // each vouches for the one before it (RFC 8446 §4.4.2)
	same := slices.EqualFunc(chain, before.Certificate, bytes.Equal)
	if s.kept && same { // before any parsing, because this runs after every write
		return nil
	}
	next, err := x509.ParseCertificate(own.Certificate)
	if err != nil {
		return nil // there is none yet
	}
	now, err := x509.ParseCertificate(before.Certificate[0])
	if err == nil && !selfSigned(now) && index < s.index && next.NotBefore.Before(now.NotBefore) {
		return nil
	}
	if !same {
		s.index = index
	}
	s.now.Store(&tls.Certificate{Certificate: chain, PrivateKey: before.PrivateKey})
	select {
	case <-s.taken:
	default:
		close(s.taken)
	}
	if err := errors.Join(saveShown(s.path, s.index, chain...), keep(filepath.Join(filepath.Dir(s.path), datadir.AuthorityFile), textOf([][]byte{by.Certificate}))); err != nil {
		return fmt.Errorf("saving this node's certificate: %w", err)
	}
	s.kept = true
	return nil
}

func selfSigned(c *x509.Certificate) bool { return slices.Equal(c.RawIssuer, c.RawSubject) }

// indexMark begins the line of CertificateFile that has the index of the state which the certificate was taken from.
const indexMark = "# index "

// saveShown keeps what the node shows, with a checksum: a damaged certificate may look like a later one.
func saveShown(path string, index uint64, chain ...[]byte) error {
	return keep(path, store.WithSum(fmt.Appendf(textOf(chain), "%s%d", indexMark, index)))
}

func textOf(chain [][]byte) (text []byte) {
	for _, der := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}

// keep writes a file unless it has that content.
func keep(path string, text []byte) error {
	if there, err := textfile.Read(path, textfile.MaxPEM); err == nil && bytes.Equal(there, text) {
		return nil
	}
	return wholefile.Replace(path, text)
}

// followRecord takes over what the state has for this node, until ctx ends: its certificate, and the key for gossip. What fails is tried again: a node serves without either.
func (n *node) followRecord(ctx context.Context) error {
	told, warned := "", false
	var level uint32 // as noted in the data directory
	for {
		changed := n.replica.Changed()
		s := n.replica.State()
		var err error
		// A machine that took another one's place finds that one's record first, in the log.
		if own, member := s.Node(n.membership.Node); member && slices.Equal(own.IdentityKey, n.membership.Key()) {
			err = errors.Join(n.shown.follow(own, s.Cluster().Authority, s.Applied()), n.followMembership(own, s), n.followLogKey(s))
			if own.Witness != n.cfg.Witness && !warned {
				warned = true
				n.log.Warn("whether a node is a witness is fixed when it joins, so the setting has no effect; "+
					"to change it, see: conclave help machine-replaced", "witness", own.Witness)
			}
		}
		if s.FeatureLevel() > level {
			failed := datadir.RecordLevel(n.cfg.DataDir, s.FeatureLevel())
			if err = errors.Join(err, failed); failed == nil {
				level = s.FeatureLevel()
			}
		}
		if err == nil {
			told = ""
		} else if err.Error() != told {
			told = err.Error()
			n.log.Error("what the cluster has for this node is not taken over; it is tried again", "err", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// followMembership keeps what a node must know of its cluster before it has any state.
func (n *node) followMembership(own fsm.Node, s *fsm.State) error {
	now := n.written.Load()
	next := *now
	next.GossipKey, next.Epoch = own.GossipKey, s.Cluster().Epoch
	if chain := s.Rosters(); len(chain) > 0 {
		hash := fsm.RosterHash(chain[0])
		next.Genesis = hash[:]
	}
	if slices.Equal(next.GossipKey, now.GossipKey) && slices.Equal(next.Genesis, now.Genesis) && next.Epoch == now.Epoch {
		return nil
	}
	key, err := members.OpenGossipKey(n.token, next.ClusterID, own.ID, own.GossipKey)
	if err != nil {
		return err
	}
	if err := datadir.SaveMembership(n.cfg.DataDir, next); err != nil {
		return err
	}
	if !slices.Equal(next.GossipKey, now.GossipKey) {
		n.cluster.Gossip.Rekey(key)
	}
	n.written.Store(&next)
	return nil
}

// passing is the authority with which this node founded the cluster, in a file.
type passing struct {
	path string
	node *node
}

// openPassing returns nil on every node but the founder, and there too once the cluster has an authority of its own.
func (n *node) openPassing() *passing {
	p := &passing{path: filepath.Join(n.cfg.DataDir, datadir.PassingFile), node: n}
	if _, err := os.Stat(p.path); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return p
}

func readPassing(path string) (p members.PassingAuthority, err error) {
	text, err := textfile.Read(path, textfile.MaxPEM)
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal(text, &p); err != nil {
		return p, fmt.Errorf("%s is damaged", path) // the cause may quote it
	}
	return p, nil
}

func savePassing(dataDir string, p members.PassingAuthority) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return wholefile.Replace(filepath.Join(dataDir, datadir.PassingFile), text)
}

// Open implements vault.Passing.
func (p *passing) Open() (*pki.Authority, error) {
	kept, err := readPassing(p.path)
	if err != nil {
		return nil, fmt.Errorf("the CA that this node initialised the cluster with: %w", err)
	}
	return kept.Open(p.node.token, p.node.membership.ClusterID, p.node.membership.Node)
}

// Destroy implements vault.Passing.
func (p *passing) Destroy() error { return wholefile.Remove(p.path) }

package legacy

import (
	"crypto/ecdh"
	"crypto/hpke"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"path/filepath"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// ErrNotLegacy means that a directory is not the data directory of a node of release f15aee9.
var ErrNotLegacy = errors.New("not a data directory of release 0.1")

// Node is what the data directory of a stopped node holds.
type Node struct {
	ID          fsm.NodeID
	Inheritance fsm.Inheritance
	// Unapplied describes the commands at the end of the raft log that come after the last event. Either the cluster refused them,
	// or this node stopped before it applied them: its disk does not say which. They are not part of Inheritance.
	Unapplied []string

	dir     string
	secrets []byte // the keys of the cluster's CAs, sealed to the node's token
}

// ReadNode reads a data directory, and changes nothing in it. ErrNotLegacy; store.ErrLocked if the node is running.
func ReadNode(dir string) (*Node, error) {
	var membership struct {
		Format  int        `json:"format"`
		Node    fsm.NodeID `json:"node"`
		Secrets []byte     `json:"secrets"`
	}
	text, err := wholefile.ReadStored(filepath.Join(dir, "membership.json"))
	if err == nil {
		err = json.Unmarshal(text, &membership)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s is %w: %w", dir, ErrNotLegacy, err)
	case membership.Format != 0:
		return nil, fmt.Errorf("%s is %w: it has data format %d, which needs no migration (conclave help upgrade)",
			dir, ErrNotLegacy, membership.Format)
	case len(membership.Secrets) == 0:
		return nil, fmt.Errorf("%s is %w: its membership.json is not from that release", dir, ErrNotLegacy)
	}
	n := &Node{ID: membership.Node, dir: dir, secrets: membership.Secrets}
	return n, n.replay()
}

// errLogsDiffer means that the lifecycle log is not the one that the snapshot and the raft log led to.
var errLogsDiffer = errors.New("the node's lifecycle log does not match its raft data")

// replay follows the raft log from the newest snapshot, side by side with the lifecycle log.
func (n *Node) replay() error {
	s, err := newestSnapshot(n.dir)
	if err != nil {
		return err
	}
	next, stop := iter.Pull2(Leaves(n.dir))
	defer stop()
	h := history{next: next}
	if _, err := h.through(s.applied, false); err != nil {
		return err
	}
	if h.former.Size() != s.tree.Size() || h.former.Root() != s.tree.Root() {
		return fmt.Errorf("%w: the snapshot covers %d events, which do not match the log's %d", errLogsDiffer, s.tree.Size(), h.former.Size())
	}
	err = commandsAfter(n.dir, s.applied, func(index uint64, command []byte) error {
		events, err := h.through(index, true)
		if err != nil {
			return err
		}
		if len(events) > 0 {
			n.Unapplied = nil // entries are applied in order, so the earlier ones were refused
		} else if order := describeOrder(index, command); order != "" {
			n.Unapplied = append(n.Unapplied, order)
		}
		return s.Apply(index, command, events)
	})
	if err != nil {
		return err
	}
	if h.ahead != nil {
		return fmt.Errorf("%w: event %d belongs to entry %d, and the raft log ends at %d",
			errLogsDiffer, h.ahead.Leaf, h.ahead.Index, s.applied)
	}
	clientCA, err := x509.ParseCertificate(s.clientCA)
	if err != nil {
		return fmt.Errorf("the cluster's client CA: %w", err)
	}
	n.Inheritance = s.Inheritance()
	n.Inheritance.Log = h.converted
	n.Inheritance.Migration = fsm.Migration{Size: h.former.Size(), Root: h.former.Root(), ClientCA: clientCA.RawSubjectPublicKeyInfo}
	return nil
}

// history reads the lifecycle log entry by entry, and keeps the Merkle tree of what it has passed in both encodings.
type history struct {
	next              func() ([]byte, error, bool)
	ahead             *fsm.Event // read, and not passed yet
	aheadLeaf         []byte
	former, converted fsm.Frontier
}

// through passes the events up to an index. With keep it returns them, and they must all be of that index.
func (h *history) through(index uint64, keep bool) (events []fsm.Event, err error) {
	for {
		if h.ahead == nil {
			leaf, err, more := h.next()
			if !more || err != nil {
				return events, err
			}
			e, err := DecodeEvent(leaf)
			if err != nil {
				return nil, fmt.Errorf("event %d: %w", h.former.Size(), err)
			}
			h.ahead, h.aheadLeaf = &e, leaf
		}
		e := *h.ahead
		switch {
		case e.Index > index:
			return events, nil
		case e.Leaf != h.former.Size() || keep && e.Index != index:
			return nil, fmt.Errorf("%w: event %d of entry %d is out of place", errLogsDiffer, e.Leaf, e.Index)
		case keep:
			events = append(events, e)
		}
		h.former.Append(h.aheadLeaf)
		h.converted.Append(e.Encode())
		h.ahead = nil
	}
}

// Events reads the lifecycle log again, and yields its events in today's encoding.
func (n *Node) Events() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for leaf, err := range Leaves(n.dir) {
			var e fsm.Event
			if err == nil {
				e, err = DecodeEvent(leaf)
			}
			if !yield(e.Encode(), err) || err != nil {
				return
			}
		}
	}
}

// NodeCAKey opens the private key (PKCS #8, DER) of the CA that clients know the nodes by, with the exchange key of the node's token.
// The caller wipes it.
func (n *Node) NodeCAKey(exchange ecdh.KeyExchanger) ([]byte, error) {
	var info []byte
	for _, part := range []string{"conclave/v1/ceremony/hpke", "cluster-secrets", n.Inheritance.ClusterID, "", string(n.ID), ""} {
		info = append(binary.BigEndian.AppendUint32(info, uint32(len(part))), part...)
	}
	key, err := hpke.NewDHKEMPrivateKey(exchange)
	if err != nil {
		return nil, err
	}
	text, err := hpke.Open(key, hpke.HKDFSHA256(), hpke.AES256GCM(), info, n.secrets)
	if err != nil {
		return nil, fmt.Errorf("the token does not belong to node %s: it cannot decrypt the cluster's CA key", n.ID)
	}
	defer clear(text)
	var secrets struct {
		NodeCAKey []byte `json:"node_ca_key"`
	}
	if json.Unmarshal(text, &secrets) != nil || len(secrets.NodeCAKey) == 0 { // the cause may quote a key
		return nil, errors.New("the cluster's sealed secrets are malformed")
	}
	return secrets.NodeCAKey, nil
}

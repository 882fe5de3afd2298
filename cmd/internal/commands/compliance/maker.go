package compliance

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/bits"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// Maker is who signed. No CA signs a client's certificate: the lifecycle log records its key. So the proof of a name is that event, with its path to the checkpoint.
type Maker struct {
	Who         string      `json:"who"`         // ROLE/NAME
	Certificate string      `json:"certificate"` // its serial number
	Key         []byte      `json:"key"`         // SubjectPublicKeyInfo
	Event       []byte      `json:"event"`       // the leaf
	Path        []tlog.Hash `json:"path"`        // RFC 6962 §2.1.1
}

// Log is the head of the lifecycle log, after everything else was read.
type Log struct {
	Checkpoint   string   `json:"checkpoint"`   // a signed note
	Certificates [][]byte `json:"certificates"` // of the nodes
}

const issueAction = "certificate.issue"

// issue is the event that recorded a certificate.
type issue struct {
	fsm.Event
	role fsm.Role
	who  string // ROLE/NAME
	key  string // its SHA-256
	ends time.Time
}

func issued(leaf []byte) (issue, error) {
	e, err := fsm.DecodeEvent(leaf)
	if err != nil {
		return issue{}, err
	}
	fields := e.Fields()
	key, logged := strings.CutPrefix(fields.Get("key"), "sha256:")
	if e.Action != issueAction {
		return issue{}, errors.New("the event records no certificate")
	}
	if !logged {
		return issue{}, errors.New("release 0.1 issued it, and did not log its key; renew it first: conclave client-cert renew")
	}
	ends, err := fields.Time("not_after")
	role := fields.Get("role")
	return issue{e, fsm.Role(role), role + "/" + fields.Get("name"), key, ends.Time()}, err
}

// findMaker looks up the event of the caller's certificate.
func findMaker(ctx context.Context, c *client.Client, cert *x509.Certificate) (m Maker, leaf uint64, err error) {
	m = Maker{Certificate: pki.Serial(cert), Key: cert.RawSubjectPublicKeyInfo}
	query := &vaultpb.ListEventsRequest{Subject: "certificate/" + m.Certificate, Actions: []string{issueAction}}
	for page, err := range client.Pages(ctx, c.ListEvents, query, func(q *vaultpb.ListEventsRequest, t string) { q.PageToken = t }) {
		if err != nil {
			return m, 0, err
		}
		if len(page.GetItems()) == 0 {
			continue
		}
		leaf = page.GetItems()[0].GetLeaf()
		if m.Event, err = readLeaf(ctx, c, leaf); err != nil {
			return m, 0, err
		}
		event, err := issued(m.Event)
		m.Who = event.who
		return m, leaf, err
	}
	return m, 0, errors.New("the log on this node does not have it, or it has gone to the archive; a renewed certificate gets a new " +
		"event: conclave client-cert renew")
}

func readLeaf(ctx context.Context, c *client.Client, leaf uint64) ([]byte, error) {
	reply, err := c.ReadRecords(ctx, &vaultpb.ReadRecordsRequest{From: leaf, Limit: 1})
	if err != nil {
		return nil, err
	}
	if len(reply.GetRecords()) == 0 {
		return nil, fmt.Errorf("node %s cannot read leaf %d of its log; call another node", reply.GetNode(), leaf)
	}
	return reply.GetRecords()[0].GetData(), nil
}

// anchor gets the report's checkpoint, and the path from the maker's event to it.
//
// The API proves single events of keys only, and a log may be too long to read. But the consistency proof from an odd size is the hash of that tree's last leaf and its path
// (RFC 6962 §2.1.2). That gives the path of its neighbour as well.
func (r *Report) anchor(ctx context.Context, c *client.Client, roots pki.Trusted, leaf uint64) error {
	near := leaf &^ 1
	for range 2 * tries {
		reply, now, err := checkpoint(ctx, c, roots, near+1)
		if err != nil {
			return err
		}
		proof := hashes(reply.GetConsistency())
		if near == 0 { // a proof leaves out the root of the earlier tree
			first, err := readLeaf(ctx, c, 0)
			if err != nil {
				return err
			}
			proof = append([]tlog.Hash{tlog.RecordHash(first)}, proof...)
		}
		if path, ok := pathOf(leaf, near, now.Size, proof); ok {
			r.Maker.Path, r.Log = path, Log{reply.GetNote(), reply.GetCertificates()}
			return nil
		}
		if near == leaf && leaf >= 2 { // it is the newest leaf, and a tree needs no proof to continue itself: take the pair before it
			near = leaf - 2
		} else {
			near = leaf &^ 1
		}
	}
	return errors.New("the node's proofs do not link the signer's certificate to its checkpoint; call another node")
}

// span is the leaves [from, to) of a subtree.
type span struct{ from, to uint64 }

// siblings are the subtrees whose hashes are the path of a leaf, the lowest first.
func siblings(leaf uint64, in span) []span {
	if in.to-in.from <= 1 {
		return nil
	}
	split := in.from + 1<<(bits.Len64(in.to-in.from-1)-1)
	if leaf < split {
		return append(siblings(leaf, span{in.from, split}), span{split, in.to})
	}
	return append(siblings(leaf, span{split, in.to}), span{in.from, split})
}

// pathOf makes a leaf's path from the hash and the path of one near it. It reports false if they do not have all that it takes.
func pathOf(leaf, near, size uint64, proof []tlog.Hash) (path []tlog.Hash, ok bool) {
	beside := siblings(near, span{0, size})
	if leaf >= size || len(proof) != len(beside)+1 {
		return nil, false
	}
	at, hash := span{near, near + 1}, proof[0]
	known := map[span]tlog.Hash{at: hash}
	for i, s := range beside {
		if known[s] = proof[i+1]; s.from < at.from {
			at.from, hash = s.from, tlog.NodeHash(known[s], hash)
		} else {
			at.to, hash = s.to, tlog.NodeHash(hash, known[s])
		}
		known[at] = hash
	}
	for _, s := range siblings(leaf, span{0, size}) {
		if hash, ok = known[s]; !ok {
			return nil, false
		}
		path = append(path, hash)
	}
	return path, true
}

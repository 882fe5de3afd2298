package issuer_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// archiveLog raises the retention point to the end of the lifecycle log.
func (p pki) archiveLog() {
	s := p.Node("n1").Control.State()
	raise := fsm.RaiseFloor{Leaf: s.Frontier().Size(), Frontier: s.Frontier().Hashes()}
	for _, n := range p.Nodes() {
		digest := raise.Digest(s, n.ID)
		signature, err := n.Token.Identity().Sign(rand.Reader, digest[:], crypto.SHA256)
		p.must(nil, err)
		raise.Receipts = append(raise.Receipts, fsm.ArchiveReceipt{Node: n.ID, Signature: signature})
	}
	p.must(nil, p.Node("n1").Control.Tell(p.ctx, raise))
}

func TestAnUnknownSerialFailsIfTheLogCoversTheIssuersLife(t *testing.T) {
	p := newPKI(t)
	revoke := func(ca fsm.KeyName) (issuer.Certificate, error) {
		return p.n2.Revoke(p.ctx, p.Admin, vaulttest.Request(), issuer.Revocation{Issuer: ca, Serial: "12:34", IgnoreExpired: true})
	}
	if _, err := revoke("ca"); !errors.Is(err, guard.ErrNotFound) {
		t.Errorf("with the whole log: %v", err)
	}

	public, err := x509.MarshalPKIXPublicKey(vaulttest.NewKey(t).Public())
	p.must(nil, err)
	const id = "00000000-0000-4000-8000-000000000001"
	p.Propose(fsm.ImportKey{ImportKey: "n1/" + id, Key: fsm.CreateKey{
		ID: id, Name: "imported", Algorithm: string(hsm.ECDSAP256), Issues: fsm.IssuesX509,
		Material: fsm.Material{Generation: 1, PublicKey: public, Blob: []byte(id), MAC: make([]byte, 32)},
	}})
	if got, err := revoke("imported"); !errors.Is(err, guard.ErrNotFound) {
		t.Errorf("an imported CA that has no CRL to put the number on: %q, %v", got.Warning, err)
	}

	p.archiveLog()
	if got, err := revoke("ca"); err != nil || !strings.Contains(got.Warning, "only in the archive") {
		t.Errorf("a CA that is older than the retention point: %q, %v", got.Warning, err)
	}
	n := p.Node("n2")
	s := n.Control.State()
	if covered, err := n.Record.Covers(s, s.Time().Add(time.Millisecond)); err != nil || !covered {
		t.Errorf("the log would not cover a CA that is younger than the retention point: %v", err)
	}
}

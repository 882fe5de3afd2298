package issuer_test

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// rootList returns the root's CRL from one node.
func (p pki) rootList(node *issuer.Keeper) *x509.RevocationList {
	p.t.Helper()
	d, err := node.Published(p.ctx, &p.Admin, "root", "-/1.crl", nil)
	p.must(nil, err)
	list, err := x509.ParseRevocationList(d.Body)
	p.must(nil, err)
	return list
}

func (p pki) reportStolen(name fsm.KeyName) {
	p.Propose(fsm.ChangeKey{Name: name, Action: fsm.ActionCompromise, Reason: "stolen"})
}

// recordAtRoot records a certificate for a key of the cluster. It can have expired already, which no real request allows.
func (p pki) recordAtRoot(name fsm.KeyName, serial string, life time.Duration) {
	s := p.Node("n1").Control.State()
	p.Propose(fsm.IssueCA{Issued: fsm.Issued{
		Key: "root", Version: 1, Serial: serial, Names: []string{"cn:" + string(name)}, NotAfter: s.Time().Add(life),
		Subject: sha256.Sum256(s.KeyRecord(name).PrimaryVersion().PublicKey), Certificate: []byte("certificate"),
	}})
}

func TestTheCRLListsWhatOCSPCallsRevoked(t *testing.T) {
	p := newPKI(t)
	p.CreateKey("server", hsm.ECDSAP256)
	order := byWeb
	order.Names = []string{"dns:www.example.com"}
	stolen, ca := p.parsed(p.n1.IssueX509(p.ctx, p.Admin, vaulttest.Request(), order, issuer.Subject{Key: "server"}))
	kept, _ := p.parsed(p.issue("dns:shop.example.com"))
	p.list(p.n2, ca) // the node now has the earlier list in its cache
	p.reportStolen("server")

	answer, entries := p.status(p.n2, stolen, ca), p.list(p.n2, ca).RevokedCertificateEntries
	if answer.Status != ocsp.Revoked || p.status(p.n2, kept, ca).Status != ocsp.Good || len(entries) != 1 {
		t.Fatalf("OCSP has the status %d, and the CRL has %d entries", answer.Status, len(entries))
	}
	if e := entries[0]; e.SerialNumber.Cmp(stolen.SerialNumber) != 0 || e.ReasonCode != answer.RevocationReason ||
		!e.RevocationTime.Equal(answer.RevokedAt) {
		t.Errorf("the CRL has %+v, and OCSP says %+v", e, answer)
	}
	page, _, _, err := p.n2.Certificates(p.ctx, p.Admin, "ca", issuer.Filter{Revoked: true}, "", 0)
	if err != nil || len(page) != 1 || page[0].Cause != fsm.CauseKeyCompromise {
		t.Errorf("the revoked certificates are %v: %v", page, err)
	}
	if shown, err := p.n2.Certificate(p.ctx, p.Admin, "ca", stolen.SerialNumber.Text(16)); err != nil || !shown.Revoked() {
		t.Errorf("the certificate is not shown as revoked: %v", err)
	}
}

// The stolen CA signs nothing, so a verifier that got no bundle would keep its last one, which admits the attacker.
func TestTheBundleOfAStolenCAHasItsParentsCRL(t *testing.T) {
	p := newPKI(t)
	_, ca := p.parsed(p.issue("dns:www.example.com"))
	p.reportStolen("ca")
	d, err := p.n2.Published(p.ctx, &p.Admin, "ca", "-/crls.pem", nil)
	p.must(nil, err)
	block, _ := pem.Decode(d.Body)
	list, err := x509.ParseRevocationList(block.Bytes)
	p.must(nil, err)
	if entries := list.RevokedCertificateEntries; len(entries) != 1 || entries[0].SerialNumber.Cmp(ca.SerialNumber) != 0 {
		t.Errorf("the root's CRL has %+v", entries)
	}
	if gaps := p.healthIn(0, "ca").Gaps(); len(gaps) != 0 {
		t.Errorf("the root's CRL ends these certificates: %+v", gaps)
	}
	p.Propose(fsm.ChangeKey{Name: "root", Action: fsm.ActionSuspend, Reason: "test"})
	if gaps := p.healthIn(0, "ca").Gaps(); len(gaps) != 1 {
		t.Errorf("the root signs no CRL, and the gaps are %+v", gaps)
	}
}

// Most of these steps fall into one second, so the time in the number cannot tell them apart.
func TestTheCRLNumberRisesWithEveryChange(t *testing.T) {
	p := newPKI(t)
	const year = 365 * 24 * time.Hour
	for _, name := range []fsm.KeyName{"first", "second", "brief", "expired", "honest"} {
		p.CreateKey(name, hsm.ECDSAP256)
	}
	p.recordAtRoot("first", "a1", year)
	p.recordAtRoot("second", "a2", year)
	p.recordAtRoot("brief", "a3", time.Hour)
	p.recordAtRoot("expired", "a4", -time.Second)
	revoke := func(serial string) func() {
		return func() { p.Propose(fsm.RevokeIssued{Key: "root", Serial: serial, Cause: fsm.CauseCACompromise}) }
	}
	last := p.rootList(p.n2)
	for _, step := range []struct {
		what   string
		do     func()
		listed string
	}{
		{"a report about an expired certificate", func() { p.reportStolen("expired") }, "[a4]"},
		{"the state forgets it", func() { p.recordAtRoot("honest", "b1", year) }, "[]"},
		{"a report", func() { p.reportStolen("first") }, "[a1]"},
		{"another report", func() { p.reportStolen("second") }, "[a1 a2]"},
		{"a report about a short certificate", func() { p.reportStolen("brief") }, "[a1 a2 a3]"},
		{"a certificate that was signed during the report", func() { p.recordAtRoot("first", "a5", year) }, "[a1 a2 a3 a5]"},
		{"a revocation of a listed certificate", revoke("a2"), "[a1 a2 a3 a5]"},
		{"a revocation of the short one", revoke("a3"), "[a1 a2 a3 a5]"},
		{"a revocation of another", revoke("b1"), "[a1 a2 a3 a5 b1]"},
	} {
		step.do()
		list := p.rootList(p.n2)
		var serials []string
		for _, e := range list.RevokedCertificateEntries {
			serials = append(serials, e.SerialNumber.Text(16))
		}
		if fmt.Sprint(serials) != step.listed || list.Number.Cmp(last.Number) <= 0 || list.ThisUpdate.Before(last.ThisUpdate) {
			t.Errorf("%s: number %v after %v lists %s, want %s", step.what, list.Number, last.Number, serials, step.listed)
		}
		last = list
	}
	p.Restart("n2")
	p.Unseal()
	for _, node := range p.Nodes() {
		list := p.rootList(node.Issuers)
		if list.ThisUpdate.Equal(last.ThisUpdate) && !bytes.Equal(list.RawTBSRevocationList, last.RawTBSRevocationList) {
			t.Errorf("node %s signs another list, with the number %v", node.ID, list.Number)
		}
	}
}

// Release 1.0.0-rc.2 lists only recorded revocations. In a later period, a list has its number exactly if it has its entries.
func TestTheCRLNumberBesideTheLastRelease(t *testing.T) {
	p := newPKI(t)
	tomorrow := time.Now().Add(24 * time.Hour)
	wantComparison := func(when string, want int) {
		t.Helper()
		root, err := p.n1.Get(p.ctx, p.Admin, "root")
		p.must(nil, err)
		at, number := root.EditionAt(1, tomorrow)
		released := big.NewInt(at.Unix()<<28 + int64(root.Revocations))
		if got := number.Cmp(released); got != want {
			t.Errorf("%s: the number is %v, and the release's is %v", when, number, released)
		}
		if _, next := root.EditionAt(1, tomorrow.Add(6*time.Hour)); next.Cmp(number) <= 0 {
			t.Errorf("%s: the next period has the number %v after %v", when, next, number)
		}
	}
	wantComparison("without a report", 0)
	for _, name := range []fsm.KeyName{"unrelated", "brief", "honest"} {
		p.CreateKey(name, hsm.ECDSAP256)
	}
	p.reportStolen("unrelated")
	wantComparison("after a report about another key", 0)

	// The number must not fall when this record is forgotten, and the list is the release's again.
	p.recordAtRoot("brief", "a1", -time.Second)
	p.reportStolen("brief")
	wantComparison("with an entry that is about to be forgotten", -1)
	p.recordAtRoot("honest", "a2", time.Hour)
	wantComparison("when it is forgotten", 0)

	_, ca := p.parsed(p.issue("dns:www.example.com"))
	p.reportStolen("ca")
	wantComparison("with a stolen CA", 1)
	p.revoke(p.Admin, "root", ca, fsm.CauseCACompromise)
	wantComparison("when it is revoked too", 0)
}

// The restored state lacks a report, and with it the time of the last list that verifiers have.
func TestTheCRLNumberRisesAcrossARestore(t *testing.T) {
	p := newPKI(t)
	backup := p.Node("n1").Control.State()
	p.reportStolen("ca")
	lost := p.rootList(p.n1)

	now := p.Node("n1").Control.State().Time().Add(time.Minute)
	signatures := func(message []byte) (all []fsm.RosterSignature) {
		for _, who := range p.Custodians {
			all = append(all, fsm.RosterSignature{Custodian: who.Name(), Signature: who.Sign(message)})
		}
		return all
	}
	roster, _ := backup.Roster()
	roster.Version, roster.Previous, roster.Signatures, roster.Nodes = roster.Version+1, fsm.RosterHash(roster), nil, roster.Nodes[:1]
	roster.Signatures = signatures(fsm.RosterMessage(fsm.RosterHash(roster)))
	begin := fsm.BeginEpoch{
		Epoch: 2, Base: backup.Applied(), Size: backup.Tree().Size, Root: backup.Tree().Root, Roster: roster, Reason: "fire",
		Expires: now.Add(time.Hour),
	}
	begin.Signatures = signatures(fsm.EpochMessage(begin))
	machine := fsm.Continue(backup)
	result, _ := machine.ApplyAlone(backup.Applied()+1, fsm.Entry{Command: begin, Actor: p.Admin.ID, Time: now})
	p.must(nil, control.Refusal(result))
	root, err := issuer.IssuerOf(machine.Publish(), "root")
	p.must(nil, err)
	if at, number := root.EditionAt(1, now.Time()); number.Cmp(lost.Number) <= 0 || !at.After(lost.ThisUpdate) {
		t.Errorf("number %v of %s follows number %v of %s", number, at, lost.Number, lost.ThisUpdate)
	}
}

func TestAReportThatReachesNoCertificateListsNothing(t *testing.T) {
	p := newPKI(t)
	before := p.rootList(p.n1)
	public := p.Node("n1").Control.State().KeyRecord("ca").PrimaryVersion().PublicKey
	_, _, err := p.Node("n1").Keys.ImportPublic(p.ctx, p.Admin, vaulttest.Request(),
		vault.NewKey{Name: "partner", Algorithm: hsm.ECDSAP256}, public)
	p.must(nil, err)
	p.CreateKey("data", hsm.AES256GCM)
	p.reportStolen("partner")
	p.reportStolen("data")
	after := p.rootList(p.n1)
	newPeriod := after.ThisUpdate.Sub(before.ThisUpdate) == 6*time.Hour
	if len(after.RevokedCertificateEntries) != 0 || (!newPeriod && after.Number.Cmp(before.Number) != 0) {
		t.Errorf("number %v after %v lists %+v", after.Number, before.Number, after.RevokedCertificateEntries)
	}
}

package node

import (
	"bytes"
	"crypto/x509"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// recordedFamily is a hierarchy of its own, in which the CA NAME/x509 issues the leaves.
type recordedFamily struct {
	name      string
	parent    string // of NAME/x509, without the family's name; empty: the external root
	sshAndJWT bool   // it also has NAME/ssh and NAME/jwt
	// revokeSibling revokes the CA NAME/sibling, which has the same parent as NAME/x509. Nil: there is no such CA.
	revokeSibling func()
	runbook       []runbookStage // what is left of it
}

// runbookStage is work for a person. The stages of a family run in order, and at most one in each step.
type runbookStage struct {
	what  string
	ready func() bool
	do    func()
}

func (r *recorder) continueRunbook(f *recordedFamily) {
	if len(f.runbook) > 0 && f.runbook[0].ready() {
		r.t.Logf("step %d, %s: %s", r.step(), f.name, f.runbook[0].what)
		f.runbook[0].do()
		f.runbook = f.runbook[1:]
	}
}

func (r *recorder) fromStep(n int) func() bool { return func() bool { return r.step() >= n } }

func (r *recorder) commands(f *recordedFamily, lines ...string) func() {
	return func() { r.run(f, lines...) }
}

const (
	recordedAddress = " --publish https://vault.invalid"
	leafTemplate    = " t --allow dns:*.example.com --usage client --life 49h"
)

func (r *recorder) createFamilies() {
	r.do("class create ahead --rotate-every 156h --publish-before 2d")
	r.do("class create abrupt")
	r.do("class create middle --rotate-every 5d")
	ahead := r.threeLevels("ahead", "")
	r.addSSHAndJWT(ahead)
	abrupt := r.twoLevels("abrupt",
		"key rotate FAMILY/ssh", "key rotate FAMILY/jwt", "key rotate FAMILY/x509", "ca create FAMILY/x509 --parent FAMILY/root")
	r.addSSHAndJWT(abrupt)
	r.families = []*recordedFamily{
		ahead,
		r.threeLevels("constrained", " --permit dns:example.com --usage client --policy 1.2.3"),
		r.underExternalRoot("external"),
		abrupt,
		r.twoLevels("namesake",
			"key rotate FAMILY/x509", "ca create FAMILY/x509 --parent FAMILY/root --subject CN=namesake --publish-before 2d"),
	}
}

func (r *recorder) addSSHAndJWT(f *recordedFamily) {
	f.sshAndJWT = true
	r.run(f,
		"ca create FAMILY/ssh --class FAMILY --issues ssh"+recordedAddress,
		"ca create FAMILY/jwt --class FAMILY --issues jwt"+recordedAddress,
		"ca template set FAMILY/ssh t --allow user:bob --life 49h",
		"ca template set FAMILY/jwt t --allow sub:bob --allow aud:api --life 23h")
}

// twoLevels creates a family for a control, in which a person makes one faulty replacement.
func (r *recorder) twoLevels(name string, replacement ...string) *recordedFamily {
	f := &recordedFamily{name: name, parent: "root"}
	r.run(f,
		"ca create FAMILY/root --subject CN=FAMILY_root"+recordedAddress,
		"ca create FAMILY/x509 --parent FAMILY/root --subject CN=FAMILY"+recordedAddress,
		"ca template set FAMILY/x509"+leafTemplate)
	f.runbook = []runbookStage{{"replace the CA", r.fromStep(3), r.commands(f, replacement...)}}
	return f
}

// threeLevels creates a family whose intermediates renew themselves, both before and after a person replaces the root.
//
// The lifetimes put the first switch of the middle CA at step 10, and that of the issuing CA at step 16. The next root exists
// by then, and these renewals must stay under the old one.
//
// The common names have an underscore, because Java applies name constraints to any that could be a host name, even a CA's.
func (r *recorder) threeLevels(name, terms string) *recordedFamily {
	f := &recordedFamily{name: name, parent: "middle"}
	r.run(f,
		"ca create FAMILY/root --subject CN=FAMILY_root --path-length 2"+recordedAddress,
		"ca create FAMILY/middle --parent FAMILY/root --subject CN=FAMILY_middle --path-length 1 --class middle --life 16d"+
			terms+recordedAddress,
		"ca create FAMILY/x509 --parent FAMILY/middle --subject CN=FAMILY_issuing --subject O=Example --life 12d"+terms+recordedAddress,
		"ca create FAMILY/sibling --parent FAMILY/middle --subject CN=FAMILY_sibling --life 12d"+recordedAddress,
		"ca template set FAMILY/x509"+leafTemplate,
		"ca template set FAMILY/sibling"+leafTemplate,
		"ca create FAMILY/x509 --auto-renew",
		"ca create FAMILY/middle --auto-renew")
	sibling := filepath.Join(r.dir, name+"-sibling.crt")
	r.run(f, "ca chain FAMILY/sibling --out "+sibling)
	f.revokeSibling = r.commands(f, "ca revoke FAMILY/middle --yes --cause cessation-of-operation --certificate "+sibling)
	f.runbook = []runbookStage{
		{"create the next root", r.fromStep(3), r.commands(f, "key rotate FAMILY/root", "ca create FAMILY/root")},
		{"move the middle CA", r.fromStep(14), r.commands(f,
			"key rotate FAMILY/middle", "ca create FAMILY/middle --parent FAMILY/root --publish-before 2d")},
		{"move the issuing CA", func() bool { return r.middleHasMoved(f) }, r.commands(f,
			"key rotate FAMILY/x509", "ca create FAMILY/x509 --parent FAMILY/middle --publish-before 2d")},
		{"deactivate the old root", func() bool { return !r.oldRootHasIntermediates(f) }, r.commands(f,
			"key deactivate FAMILY/root --version 1 --reason replaced --yes")},
	}
	return f
}

func (r *recorder) middleHasMoved(f *recordedFamily) bool {
	middle, _ := r.state().Issuers().Signing(fsm.KeyName(f.name + "/middle"))
	root, _ := r.state().Issuers().Signing(fsm.KeyName(f.name + "/root"))
	return bytes.Equal(middle.Certificates[1], root.Certificates[0])
}

func (r *recorder) oldRootHasIntermediates(f *recordedFamily) bool {
	for issued := range r.state().Issuers().IssuedBy(fsm.KeyName(f.name+"/root"), "") {
		c, err := x509.ParseCertificate(issued.Certificate)
		r.must(err)
		if issued.Version == 1 && c.NotAfter.After(time.Now()) && !bytes.Equal(c.RawSubject, c.RawIssuer) {
			return true
		}
	}
	return false
}

// underExternalRoot creates a family whose CA a person replaces twice, with publication first.
func (r *recorder) underExternalRoot(name string) *recordedFamily {
	f := &recordedFamily{name: name}
	r.external = newExternalRoot(r.world)
	certify := func(ca, createFlags, installFlags string) *x509.Certificate {
		dir := r.t.TempDir()
		csr, chain := filepath.Join(dir, "request.csr"), filepath.Join(dir, "chain.pem")
		r.run(f, "ca create "+ca+" --request "+csr+createFlags)
		request, err := os.ReadFile(csr)
		r.must(err)
		signed := r.external.sign(request)
		r.must(os.WriteFile(chain, r.external.chainOf(signed), 0o600))
		r.run(f, "ca install "+ca+" --chain "+chain+installFlags)
		return signed
	}
	certify("FAMILY/x509", " --subject CN=FAMILY"+recordedAddress, "")
	sibling := certify("FAMILY/sibling", " --subject CN=FAMILY_sibling"+recordedAddress, "")
	r.run(f, "ca template set FAMILY/x509"+leafTemplate, "ca template set FAMILY/sibling"+leafTemplate)
	f.revokeSibling = func() { r.external.revoke(sibling) }
	replace := func() {
		r.run(f, "key rotate FAMILY/x509")
		certify("FAMILY/x509", "", " --publish-before 2d")
	}
	// One step is odd and one is even, so that the relying parties refresh at once after one replacement, and late after the other.
	f.runbook = []runbookStage{{"replace the CA", r.fromStep(3), replace}, {"replace it again", r.fromStep(20), replace}}
	return f
}

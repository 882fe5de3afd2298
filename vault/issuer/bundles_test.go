package issuer_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// bundleHas counts the PEM blocks in a bundle of the intermediate. A bundle without blocks must be refused.
func (p pki) bundleHas(caller *policy.Principal, file string, want int) {
	p.t.Helper()
	d, err := p.n2.Published(p.ctx, caller, "ca", file, nil)
	if got := bytes.Count(d.Body, []byte("-----BEGIN")); got != want || errors.Is(err, guard.ErrNotFound) != (want == 0) {
		p.t.Errorf("%s has %d blocks, want %d: %v", file, got, want, err)
	}
}

func (p pki) replace(name fsm.KeyName, pathLength uint32) {
	p.t.Helper()
	_, _, err := p.Node("n1").Keys.Rotate(p.ctx, p.Admin, vaulttest.Request(), name, time.Time{}, false)
	p.must(nil, err)
	p.must(nil, p.authority(name, issuer.Authority{Issuer: "root", PathLength: pathLength}))
}

func (p pki) changeVersion(name fsm.KeyName, v fsm.Version, a fsm.Action) {
	p.t.Helper()
	change := fsm.ChangeKey{Name: name, Version: v, Action: a, Reason: "test"}
	_, _, err := p.Node("n1").Keys.Order(p.ctx, p.Admin, vaulttest.Request(), name, change)
	p.must(nil, err)
}

func (p pki) healthIn(days int, name fsm.KeyName) cahealth.CA {
	s := p.Node("n1").Control.State()
	return cahealth.CA{State: s, Key: s.KeyRecord(name), Now: s.Time().Add(time.Duration(days) * 24 * time.Hour)}
}

func TestTheBundleOfCRLs(t *testing.T) {
	const file = "-/crls.pem"
	p := newPKI(t)
	_, first := p.parsed(p.issue("dns:www.example.com"))
	p.bundleHas(nil, file, 1) // the root is not published
	p.bundleHas(&p.Admin, file, 2)
	p.must(p.n1.Set(p.ctx, p.Admin, vaulttest.Request(), "root", new("http://pki.example.com/ca/root"), ""))
	p.bundleHas(nil, file, 2)
	p.replace("ca", 0)
	p.bundleHas(nil, file, 3)
	p.replace("root", 1)
	p.bundleHas(nil, file, 4)

	p.changeVersion("ca", 1, fsm.ActionDeactivate)
	p.bundleHas(nil, file, 3)
	if now, later := p.healthIn(0, "ca").Gaps(), p.healthIn(31, "ca").Gaps(); len(now) != 1 || len(later) != 0 {
		t.Errorf("gaps: %v, and after the last certificate %v", now, later)
	}
	p.must(p.n1.Revoke(p.ctx, p.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "root", Serial: first.SerialNumber.Text(16)}))
	if gaps := p.healthIn(0, "ca").Gaps(); len(gaps) != 0 {
		t.Errorf("gaps of a revoked version: %v", gaps)
	}

	_, second := p.parsed(p.issue("dns:www.example.com"))
	p.changeVersion("ca", 2, fsm.ActionCompromise)
	p.bundleHas(nil, file, 2) // the root's lists, which have the stolen version
	p.must(p.n1.Revoke(p.ctx, p.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "root", Serial: second.SerialNumber.Text(16)}))
	p.bundleHas(nil, file, 2)
}

func TestTheBundleOfRoots(t *testing.T) {
	const file = "-/roots.pem"
	p := newPKI(t)
	_, first := p.parsed(p.issue("dns:www.example.com"))
	p.bundleHas(nil, file, 1)
	p.replace("root", 1)
	p.bundleHas(&p.Admin, file, 2)
	p.replace("ca", 0)
	p.changeVersion("root", 1, fsm.ActionDeactivate)
	p.bundleHas(&p.Admin, file, 2)
	p.must(p.n1.Revoke(p.ctx, p.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "root", Serial: first.SerialNumber.Text(16)}))
	p.bundleHas(&p.Admin, file, 1)
	p.changeVersion("root", 2, fsm.ActionCompromise)
	p.bundleHas(&p.Admin, file, 0)
}

func TestARootIsAnnouncedFourYearsAhead(t *testing.T) {
	p := newPKI(t)
	for days, want := range map[int]bool{6*365 - 1: false, 6*365 + 1: true} {
		if _, due := p.healthIn(days, "root").RootEnding(); due != want {
			t.Errorf("on day %d: %t", days, due)
		}
	}
}

func TestARetiredCAHasNoOutage(t *testing.T) {
	p := newPKI(t)
	if p.healthIn(99, "ca").Outage() || !p.healthIn(101, "ca").Outage() {
		t.Error("the outage must begin when the certificate expires")
	}
	p.changeVersion("ca", 1, fsm.ActionDeactivate)
	if ca := p.healthIn(0, "ca"); ca.Outage() || ca.Stopped() == "" {
		t.Errorf("outage %t, stopped %q", ca.Outage(), ca.Stopped())
	}
}

package custody_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// candidate writes a request as "conclave client-cert request" does.
func candidate(t *testing.T, name string) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, key)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), name+".csr")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestCustodiansSignWhomTheyMean: a custodian confirms the key, signs no other candidate than the asked for, whatever the node shows, and the last one's
// program writes the certificate.
func TestCustodiansSignWhomTheyMean(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	e := &terminal{t: t, cluster: c}
	dora, eve := candidate(t, "dora"), candidate(t, "eve")
	appoint := func(request, who string, more ...string) error {
		return e.run(append([]string{"ceremony", "appoint", "--request", request, "--identity", p.paths[who]}, more...)...)
	}
	e.answers = []string{"no"}
	if err := appoint(dora, "alice"); !errors.Is(err, custodian.ErrCeremony) {
		t.Errorf("not confirmed: %v", err)
	}
	if err := appoint(dora, "alice", "--fingerprint", strings.Repeat("ab", 32)); !errors.Is(err, custodian.ErrShown) ||
		strings.Contains(err.Error(), "node's") {
		t.Errorf("another key than was read out: %v", err)
	}
	if err := appoint(dora, "alice", "--out", t.TempDir()); err == nil || !strings.Contains(err.Error(), "it is a directory") {
		t.Errorf("a directory for the certificate: %v", err)
	}
	if open, ok := c.state().Ceremonies().Latest("appointment"); ok {
		t.Fatalf("it began all the same: %+v", open)
	}
	e.answers = []string{"yes", "yes", "yes", "yes", "yes"}
	if err := appoint(dora, "alice"); err != nil || e.out["phase"] != "sign" || e.out["certificate"] != nil {
		t.Fatalf("the first of two: %v, %v", e.out, err)
	}
	for _, request := range []string{eve, candidate(t, "dora")} {
		if err := appoint(request, "bob"); !errors.Is(err, custodian.ErrCeremony) || !strings.Contains(err.Error(), "which one is meant") {
			t.Errorf("another request than the open ceremony's: %v", err)
		}
	}
	c.lie = func(m *vaultpb.Ceremony) {
		if m.GetAppointment() != nil {
			m.Appointment.Record.KeySha256 = strings.Repeat("ab", 32)
		}
	}
	if err := appoint(dora, "bob"); !errors.Is(err, custodian.ErrCeremony) {
		t.Errorf("the node shows another key: %v", err)
	}
	c.lie = nil

	pipe := filepath.Join(t.TempDir(), "pipe") // it is written to, and not replaced
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	ends, err := os.OpenFile(pipe, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer ends.Close()
	if err := appoint(dora, "bob", "--out", pipe); err != nil || e.out["phase"] != "done" || e.out["certificate"] != pipe {
		t.Fatalf("the second of two: %v, %v", e.out, err)
	}
	written := make([]byte, 4096)
	n, err := ends.Read(written)
	block, _ := pem.Decode(written[:n])
	if err != nil || block == nil || block.Type != "CERTIFICATE" {
		t.Errorf("written was %q, %v", written[:n], err)
	}
	if err := appoint(dora, "carol"); err != nil || e.out["certificate"] != strings.TrimSuffix(dora, ".csr")+".crt" {
		t.Errorf("who comes late gets the certificate too: %v, %v", e.out, err)
	}
}

// TestAnAppointmentIsShownWhole: who signs later sees how long the certificate lasts, too, and a yes counts only for the ceremony that the question was about.
func TestAnAppointmentIsShownWhole(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	read := func(name string) custodian.Candidate {
		request, err := os.ReadFile(candidate(t, name))
		if err != nil {
			t.Fatal(err)
		}
		who, err := custodian.ReadCandidate(request)
		if err != nil {
			t.Fatal(err)
		}
		return who
	}
	dora, erin := read("dora"), read("erin")
	long := dora
	long.Life = 398 * 24 * time.Hour
	var asked []string
	appoint := func(who int, as custodian.Candidate, meanwhile func()) error {
		o := quick()
		asked = nil
		o.Confirm = func(_ context.Context, question string) error {
			if asked = append(asked, question); len(asked) == 1 && meanwhile != nil {
				meanwhile()
			}
			return nil
		}
		_, err := custodian.Appoint(within(t), c.as(t, p.holders[who]), p.holders[who:who+1], as, o, nil)
		return err
	}
	abort := func() {
		if err := c.end(t, p.holders[0], fsm.PurposeAppointment, "a wrong key"); err != nil {
			t.Error(err)
		}
	}
	begin := func() {
		o := quick()
		o.Confirm = func(context.Context, string) error { return nil }
		if _, err := custodian.Appoint(within(t), c.as(t, p.holders[0]), p.holders[:1], long, o, nil); err != nil {
			t.Error(err)
		}
	}
	script := quick()
	script.Script = true
	script.Confirm = func(context.Context, string) error { return nil }
	begin()
	if _, err := custodian.Appoint(within(t), c.as(t, p.holders[2]), p.holders[2:3], dora, script, nil); err == nil ||
		!strings.Contains(err.Error(), "pass the same --ttl 9552h") {
		t.Errorf("a flag for the key agrees to 398 days: %v", err)
	}
	abort()
	if err := appoint(1, dora, begin); err != nil || len(asked) != 2 || strings.Contains(asked[0], "398 days") {
		t.Fatalf("alice began while bob was asked, who then was asked %q: %v", asked, err)
	}
	for _, want := range []string{"(398 days). The default is 90 days", "any 2 of alice, bob, carol", "Signed so far: alice",
		fsm.Fingerprint(dora.Key).Spoken("\n  ")} {
		if !strings.Contains(asked[1], want) || rows(asked[1]) > 22 {
			t.Errorf("no %q, or too much, in\n%s", want, asked[1])
		}
	}
	if err := appoint(0, erin, nil); err != nil {
		t.Fatal(err)
	}
	if err := appoint(1, erin, abort); !errors.Is(err, custodian.ErrCeremony) ||
		!strings.Contains(err.Error(), "ended while you were asked about it: a wrong key") {
		t.Errorf("alice took it back while bob was asked: %v", err)
	}
	if _, open := c.state().Ceremonies().Open(fsm.PurposeAppointment); open {
		t.Error("it is proposed again")
	}
}

// requested is what custodians read of a candidate's request.
func requested(t *testing.T, name string) custodian.Candidate {
	t.Helper()
	text, err := os.ReadFile(candidate(t, name))
	if err != nil {
		t.Fatal(err)
	}
	who, err := custodian.ReadCandidate(text)
	if err != nil {
		t.Fatal(err)
	}
	return who
}

// TestACustodiansClockDecides: no custodian signs a certificate that outlives the rule by the clock of his own machine, whatever the nodes' say.
func TestACustodiansClockDecides(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	dora := requested(t, "dora")
	o := quick()
	o.Confirm = func(context.Context, string) error { return nil }
	o.Now = func() time.Time { return time.Now().Add(-365 * 24 * time.Hour) }
	if _, err := custodian.Appoint(within(t), c.as(t, p.holders[0]), p.holders[:1], dora, o, nil); !errors.Is(err, custodian.ErrShown) ||
		!strings.Contains(err.Error(), "machine's clock shows") {
		t.Errorf("a certificate that ends after 15 months by alice's clock: %v", err)
	}
}

// TestCustodiansSignAfterALongOutage, each with a program of his own: the cluster keeps the time of before, so a ceremony that it opens now is long over by their clocks.
func TestCustodiansSignAfterALongOutage(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	dora := requested(t, "dora")
	o := quick()
	o.Confirm = func(context.Context, string) error { return nil }
	o.Now = func() time.Time { return time.Now().Add(60 * 24 * time.Hour) }
	for i, h := range p.holders[:2] {
		open, err := custodian.Appoint(within(t), c.as(t, h), []*custodian.Holder{h}, dora, o, nil)
		if err != nil {
			t.Fatalf("%s: %v", h.Name(), err)
		}
		if signed := len(open.GetAppointment().GetSignatures()); signed != i+1 {
			t.Errorf("%d have signed after %s", signed, h.Name())
		}
	}
	c.Join("n2")
	for i, h := range p.holders[:2] {
		open, err := custodian.Roster(within(t), c.api, []*custodian.Holder{h}, custodian.RosterChange{Admit: []string{"n2"}}, o, nil)
		if err != nil {
			t.Fatalf("%s: %v", h.Name(), err)
		}
		if signed := len(open.GetRoster().GetSignatures()); signed != i+1 {
			t.Errorf("%d have signed the roster after %s", signed, h.Name())
		}
	}
}

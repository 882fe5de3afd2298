package custody_test

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

var twoOfficers = fsm.Approval{Operation: "grant", Quorum: 2, Groups: []string{"officers"}}

// withExpiredOfficers is a cluster whose rule needs the user olga and the auditor otto, after their certificates have expired.
func withExpiredOfficers(t *testing.T) (*cluster, map[string]string) {
	t.Helper()
	var ahead atomic.Int64
	c := &cluster{Cluster: transporttest.Serve(t, vaulttest.FoundWith(t, func(cfg *vault.Config) {
		now := cfg.Now
		cfg.Now = func() time.Time { return now().Add(time.Duration(ahead.Load())) }
	}))}
	c.api = vaultpb.NewCeremoniesClient(c.dial(nil))
	p := newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	serial := func(role fsm.Role, name string) string {
		return members.CredentialOf(c.Issue(role, name, 45*time.Second, 0).Leaf).Serial
	}
	c.Propose(fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{
		{Who: "olga", Origin: serial(fsm.RoleUser, "olga")}, {Who: "auditor/otto", Origin: serial(fsm.RoleAuditor, "otto")},
	}})
	c.Propose(fsm.RequireApproval{Rule: twoOfficers})
	ahead.Store(int64(50 * time.Second)) // a step of over a minute would need an administrator's confirmation
	return c, p.paths
}

func fingerprintOfRequest(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	who, err := custodian.ReadCandidate(text)
	if err != nil {
		t.Fatal(err)
	}
	return fsm.Fingerprint(who.Key).String()
}

func TestCustodiansReappointTheApproversWhomTheyMean(t *testing.T) {
	c, identities := withExpiredOfficers(t)
	e := &terminal{t: t, cluster: c}
	olga := candidate(t, "olga")
	otto := candidate(t, "otto")
	olgaKey := fingerprintOfRequest(t, olga)
	ottoKey := fingerprintOfRequest(t, otto)
	bob := func(args ...string) error {
		return e.run(append([]string{"ceremony", "appoint", "--identity", identities["bob"]}, args...)...)
	}
	refused := func(says string, args ...string) {
		t.Helper()
		if err := bob(args...); err == nil || !strings.Contains(err.Error(), says) {
			t.Fatalf("%q: %v, want an error with %q", args, err, says)
		}
	}
	both := []string{"--approver", "auditor=" + otto, "--approver", olga, "--fingerprint", ottoKey + "," + olgaKey}

	refused("cannot be combined", "--approver", olga, "--sole")
	refused("one SHA-256 for each", append(both, "--fingerprint", ottoKey)...)
	refused("as you gave it", append(both, "--fingerprint", ottoKey+","+ottoKey)...)
	refused("two certificates", "--approver", olga, "--approver", olga)
	refused("the file for the certificate", append(both, "--out", filepath.Join(t.TempDir(), "absent"))...)
	refused("--approver auditor=FILE", "--approver", otto, "--fingerprint", ottoKey)
	start := &vaultpb.StartAppointmentRequest{RequestId: string(vaulttest.Request()), Approvers: []*vaultpb.ApproverRequest{{}}}
	if _, err := c.api.StartAppointment(within(t), start); err == nil || !strings.Contains(err.Error(), "only custodians") {
		t.Errorf("an administrator starts the ceremony: %v", err)
	}

	e.answers = []string{"yes"}
	guide := manualtest.Open(t, "approvals.md#approvers-expired", "olga.csr", olga, "otto.csr", otto, "alice.identity", identities["alice"])
	if err := e.run(guide.Args("ceremony appoint")...); err != nil || e.out["phase"] != "sign" {
		t.Fatalf("the first of two: %v, %v", e.out, err)
	}
	for _, want := range []string{"otto, with the role auditor", olgaKey[:4] + "-" + olgaKey[4:8], "(90 days)"} {
		if shown := e.stderr.String() + strings.Join(e.asked, ""); !strings.Contains(shown, want) {
			t.Errorf("alice was not shown %q:\n%s", want, shown)
		}
	}

	refused("which one is meant", "--approver", olga)
	refused("which one is meant", "--approver", candidate(t, "olga"), "--approver", "auditor="+otto)
	refused("which one is meant", "--request", olga)
	for says, lie := range map[string]func(*vaultpb.Certificate){
		"administrator otto":  func(r *vaultpb.Certificate) { r.Role = "administrator" },
		"different lifetimes": func(r *vaultpb.Certificate) { r.NotAfter.Seconds += 3600 },
	} {
		c.lie = func(m *vaultpb.Ceremony) {
			if all := m.GetAppointment().GetApprovers(); len(all) > 0 {
				lie(all[1].GetRecord())
			}
		}
		refused(says, both...)
	}
	c.lie = nil

	out := t.TempDir()
	for range 2 { // the second run finds the ceremony done, and the files written
		if err := bob(append(both, "--out", out)...); err != nil || e.out["phase"] != "done" {
			t.Fatalf("the second of two: %v, %v", e.out, err)
		}
	}
	for name, key := range map[string]string{"olga": olgaKey, "otto": ottoKey} {
		text, err := os.ReadFile(filepath.Join(out, name+".crt"))
		if err != nil {
			t.Fatal(err)
		}
		block, _ := pem.Decode(text)
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		if record, _ := c.state().Certificate(members.CredentialOf(cert)); record.Name != name || record.Key.String() != key {
			t.Errorf("%s.crt is recorded as %+v", name, record)
		}
	}
	if n := c.state().Approvals().Capacity(twoOfficers); n != 2 {
		t.Errorf("%d officers can approve", n)
	}
}

package compliance

import (
	"context"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const aDay = 24 * time.Hour

// audit is a real vault with an administrator and the auditor audrey.
type audit struct {
	*testing.T
	cluster        *transporttest.Cluster
	admin, auditor *client.Client
	audrey         tls.Certificate
	roots          pki.Trusted
	verdicts       map[string][]Verdict // that each check was seen to give
}

func newAudit(t *testing.T, c *vaulttest.Cluster) *audit {
	a := &audit{T: t, cluster: transporttest.Serve(t, c), verdicts: map[string][]Verdict{}}
	c.Certified()
	a.audrey = c.Issue(fsm.RoleAuditor, "audrey", time.Hour, 0)
	a.admin, a.auditor = a.cluster.Client(nil), a.as(a.audrey)
	a.roots = must(pki.ParseTrusted(a.cluster.CA()))
	return a
}

// as calls n1 alone, so that one interceptor hears everything.
func (a *audit) as(who tls.Certificate) *client.Client {
	return a.cluster.Client(func(c *client.Config) { c.Certificate, c.Addresses = who, c.Addresses[:1] })
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newFacts() *facts { return &facts{now: time.Now(), strengths: must(report.LoadStrengths(""))} }

func (a *audit) look(prefix string) *facts {
	a.Helper()
	f := newFacts()
	f.prefix = prefix
	if err := f.gather(a.Context(), a.auditor, a.roots); err != nil {
		a.Fatal(err)
	}
	return f
}

// altered looks through a node that changes its replies: for what a vault in a test cannot be.
func (a *audit) altered(change func(reply any) error) *facts {
	a.Helper()
	server := a.cluster.Server("n1")
	server.Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		reply, err := handle(ctx, req)
		if err == nil {
			err = change(reply)
		}
		return reply, err
	})
	defer server.Intercept(nil)
	return a.look("")
}

func later(f *facts, by time.Duration) *facts {
	then := *f
	then.now = f.now.Add(by)
	return &then
}

// finds runs "CHECK NAME=VALUE…", and demands a verdict and some words in the finding.
func (a *audit) finds(f *facts, call string, want Verdict, words string) {
	a.Helper()
	parts, with := strings.Fields(call), arguments{}
	for _, p := range parts[1:] {
		name, value, _ := strings.Cut(p, "=")
		with[name] = value
	}
	if err := (requirement{ID: "1", Subject: "s", Checks: []use{{parts[0], with}}}).validate(); err != nil {
		a.Fatal(err)
	}
	got := checkNamed(parts[0]).run(f, with)
	if said := fmt.Sprint(got.Seen, got.Problems, got.Gaps); got.Verdict != want || !strings.Contains(said, words) || (want == NotMet) != (got.Advice != "") {
		a.Errorf("%s: %s: %s; want %s: %s", call, got.Verdict, said, want, words)
	}
	a.verdicts[parts[0]] = append(a.verdicts[parts[0]], got.Verdict)
}

func (a *audit) key(r *vaultpb.CreateKeyRequest) { must(a.admin.CreateKey(a.Context(), r)) }

func (a *audit) grant(g *vaultpb.Grant) {
	must(a.admin.ChangeGrants(a.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{g}, Reason: "test"}))
}

// TestEveryCheckIsMetAndNotMet, by the answers of a real vault wherever one can give them.
func TestEveryCheckIsMetAndNotMet(t *testing.T) {
	t.Parallel()
	var backup atomic.Pointer[members.BackupStatus]
	var behind atomic.Bool
	c := vaulttest.Found(t, "n1", "n2")
	c.Alter = func(cfg *vault.Config) {
		cfg.Backups = backup.Load
		cfg.SyslogTrouble = func() string { return map[bool]string{true: "siem is behind"}[behind.Load()] }
	}
	c.Join("n3")
	c.Genesis()
	c.Unseal()
	a := newAudit(t, c)
	a.keys()
	a.rights()
	a.custodians()

	f := a.look("")
	a.finds(f, "backup max=7d", NotMet, "no node has made one")
	a.finds(f, "logs-working", Met, "answered: 3")
	a.finds(f, "log-agreed", Met, "nodes: 3")
	a.finds(f, "node-hardware", NotMet, "node n3")
	a.finds(f, "datacenters", NotMet, "without dc1, 0 of 3")
	backup.Store(&members.BackupStatus{At: time.Now(), Every: time.Hour})
	behind.Store(true)
	f = a.look("")
	a.finds(f, "backup max=7d", Met, "node n3")
	a.finds(later(f, 8*aDay), "backup max=7d", NotMet, "too old")
	a.finds(f, "logs-working", NotMet, "siem is behind")
	behind.Store(false)
	a.hardware()

	c.Down("n2")
	f = a.look("")
	for _, call := range []string{"backup max=7d", "logs-working", "log-agreed", "datacenters"} {
		a.finds(f, call, NotChecked, "n2")
	}
	c.Up("n2")
	for _, c := range checks {
		if seen := a.verdicts[c.name]; !slices.Contains(seen, Met) || !slices.Contains(seen, NotMet) {
			t.Errorf("%s was only seen to be %q", c.name, seen)
		}
	}
}

func (a *audit) keys() {
	ctx := a.Context()
	class := must(a.admin.GetClass(ctx, &vaultpb.GetClassRequest{Name: "standard"})).GetClass()
	class.Name, class.BuiltIn, class.UsageLog, class.OriginatorPeriod = "strict", false, "durable", durationpb.New(365*aDay)
	class.Approvals = []*vaultpb.Approval{{Operation: "rotate", Quorum: 1}}
	must(a.admin.CreateClass(ctx, &vaultpb.CreateClassRequest{Class: class}))
	a.key(&vaultpb.CreateKeyRequest{Name: "good/a", Algorithm: "aes-256-gcm", Purpose: "cards"})
	must(a.admin.SetKeyClass(ctx, &vaultpb.SetKeyClassRequest{Name: "good/a", Class: "strict"}))
	class.Mfa = true // only now: the move would need one
	must(a.admin.UpdateClass(ctx, &vaultpb.UpdateClassRequest{Class: class}))
	a.key(&vaultpb.CreateKeyRequest{Name: "bad/a", Algorithm: "ecdsa-secp256k1", Exportable: true})
	a.key(&vaultpb.CreateKeyRequest{Name: "bad/b", Algorithm: "ed25519", Exportable: true, Labels: []*vaultpb.Label{{Name: "users", Value: "bob"}}})
	recipient := must(x509.MarshalPKIXPublicKey(vaulttest.NewKey(a).Public().(*ecdsa.PublicKey)))
	must(a.admin.ExportKey(ctx, &vaultpb.ExportKeyRequest{Name: "bad/b", Recipient: recipient}))

	good, bad, none := a.look("good/"), a.look("bad/"), a.look("none/")
	for call, words := range map[string]string{
		"key-strength bits=192": "bad/a: ecdsa-secp256k1 has 128", "key-approved": "bad/a: ecdsa-secp256k1 is not-approved", "key-period max=1y": "with no end",
		"key-acceptable": "bad/a: ecdsa-secp256k1 is not-approved",
		"key-described":  "bad/a has no purpose", "key-confined": "bad/a version 1 was made exportable bad/b version 1 was exported", "second-factor": "class standard",
		"use-recorded mode=durable": "is buffered", "approval operation=rotate quorum=1": "bad/a: neither",
	} {
		a.finds(good, call, Met, ": 1")
		a.finds(bad, call, NotMet, words)
		a.finds(none, call, NotChecked, "there are no")
	}
	a.finds(good, "key-period max=364d", NotMet, "active from")
	a.finds(later(good, 366*aDay), "key-period max=1y", NotMet, "still active")
	a.finds(good, "use-recorded mode=forwarded", NotMet, "is durable")
	a.finds(good, "approval operation=rotate quorum=2", NotMet, "no such rule")
	a.finds(good, "key-generated", Met, ": 1")
	a.finds(good, "key-hardware", NotMet, "made in software")
	a.finds(good, "key-erased within=1d", NotChecked, "there are no")
	good.strengths = &report.Strengths{}
	a.finds(good, "key-approved", NotChecked, "does not have aes-256-gcm")
	must(a.admin.UpdateKey(ctx, &vaultpb.UpdateKeyRequest{Name: "bad/a", NeverExportable: true}))
	a.finds(a.look("bad/a"), "key-confined", Met, ": 1")

	// No class lets a destruction begin within a day.
	version := func(change func(*vaultpb.KeyVersion)) *facts {
		return a.altered(func(reply any) error {
			if list, ok := reply.(*vaultpb.ListKeysReply); ok {
				for _, k := range list.GetItems() {
					change(k.GetVersions()[0])
				}
			}
			return nil
		})
	}
	now := timestamppb.Now()
	f := version(func(v *vaultpb.KeyVersion) { v.Destruction, v.Origin = &vaultpb.Destruction{BegunAt: now}, "imported" })
	a.finds(f, "key-generated", NotMet, "was imported")
	a.finds(f, "key-hardware", NotChecked, "does not know where")
	a.finds(f, "key-erased within=1d", NotChecked, "there are no")
	a.finds(later(f, 2*aDay), "key-erased within=1d", NotMet, "receipts are missing")
	f = version(func(v *vaultpb.KeyVersion) {
		v.Destruction, v.MadeInSoftware = &vaultpb.Destruction{BegunAt: now, DoneAt: now}, false
	})
	a.finds(f, "key-erased within=1d", Met, "destructions: 3")
	a.finds(f, "key-hardware", Met, ": 3")
	f = version(func(v *vaultpb.KeyVersion) { v.Destruction = &vaultpb.Destruction{DoneAt: now, Except: []string{"n9"}} })
	a.finds(f, "key-erased within=1d", NotMet, "n9 left")
}

func (a *audit) rights() {
	ctx := a.Context()
	a.finds(a.look(""), "grants-narrow", NotChecked, "there are no grants")
	a.cluster.Issue(fsm.RoleUser, "bob", time.Hour, 0)
	a.grant(&vaultpb.Grant{Who: "bob", Actions: []string{"encrypt"}, Path: "good", ReviewAfter: durationpb.New(30 * aDay)})
	f := a.look("good/")
	for _, call := range []string{"grants-narrow", "grants-current", "grants-reviewed max=10d"} {
		a.finds(f, call, Met, "grants: 1")
	}
	a.finds(later(f, 11*aDay), "grants-reviewed max=10d", NotMet, "last confirmed")
	a.finds(later(f, 31*aDay), "grants-reviewed max=1y", NotMet, "was due")
	a.finds(a.look(""), "grants-reviewed max=10d", NotChecked, "bad/b gives rights by its label")
	a.finds(f, "administrators max=1", Met, "(ada)")
	a.finds(f, "credential-life max=1y", Met, ": 3")
	a.finds(f, "credential-life max=364d", NotMet, "administrator/ada")
	a.finds(f, "approval operation=destroy quorum=1", NotMet, "no such rule")

	a.grant(&vaultpb.Grant{Who: "bob", Actions: []string{"sign"}, Path: "*"})
	must(a.admin.RevokeCertificate(ctx, &vaultpb.RevokeCertificateRequest{Role: "user", Name: "bob", Reason: "left"}))
	a.cluster.Issue(fsm.RoleAdministrator, "adam", time.Hour, 0)
	must(a.admin.RequireApproval(ctx, &vaultpb.RequireApprovalRequest{Rule: &vaultpb.Approval{Operation: "destroy", Quorum: 2}}))
	f = a.look("")
	a.finds(f, "grants-narrow", NotMet, "bob on *")
	a.finds(f, "grants-current", NotMet, "bob on good")
	a.finds(f, "grants-current", NotMet, "the label users of bad/b")
	a.finds(f, "administrators max=1", NotMet, "ada, adam")
	a.finds(f, "approval operation=destroy quorum=2", Met, "the cluster has")
	f.approvals.value[slices.IndexFunc(f.approvals.value, func(r *vaultpb.ApprovalRule) bool { return r.GetOperation() == "destroy" })].Approvers = 1
	a.finds(f, "approval operation=destroy quorum=2", NotMet, "too few")
}

func (a *audit) custodians() {
	f := a.look("")
	a.finds(f, "split-knowledge threshold=2", Met, "2 of 3")
	a.finds(f, "split-knowledge threshold=3", NotMet, "threshold is 2")
	a.finds(f, "spare-custodian", Met, "2 of 3")
	a.finds(f, "custodians-drilled", Met, "2 of 3")
	a.finds(f, "custodians-independent", NotChecked, "alice has not declared")

	// The minutes are signed, so other custodians are put into what was read of them.
	roster := &f.roster.value
	for i := range roster.Custodians {
		roster.Custodians[i].Declared.Person = "Dr " + string(roster.Custodians[i].Name)
	}
	a.finds(f, "custodians-independent", Met, "2 of 3")
	roster.Custodians[0].Declared.Superior = "Dr bob"
	a.finds(f, "custodians-independent", NotMet, "under Dr bob")
	roster.Threshold = 3
	a.finds(f, "spare-custodian", NotMet, "all custodians")

	f = a.altered(func(reply any) error {
		if s, ok := reply.(*vaultpb.StatusReply); ok {
			s.MasterExposure, s.DrillsOverdue = "a copy got it", []*vaultpb.CustodianDrill{{Custodian: "carol", At: timestamppb.Now()}}
		}
		return nil
	})
	a.finds(f, "split-knowledge threshold=2", NotMet, "a copy got it")
	a.finds(f, "custodians-drilled", NotMet, "carol")

	f.status.MasterExposure = ""
	a.finds(f, "split-knowledge threshold=2", Met, "the master key is post-quantum")
	f.status.MasterPostQuantum = false
	a.finds(f, "split-knowledge threshold=2", Met, "not post-quantum; run: conclave ceremony rotate-master")
}

// hardware has the nodes say that they have devices and places of their own, and one that it has another history.
func (a *audit) hardware() {
	f := a.altered(func(reply any) error {
		switch r := reply.(type) {
		case *vaultpb.StatusReply:
			for _, n := range r.GetNodes() {
				n.Datacenter = "dc-" + n.GetId()
			}
		case *vaultpb.ListNodesReply:
			for _, n := range r.GetItems() {
				n.HardwareSafe = true
			}
		case *vaultpb.TreeHeadsReply:
			other := sha256.Sum256(nil)
			r.GetHeads()[1].Root = other[:]
		}
		return nil
	})
	a.finds(f, "node-hardware", Met, ": 3")
	f.status.GetNodes()[1].Hsm, f.status.GetNodes()[1].Seal = "Luna", "peers"
	a.finds(f, "node-hardware", Met, "n2 (seal: peers)")
	a.finds(f, "datacenters", Met, ": 3")
	a.finds(f, "log-agreed", NotMet, "node n2")
	f.status.GetNodes()[0].Standing, f.status.GetNodes()[1].Standing = "sealed", "sealed"
	a.finds(f, "datacenters", NotMet, "fewer than two")
	f.status.GetNodes()[2].Error = "no answer"
	a.finds(f, "node-hardware", NotChecked, "n3 did not answer")
}

// met lists the checks of all built-in profiles that are.
func met(f *facts) (names []string) {
	for _, name := range builtInProfiles() {
		for _, c := range assess(must(parseProfile(builtInText(name))), f, "test").Controls {
			for _, found := range c.Findings {
				if found.Verdict == Met {
					names = append(names, found.Check)
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func TestWhatWasNotSeenIsNotMet(t *testing.T) {
	t.Parallel()
	a := newAudit(t, vaulttest.Start(t))
	if got := strings.Join(met(a.look("")), " "); got != "administrators credential-life custodians-drilled log-agreed logs-working spare-custodian split-knowledge" {
		t.Errorf("without keys and grants these are met: %s", got)
	}
	a.key(&vaultpb.CreateKeyRequest{Name: "shown/a", Algorithm: "aes-256-gcm", Purpose: "cards"})
	a.key(&vaultpb.CreateKeyRequest{Name: "hidden/a", Algorithm: "ecdsa-secp256k1"})
	a.grant(&vaultpb.Grant{Who: "auditor/audrey", Actions: []string{"encrypt"}, Path: "shown"})
	a.finds(a.look(""), "key-approved", NotMet, "hidden/a")
	a.finds(a.look(""), "grants-narrow", Met, "grants: 1")

	if got := met(a.altered(func(reply any) error {
		if s, ok := reply.(*vaultpb.StatusReply); ok {
			s.Dev = true
		}
		return nil
	})); len(got) > 0 {
		t.Errorf("in a development cluster these are met: %s", got)
	}
	refused := a.altered(func(reply any) error {
		if _, ok := reply.(*vaultpb.StatusReply); ok {
			return nil
		}
		return kind.New(kind.Denied, "not permitted", nil)
	})
	if got := strings.Join(met(refused), " "); got != "logs-working" {
		t.Errorf("with nothing but the status these are met: %s", got)
	}

	a.grant(&vaultpb.Grant{Who: "auditor/audrey", Deny: true, Actions: []string{"key.get", "grant.get"}, Path: "hidden"})
	f := a.look("")
	a.finds(f, "key-approved", NotChecked, "sees 1 of 2")
	a.finds(f, "grants-narrow", NotChecked, "may not see all")

	user := a.cluster.Issue(fsm.RoleUser, "bob", time.Hour, 0)
	if _, err := produce(t.Context(), a.as(user), a.roots, user, must(loadProfile("ccss")), newFacts()); kind.Of(err) != kind.Denied {
		t.Errorf("a user's report: %v", err)
	}
}

func TestAControlSaysNoMoreThanItsChecks(t *testing.T) {
	found := func(verdicts ...Verdict) (all []Finding) {
		for _, v := range verdicts {
			all = append(all, Finding{Verdict: v})
		}
		return all
	}
	for _, c := range []Control{
		{Verdict: Met, Findings: found(Met, Met)},
		{Verdict: PartMet, Findings: found(Met), Outside: "people"},
		{Verdict: PartMet, Findings: found(Met), Unchecked: "disks"},
		{Verdict: NotChecked, Findings: found(Met, NotChecked), Outside: "people"},
		{Verdict: NotMet, Findings: found(NotChecked, NotMet, Met)},
		{Verdict: Outside, Outside: "people"},
		{Verdict: NotChecked, Outside: "people", Unchecked: "disks"},
		{Verdict: NotChecked},
	} {
		if got := c.verdict(); got != c.Verdict {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

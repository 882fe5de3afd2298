package doctor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// issued returns a certificate for 90 days that has the given number left.
func (d deployment) issued(role, name string, daysLeft int) *vaultpb.Certificate {
	end := d.now.AddDate(0, 0, daysLeft)
	return &vaultpb.Certificate{Role: role, Name: name, NotBefore: timestamppb.New(end.AddDate(0, 0, -90)), NotAfter: timestamppb.New(end)}
}

// ready returns a deployment that meets every requirement. Its nodes pass the checks that a real node reports.
func ready(t *testing.T) *deployment {
	t.Helper()
	d := &deployment{now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	d.status = &vaultpb.StatusReply{
		Leader: "n1", MasterGeneration: 1, RosterVersion: 1, MasterPostQuantum: true, FeatureLevel: fsm.FeatureLevel,
		AdministratorsUntil: timestamppb.New(d.now.AddDate(0, 0, 90)), KeysLeft: 1 << 20, NamesLeft: 1 << 20,
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		n := &vaultpb.NodeStatus{
			Id: id, Datacenter: "dc-" + id, Voter: true, InRoster: true, Lease: true, Standing: "serving", Seal: "peers", Version: "0.6.0",
			Hsm:    protection.SoftModel("TPM 2.0"),
			Backup: &vaultpb.BackupStatus{At: timestamppb.New(d.now), Every: durationpb.New(time.Hour)},
		}
		c := healthy(t)
		c.cfg.Backup = config.Backup{Every: time.Hour, Directory: t.TempDir()}
		c.cfg.Archive.Directory = t.TempDir()
		for _, r := range c.self() {
			n.HostChecks = append(n.HostChecks, &vaultpb.HostCheck{Name: r.Name, Status: string(OK), Found: r.Name})
		}
		d.status.Nodes = append(d.status.Nodes, n)
	}
	d.status.Alerts = []*vaultpb.Alert{{Name: "approvals-waiting"}}
	d.compared = &vaultpb.StatusReply{ReplicaComparison: &vaultpb.ReplicaComparison{Compared: []string{"n1", "n2", "n3"}}}
	d.roster = &vaultpb.Roster{Threshold: 2, Custodians: make([]*vaultpb.Custodian, 3)}
	d.certificates = []*vaultpb.Certificate{d.issued("administrator", "ada", 90), d.issued("administrator", "ben", 50)}
	for _, operation := range []string{"destroy", "export", "grant"} {
		d.rules = append(d.rules, &vaultpb.ApprovalRule{Operation: operation, Quorum: 2, Approvers: 3})
	}
	return d
}

const byAda = "spiffe://c1/administrator/ada"

// appointOfficers lets a group approve. Ada has issued every member's certificate, and all but the first few have replaced it.
func (d *deployment) appointOfficers(count, unreplaced int) {
	for i := range count {
		c := d.issued("user", fmt.Sprint("o", i), 90)
		c.IssuedBy = byAda
		if i >= unreplaced {
			c.Origin = "1"
		}
		d.certificates = append(d.certificates, c)
		d.members = append(d.members, &vaultpb.Membership{Group: "officers", Who: c.Name, Approves: true})
	}
	for _, r := range d.rules {
		r.Groups = []string{"officers"}
		r.Approvers = uint32(count)
	}
}

func (r readiness) named(name string) finding {
	return r.Checks[slices.IndexFunc(r.Checks, func(f finding) bool { return f.Name == name })]
}

func TestEveryRequirementCanBeMetMissedAndAccepted(t *testing.T) {
	type node = *vaultpb.NodeStatus
	last := func(change func(node)) func(*deployment) { return func(d *deployment) { change(d.status.Nodes[2]) } }
	every := func(change func(node)) func(*deployment) {
		return func(d *deployment) {
			for _, n := range d.status.Nodes {
				change(n)
			}
		}
	}
	warns := func(check string) func(node) { return func(n node) { hostCheck(n, check).Status = string(Warn) } }
	tested := map[string]bool{}
	for _, c := range []struct {
		name, says string
		change     func(*deployment)
	}{
		{"nodes", "development", func(d *deployment) { d.status.Dev = true }},
		{"nodes", "2 of the 3", last(func(n node) { n.Voter = false })},
		{"nodes", "n3 does not answer", last(func(n node) { n.Role = "unreachable" })},
		{"nodes", "releases differ", last(func(n node) { n.Version = "0.5.0" })},
		{"datacenters", "dc1: n1, n2, n3", every(func(n node) { n.Datacenter = "dc1" })},
		{"datacenters", "can stop", func(d *deployment) { d.status.NeededDatacenters = []string{"dc-n1"} }},
		{"key-protection", "PIN only: n1, n2, n3", every(func(n node) { n.Hsm = protection.SoftModel("") })},
		{"key-protection", "weakest", last(func(n node) { n.Hsm = "Luna" })},
		{"key-protection", "n2 does not count as hardware", func(d *deployment) { d.emulated = []string{"n2"} }},
		{"seal-mode", "seal: peers", every(func(n node) { n.Hsm = "Luna" })},
		{"seal-mode", "persistent: n3", last(func(n node) {
			n.Hsm = protection.SoftModel("")
			n.Seal = "persistent"
		})},
		{"data-directory", "n3: data storage", last(warns(dataStorageName))},
		{"pin", "n3: PIN", last(warns("PIN"))},
		{"memory", "n3: swap", last(warns("swap"))},
		{"memory", "n3: memory lock", last(warns("memory lock"))},
		{"clock", "n3: suspend", last(warns("suspend"))},
		{"clock", "n3: clock source", last(warns("clock source"))},
		{"archive", "n3: archive", last(warns("archive"))},
		{"archive", "n3: archive storage", last(warns(archiveStorageName))},
		{"archive", "cut: n3", last(func(n node) { n.AnchorTrouble = "cut" })},
		{"receivers", "n3: receivers", last(warns("receivers"))},
		{"receivers", "behind: n3", last(func(n node) { n.SyslogTrouble = "behind" })},
		{"master-key", "not been generated", func(d *deployment) { d.status.MasterGeneration = 0 }},
		{"master-key", "sealed", last(func(n node) { n.Sealed = true })},
		{"master-key", "classical", func(d *deployment) { d.status.MasterPostQuantum = false }},
		{"custodians", "none", func(d *deployment) { d.roster = nil }},
		{"custodians", "alone", func(d *deployment) { d.roster.Threshold = 1 }},
		{"custodians", "all 3", func(d *deployment) { d.roster.Threshold = 3 }},
		{"backups", "n1, n2, n3: backups", every(warns("backups"))},
		{"backups", "n1, n2, n3: backup storage", every(warns(backupStorageName))},
		{"backups", "no node makes", every(func(n node) { hostCheck(n, backupsName).Status = string(NotApplicable) })},
		{"backups", "none yet", every(func(n node) { n.Backup.At = nil })},
		{"backups", "disk full", every(func(n node) { n.Backup.Error = "disk full" })},
		{"administrators", "certificate: ada", func(d *deployment) {
			d.certificates[1].Revoked = true
			all := append(d.certificates, d.issued("administrator", "ada", 9), d.issued("administrator", "cy", -1), d.issued("user", "di", 90))
			d.certificates = nil
			d.addCertificates(all)
		}},
		{"administrators", "the key of ben", func(d *deployment) { d.certificates[1].IssuedBy = byAda }},
		{"renewal", "for user/app", func(d *deployment) {
			d.certificates = append(d.certificates, d.issued("user", "app", 20), d.issued("administrator", "ada", 1))
		}},
		{"classes", "cards", func(d *deployment) { d.unlimited = []string{"cards"} }},
		{"approvals", "can: grant", func(d *deployment) { d.rules = d.rules[:2] }},
		{"approvals", "can: destroy", func(d *deployment) { d.rules[0].Class = "root" }},
		{"approvals", "none to spare", func(d *deployment) { d.rules[1].Approvers = 2 }},
		{"approvals", "the key of o0", func(d *deployment) { d.appointOfficers(3, 1) }},
		{"approvals", "the key of o0, o1", func(d *deployment) { d.appointOfficers(5, 2) }},
		{"replicas", "[n1, n2] and [n3]", func(d *deployment) {
			d.compared.ReplicaComparison.Groups = []*vaultpb.ReplicaGroup{{Nodes: []string{"n1", "n2"}}, {Nodes: []string{"n3"}}}
		}},
		{"alerts", "node-gone", func(d *deployment) { d.status.Alerts = []*vaultpb.Alert{{Name: "node-gone"}} }},
	} {
		tested[c.name] = true
		d := ready(t)
		if r := assess(*d, []string{c.name}); r.err() != nil || r.named(c.name).State != stateOK {
			t.Fatal(r.text())
		}
		c.change(d)
		r := assess(*d, nil)
		f := r.named(c.name)
		if r.err() == nil || f.State != stateMissing || !strings.Contains(f.Found, c.says) || !strings.Contains(f.Next, "conclave ") {
			t.Errorf("want %q and a command, got %+v", c.says, f)
		}
		if a := assess(*d, []string{c.name}); a.Left != r.Left-1 || !strings.Contains(a.text(), "accepted  "+c.name) {
			t.Errorf("%s is not accepted:\n%s", c.name, a.text())
		}
	}
	if len(tested) != len(requirements) {
		t.Errorf("only these requirements are tested: %v", tested)
	}
}

func TestANodeThatWasNotComparedFailsNoRequirement(t *testing.T) {
	d := ready(t)
	d.compared.ReplicaComparison.Skipped = []*vaultpb.SkippedReplica{{Node: "n4", Why: "it does not answer"}}
	for _, says := range []string{"n4 was not compared, because it does not answer", "the leader gave no result"} {
		if r := assess(*d, nil); !r.OK || r.named("replicas").State != stateSkipped || !strings.Contains(r.text(), says) {
			t.Errorf("want %q in a report that passes:\n%s", says, r.text())
		}
		d.compared = nil
	}
}

func TestANodeThatReportsNothingDoesNotPass(t *testing.T) {
	d := ready(t)
	d.status.Nodes[0].HostChecks = nil
	r := assess(*d, nil)
	for _, name := range []string{"pin", "memory", "clock", "archive", "receivers"} {
		if f := r.named(name); r.OK || f.State != stateUnseen || f.Found != "n1: no report" {
			t.Errorf("%+v", f)
		}
	}
	d.status.Nodes[0].Standing = "witness"
	if r := assess(*d, []string{"clock", "data-directory"}); !r.OK {
		t.Errorf("a witness needs only its clock and its data directory:\n%s", r.text())
	}
}

func TestANodeThatDoesNotReportItsStorageDoesNotPass(t *testing.T) {
	d := ready(t)
	for _, n := range d.status.Nodes {
		n.HostChecks = slices.DeleteFunc(n.HostChecks, func(c *vaultpb.HostCheck) bool { return strings.HasSuffix(c.Name, " storage") })
	}
	r := assess(*d, nil)
	for _, name := range []string{"data-directory", "pin", "archive", "backups"} {
		if f := r.named(name); f.State != stateUnseen {
			t.Errorf("%+v", f)
		}
	}
}

func TestAHolderCountsOnceTheIssuedCertificateIsRevoked(t *testing.T) {
	d := ready(t)
	d.appointOfficers(4, 1)
	d.certificates[1].IssuedBy = byAda
	d.certificates[1].Origin = "1"
	if r := assess(*d, nil); !r.OK {
		t.Error(r.text())
	}
	original := d.issued("administrator", "ben", 40)
	original.IssuedBy = byAda
	d.certificates = append(d.certificates, original)
	if f := d.administrators(); f.State != stateMissing {
		t.Errorf("a renewal that leaves the issued certificate valid: %+v", f)
	}
}

func TestANodeChecksItself(t *testing.T) {
	c := healthy(t)
	c.adjtimex = func(*unix.Timex) (int, error) {
		t.Error("systemd kills a node that calls adjtimex")
		return 0, nil
	}
	c.self()
	is(t, c.pinLocation(), OK)
	c.device = func(string) (uint64, error) { return 1, nil }
	is(t, c.pinLocation(), Warn, "data directory's disk")
	c.cfg.Files = []config.Files{{Name: "local"}}
	is(t, c.remoteReceivers(), Warn)
	c.cfg.Webhooks = []config.Webhook{{Name: "chat"}}
	is(t, c.remoteReceivers(), OK, "chat")
}

func TestAHungSelfCheckIsNeitherAwaitedNorRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		mount := make(chan struct{})
		check := bounded(func() []Result {
			calls.Add(1)
			<-mount
			return []Result{good("archive", "mounted")}
		})
		if got := slices.Concat(check(), check()); len(got) != 0 || calls.Load() != 1 {
			t.Errorf("%v after %d calls", got, calls.Load())
		}
		close(mount)
		if got := check(); len(got) != 1 {
			t.Errorf("after the mount has returned: %v", got)
		}
	})
}

func TestThePageExplainsEveryRequirementInOrder(t *testing.T) {
	var got, want []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\|").FindAllStringSubmatch(manualtest.Markdown(t, "production.md"), -1) {
		got = append(got, row[1])
	}
	for _, r := range requirements {
		want = append(want, r.name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the page has %v, want %v", got, want)
	}
}

func TestOnlyASigningKeyInAChosenClassWithoutDatesCountsAsPinned(t *testing.T) {
	year := durationpb.New(365 * 24 * time.Hour)
	signer := &vaultpb.Key{Algorithm: "ecdsa-secp256k1"}
	for name, c := range map[string]struct {
		key   *vaultpb.Key
		class *vaultpb.Class
		want  bool
	}{
		"pinned":          {signer, &vaultpb.Class{}, true},
		"built in":        {signer, &vaultpb.Class{BuiltIn: true}, false},
		"rotating class":  {signer, &vaultpb.Class{RotateEvery: year}, false},
		"rotating itself": {&vaultpb.Key{Algorithm: "ed25519", RotateEvery: year}, &vaultpb.Class{}, false},
		"cipher":          {&vaultpb.Key{Algorithm: "aes-256-gcm"}, &vaultpb.Class{}, false},
		"RSA encryption":  {&vaultpb.Key{Algorithm: "rsa-2048-oaep"}, &vaultpb.Class{}, false},
	} {
		if got := keptPinned(c.key, c.class); got != c.want {
			t.Errorf("%s: %t, want %t", name, got, c.want)
		}
	}
}

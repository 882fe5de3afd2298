package console_test

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// storedKey creates the key k. The user archive encrypts with version 1, and the user shop with version 2.
func storedKey(t *testing.T, c *transporttest.Cluster) (archived []byte) {
	encrypt := func(name string) []byte {
		user := as(c, c.Issue(fsm.RoleUser, name, time.Hour, 0))
		return must(user.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Plaintext: []byte("m")})).GetCiphertext()
	}
	create(t, c.Client(nil), "k", "aes-256-gcm", &vaultpb.Label{Name: "users", Value: "archive,shop"})
	archived = encrypt("archive")
	must(c.Client(nil).RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	encrypt("shop")
	return archived
}

// approverOf makes tara, who has no other right, the approver of an operation.
func approverOf(t *testing.T, c *transporttest.Cluster, operation string) *visitor {
	tara := c.Issue(fsm.RoleUser, "tara", 24*time.Hour, 0)
	must(c.Client(nil).ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "officers", Add: []string{"tara"}}))
	rule := &vaultpb.Approval{Operation: operation, Quorum: 1, Groups: []string{"officers"}}
	must(c.Client(nil).RequireApproval(t.Context(), &vaultpb.RequireApprovalRequest{Rule: rule}))
	return loggedIn(t, c, tara)
}

// ageing is how far the clock of an ageingCluster moves.
const ageing = fsm.MinPeriod + time.Minute

// agedID is a request id that such a cluster accepts afterwards.
func agedID() string { return warrant.NewRequestID(time.Now().Add(ageing)) }

// ageingCluster has the class brief, whose periods and data lifetime have passed once age is called.
func ageingCluster(t *testing.T) (c *transporttest.Cluster, age func()) {
	var ahead atomic.Int64
	start := time.Now()
	now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	nodes := vaulttest.FoundWith(t, func(cfg *vault.Config) {
		cfg.Now = now
		cfg.Elapsed = func() time.Duration { return now().Sub(start) }
	}, "n1")
	nodes.Genesis()
	nodes.Unseal()
	class, _ := nodes.Node("n1").Replica.State().Classes().Get(fsm.ClassStandard)
	class.Name = "brief"
	class.OriginatorPeriod = fsm.MinPeriod
	class.RecipientPeriod = fsm.MinPeriod
	class.DataLifetime = fsm.MinPeriod
	nodes.Propose(fsm.CreateClass{Class: class})
	return transporttest.Serve(t, nodes), func() {
		ahead.Store(int64(ageing))
		confirm := fsm.ConfirmClock{Time: fsm.TimeOf(now())}
		must(nodes.Node("n1").Control.Order(t.Context(), nodes.Admin, fsm.RequestID(agedID()), confirm))
	}
}

func TestEitherRightSignsOffAndWithdraws(t *testing.T) {
	for right, others := range map[string]string{"sign-off": "archive", "destroy": "1 caller whom"} {
		t.Run(right, func(t *testing.T) {
			c := transporttest.Start(t, "n1")
			storedKey(t, c)
			v := loggedIn(t, c, c.Issue(fsm.RoleUser, "kim", time.Hour, 0))
			allow(t, c, &vaultpb.Grant{Who: "kim", Actions: []string{right}, Path: "k"})
			v.get("key?name=k").says("Not finished", "!Sign off up to version 2").follow("Sign off up to version 1…")
			v.says("ask them first: "+others, "!shop", "!version 2 of k")
			v.submit().says("Tick the box")
			v.submit("confirm", "yes", "revision", "0").says("has changed since you looked")
			v.submit("confirm", "yes", "reason", "moved").says("Signed off version 1 of k.", "Finished: kim signed it off")
			v.follow("Withdraw sign-off of version 1…").submit()
			v.says("Withdrew the sign-off of version 1 of k.", "Not finished; kept since", "withdrew its sign-off", "Withdraw a sign-off, version 1")
			v.get("withdraw-sign-off?name=k&version=1").says("no sign-off to withdraw")
		})
	}
}

func TestTheRightToDestroySignsOff(t *testing.T) {
	c := transporttest.Start(t, "n1")
	storedKey(t, c)
	consoleOf := func(name string) *visitor {
		v, _, _ := locally(t, c, c.Issue(fsm.RoleUser, name, time.Hour, 0))
		return v
	}
	kim := consoleOf("kim")
	lee := consoleOf("lee")
	allow(t, c, &vaultpb.Grant{Who: "kim", Actions: []string{"destroy"}, Path: "k"})
	allow(t, c, &vaultpb.Grant{Who: "lee", Actions: []string{"destroy"}, Path: "k"})
	allow(t, c, &vaultpb.Grant{Who: "lee", Actions: []string{"sign-off"}, Path: "k", Deny: true})
	lee.get("key?name=k").says("Not finished", "!Sign off up to")
	consoleOf("shop").get("key?name=k").says("!Sign off")
	lee.get("sign-off?name=k&version=1").says("would refuse", "!Confirm")
	kim.get("key?name=k").follow("Sign off up to version 1…").submit("confirm", "yes").says("Signed off version 1 of k.")
	kim.follow("Withdraw sign-off of version 1…").submit().says("Withdrew the sign-off")
}

func TestASignOffNeedsARightAndAnOldVersion(t *testing.T) {
	c := transporttest.Start(t, "n1")
	storedKey(t, c)
	v := loggedIn(t, c, c.Issue(fsm.RoleUser, "shop", time.Hour, 0))
	v.get("key?name=k").says("!Sign off")
	v.get("sign-off?name=k&version=1").says("would refuse", "!archive", "!Confirm")
	v = loggedIn(t, c, c.AdminCertificate)
	for _, version := range []string{"", "0", "2", "3", "x"} {
		v.get("sign-off?name=k&version=" + version).says("choose one on the key's page")
	}
}

func TestAWithdrawalSaysWhatBecomesOfADestruction(t *testing.T) {
	for _, test := range []struct {
		level uint32
		order fsm.ChangeKey
		want  string
	}{
		{fsm.FeatureLevel, fsm.ChangeKey{IfFinished: true}, "because someone has kept it"},
		{fsm.FeatureLevel, fsm.ChangeKey{}, "because someone has kept it"},
		{fsm.FeatureLevel, fsm.ChangeKey{OverrideInUse: true, Reason: "the law"}, "conclave key cancel-destroy k --version 1"},
		{fsm.HoldLevel - 1, fsm.ChangeKey{}, "It will still be destroyed"},
	} {
		c := transporttest.Serve(t, vaulttest.StartAtLevel(t, test.level, "n1"))
		c.CreateKey("k", "aes-256-gcm")
		if _, _, err := c.Node("n1").Keys.Rotate(t.Context(), c.Admin, vaulttest.Request(), "k", time.Time{}, false); err != nil {
			t.Fatal(err)
		}
		c.Propose(fsm.SignOff{Name: "k", Below: 2})
		c.Propose(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDeactivate, Reason: "old"})
		test.order.Name, test.order.Version, test.order.Action = "k", 1, fsm.ActionDestroy
		c.Propose(test.order)
		loggedIn(t, c, c.AdminCertificate).get("key?name=k").follow("Withdraw sign-off of version 1…").submit().says(test.want)
	}
}

func TestAnApproverOfASignOffSeesOnlyItsVersions(t *testing.T) {
	c := transporttest.Start(t, "n1")
	storedKey(t, c)
	tara := approverOf(t, c, "destroy")
	v := loggedIn(t, c, c.AdminCertificate).get("sign-off?name=k&version=1").says("It needs approval by")
	v.submit("confirm", "yes").says("Asked for approval", "archive: encrypt", "!shop: encrypt")
	tara.get(v.last.Request.URL.String()).says("speaks for every caller", "version 1 of k has dependants", "!version 2 of k")
}

func TestAnApproverLearnsWhatAGrantOfSignOffGives(t *testing.T) {
	c := transporttest.Start(t, "n1")
	storedKey(t, c)
	tara := approverOf(t, c, "destroy")
	grant := &vaultpb.Grant{Who: "shop", Actions: []string{"sign-off"}, Path: "k"}
	tara.openRequest(second(c.Client(nil).ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}})))
	tara.says("declare old versions finished without asking you again")
}

// openRequest shows the request that a call has opened.
func (v *visitor) openRequest(err error) *visitor {
	v.Helper()
	if kind.Of(err) != kind.NeedsApproval {
		v.Fatalf("it does not wait for approval: %v", err)
	}
	return v.get("request?id=" + kind.Metadata(err)[kind.MetaRequest])
}

func TestAVersionShowsWhenItsDataLifetimeEnds(t *testing.T) {
	c, age := ageingCluster(t)
	storedKey(t, c)
	c.Propose(fsm.SetKeyClass{Name: "k", Class: "brief"})
	v := loggedIn(t, c, c.AdminCertificate).get("key?name=k").says("Finishes on")
	age()
	v.get("key?name=k").says("Finished: its data lifetime ended", "!Sign off up to version 1")
}

func TestARangeSkipsAKeptVersionWhichASignOffByNameFinishes(t *testing.T) {
	c := transporttest.Start(t, "n1")
	archived := storedKey(t, c)
	admin := c.Client(nil)
	class, _ := c.Node("n1").Replica.State().Classes().Get(fsm.ClassStandard)
	class.Name = "retiring"
	class.ProtectInUse = fsm.MinPeriod
	class.AutoDestroy = fsm.MinPeriod
	c.Propose(fsm.CreateClass{Class: class})
	officer := loggedIn(t, c, c.AdminCertificate)
	officer.get("create").says("THE CLASS DESTROYS finished versions by itself: in class retiring")
	officer.get("setting?name=k&set=class&class=retiring").says("THE CLASS DESTROYS")
	c.Propose(fsm.SetKeyClass{Name: "k", Class: class.Name})
	must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	must(admin.SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Below: 2}))
	must(admin.Decrypt(t.Context(), &vaultpb.DecryptRequest{Name: "k", Ciphertext: archived}))
	must(admin.SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Below: 1})) // the node reports that use

	job := loggedIn(t, c, c.Issue(fsm.RoleUser, "kim", time.Hour, 0))
	allow(t, c, &vaultpb.Grant{Who: "kim", Actions: []string{"sign-off"}, Path: "k"})
	job.get("key?name=k").says("kept since", "because it was used", "!Sign off up to version 1", "!Sign off only version 1")
	job.follow("Confirm that version 1 stays…").submit().says("Confirmed that version 1 of k stays.", "Keep a version, version 1")
	job.get("sign-off?name=k&version=1&only=yes").says("would refuse", "!Confirm")
	job.get("sign-off?name=k&version=1").says("No version is left to sign off", "!Confirm")
	job.get("sign-off?name=k&version=2").says("Version 1 is skipped", "Version 2 would be destroyed on")
	job.submit("confirm", "yes").says("Signed off version 2 of k.", "Skipped version 1", "Version 2 will be destroyed on")
	job.get("key?name=k").says("End of use", "Destruction in", "No date: after its replacement, it waits for a sign-off")

	v := loggedIn(t, c, c.AdminCertificate).get("key?name=k").follow("Sign off only version 1…")
	v.says("overrules any evidence", "kept since").submit("confirm", "yes").says("Signed off version 1 of k.", "!kept since")
}

func TestAMoveUnderAGrantOfSignOffSaysThatItNeedsApproval(t *testing.T) {
	c := transporttest.Start(t, "n1")
	storedKey(t, c)
	class, _ := c.Node("n1").Replica.State().Classes().Get(fsm.ClassStandard)
	class.Name = "jobs"
	c.Propose(fsm.CreateClass{Class: class})
	allow(t, c, &vaultpb.Grant{Who: "shop", Actions: []string{"sign-off"}, Path: "class:jobs"})
	const page = "setting?name=k&set=class&class=jobs"
	v := loggedIn(t, c, c.AdminCertificate).get(page).says("!approvals to destroy")
	tara := approverOf(t, c, "destroy")
	v.get(page).says("needs the approvals to destroy the key").submit().says("Asked for approval")
	tara.get(v.last.Request.URL.String()).says("holder of sign-off on class jobs")
}

func TestAStoppedKeyAgreementCanBeReopened(t *testing.T) {
	c := transporttest.Serve(t, vaulttest.StartAtLevel(t, fsm.KeptLevel-1, "n1"))
	c.CreateKey("k", "ecdh-p256")
	c.Propose(fsm.ChangeKey{Name: "k", Action: fsm.ActionDeactivate, Reason: "old"})
	must(c.Client(nil).RaiseFeatureLevel(t.Context(), &vaultpb.RaiseFeatureLevelRequest{Level: fsm.ServingLevel}))
	v := loggedIn(t, c, c.AdminCertificate).get("key?name=k").says("ended key agreement").follow("Reopen version 1…")
	v.submit("reason", "the archive needs it").says("Reopened version 1 of k.", "!ended key agreement")
}

func TestAKeyCanBeSuspendedBeforeTheRaise(t *testing.T) {
	c := transporttest.Serve(t, vaulttest.StartAtLevel(t, 3, "n1"))
	c.CreateKey("k", "ecdsa-p256")
	c.CreateKey("old", "aes-256-gcm")
	c.Propose(fsm.ChangeKey{Name: "old", Action: fsm.ActionDeactivate, Reason: "old"})
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("").says("serves no application", "conclave level raise 7", "!The cluster is serving")
	v.get("key?name=old").says("decrypts only", "!has not answered")
	v.get("key?name=k").follow("Suspend…").submit("reason", "stolen").says("Suspended")
}

func TestADenyOfSignOffHidesItFromACallerWhoMayDestroy(t *testing.T) {
	c := transporttest.Start(t, "n1")
	storedKey(t, c)
	v := loggedIn(t, c, c.Issue(fsm.RoleUser, "kim", time.Hour, 0))
	allow(t, c, &vaultpb.Grant{Who: "kim", Actions: []string{"destroy"}, Path: "k"})
	v.get("key?name=k").says("Sign off up to version 1")
	allow(t, c, &vaultpb.Grant{Who: "kim", Actions: []string{"sign-off"}, Path: "k", Deny: true})
	v.get("key?name=k").says("!Sign off")
	v.get("sign-off?name=k&version=1&only=yes").says("would refuse", "Denied by")
}

func TestAnApproverReadsWhatARetirementDestroys(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "pay/k", "aes-256-gcm")
	must(admin.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "pay/k", Plaintext: []byte("m")}))
	must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "pay/k"}))
	tara := approverOf(t, c, "destroy")
	vaulttest.AwaitTick()
	now := timestamppb.New(time.Now().Truncate(time.Second))
	_, err := admin.RetireVersions(t.Context(), &vaultpb.RetireVersionsRequest{Folder: "pay", ReplacedBefore: now, DestroyFrom: now})
	tara.get("request?id="+kind.Metadata(err)[kind.MetaRequest]).says("Destroy the old versions of the keys in pay/", "1 version of 1 key",
		"version 1 of pay/k", "unusable AT ONCE", "sees every write", "!Caller")
}

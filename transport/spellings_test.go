package transport_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// namelessRestrictions take no name of a person, a group or an owner that chooses whom they stop.
var namelessRestrictions = strings.Fields(`cluster.seal cluster.epoch node.drain node.remove node.lapse-use token.revoke authority.trust
	key.withdraw-sign-off key.end-renewal key.stop-issuing
	authority.distrust grant.review approval.require ceremony.sign-appointment class.update key.set-class key.budget key.suspend
	key.deactivate key.compromise key.revoke key.destroy key.set-template key.delete-template key.revoke-issued key.withdraw key.due
	key.set-rules key.set-rescue key.set-address-list key.kmip-destroy passkey.address key.set-networks`)

// subject is a person who can sign with a key, and one spelling of their name.
type subject struct {
	admin         *client.Client
	who           fsm.Who
	key, spelling string
}

// restriction restricts a subject. give lets them sign first; without it, the key's label does.
type restriction struct {
	action         fsm.Action
	only           fsm.Role
	give, restrict func(*testing.T, subject) error
}

func usersAre(names string) []*vaultpb.Label {
	return []*vaultpb.Label{{Name: fsm.UsersLabel, Value: names}}
}

func grantSigning(t *testing.T, s subject, who string, deny bool) error {
	t.Helper()
	grant := &vaultpb.Grant{Who: who, Deny: deny, Actions: []string{"sign"}, Path: s.key}
	_, err := s.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}})
	return err
}

func namingRestrictions() []restriction {
	lockdown := func(t *testing.T, s subject, q *vaultpb.LockdownRequest) error {
		q.Reason = "left"
		_, err := s.admin.StartLockdown(t.Context(), q)
		return err
	}
	return []restriction{
		{action: fsm.ActionGrant, restrict: func(t *testing.T, s subject) error { return grantSigning(t, s, s.spelling, true) }},
		{action: "key.lockdown", restrict: func(t *testing.T, s subject) error {
			return lockdown(t, s, &vaultpb.LockdownRequest{Label: "users=" + s.spelling})
		}},
		{action: "key.update", restrict: func(t *testing.T, s subject) error {
			if _, err := s.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: s.key, Owner: &s.spelling}); err != nil {
				return err
			}
			return lockdown(t, s, &vaultpb.LockdownRequest{Owner: string(s.who)})
		}},
		{action: "key.lockdown", restrict: func(t *testing.T, s subject) error {
			if _, err := s.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: s.key, Owner: new(string(s.who))}); err != nil {
				return err
			}
			return lockdown(t, s, &vaultpb.LockdownRequest{Owner: s.spelling})
		}},
		{action: "group.change", give: func(t *testing.T, s subject) error {
			if _, err := s.admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: s.key, Add: []string{string(s.who)}}); err != nil {
				return err
			}
			return grantSigning(t, s, "@"+s.key, false)
		}, restrict: func(t *testing.T, s subject) error {
			_, err := s.admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: s.key, Remove: []string{s.spelling}})
			return err
		}},
		{action: "certificate.revoke", only: fsm.RoleUser, restrict: func(t *testing.T, s subject) error {
			_, err := s.admin.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "user", Name: s.spelling})
			return err
		}},
		{action: "authority.deny", only: fsm.RoleForeign, restrict: func(t *testing.T, s subject) error {
			_, err := s.admin.DenyForeign(t.Context(), &vaultpb.DenyForeignRequest{Name: "sso", Identity: s.spelling})
			return err
		}},
	}
}

func TestEveryRestrictingActionIsTriedWithSpellings(t *testing.T) {
	for d := range fsm.Deeds() {
		tried := slices.ContainsFunc(namingRestrictions(), func(r restriction) bool { return r.action == d.Action })
		tried = tried || d.Action == "factor.reset"   // in TestAFactorResetFindsThePersonInEverySpelling
		tried = tried || d.Action == "passkey.revoke" // it refuses a spelling that finds no passkey
		if d.Has(fsm.Restricts) && !tried && !slices.Contains(namelessRestrictions, string(d.Action)) {
			t.Errorf("%s restricts: add it to namingRestrictions or to namelessRestrictions", d.Action)
		}
	}
}

// spellingCluster has the provider sso, whose logins are proposed directly.
type spellingCluster struct{ *transporttest.Cluster }

func (c spellingCluster) state() *fsm.State { return c.Node("n1").Control.State() }

func (c spellingCluster) person(role fsm.Role, name string) policy.Principal {
	if role == fsm.RoleUser {
		return c.Cluster.Cluster.Client(role, name)
	}
	open := fsm.OpenSession{Provider: "sso", Subject: name, Name: name, Key: sha256.Sum256([]byte(name))}
	open.Session.Vouched = c.state().Foreign().Authority("sso").Since
	c.Propose(open)
	session := c.state().CertificateRecord(open.Serial())
	return policy.Principal{ID: fsm.ActorOf(c.ID, role, session.Name), Credential: session.Credential, Factors: policy.FactorToken}
}

func (c spellingCluster) signs(p policy.Principal, key string) bool {
	s := c.state()
	on := s.OfKey(fsm.KeyName(key))
	return policy.Authorize(s, p, fsm.OpSign, on) == nil && s.Permit(fsm.OpSign, on.Key, on.Key.PrimaryVersion(), "").Allowed
}

// spellings are formats for the name Kim and a number.
func (c spellingCluster) spellings() map[fsm.Role][]string {
	return map[fsm.Role][]string{
		fsm.RoleUser:    {"Kim%d", " Kim%d\r\n", "user/Kim%d", "/Kim%d", "identity/Kim%d", "spiffe://" + c.ID + "/user/Kim%d"},
		fsm.RoleForeign: {"sso/Kim%d", "sso/kim%d", "foreign/sso/KIM%d", "identity/sso/Kim%d", "spiffe://" + c.ID + "/foreign/sso/Kim%d"},
	}
}

func TestARestrictionStopsTheUseInEverySpelling(t *testing.T) {
	c := startWithProvider(t, fsm.FeatureLevel)
	admin, n := c.Client(nil), 0
	for role, forms := range c.spellings() {
		for _, r := range namingRestrictions() {
			for _, form := range forms {
				if n++; r.only != "" && r.only != role {
					continue
				}
				p := c.person(role, fmt.Sprintf("Kim%d", n))
				s := subject{admin, fsm.WhoOf(p.ID), fmt.Sprintf("k%d", n), fmt.Sprintf(form, n)}
				create := &vaultpb.CreateKeyRequest{Name: s.key, Algorithm: "ed25519"}
				if r.give == nil {
					create.Labels = usersAre(string(p.ID))
				}
				_, err := admin.CreateKey(t.Context(), create)
				if err == nil && r.give != nil {
					err = r.give(t, s)
				}
				if err != nil || !c.signs(p, s.key) {
					t.Fatalf("%s: %s cannot sign to begin with: %v", r.action, s.who, err)
				}
				if err := r.restrict(t, s); err != nil || c.signs(p, s.key) {
					t.Errorf("%s of %q does not stop %s: %v", r.action, s.spelling, s.who, err)
				}
			}
		}
	}
}

func TestCaseWidensDeniesAndNoGrant(t *testing.T) {
	c := startWithProvider(t, fsm.FeatureLevel)
	s, kim := subject{admin: c.Client(nil), key: "k"}, c.person(fsm.RoleForeign, "Kim")
	kim.Groups = policy.NamesOf([]string{"Staff"})
	if _, err := s.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: s.key, Algorithm: "ed25519"}); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		who         string
		deny, signs bool
	}{{"sso/kim", false, false}, {"@sso/staff", false, false}, {"@sso/Staff", false, true}, {"@sso/STAFF", true, false}} {
		if err := grantSigning(t, s, step.who, step.deny); err != nil || c.signs(kim, s.key) != step.signs {
			t.Errorf("%+v: %v", step, err)
		}
	}
}

func startWithProvider(t *testing.T, level uint32) spellingCluster {
	t.Helper()
	c := spellingCluster{transporttest.Serve(t, vaulttest.StartAtLevel(t, level))}
	c.Propose(fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: "sso", MaxLife: time.Hour, Provider: &fsm.Provider{
		Issuer: "https://id.example", Audience: "conclave", SubjectClaim: "sub", IdentityClaim: "preferred_username",
	}}})
	return c
}

// A reset waits for an approval. It is refused as not found unless the spelling has led to the person's second factor.
func TestAFactorResetFindsThePersonInEverySpelling(t *testing.T) {
	c := startWithProvider(t, fsm.FeatureLevel)
	admin, n := c.Client(nil), 0
	for role, forms := range c.spellings() {
		for _, form := range forms {
			n++
			p := c.person(role, fmt.Sprintf("Kim%d", n))
			_, err := c.Node("n1").Control.OrderOnce(t.Context(), p, fsm.EnrolFactor{Sealed: []byte("sealed")})
			must(t, err)
			_, err = admin.ResetFactor(t.Context(), &vaultpb.ResetFactorRequest{Who: fmt.Sprintf(form, n), Reason: "lost"})
			if kind.Of(err) != kind.NeedsApproval {
				t.Errorf("%q: %v", form, err)
			}
		}
	}
}

func TestAtLevel1ARestrictionNamesWhatItMissed(t *testing.T) {
	c := startWithProvider(t, 1)
	admin := c.Client(nil)
	upper, lower := c.person(fsm.RoleForeign, "Kim"), c.person(fsm.RoleForeign, "kim")
	for key, user := range map[string]string{"upper": "sso/Kim", "lower": "sso/kim"} {
		c.CreateKey(fsm.KeyName(key), "ed25519", fsm.Label{Name: "users", Value: user})
	}
	_, err := admin.StartLockdown(t.Context(), &vaultpb.LockdownRequest{Label: "users=sso/kim", Reason: "left"})
	if text := fmt.Sprint(err); !strings.Contains(text, "STILL WORK: upper (conclave lockdown start --label users=sso/Kim)") {
		t.Errorf("the lockdown says %s", text)
	}
	if c.signs(lower, "lower") || !c.signs(upper, "upper") {
		t.Error("the lockdown stops other keys than it says")
	}
	_, err = admin.DenyForeign(t.Context(), &vaultpb.DenyForeignRequest{Name: "sso", Identity: "kim"})
	if text := fmt.Sprint(err); !strings.Contains(text, "deny each of them too: Kim") {
		t.Errorf("the denial says %s", text)
	}
	if c.signs(upper, "upper") {
		t.Error("the node still serves the other spelling")
	}
}

func TestAGrantTakesThisClustersSpellingsOnly(t *testing.T) {
	c := startWithProvider(t, fsm.FeatureLevel)
	admin := c.Client(nil)
	c.person(fsm.RoleUser, "kim")
	for spelling, ours := range map[string]bool{"user/kim": true, "spiffe://" + c.ID + "/user/kim": true, "spiffe://other/user/kim": false} {
		standard, err := admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})
		must(t, err)
		class := standard.GetClass()
		class.Name = fmt.Sprintf("c%d", len(spelling))
		class.DecryptWithoutQuorum, class.DecryptWithoutQuorumFor = durationpb.New(time.Hour), []string{spelling}
		made, err := admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class})
		if slices.Equal(made.GetClass().GetDecryptWithoutQuorumFor(), []string{"kim"}) != ours || (err == nil) != ours {
			t.Errorf("a class for %s: %v, %v", spelling, made, err)
		}
		_, err = admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: class.GetName(), Algorithm: "ed25519", Labels: usersAre(spelling)})
		if (err == nil) != ours {
			t.Errorf("a key for %s: %v", spelling, err)
		}
		if err := grantSigning(t, subject{admin: admin, key: class.GetName()}, spelling, false); (err == nil) != ours {
			t.Errorf("a grant for %s: %v", spelling, err)
		}
		_, _, err = admin.NewToken(t.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: spelling})
		if err == nil || strings.Contains(err.Error(), `write "kim"`) != ours {
			t.Errorf("a token for %s: %v", spelling, err)
		}
	}
}

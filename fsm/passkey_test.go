package fsm_test

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

const consoleAddress = "https://vault.example.com"

// finance is a cluster in which two members of that group approve the destruction of the suspended key k. olga and omar have
// certificates, kim and lee log in through a provider, and all but omar have a passkey.
type finance struct {
	board
	kim, lee caller
}

func financeRule(passkeys uint32) fsm.RequireApproval {
	return fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 2, Groups: []string{"finance"}, Passkeys: passkeys}}
}

func newFinance(t *testing.T, passkeys uint32) finance {
	s := clusterAtLevel2(t)
	s.must(fsm.RaiseFeatureLevel{Level: 3, Nodes: s.levels(3)})
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Material: material(1)})
	s.must(ofK(fsm.ActionSuspend, 0, "its end"))
	s.must(provider("sso"))
	f := finance{board: board{stage: s, olga: s.hire(fsm.RoleUser, "olga", "b1"), omar: s.hire(fsm.RoleUser, "omar", "b2")}}
	f.kim, f.lee = s.login(s.opening("1", "kim@example.com", "kim")), s.login(s.opening("2", "lee@example.com", "lee"))
	s.must(fsm.SetPasskeyAddress{Address: consoleAddress})
	s.must(fsm.ChangeGroup{Name: "finance", Add: []fsm.Member{f.olga.member(), f.omar.member(), {Who: f.kim.who()}, {Who: f.lee.who()}}})
	for _, c := range []caller{f.olga, f.kim, f.lee} {
		f.enrol(c, "phone", custodian("ada"))
	}
	s.must(financeRule(passkeys))
	return f
}

func deviceKey(c caller, device string) string { return device + " of " + string(c.who()) }

func (f finance) adding(c caller, device string) fsm.AddPasskey {
	key, err := x509.MarshalPKIXPublicKey(privateKey(deviceKey(c, device)).Public())
	if err != nil {
		f.t.Fatal(err)
	}
	p := fsm.Passkey{Name: device, Credential: []byte(device), Key: key, Address: consoleAddress}
	p.Holder, p.Groups = f.m.State().Passkeys().Seats(c.id, c.shown)
	return fsm.AddPasskey{Passkey: p}
}

// enrol adds a passkey, and sees that it takes all of these approvers.
func (f finance) enrol(c caller, device string, approvers ...caller) {
	f.t.Helper()
	for _, approver := range approvers {
		f.approve(f.by(c, fsm.CodeNeedsApproval, f.adding(c, device)).Request, approver)
	}
	f.by(c, fsm.CodeOK, f.adding(c, device))
}

// touch is the verdict of a device.
func (f finance) touch(c caller, device, id string, approve bool) fsm.DecideRequest {
	challenge := base64.RawURLEncoding.EncodeToString(warrant.Challenge(f.m.State().Approvals().Request(id).Hash(), approve))
	client := fmt.Appendf(nil, `{"type":"webauthn.get","challenge":%q,"origin":%q}`, challenge, consoleAddress)
	party, clientHash := sha256.Sum256([]byte("vault.example.com")), sha256.Sum256(client)
	data := append(party[:], 5, 0, 0, 0, 0)
	return fsm.DecideRequest{ID: id, Approve: approve, Passkey: &warrant.Assertion{
		Key: f.adding(c, device).Passkey.Key, Signature: sign(deviceKey(c, device), slices.Concat(data, clientHash[:])),
		AuthenticatorData: data, ClientData: client,
	}}
}

func (f finance) tap(c caller, want fsm.Code, id string) {
	f.t.Helper()
	f.by(c, want, f.touch(c, "phone", id, true))
}

func TestAPasskeyApprovesOneRequestOnce(t *testing.T) {
	f := newFinance(t, 2)
	id := f.asks(destroyK)
	kims := f.touch(f.kim, "phone", id, true)
	f.by(f.lee, fsm.CodeDenied, kims)
	f.by(f.kim, fsm.CodeDenied, fsm.DecideRequest{ID: id, Passkey: kims.Passkey}) // it is not a rejection
	f.by(f.kim, fsm.CodeDenied, f.touch(f.kim, "unknown device", id, true))
	f.by(f.kim, fsm.CodeOK, kims)
	f.by(f.kim, fsm.CodeExists, kims)
	f.asks(destroyK)
	f.tap(f.lee, fsm.CodeOK, id)
	f.must(destroyK)

	f.must(ofK(fsm.ActionCancelDestroy, 0, ""))
	kims.ID = f.asks(destroyK)
	f.by(f.kim, fsm.CodeDenied, kims)
	f.by(f.kim, fsm.CodeOK, f.touch(f.kim, "phone", kims.ID, false))
	if r := f.m.State().Approvals().Request(kims.ID); r.Ended != fsm.RequestRejected {
		t.Errorf("the request is %q", r.Ended)
	}
}

func TestASessionDecidesNothingWithoutItsPasskey(t *testing.T) {
	f := newFinance(t, 2)
	id := f.asks(destroyK)
	f.kim.key = "kim" // the key of the session's token
	f.by(f.kim, fsm.CodeDenied, f.verdict(f.kim, id, false))
	f.by(f.kim, fsm.CodeDenied, f.verdict(f.kim, id, true))
}

func TestARuleSaysHowManyPasskeysCount(t *testing.T) {
	f := newFinance(t, 0)
	id := f.asks(destroyK)
	f.tap(f.kim, fsm.CodeDenied, id)
	f.tap(f.olga, fsm.CodeDenied, id)
	f.must(fsm.DecideRequest{ID: id})

	f.tap(f.kim, fsm.CodeDenied, f.asks(financeRule(1))) // opting in follows the rule as it was
	f.approved(financeRule(1), f.olga, f.omar)
	id = f.asks(destroyK)
	f.tap(f.kim, fsm.CodeOK, id)
	f.tap(f.lee, fsm.CodeConflict, id)
	if r, _ := f.apply(destroyK); !strings.HasSuffix(r.Message, "(up to 1 by passkey) and has 1 (it can be approved by olga, omar)") {
		t.Errorf("the refusal: %s", r.Message)
	}
	f.approved(destroyK, f.omar)
	f.must(financeRule(0))
}

func TestRulesWithTheSameGroupAreBothMet(t *testing.T) {
	f := newFinance(t, 0)
	class := daily(100, aDay)
	class.Approvals = []fsm.Approval{{Operation: "destroy", Quorum: 3, Groups: []string{"finance"}, Passkeys: 3}}
	f.must(fsm.CreateClass{Class: class})
	f.must(fsm.SetKeyClass{Name: "k", Class: class.Name, Reason: "r"})
	id := f.asks(destroyK)
	f.tap(f.kim, fsm.CodeOK, id)
	f.tap(f.lee, fsm.CodeConflict, id)
	f.approved(destroyK, f.olga, f.omar)
}

func TestARuleWithPasskeysMustBeAttainable(t *testing.T) {
	for want, rules := range map[fsm.Code][]fsm.Approval{
		fsm.CodeConflict: {{Quorum: 4, Groups: []string{"finance"}, Passkeys: 1}, {Quorum: 3, Groups: []string{"finance"}}},
		fsm.CodeInvalid:  {{Quorum: 1, Groups: []string{"finance"}, Passkeys: 2}, {Quorum: 1, Passkeys: 1}},
		fsm.CodeOK:       {{Quorum: 4, Groups: []string{"finance"}, Passkeys: 2}},
	} {
		for _, rule := range rules {
			rule.Operation = "export"
			f := newFinance(t, 1)
			f.by(f.holder("a1"), want, fsm.RequireApproval{Rule: rule})
		}
	}
	f := newFinance(t, 2)
	f.must(fsm.ChangeGroup{Name: "finance", Remove: []fsm.Who{f.olga.who(), f.omar.who()}})
	f.by(f.holder("a1"), fsm.CodeConflict, fsm.ChangeGroup{Name: "finance", Remove: []fsm.Who{f.kim.who()}})
	f.by(f.holder("a1"), fsm.CodeNotFound, fsm.RevokePasskeys{Who: "kim"})
}

func TestOnePersonCountsOnceWithPasskeys(t *testing.T) {
	f := newFinance(t, 2)
	again := f.login(f.opening("3", "olga@example.com", "olga"))
	f.approved(fsm.ChangeGroup{Name: "finance", Add: []fsm.Member{{Who: again.who()}}}, f.olga, f.omar)
	id := f.by(again, fsm.CodeNeedsApproval, f.adding(again, "phone")).Request
	f.tap(f.olga, fsm.CodeDenied, id) // it is her own request
	f.tap(f.kim, fsm.CodeOK, id)
	f.enrol(again, "phone", f.omar, custodian("ada"))
	f.enrol(f.kim, "laptop", f.olga, f.omar, custodian("ada"))

	id = f.asks(destroyK)
	f.tap(f.olga, fsm.CodeOK, id)
	f.tap(again, fsm.CodeExists, id)
	f.approve(id, f.olga) // her own program replaces her passkey
	f.tap(f.olga, fsm.CodeExists, id)
	f.must(fsm.DecideRequest{ID: f.asks(destroyK)})

	id = f.asks(destroyK)
	f.tap(again, fsm.CodeOK, id)
	f.approve(id, f.olga)
	f.asks(destroyK)
	f.tap(f.kim, fsm.CodeOK, id)
	f.by(f.kim, fsm.CodeExists, f.touch(f.kim, "laptop", id, true))
	f.must(destroyK)
}

func TestAddingAPasskeyNeedsSignatures(t *testing.T) {
	f := newFinance(t, 1)
	admin, kims := f.holder("a1"), f.adding(f.kim, "laptop")
	f.by(admin, fsm.CodeDenied, kims)
	f.by(f.lee, fsm.CodeDenied, kims)
	impostor := f.hire(fsm.RoleUser, "omar", "c1")
	f.by(impostor, fsm.CodeDenied, f.adding(f.omar, "laptop"))

	taken := f.adding(f.lee, "laptop")
	taken.Passkey.Key = f.adding(f.kim, "phone").Passkey.Key
	f.by(f.lee, fsm.CodeExists, taken)
	f.by(f.omar, fsm.CodeOK, securityKey("stick"))
	f.by(f.omar, fsm.CodeExists, f.adding(f.omar, "stick"))

	f.enrol(f.kim, "laptop", f.olga, f.omar, custodian("ada"))
	f.enrol(f.kim, "tablet", custodian("ada"), f.olga, f.omar)
}

func TestAPasskeyCountsOnlyForTheGroupsThatApprovedIt(t *testing.T) {
	f := newFinance(t, 1)
	f.must(fsm.ChangeGroup{Name: "board", Add: []fsm.Member{f.omar.member(), {Who: f.kim.who()}}})
	f.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "resume", Quorum: 1, Groups: []string{"board"}, Passkeys: 1}})
	id := f.asks(ofK(fsm.ActionResume, 0, "r"))
	f.tap(f.kim, fsm.CodeDenied, id)
	f.enrol(f.kim, "laptop", custodian("ada"), f.olga, f.omar)
	f.by(f.kim, fsm.CodeOK, f.touch(f.kim, "laptop", id, true))
	f.must(ofK(fsm.ActionResume, 0, "r"))
}

func TestCustodiansApproveAPasskeyWhenTooFewOthersCan(t *testing.T) {
	f := newFinance(t, 2)
	f.must(fsm.ChangeGroup{Name: "finance", Remove: []fsm.Who{f.olga.who(), f.omar.who()}})
	f.enrol(f.kim, "laptop", custodian("ada"), custodian("bo"))
}

func TestRevokingAPersonRevokesTheirPasskeys(t *testing.T) {
	const kim = "sso/kim@example.com"
	for name, c := range map[string]struct {
		who    fsm.Who
		revoke fsm.Command
	}{
		"the passkey":   {kim, fsm.RevokePasskeys{Who: "sso/Kim@example.com"}},
		"a denial":      {kim, fsm.DenyForeign{Authority: "sso", Identity: "Kim@example.com"}},
		"the provider":  {kim, fsm.DistrustAuthority{Name: "sso"}},
		"the group":     {kim, fsm.ChangeGroup{Name: "finance", Remove: []fsm.Who{kim}}},
		"a certificate": {"olga", fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "olga"}},
	} {
		t.Run(name, func(t *testing.T) {
			f, restored := newFinance(t, 1), newFinance(t, 1)
			id := f.asks(destroyK)
			f.tap(map[fsm.Who]caller{kim: f.kim, "olga": f.olga}[c.who], fsm.CodeOK, id)
			f.approve(id, f.omar)
			for _, taken := range (lost{f.stage, restored.stage}).order(c.revoke) {
				if !taken.Applied || taken.Held != "" {
					t.Errorf("the restore: %+v", taken)
				}
			}
			for _, s := range []*fsm.State{f.m.State(), restored.m.State()} {
				if left := s.Passkeys().Of(c.who); len(left) > 0 || len(s.Passkeys().All()) == 0 {
					t.Errorf("%s has %d of %d passkeys", c.who, len(left), len(s.Passkeys().All()))
				}
			}
			if as := f.m.State().Approvals(); as.Approved(as.Request(id)) {
				t.Error("the approval still counts")
			}
		})
	}
}

func TestAnotherAddressRevokesEveryPasskey(t *testing.T) {
	f := newFinance(t, 1)
	for _, bad := range []string{"", "vault.example.com", "http://a.example", "https://127.0.0.1", "https://[::1]", "https://a.example/",
		"https://A.example", "https://a.example:443", "https://a.example:65536", "https://a..example"} {
		f.by(f.holder("a1"), fsm.CodeInvalid, fsm.SetPasskeyAddress{Address: bad})
	}
	f.approved(fsm.SetPasskeyAddress{Address: "https://vault.example.com:7300"}, custodian("ada"))
	if left := f.m.State().Passkeys().All(); len(left) > 0 {
		t.Errorf("%d passkeys remain", len(left))
	}
	f.by(f.kim, fsm.CodeConflict, f.adding(f.kim, "phone"))
}

func TestAWalletOptsInToPasskeys(t *testing.T) {
	f, rules := newFinance(t, 0), hotRules()
	rules.Approvers.Group = "finance"
	f.must(walletKey("hot", fsm.Ethereum, rules))
	rules.Approvers.Passkeys = 1
	f.approved(setRules(rules), f.olga, f.omar)
	rules.Rescue = cold
	f.tap(f.kim, fsm.CodeOK, f.asks(setRules(rules)))
	f.approved(setRules(rules), f.omar)
	rules.Approvers.Passkeys = 0
	f.must(setRules(rules))
}

func TestPasskeysNeedLevel3(t *testing.T) {
	s := clusterAtLevel2(t)
	for _, c := range []fsm.Command{
		fsm.SetPasskeyAddress{Address: consoleAddress}, fsm.AddPasskey{}, fsm.RevokePasskeys{}, financeRule(1),
		fsm.DecideRequest{Passkey: &warrant.Assertion{}}, setRules(fsm.WalletRules{Approvers: fsm.Approvers{Passkeys: 1}}),
	} {
		if r := s.m.State().Admits(c); r.Code != fsm.CodeUnsupported {
			t.Errorf("%T: %s", c, r.Code)
		}
	}
}

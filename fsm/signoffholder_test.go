package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

// jobSite has the shipped rules: officers approve grants, and custodians destructions. The group jobs has erin and corp/robot.
type jobSite struct {
	board
	erinsToken string // lasts an hour
}

func newJobSite(t *testing.T, level uint32, rule fsm.Rule) jobSite {
	s := jobSite{board: officersAt(t, level)}
	s.approved(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant"}}, s.olga, s.omar)
	s.must(s.certificateFor("erin", "e1"))
	s.erinsToken, _ = s.token(fsm.RoleUser)
	s.must(fsm.TrustAuthority{Authority: company})
	s.must(provider("sso"))
	s.must(fsm.ChangeGroup{Name: "jobs", Add: []fsm.Member{{Who: "erin"}, {Who: "corp/robot"}}})
	s.must(fsm.DenyForeign{Authority: "corp", Identity: "robot"})
	s.must(fsm.DenyForeign{Authority: "corp", Identity: "kim"})
	s.must(fsm.DenyForeign{Authority: "corp", Serial: "0a"})
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 2}})
	if r, _ := s.apply(granting(rule)); r.Code != fsm.CodeOK {
		s.approved(granting(rule), custodian("ada"), custodian("bo"))
	}
	s.must(fsm.RequireApproval{Rule: twoOfficersGrant})
	return s
}

func (s jobSite) certificateFor(name, known string) fsm.Command {
	return fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, name, known, s.clock)}
}

// needingCustodians tries every way to a credential, and lists those whose request is not for the officers alone.
func (s jobSite) needingCustodians() string {
	s.clock = s.clock.Add(2 * time.Hour)
	order, _ := s.tokenOrder(fsm.RoleUser, time.Hour, warrant.Terms{TTL: time.Hour})
	token, _ := s.applyEntry(order)
	revival := s.by(s.holder("a1"), fsm.CodeNeedsApproval, fsm.RenewToken{ID: s.erinsToken})
	var ways []string
	for way, id := range map[string]string{
		"certificate":  s.asks(s.certificateFor("erin", "e2")),
		"other":        s.asks(s.certificateFor("app", "f1")),
		"token":        token.Request,
		"revival":      revival.Request,
		"ca":           s.asks(fsm.TrustAuthority{Authority: company}),
		"provider":     s.asks(provider("sso")),
		"admit-robot":  s.asks(fsm.DenyForeign{Authority: "corp", Identity: "robot", Undo: true}),
		"admit-kim":    s.asks(fsm.DenyForeign{Authority: "corp", Identity: "kim", Undo: true}),
		"admit-serial": s.asks(fsm.DenyForeign{Authority: "corp", Serial: "0a", Undo: true}),
	} {
		needs := s.m.State().Approvals().Request(id).Needs
		if slices.ContainsFunc(needs, func(a fsm.Approval) bool { return a.Quota() == "2 of @custodians" }) {
			ways = append(ways, way)
		}
	}
	slices.Sort(ways)
	return strings.Join(ways, " ")
}

func TestWhichCredentialsNeedTheApprovalsToDestroy(t *testing.T) {
	for _, c := range []struct {
		level uint32
		rule  fsm.Rule
		want  string
	}{
		{6, allow("erin", "sign-off", "k"), "certificate revival token"},
		{6, allow("@jobs", "sign-off", "k"), "admit-robot admit-serial ca certificate revival token"},
		{6, allow("corp/robot", "sign-off", "k"), "admit-robot admit-serial ca"},
		{6, allow("@corp/robots", "sign-off", "k"), "admit-kim admit-robot admit-serial ca"},
		{6, allow("sso/robot", "sign-off", "k"), "provider"},
		{6, allow("@jobs", "destroy", "k"), ""},
		{6, forbid("@jobs", "sign-off", "k"), ""},
		{5, allow("@jobs", "sign-off", "k"), ""},
	} {
		t.Run(fmt.Sprint(c.level, " ", c.rule), func(t *testing.T) {
			if got := newJobSite(t, c.level, c.rule).needingCustodians(); got != c.want {
				t.Errorf("custodians are asked for %q, want %q", got, c.want)
			}
		})
	}
}

func TestAHolderOfSignOffRenewsAndIsStoppedWithoutApproval(t *testing.T) {
	s := newJobSite(t, 6, allow("@jobs", "sign-off", "k"))
	s.renewOwn("e1", "e2")
	s.must(fsm.RenewToken{ID: s.erinsToken})
	s.must(fsm.DenyForeign{Authority: "corp", Serial: "0b"})
	s.must(fsm.DistrustAuthority{Name: "corp"})
	s.approved(fsm.TrustAuthority{Authority: company, Returning: true}, s.olga, s.omar, custodian("ada"), custodian("bo"))
}

// approved fails unless the request still waits before each approval, so every case shows that both custodians are needed.
func TestOfficersHaveNoWayAroundTheCustodians(t *testing.T) {
	for name, officersAfter := range map[string]func(jobSite) []caller{
		"officers remove their rule": func(s jobSite) []caller {
			s.approved(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant"}}, s.olga, s.omar)
			return nil
		},
		"all officers expire": func(s jobSite) []caller {
			s.onDay(31)
			s.round(s.reappointing("c", s.olga, s.omar, s.otto))
			return []caller{s.holder("c1"), s.holder("c2")}
		},
		"a restore": func(s jobSite) []caller {
			retiring{stage: s.stage}.restoreWith(nil)
			return []caller{s.olga, s.omar}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newJobSite(t, 6, allow("erin", "sign-off", "k"))
			officers := officersAfter(s)
			s.approved(s.certificateFor("app", "f1"), officers...)
			s.approved(s.certificateFor("erin", "e2"), append(officers, custodian("ada"), custodian("bo"))...)
		})
	}
}

func TestAnApprovalFromBeforeLevelSixGivesNoCredentialOfAHolder(t *testing.T) {
	s := newJobSite(t, 5, allow("erin", "sign-off", "k"))
	id := s.asks(s.certificateFor("erin", "e2"))
	for _, officer := range []caller{s.olga, s.omar} {
		s.by(officer, fsm.CodeOK, s.verdict(officer, id, true))
	}
	s.raiseTo(6)
	s.expect(fsm.CodeConflict, s.certificateFor("erin", "e2"))
}

func TestANewCredentialOutdatesARequestThatGivesSignOff(t *testing.T) {
	certify := func(name string) func(jobSite) {
		return func(s jobSite) { s.approved(s.certificateFor(name, "e2"), s.olga, s.omar) }
	}
	trust := func(s jobSite) { s.approved(fsm.TrustAuthority{Authority: company}, s.olga, s.omar) }
	toJobs := granting(allow("@jobs", "sign-off", "k"))
	joining := fsm.ChangeGroup{Name: "signers", Add: []fsm.Member{{Who: "erin"}}}
	for name, c := range map[string]struct {
		level     uint32
		command   fsm.Command
		meanwhile func(jobSite)
		want      fsm.Code
	}{
		"the holder's":     {6, granting(allow("erin", "sign-off", "k")), certify("erin"), fsm.CodeConflict},
		"a member's":       {6, toJobs, certify("erin"), fsm.CodeConflict},
		"a new member's":   {6, joining, certify("erin"), fsm.CodeConflict},
		"a member's CA":    {6, toJobs, trust, fsm.CodeConflict},
		"an unrelated CA":  {6, joining, trust, fsm.CodeOK},
		"someone else's":   {6, toJobs, certify("app"), fsm.CodeOK},
		"a renewal":        {6, toJobs, func(s jobSite) { s.renewOwn("e1", "e2") }, fsm.CodeOK},
		"an earlier level": {5, toJobs, certify("erin"), fsm.CodeOK},
	} {
		t.Run(name, func(t *testing.T) {
			s := newJobSite(t, c.level, allow("erin", "decrypt", "k"))
			approvers := []caller{s.olga, s.omar, custodian("ada"), custodian("bo")}
			s.must(fsm.ChangeGroup{Name: "signers", Add: []fsm.Member{{Who: "sso/robot"}}})
			s.approved(granting(allow("@signers", "sign-off", "k")), approvers...)
			id := s.asks(c.command)
			for _, approver := range approvers {
				s.by(approver, fsm.CodeOK, s.verdict(approver, id, true))
			}
			c.meanwhile(s)
			s.expect(c.want, c.command)
			if c.want != fsm.CodeOK {
				s.approved(c.command, approvers...)
			}
		})
	}
}

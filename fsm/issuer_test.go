package fsm_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const (
	web     = fsm.Actor("spiffe://demo/user/web")
	aDay    = 24 * time.Hour
	aLetter = "certificate with the public key in it"
)

func issuingKey(name string, kind fsm.Issues) fsm.CreateKey {
	return fsm.CreateKey{ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: "ecdsa-p256", Material: material(1), Issues: kind}
}

func webTemplate(names ...string) fsm.SetTemplate {
	return fsm.SetTemplate{Key: "ca", Template: fsm.Template{Name: "web", Names: names, Fixed: []fsm.Label{{Name: "O", Value: "Example"}}, Life: aDay, MaxLife: 30 * aDay}}
}

func (s *stage) chain(above ...string) *fsm.Chain {
	return &fsm.Chain{Version: 1, Certificates: [][]byte{[]byte(aLetter)}, NotAfter: s.clock.Add(1000 * aDay), Above: above}
}

// withAuthority has the key "ca" with a certificate and the template "web".
func (s *stage) withAuthority() *stage {
	s.must(issuingKey("ca", fsm.IssuesX509))
	s.must(fsm.SetIssuer{Key: "ca", Chain: s.chain(), URL: new("http://pki.example.com")})
	s.must(webTemplate("dns:*.example.com"))
	return s
}

func (s *stage) issue(serial string, life time.Duration) fsm.Issue {
	t, _ := s.m.State().Issuers().Of("ca").Template("web")
	return fsm.Issue{Template: t.Revision, Issued: fsm.Issued{
		Key: "ca", Version: 1, Serial: serial, Template: "web", Names: []string{"dns:www.example.com"}, NotAfter: s.clock.Add(life),
		Subject: fsm.Fingerprint(digest(serial)), Certificate: []byte("certificate " + serial),
	}}
}

func revocationOf(c fsm.Issued, cause fsm.Cause) fsm.RevokeIssued {
	return fsm.RevokeIssued{Key: c.Key, Version: c.Version, Serial: c.Serial, NotAfter: c.NotAfter, Subject: c.Subject, Cause: cause}
}

func (s *stage) asWeb(c fsm.Command) (fsm.Result, []fsm.Event) {
	s.t.Helper()
	return s.applyEntry(fsm.Entry{Command: c, Actor: web, RequestID: s.requestID()})
}

func (s *stage) issued(serial string) *fsm.Issued {
	return s.m.State().Issuers().Issued("ca", serial)
}

// turnsDown expects a refusal that leaves no trace.
func (s *stage) turnsDown(c fsm.Command, code fsm.Code, says string) {
	s.t.Helper()
	before := s.m.State()
	r, events := s.apply(c)
	is, was := s.m.State().Issuers(), before.Issuers()
	if r.Code != code || !strings.Contains(r.Message, says) || len(events) > 0 || !slices.Equal(is.All(), was.All()) ||
		!slices.Equal(slices.Collect(is.IssuedBy("ca", "")), slices.Collect(was.IssuedBy("ca", ""))) {
		s.t.Errorf("%T: %s: %s, with %d events; want %s: %s", c, r.Code, r.Message, len(events), code, says)
	}
}

func changed[C any](c C, change func(*C)) C {
	change(&c)
	return c
}

// TestAKeyThatIssuesSignsNothingElse, and nobody has a copy of it.
func TestAKeyThatIssuesSignsNothingElse(t *testing.T) {
	s := cluster(t, true).withAuthority()
	s.must(issuingKey("plain", ""))
	for name, want := range map[fsm.KeyName][]fsm.Action{"ca": {fsm.OpVerify, fsm.OpIssue, fsm.OpIssueCA, fsm.OpSignStatus}, "plain": {fsm.OpSign, fsm.OpVerify}} {
		k := s.m.State().KeyRecord(name)
		got := slices.DeleteFunc([]fsm.Action{fsm.OpSign, fsm.OpVerify, fsm.OpIssue, fsm.OpIssueCA, fsm.OpSignStatus, fsm.OpExport}, func(op fsm.Action) bool {
			return !s.m.State().Permit(op, k, k.Versions[0], "").Allowed
		})
		if !slices.Equal(got, want) {
			t.Errorf("%s may %v, want %v", name, got, want)
		}
	}
	next := issuingKey("next", fsm.IssuesX509)
	s.turnsDown(changed(next, func(c *fsm.CreateKey) { c.Material.Exportable = true }), fsm.CodeInvalid, "cannot be exportable")
	for _, kind := range []fsm.Issues{fsm.IssuesX509, fsm.IssuesSSH, fsm.IssuesJWT} { // who had a copy could issue without templates and log
		s.turnsDown(fsm.ImportKey{Key: issuingKey("next", kind), ImportKey: "n1/" + uuid("import key")}, fsm.CodeInvalid, "cannot be imported")
		s.turnsDown(fsm.ImportPublicKey{Key: issuingKey("next", kind)}, fsm.CodeInvalid, "cannot be imported")
	}
	s.turnsDown(changed(next, func(c *fsm.CreateKey) { c.Algorithm = "ed25519" }), fsm.CodeInvalid, "cannot issue x509")
	s.turnsDown(issuingKey("next", "pgp"), fsm.CodeInvalid, "x509, ssh or jwt")
	for _, c := range []fsm.Command{fsm.SetIssuer{Key: "plain"}, fsm.SetTemplate{Key: "plain"}, fsm.DeleteTemplate{Key: "plain"}, fsm.RevokeIssued{Key: "plain"}, fsm.Issue{Issued: fsm.Issued{Key: "plain"}}, fsm.IssueCA{Issued: fsm.Issued{Key: "plain"}}} {
		s.turnsDown(c, fsm.CodeUnsupported, "not an issuer")
	}
	s.turnsDown(fsm.SetIssuer{Key: "none"}, fsm.CodeNotFound, "no key")
}

func TestTheCertificateOfAnIssuer(t *testing.T) {
	s := cluster(t, true).withAuthority()
	s.must(issuingKey("ssh", fsm.IssuesSSH))
	s.turnsDown(fsm.SetIssuer{Key: "ssh", Chain: s.chain()}, fsm.CodeUnsupported, "no certificate of its own")
	s.turnsDown(fsm.SetIssuer{Key: "ca", URL: new("\n")}, fsm.CodeInvalid, "control characters")
	for says, change := range map[string]func(*fsm.Chain){
		"not for version 1": func(c *fsm.Chain) { c.Certificates = [][]byte{[]byte("another key's")} },
		"not for version 2": func(c *fsm.Chain) { c.Version = 2 },
		"1 to 6":            func(c *fsm.Chain) { c.Certificates = nil },
		"expired":           func(c *fsm.Chain) { c.NotAfter = s.clock },
		"has 0 bytes":       func(c *fsm.Chain) { c.Certificates = append(c.Certificates, []byte{}) },
		"the id of":         func(c *fsm.Chain) { c.Above = []string{"\x00"} },
	} {
		s.turnsDown(fsm.SetIssuer{Key: "ca", Chain: new(changed(*s.chain(), change))}, fsm.CodeInvalid, says)
	}

	if is := s.m.State().Issuers(); countEnding(is, s.clock.Add(970*aDay)) != 0 || countEnding(is, s.clock.Add(971*aDay)) != 1 {
		t.Error("it is not ending from the day on which its template's longest life does not fit")
	}
	signing := func(key fsm.KeyName) fsm.Version {
		c, _ := s.m.State().Issuers().Signing(key)
		return c.Version
	}
	s.must(fsm.RotateKey{Name: "ca", ID: fsm.KeyID(uuid("ca")), Version: 2, Material: material(1)})
	if signing("ca") != 1 || signing("ssh") != 0 {
		t.Errorf("after a rotation it issues by version %d, which has no certificate", signing("ca"))
	}
	s.must(fsm.SetIssuer{Key: "ca", Chain: new(changed(*s.chain(), func(c *fsm.Chain) { c.Version = 2 }))})
	if signing("ca") != 2 || len(s.m.State().Issuers().Of("ca").Chains) != 2 {
		t.Errorf("with its certificate: %+v", s.m.State().Issuers().Of("ca"))
	}
}

// TestAnAuthorityEndsWithItsKey, if that comes first. A planned version does not help: it has no certificate.
func TestAnAuthorityEndsWithItsKey(t *testing.T) {
	s := cluster(t, true).withAuthority()
	s.must(fsm.UpdateKey{Name: "ca", DeactivateAt: new(s.clock.Add(100 * aDay))})
	s.must(fsm.RotateKey{Name: "ca", ID: fsm.KeyID(uuid("ca")), Version: 2, Material: material(1), ActivateAt: s.clock.Add(99 * aDay)})
	if is := s.m.State().Issuers(); countEnding(is, s.clock.Add(69*aDay)) != 0 || countEnding(is, s.clock.Add(71*aDay)) != 1 {
		t.Error("it is not ending from the day on which its template's longest life does not fit")
	}
}

func TestTemplates(t *testing.T) {
	s := cluster(t, true).withAuthority()
	for says, change := range map[string]func(*fsm.Template){
		"template name":      func(t *fsm.Template) { t.Name = "a b" },
		"at least a second":  func(t *fsm.Template) { t.Life = 31 * aDay },
		"at least one name":  func(t *fsm.Template) { t.Names = nil },
		"bytes of text":      func(t *fsm.Template) { t.Names = slices.Repeat([]string{strings.Repeat("n", 300)}, 50) },
		"control characters": func(t *fsm.Template) { t.Usages = []string{"\n"} },
		"class standard":     func(t *fsm.Template) { t.MaxLife = 398 * aDay },
	} {
		s.turnsDown(fsm.SetTemplate{Key: "ca", Template: changed(webTemplate("dns:a").Template, change)}, fsm.CodeInvalid, says)
	}
	if _, events := s.apply(webTemplate("dns:*.example.com")); len(events) != 0 {
		t.Errorf("the same again: %+v", events)
	}
	checked := s.issue("1", aDay)
	if r := s.must(webTemplate("dns:shop.example.com")); r.Barrier != r.Index {
		t.Error("a template that is replaced is acknowledged before every node knows")
	}
	s.turnsDown(checked, fsm.CodeConflict, "changed or deleted in the meantime")
	checked = s.issue("1", aDay)
	s.must(fsm.DeleteTemplate{Key: "ca", Name: "web"})
	s.turnsDown(checked, fsm.CodeConflict, "changed or deleted in the meantime")
	s.turnsDown(fsm.DeleteTemplate{Key: "ca", Name: "web"}, fsm.CodeNotFound, "no template")

	named := func(n int) fsm.SetTemplate {
		return changed(webTemplate("dns:a"), func(c *fsm.SetTemplate) { c.Template.Name = fmt.Sprint("t", n) })
	}
	for n := range 128 {
		s.must(named(n))
	}
	s.turnsDown(named(128), fsm.CodeLimit, "128 templates")

	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 1}})
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "update", Quorum: 1}})
	s.must(fsm.DeleteTemplate{Key: "ca", Name: "t0"})
	moved := s.chain()
	moved.Certificates = append(moved.Certificates, []byte("another root"))
	for _, c := range []fsm.Command{named(0), fsm.SetIssuer{Key: "ca", URL: new("http://elsewhere.example")}, fsm.SetIssuer{Key: "ca", Chain: moved}} {
		if r, _ := s.apply(c); r.Code != fsm.CodeNeedsApproval {
			t.Errorf("%T without approval: %s", c, r.Code)
		}
	}
}

// TestWhatANodeCannotIssue: the node has the key, and the log decides all the same.
func TestWhatANodeCannotIssue(t *testing.T) {
	s := cluster(t, true).withAuthority()
	r, events := s.asWeb(s.issue("1", aDay))
	if want := fmt.Sprintf("certificate=sha256:%x", digest("certificate 1")); r.Serial != "1" || len(events) != 1 || events[0].Subject != "issued/ca:1" || !strings.HasPrefix(events[0].Detail, want) || s.issued("1").By != web {
		t.Fatalf("%+v, %+v", r, events)
	}
	s.turnsDown(s.issue("1", aDay), fsm.CodeExists, "already issued")
	s.turnsDown(s.issue("2", 31*aDay), fsm.CodeInvalid, "is limited to")
	s.turnsDown(s.issue("", aDay), fsm.CodeInvalid, "serial number")
	s.turnsDown(changed(s.issue("2", aDay), func(c *fsm.Issue) { c.Issued.Names = nil }), fsm.CodeInvalid, "1 to 100 names")
	s.turnsDown(changed(s.issue("2", aDay), func(c *fsm.Issue) { c.Issued.Version = 7 }), fsm.CodeNotFound, "no version 7")
	s.turnsDown(fsm.IssueCA{Issued: s.issue("2", 31*365*aDay).Issued}, fsm.CodeInvalid, "is limited to")

	short, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	short.Name, short.CertificateLife = "short", 2*aDay
	s.must(fsm.CreateClass{Class: short})
	s.must(fsm.SetKeyClass{Name: "ca", Class: "short"})
	s.turnsDown(s.issue("2", 3*aDay), fsm.CodeInvalid, "is limited to 48h")

	s.must(fsm.ChangeKey{Name: "ca", Action: fsm.ActionSuspend, Reason: "a doubt"})
	s.turnsDown(s.issue("2", aDay), fsm.CodeState, "suspended")
	s.must(revocationOf(*s.issued("1"), "superseded")) // which needs no key
}

func TestARevocation(t *testing.T) {
	s := cluster(t, true).withAuthority()
	s.asWeb(s.issue("1", aDay))
	s.must(s.issue("2", aDay))
	own, other := *s.issued("1"), *s.issued("2")
	s.turnsDown(revocationOf(own, "hold"), fsm.CodeInvalid, "key-compromise, ca-compromise")
	s.turnsDown(changed(revocationOf(own, "superseded"), func(c *fsm.RevokeIssued) { c.Serial = "" }), fsm.CodeInvalid, "serial number")
	if r, _ := s.asWeb(fsm.WithdrawIssued(revocationOf(other, "superseded"))); r.Code != fsm.CodeDenied {
		t.Errorf("somebody else's: %s", r.Code)
	}
	first, _ := s.asWeb(fsm.WithdrawIssued(revocationOf(own, "superseded")))
	again, events := s.asWeb(fsm.WithdrawIssued(revocationOf(own, "unspecified")))
	if first.Barrier != first.Index || again.Barrier != first.Barrier || len(events) != 0 {
		t.Errorf("first %+v, then %+v with %d events", first, again, len(events))
	}
	if r, _ := s.asWeb(fsm.WithdrawIssued(revocationOf(own, "keyCompromise"))); r.Code != fsm.CodeInvalid {
		t.Errorf("a theft that is misspelt: %s", r.Code)
	}
	at := s.clock
	s.clock = s.clock.Add(time.Hour)
	s.must(revocationOf(own, fsm.CauseKeyCompromise))
	s.must(revocationOf(own, "superseded"))
	if c := s.issued("1"); c.Cause != fsm.CauseKeyCompromise || c.Cause.Code() != 1 || c.RevokedAt != at || s.m.State().Issuers().Of("ca").Revocations != 2 {
		t.Errorf("a theft takes the place of another cause, and keeps the date: %+v", c)
	}
	s.turnsDown(changed(s.issue("3", aDay), func(c *fsm.Issue) { c.Issued.Subject = own.Subject }), fsm.CodeState, "was compromised")

	s.must(issuingKey("root", fsm.IssuesX509))
	above := changed(s.issue("9", 1000*aDay).Issued, func(c *fsm.Issued) { c.Key = "root" })
	s.must(fsm.IssueCA{Issued: above})
	s.must(fsm.SetIssuer{Key: "ca", Chain: s.chain("root:9")})
	s.must(revocationOf(above, fsm.CauseCACompromise))
	s.turnsDown(s.issue("3", aDay), fsm.CodeState, "root:9 in the CA's chain is revoked")
	s.turnsDown(fsm.SetIssuer{Key: "ca", Chain: s.chain()}, fsm.CodeState, "is revoked")
}

// TestWhatHasEndedIsForgotten, a revocation a week later; and a snapshot knows all that.
func TestWhatHasEndedIsForgotten(t *testing.T) {
	s := cluster(t, true).withAuthority()
	s.must(s.issue("1", aDay))
	s.must(s.issue("2", aDay))
	stolen := *s.issued("2")
	s.must(revocationOf(stolen, fsm.CauseKeyCompromise))
	var snapshot bytes.Buffer
	if err := s.m.State().WriteSnapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	s.m = fsm.New()
	if err := s.m.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		after        time.Duration
		serial, left string
	}{{aDay + time.Second, "3", "2 3"}, {fsm.RevocationMemory, "4", "3 4"}} {
		if s.m.State().Issuers().Banned(&stolen, web) == nil {
			t.Errorf("before %s the theft is forgotten", step.serial)
		}
		s.clock = s.clock.Add(step.after)
		s.must(s.issue(step.serial, 30*aDay))
		var left []string
		for c := range s.m.State().Issuers().IssuedBy("ca", "") {
			left = append(left, c.Serial)
		}
		if strings.Join(left, " ") != step.left {
			t.Errorf("left are %v, want %s", left, step.left)
		}
	}
	if s.m.State().Issuers().Banned(&stolen, web) != nil {
		t.Error("the theft outlives its record")
	}
}

func TestOneIdentityLeavesRoomForOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := cluster(t, true).withAuthority()
	for n := range fsm.MaxIssuedToOne {
		s.must(s.issue(fmt.Sprint(n), aDay))
	}
	s.turnsDown(s.issue("more", aDay), fsm.CodeLimit, "20000 of them yours")
	if r, _ := s.asWeb(s.issue("more", aDay)); r.Code != fsm.CodeOK {
		t.Errorf("another identity: %s", r.Message)
	}
	s.clock = s.clock.Add(aDay + time.Second)
	s.must(s.issue("later", aDay))
}

// TestARestoreRevokesAgain, also what was issued after the backup; and no template allows again what it was made not to.
func TestARestoreRevokesAgain(t *testing.T) {
	l := lost{cluster(t, true).withAuthority(), cluster(t, true).withAuthority()}
	for _, s := range []*stage{l.stage, l.restored} {
		s.must(s.issue("1", aDay))
	}
	l.order(l.issue("2", aDay))
	l.restored.clock = l.clock.Add(time.Hour)
	l.order(fsm.WithdrawIssued(revocationOf(*l.issued("1"), "superseded")))
	l.order(revocationOf(*l.issued("2"), fsm.CauseKeyCompromise))
	for _, serial := range []string{"1", "2"} {
		if is, was := l.restored.issued(serial), l.issued(serial); is == nil || is.Cause != was.Cause || is.RevokedAt != was.RevokedAt || is.NotAfter != was.NotAfter {
			t.Errorf("it was %+v, and is %+v", was, is)
		}
	}
	if taken := l.order(webTemplate("dns:shop.example.com")); len(taken) != 1 || !taken[0].Applied || len(l.restored.m.State().Issuers().Of("ca").Templates) != 0 {
		t.Errorf("a template that was narrowed: %+v", taken)
	}
	if taken := l.order(fsm.DeleteTemplate{Key: "ca", Name: "web"}); len(taken) != 1 || taken[0] != (fsm.Taken{}) {
		t.Errorf("and deleted: %+v", taken)
	}
}

func TestAGrantNamesATemplate(t *testing.T) {
	s := cluster(t, true).withAuthority()
	if on := s.m.State().Concerned(s.issue("1", aDay)); on.Name != "ca" || on.Context["template"] != "web" {
		t.Errorf("it concerns %+v", on)
	}
	if on := s.m.State().Concerned(fsm.SetIssuer{Key: "ca", Chain: s.chain()}); !slices.Contains(on.Also, fsm.OpIssueCA) {
		t.Errorf("a chain amounts to %v", on.Also)
	}
	for action, pair := range map[string]string{"issue": "names", "withdraw": "template"} {
		if _, err := (fsm.Rule{Who: "web", Scope: "ca", Actions: []string{action}, Context: []fsm.Label{{Name: pair, Value: "x"}}}).Normal(); err == nil {
			t.Errorf("a grant of %s by %s", action, pair)
		}
	}
}

// TestWhatAnApprovalRestsOnStays: the command names a template, a class or a denial, and somebody puts another one under that name.
func TestWhatAnApprovalRestsOnStays(t *testing.T) {
	class := func(from, name string) fsm.Class {
		c, _ := fsm.New().State().Classes().Get(from)
		c.Name = name
		return c
	}
	guarded := class(fsm.ClassStandard, "guarded")
	guarded.Approvals = []fsm.Approval{{Operation: fsm.ApprovalUse, Quorum: 1}}
	use := fsm.UseKey{Name: "ca", Operation: fsm.OpIssue, Version: 1, Context: []fsm.Label{{Name: "template", Value: "web"}}}
	key := changed(issuingKey("next", ""), func(c *fsm.CreateKey) { c.Class = "empty" })
	deny := fsm.DenyForeign{Authority: "corp", Identity: "eve"}
	undo := changed(deny, func(c *fsm.DenyForeign) { c.Undo = true })
	for name, c := range map[string]struct {
		held fsm.Command
		swap func(*stage)
		want fsm.Code
	}{
		"its template": {use, func(s *stage) { s.approved(webTemplate("dns:**"), custodian("bo")) }, fsm.CodeConflict},
		"another template": {use, func(s *stage) {
			s.approved(changed(webTemplate("dns:**"), func(c *fsm.SetTemplate) { c.Template.Name = "all" }), custodian("bo"))
		}, fsm.CodeOK},
		"its address": {use, func(s *stage) { s.must(fsm.SetIssuer{Key: "ca", URL: new("http://elsewhere.example.com")}) }, fsm.CodeConflict},
		"its chain":   {use, func(s *stage) { s.must(fsm.SetIssuer{Key: "ca", Chain: s.chain("root:1")}) }, fsm.CodeConflict},
		"its class": {key, func(s *stage) {
			s.must(fsm.DeleteClass{Name: "empty"})
			s.must(fsm.CreateClass{Class: class(fsm.ClassLow, "empty")})
		}, fsm.CodeConflict},
		"its denial": {undo, func(s *stage) {
			s.approved(changed(undo, func(c *fsm.DenyForeign) { c.Reason = "it was a slip" }), custodian("bo"))
			s.must(deny)
		}, fsm.CodeConflict},
	} {
		t.Run(name, func(t *testing.T) {
			s := afterBackup(t).stage.withAuthority()
			for _, before := range []fsm.Command{
				fsm.CreateClass{Class: guarded}, fsm.CreateClass{Class: class(fsm.ClassStandard, "empty")}, fsm.SetKeyClass{Name: "ca", Class: "guarded"}, fsm.TrustAuthority{Authority: company}, deny,
				fsm.RequireApproval{Rule: fsm.Approval{Operation: "create", Quorum: 1}}, fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 1}},
			} {
				s.must(before)
			}
			s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), s.asks(c.held), true))
			c.swap(s)
			s.expect(c.want, c.held)
		})
	}
}

// TestAnIntermediateBecomesARootWithApproval, though each try signs another certificate. A root renews its own without.
func TestAnIntermediateBecomesARootWithApproval(t *testing.T) {
	s := afterBackup(t).stage
	own := func(serial string) fsm.SetIssuer {
		c := s.chain("ca:" + serial)
		c.Certificates[0] = append(c.Certificates[0], serial...)
		return fsm.SetIssuer{Key: "ca", Chain: c}
	}
	below := s.chain("root:2", "root:1")
	below.Certificates = append(below.Certificates, []byte("the root"))
	s.must(issuingKey("ca", fsm.IssuesX509))
	s.must(fsm.SetIssuer{Key: "ca", Chain: below})
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "update", Quorum: 1}})
	s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), s.asks(own("1")), true))
	s.asks(fsm.SetIssuer{Key: "ca", Chain: s.chain()})
	s.must(own("2"))
	s.must(own("3"))
}

// TestAnAuthorityChangesWithTheFactorOfItsClass, also where no approval is needed: another certificate may have wider name constraints.
func TestAnAuthorityChangesWithTheFactorOfItsClass(t *testing.T) {
	s := afterBackup(t).stage
	class, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	class.Name = "careful"
	s.must(fsm.CreateClass{Class: class})
	s.must(issuingKey("ca", fsm.IssuesX509))
	s.must(fsm.SetIssuer{Key: "ca", Chain: s.chain()})
	s.must(fsm.SetKeyClass{Name: "ca", Class: "careful"})
	class.MFA = true
	s.must(fsm.UpdateClass{Class: class})
	ada, changes := s.holder("a1"), []fsm.SetIssuer{{Key: "ca", URL: new("http://pki.example.com")}, {Key: "ca", Chain: s.chain()}}
	for _, c := range changes {
		s.by(ada, fsm.CodeDenied, c)
	}
	s.by(ada, fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("sealed")})
	s.code(ada, fsm.CodeOK, true)
	for _, c := range changes {
		s.by(ada, fsm.CodeOK, c)
	}
}

func TestATemplatesKeyTypeIsAChange(t *testing.T) {
	s := clusterAtLevel2(t).withAuthority()
	rsa := changed(webTemplate("dns:*.example.com"), func(c *fsm.SetTemplate) { c.Template.KeyType = "rsa-2048" })
	s.turnsDown(rsa, fsm.CodeUnsupported, "feature level 3")
	s.raiseTo(3)
	if _, events := s.apply(rsa); len(events) == 0 || !strings.HasSuffix(events[0].To, " key_type=rsa-2048") {
		t.Errorf("the log says %v", events)
	}
}

func countEnding(is fsm.Issuers, at fsm.Time) (n int) {
	for _, i := range is.All() {
		if is.Ending(i, at) {
			n++
		}
	}
	return n
}

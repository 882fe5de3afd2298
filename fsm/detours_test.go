package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// guarded is a class in which a custodian approves each use.
func guarded(name string, groups ...string) fsm.CreateClass {
	c, _ := fsm.New().State().Classes().Get(fsm.ClassStandard)
	c.Name, c.Approvals = name, []fsm.Approval{{Operation: fsm.ApprovalUse, Quorum: 1, Groups: groups}}
	return fsm.CreateClass{Class: c}
}

// TestAKnownVersionBecomesPrimaryWithApproval: who knows the primary version uses the key at home, where nobody approves.
func TestAKnownVersionBecomesPrimaryWithApproval(t *testing.T) {
	s, id, with := cluster(t, true), fsm.KeyID(uuid("box")), "n1/"+uuid("import key")
	s.must(guarded("guarded"))
	s.must(fsm.ImportKey{Key: fsm.CreateKey{ID: id, Name: "box", Algorithm: "aes-256-gcm", Class: "guarded", Material: material(1)}, ImportKey: with})
	second := changed(material(1), func(m *fsm.Material) { m.PublicKey, m.Blob = nil, []byte("another secret") })
	s.approved(fsm.ImportVersion{Next: fsm.RotateKey{Name: "box", ID: id, Version: 2, Material: second}, ImportKey: with}, custodian("bo"))
	for _, v := range []fsm.Version{3, 4} {
		s.must(fsm.RotateKey{Name: "box", ID: id, Version: v, Material: ownMaterial(v)})
	}
	s.must(fsm.UpdateKey{Name: "box", Primary: 3})
	s.approved(fsm.UpdateKey{Name: "box", Primary: 2}, custodian("bo"))
	for to, warns := range map[fsm.Version]bool{1: true, 4: false} {
		asked := s.asks(fsm.UseKey{Name: "box", Operation: fsm.OpRewrap, Version: 3, ToVersion: to})
		r := s.m.State().Approvals().Request(asked)
		if strings.Contains(r.Why, "known elsewhere") != warns {
			t.Errorf("of a rewrap to version %d approvers read %q", to, r.Why)
		}
	}
}

// TestNoKeySlipsIntoARelease, by another label or class, before the release or after it.
func TestNoKeySlipsIntoARelease(t *testing.T) {
	shop := fsm.Label{Name: "team", Value: "shop"}
	for name, c := range map[string]struct{ release, slip fsm.Command }{
		"label": {fsm.ReleaseKeys{Label: shop}, fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{shop}}},
		"class": {fsm.ReleaseKeys{Class: "guarded"}, fsm.SetKeyClass{Name: "k", Class: "guarded"}},
	} {
		held := func(t *testing.T) *stage {
			s := afterBackup(t).stage
			s.hire(fsm.RoleUser, "deputy", "d1")
			s.must(guarded("guarded"))
			s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "restore", Quorum: 1}})
			s.clock = s.clock.Add(time.Minute)
			d := dialect{stage: s, words: []string{"epoch", "n1"}}
			if r, _ := s.applyAlone(fsm.Entry{Command: d.epoch(), Actor: custodian("bo").id}); r.Code != fsm.CodeOK {
				t.Fatal(r.Message)
			}
			return s
		}
		t.Run(name+" before", func(t *testing.T) {
			s := held(t)
			s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), s.asks(c.release), true))
			s.must(c.slip)
			s.expect(fsm.CodeConflict, c.release)
		})
		t.Run(name+" before there is an administrator", func(t *testing.T) {
			s := held(t)
			s.by(s.holder("d1"), fsm.CodeConflict, c.release)
			s.approved(c.release, custodian("bo"))
			s.by(s.holder("d1"), fsm.CodeConflict, c.slip)
		})
		t.Run(name+" after", func(t *testing.T) {
			s := held(t)
			s.approved(c.release, custodian("bo"))
			if also := s.m.State().Concerned(c.slip).Also; !slices.Contains(also, fsm.ActionOf(c.release)) {
				t.Errorf("it takes the rights %v", also)
			}
			s.approved(c.slip, custodian("bo"))
		})
	}
}

// TestAMoveIsApprovedForTheApproversOfItsClass as they are now.
func TestAMoveIsApprovedForTheApproversOfItsClass(t *testing.T) {
	s := afterBackup(t).stage
	olga, omar := s.hire(fsm.RoleUser, "olga", "b1"), s.hire(fsm.RoleUser, "omar", "b2")
	s.must(fsm.ChangeGroup{Name: "board", Add: []fsm.Member{olga.member()}})
	s.must(guarded("guarded"))
	s.must(guarded("other", "board"))
	s.must(fsm.SetKeyClass{Name: "k", Class: "guarded"})
	move := fsm.SetKeyClass{Name: "k", Class: "other"}
	s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), s.asks(move), true))
	s.approved(fsm.ChangeGroup{Name: "board", Add: []fsm.Member{omar.member()}}, olga)
	s.expect(fsm.CodeConflict, move)
}

// asking makes class "asking", in which a custodian approves an operation, and gives it an exportable key "k".
func (s *stage) asking(operation string) (fsm.Class, fsm.KeyID) {
	c, id, m := guarded("asking").Class, fsm.KeyID(uuid("k")), material(1)
	c.Approvals[0].Operation, c.RecipientPeriod, c.OriginatorPeriod, c.RotateEvery, m.Exportable = operation, 2*time.Hour, time.Hour, 0, true
	s.must(fsm.CreateClass{Class: c})
	s.must(fsm.CreateKey{ID: id, Name: "k", Algorithm: "aes-256-gcm", Class: c.Name, Material: m})
	return c, id
}

// TestAWaitingVersionEndsNoSuspension without the right to resume, and its approval.
func TestAWaitingVersionEndsNoSuspension(t *testing.T) {
	for _, way := range []string{"theft, then activate", "theft, then a date", "an earlier date"} {
		t.Run(way, func(t *testing.T) {
			s := cluster(t, true)
			_, id := s.asking("resume")
			s.must(fsm.RotateKey{Name: "k", ID: id, Version: 2, Material: ownMaterial(2), ActivateAt: s.clock.Add(30 * time.Minute)})
			var detour fsm.Command = fsm.UpdateKey{Name: "k", Version: 2, ActivateAt: new(s.clock.Add(20 * time.Minute))}
			if way == "an earlier date" {
				s.must(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionSuspend, Reason: "doubt"})
				s.must(fsm.UpdateKey{Name: "k", Version: 2, ActivateAt: new(s.clock.Add(40 * time.Minute))})
			} else {
				s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "doubt"})
				s.must(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionCompromise, Reason: "so I say"})
			}
			if way == "theft, then activate" {
				detour = fsm.ChangeKey{Name: "k", Version: 2, Action: fsm.ActionActivate}
			}
			if also := s.m.State().Concerned(detour).Also; !slices.Contains(also, fsm.ActionResume) {
				t.Errorf("it takes the rights %v", also)
			}
			s.approved(detour, custodian("bo"))
		})
	}
}

// TestAClassEndsNoSuspension: to let a suspended key decrypt is approved by those who would approve its resumption.
func TestAClassEndsNoSuspension(t *testing.T) {
	s := cluster(t, true)
	c, _ := s.asking("resume")
	olga := s.hire(fsm.RoleUser, "olga", "b1")
	s.must(fsm.ChangeGroup{Name: "board", Add: []fsm.Member{olga.member()}})
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "resume", Quorum: 1, Groups: []string{"board"}}})
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "doubt"})
	c.DecryptWhileSuspended = true
	s.approved(fsm.UpdateClass{Class: c}, custodian("bo"), olga)
}

// TestAnExportAfterTheRecipientPeriodIsAnException: its recipient decrypts at home.
func TestAnExportAfterTheRecipientPeriodIsAnException(t *testing.T) {
	s := cluster(t, true)
	_, id := s.asking("exception")
	export := fsm.ExportKey{Name: "k", ID: id, Version: 1, Form: "f", Recipient: [32]byte{1}}
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionDeactivate, Reason: "done"})
	s.must(export)
	s.clock = s.clock.Add(3 * time.Hour)
	s.must(fsm.ExecuteDue{Due: s.dueOf("k", fsm.DueProcessingEnd)})
	if also := s.m.State().Concerned(export).Also; !slices.Contains(also, fsm.ActionOf(fsm.RecordException{})) {
		t.Errorf("it takes the rights %v", also)
	}
	s.approved(export, custodian("bo"))
}

// TestAnotherPrimaryEndsNoSuspension: callers who name no version would be served again, and the key could be rotated.
func TestAnotherPrimaryEndsNoSuspension(t *testing.T) {
	s := cluster(t, true)
	_, id := s.asking("resume")
	s.must(fsm.RotateKey{Name: "k", ID: id, Version: 2, Material: ownMaterial(2)})
	s.must(fsm.ChangeKey{Name: "k", Version: 2, Action: fsm.ActionSuspend, Reason: "doubt"})
	s.must(fsm.UpdateKey{Name: "k", Primary: 2, Description: new("it stays suspended")})
	detour := fsm.UpdateKey{Name: "k", Primary: 1}
	if also := s.m.State().Concerned(detour).Also; !slices.Contains(also, fsm.ActionResume) {
		t.Errorf("it takes the rights %v", also)
	}
	s.approved(detour, custodian("bo"))
}

// TestAMoveNeedsTheFactorOfItsClass: else a key is made in another class, and moved.
func TestAMoveNeedsTheFactorOfItsClass(t *testing.T) {
	s := afterBackup(t).stage
	class, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.MFA = "careful", true
	s.must(fsm.CreateClass{Class: class})
	ada, move := s.holder("a1"), fsm.SetKeyClass{Name: "k", Class: class.Name}
	s.by(ada, fsm.CodeDenied, move)
	s.by(ada, fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("sealed")})
	s.code(ada, fsm.CodeOK, true)
	s.by(ada, fsm.CodeOK, move)
}

// TestANewVersionEndsTheSuspensionOfStolenOnes: it has taken the right to resume and its approval, and nothing else can end that suspension.
func TestANewVersionEndsTheSuspensionOfStolenOnes(t *testing.T) {
	for _, way := range []string{"rotate", "activate", "rotate for a date", "version 1 was suspended before"} {
		t.Run(way, func(t *testing.T) {
			s := cluster(t, true)
			_, id := s.asking("resume")
			s.must(fsm.RotateKey{Name: "k", ID: id, Version: 2, Material: ownMaterial(2)})
			rotate := fsm.RotateKey{Name: "k", ID: id, Version: 3, Material: ownMaterial(3)}
			planned, back := rotate, fsm.Command(rotate)
			planned.ActivateAt = s.clock.Add(30 * time.Minute)
			stays := []bool{false, false}
			switch way {
			case "activate":
				s.must(planned)
				back = fsm.ChangeKey{Name: "k", Version: 3, Action: fsm.ActionActivate}
			case "rotate for a date":
				back, stays = planned, []bool{true, true}
			case "version 1 was suspended before":
				s.must(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionSuspend, Reason: "another doubt"})
				stays[0] = true
			}
			s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "doubt"})
			for v := range fsm.Version(2) {
				s.must(fsm.ChangeKey{Name: "k", Version: v + 1, Action: fsm.ActionCompromise, Reason: "stolen"})
			}
			s.approved(back, custodian("bo"))
			for i, want := range stays {
				c := fsm.RecordException{Name: "k", ID: id, Version: fsm.Version(i + 1), Operation: fsm.OpDecrypt, Reason: "r", Node: "n1"}
				if got := slices.Contains(s.m.State().Concerned(c).Also, fsm.ActionResume); got != want {
					t.Errorf("an exception for version %d takes the right to resume: %t", c.Version, got)
				}
			}
		})
	}
}

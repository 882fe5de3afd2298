package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// withSSHCAs has the imported CA "ca", and the generated CA "own".
func withSSHCAs(t *testing.T, level uint32) *stage {
	s := cluster(t, true)
	s.raiseTo(level)
	imported, own := issuingKey("ca", fsm.IssuesSSH), issuingKey("own", fsm.IssuesSSH)
	own.Material = ownMaterial("own")
	s.must(fsm.ImportKey{Key: imported, ImportKey: "n1/" + uuid("import key")})
	s.must(own)
	return s
}

func deactivationOf(name fsm.KeyName) fsm.ChangeKey {
	return fsm.ChangeKey{Name: name, Action: fsm.ActionDeactivate, Reason: "replaced"}
}

func (s *stage) wantTrustedUntil(name fsm.KeyName, want fsm.Time) {
	s.t.Helper()
	if v := s.m.State().KeyRecord(name).Versions[0]; v.State != fsm.StateDeactivated || v.TrustedUntil != want {
		s.t.Errorf("%s is %s, and trusted until %s; want %s", name, v.State, v.TrustedUntil, want)
	}
}

func TestAnImportedSSHCAStaysTrusted(t *testing.T) {
	s := withSSHCAs(t, fsm.UnrecordedLevel)
	if _, events := s.apply(deactivationOf("ca")); events[0].Fields().Get("trusted_until") != "9999-12-31T23:59:59.999Z" {
		t.Errorf("the event says %q", events[0].Detail)
	}
	s.wantTrustedUntil("ca", fsm.Never)
	s.must(deactivationOf("own"))
	s.wantTrustedUntil("own", 0)
}

func TestAnImportedSSHCAStaysTrustedAfterItsDate(t *testing.T) {
	s := withSSHCAs(t, fsm.UnrecordedLevel)
	end := s.clock.Add(aDay)
	s.must(fsm.UpdateKey{Name: "ca", DeactivateAt: &end})
	s.clock = end
	revision := s.m.State().KeyRecord("ca").Revision
	s.must(fsm.ExecuteDue{Due: fsm.Due{Kind: fsm.DueDeactivate, Subject: "ca", Version: 1, At: end, Revision: revision}})
	s.wantTrustedUntil("ca", fsm.Never)
}

func TestLevel6CannotKeepAnSSHCATrusted(t *testing.T) {
	s := withSSHCAs(t, fsm.UnrecordedLevel-1)
	for _, c := range []fsm.ChangeKey{deactivationOf("ca"), {Name: "ca", Version: 1, Action: fsm.ActionRevoke, Reason: "superseded"}} {
		if r := s.m.State().Admits(c); r.Code != fsm.CodeUnsupported || !strings.Contains(r.Message, "conclave level raise 7") {
			t.Errorf("%s: %+v", c.Action, r)
		}
	}
	stops := []fsm.ChangeKey{{Name: "ca", Action: fsm.ActionSuspend}, {Name: "ca", Action: fsm.ActionCompromise}}
	for _, c := range append(stops, deactivationOf("own"), deactivationOf("absent")) {
		if r := s.m.State().Admits(c); r.Code != fsm.CodeOK {
			t.Errorf("%s of %s: %+v", c.Action, c.Name, r)
		}
	}
	s.must(deactivationOf("ca")) // as an earlier release proposed it
	s.raiseTo(fsm.UnrecordedLevel)
	s.wantTrustedUntil("ca", 0)
}

func TestARevocationByKRLEntries(t *testing.T) {
	s := withSSHCAs(t, fsm.UnrecordedLevel-1)
	part := &fsm.KRLPart{Sections: []byte("sections"), Summary: "key ID laptop"}
	c := fsm.RevokeIssued{Key: "ca", Serial: "krl-1", NotAfter: fsm.Never, Cause: "unspecified", KRL: part}
	s.turnsDown(c, fsm.CodeUnsupported, "feature level 7")
	s.raiseTo(fsm.UnrecordedLevel)
	s.turnsDown(changed(c, func(c *fsm.RevokeIssued) { c.Serial = "1" }), fsm.CodeInvalid, "begins with krl-")
	s.turnsDown(changed(c, func(c *fsm.RevokeIssued) { c.KRL = &fsm.KRLPart{Summary: "nothing"} }), fsm.CodeInvalid, "has 0 bytes")
	s.must(fsm.RevokeIssued{Key: "ca", Version: 1, Serial: "99", NotAfter: fsm.Never, Cause: "unspecified"})
	if _, events := s.apply(c); events[0].Detail != `cause=unspecified krl="key ID laptop"` {
		t.Errorf("the event says %q", events[0].Detail)
	}
	parts := slices.Collect(s.m.State().Issuers().KRLParts("ca"))
	if len(parts) != 1 || string(parts[0].KRL.Sections) != "sections" || !parts[0].Revoked() {
		t.Errorf("the parts are %+v", parts)
	}
}

func TestAnSSHCAStaysTrustedForWhatARestoreHasLost(t *testing.T) {
	s := withSSHCAs(t, fsm.UnrecordedLevel)
	late := issuingKey("late", fsm.IssuesSSH)
	late.Material = ownMaterial("late")
	s.must(late)
	s.must(fsm.RotateKey{Name: "own", ID: fsm.KeyID(uuid("own")), Version: 2, Material: ownMaterial("own", 2)})
	replaced := s.m.State().KeyRecord("own").ReplacedAt(1)
	s.clock = s.clock.Add(aDay)
	(&exchange{stage: s}).beginEpochKnowing(false)
	s.must(deactivationOf("own"))
	s.wantTrustedUntil("own", replaced.Add(fsm.DefaultCertificateLife))
	lost := s.m.State().Cluster().Unaccounted
	if got := s.m.State().KeyRecord("own").Versions[1].TrustedUntil; got != lost.Add(fsm.DefaultCertificateLife) {
		t.Errorf("the version that issued at the restore is trusted until %s", got)
	}
	s.clock = lost.Add(fsm.DefaultCertificateLife + aDay)
	s.must(deactivationOf("late"))
	s.wantTrustedUntil("late", 0)
}

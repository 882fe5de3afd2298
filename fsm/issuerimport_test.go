package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestACAIsImportedFromLevel2(t *testing.T) {
	s := cluster(t, true)
	importing := func(name string, kind fsm.Issues) fsm.ImportKey {
		return fsm.ImportKey{Key: issuingKey(name, kind), ImportKey: "n1/" + uuid("import key")}
	}
	s.turnsDown(importing("old", fsm.IssuesX509), fsm.CodeInvalid, "cannot be imported")
	s.must(fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(2)})
	if also := s.m.State().Concerned(importing("old", fsm.IssuesX509)).Also; !slices.Contains(also, fsm.OpIssueCA) {
		t.Errorf("the import also needs %v", also)
	}
	s.must(importing("old", fsm.IssuesX509))
	if k := s.m.State().KeyRecord("old"); !k.Versions[0].Imported || k.Issues != fsm.IssuesX509 {
		t.Errorf("%+v", k)
	}
	s.turnsDown(importing("tokens", fsm.IssuesJWT), fsm.CodeInvalid, "cannot be imported")
	s.turnsDown(fsm.ImportPublicKey{Key: issuingKey("public", fsm.IssuesX509)}, fsm.CodeInvalid, "cannot be imported")
}

func TestAnIssuerIsCheckedBeforeItsKeyExists(t *testing.T) {
	state := cluster(t, true).m.State()
	for _, c := range []struct {
		url  string
		id   fsm.RequestID
		want fsm.Code
	}{{"http://pki.example.com", "", fsm.CodeOK}, {strings.Repeat("a", 1000), "", fsm.CodeInvalid}, {"", "1", fsm.CodeInvalid}} {
		if r := state.AdmitsIssuer(c.url, c.id); r.Code != c.want {
			t.Errorf("%.30q, %q: %+v", c.url, c.id, r)
		}
	}
	if fsm.ValidCertificateSize(make([]byte, 1<<20)) == nil {
		t.Error("a certificate of 1 MiB is accepted")
	}
}

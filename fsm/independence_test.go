package fsm_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// declaring gives custodians their cards' words: "person>superior".
func declaring(all []fsm.Custodian, said ...string) []fsm.Custodian {
	for i, text := range said {
		all[i].Declared.Person, all[i].Declared.Superior, _ = strings.Cut(text, ">")
	}
	return all
}

func TestDependence(t *testing.T) {
	for _, c := range []struct {
		threshold uint32
		said      []string
		want      string
	}{
		{2, nil, ""},
		{2, []string{"Ada A>X", "Bo B>Y", "Cy C>"}, ""},
		{3, []string{"Ada A>X", "Bo B>X", "Cy C>"}, ""},
		{2, []string{"Ada A>Émile Roux", "Bo B>roux, émile"}, "ada, bo are all under"},
		{2, []string{"Ada A>Bo B", "Bo B>"}, "under Bo B,"},
		{2, []string{"Ada A>bo", "Bo B>"}, "under bo,"},
		{3, []string{"Ada A>Bo B", "Bo B>Cy C", "Cy C>"}, "under Cy C,"},
		{3, []string{"Ada A>Bo B", "Bo B>Ada A", "Cy C>"}, ""},
		{3, []string{"Ada A>", "A. Ada>"}, "two shares, as ada and as bo"},
	} {
		got := fsm.Roster{Threshold: c.threshold, Custodians: declaring(custodians("ada", "bo", "cy"), c.said...)}.Dependence()
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%d of %q: %q, want %q", c.threshold, c.said, got, c.want)
		}
	}
}

func TestADependenceTakesAReason(t *testing.T) {
	s := openCluster(t)
	start := s.change(false, 2, "ada", "bo", "cy")
	start.Exception = "none is needed"
	s.by(custodian("ada"), fsm.CodeInvalid, start)
	start.Exception = ""
	declaring(start.Custodians, "Ada A>X\nY")
	s.by(custodian("ada"), fsm.CodeInvalid, start)
	declaring(start.Custodians, "Ada A>X", "Bo B>X")
	s.by(custodian("ada"), fsm.CodeConflict, start)
	without := fsm.RosterHash(fsm.Roster{Custodians: custodians("ada", "bo", "cy")})
	if without == fsm.RosterHash(fsm.Roster{Custodians: start.Custodians}) || without == fsm.RosterHash(fsm.Roster{Custodians: custodians("ada", "bo", "cy"), Exception: "x"}) {
		t.Error("custodians do not sign what the cards say, or the exception")
	}
	start.Exception = "we are three people"
	s.redeal(start)
	c := s.ceremony(start.ID)
	if !strings.Contains(c.Steps[0].Detail, `exception="we are three people"`) || c.Setting.After.Size <= c.Setting.Before.Size {
		t.Errorf("%+v, %+v", c.Steps[0], c.Setting)
	}
	inForce, _ := s.m.State().Roster()
	if again, err := fsm.DecodeRoster(inForce.Encode()); err != nil || fsm.RosterHash(again) != fsm.RosterHash(c.Roster) {
		t.Errorf("%+v, %v", again, err)
	}
}

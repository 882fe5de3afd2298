package fsm_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestReadWho(t *testing.T) {
	s := cluster(t, true).m.State()
	for text, want := range map[string]fsm.Who{
		"bob": "bob", " bob\r\n": "bob", "user/bob": "bob", "/bob": "bob", "identity/bob": "bob", "group/ops": "@ops",
		"spiffe://" + clusterID + "/user/bob": "bob", "spiffe://" + clusterID + "/foreign/sso/Kim": "sso/Kim",
		"spiffe://elsewhere/user/bob": "", "user:bob": "", "": "",
	} {
		if got, err := s.ReadWho(text); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzReadWho(f *testing.F) {
	for _, seed := range []string{"bob", "/bob", "spiffe://c/foreign/sso/Kim", "spiffe://c", "@sso/a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		short := fsm.ShortName(text)
		if who, err := fsm.ReadWho("c", text); err == nil && who != short {
			t.Errorf("%q is read as %q and compared as %q", text, who, short)
		}
	})
}

// levelStages returns a cluster at each feature level, with the provider sso.
func levelStages(t *testing.T) map[uint32]*stage {
	t.Helper()
	all := map[uint32]*stage{}
	for _, level := range []uint32{1, 2} {
		s := newStage(t)
		first := s.init(true)
		first.FeatureLevel = level
		s.must(first)
		s.genesis(1, "alice")
		s.must(provider("sso"))
		all[level] = s
	}
	return all
}

func TestADenialMatchesAnyCaseFromLevel2(t *testing.T) {
	for level, s := range levelStages(t) {
		kim := s.login(s.opening("1", "Kim", "a"))
		if got := s.m.State().Foreign().Respelled("sso/KIM"); got != "sso/Kim" {
			t.Errorf("level %d: respelled as %s", level, got)
		}
		s.must(fsm.DenyForeign{Authority: "sso", Identity: "kim"})
		again, _ := s.apply(s.opening("1", "Kim", "b"))
		if narrow := level == 1; s.valid(kim) != narrow || (again.Code == fsm.CodeOK) != narrow {
			t.Errorf("level %d: session valid %t, login %v", level, s.valid(kim), again.Code)
		}
	}
}

func TestALockdownMatchesStoredSpellingsFromLevel2(t *testing.T) {
	for level, s := range levelStages(t) {
		owners := map[fsm.KeyName]string{"long": "user/bob", "short": "bob"}
		for name, owner := range owners {
			s.must(fsm.CreateKey{Name: name, ID: fsm.KeyID(uuid(string(name))), Algorithm: "aes-256-gcm", Material: material(1)})
			s.must(fsm.UpdateKey{Name: name, Owner: new(fsm.Actor("spiffe://" + clusterID + "/" + owner))})
		}
		start := fsm.StartLockdown{Selector: fsm.Selector{Owner: "user/bob"}, Reason: "left"}
		missed := s.m.State().MissedBy(start.Selector)
		s.must(s.m.State().Normalise(start))
		now := s.m.State().Cluster()
		stopped := now.Lockdown(s.m.State().KeyRecord("short")) != nil
		if stopped != (level == 2) || stopped == (len(missed["--owner /bob"]) == 1) {
			t.Errorf("level %d: stopped %t, missed %v", level, stopped, missed)
		}
		if !stopped {
			s.must(s.m.State().Normalise(fsm.StartLockdown{Selector: fsm.Selector{Owner: "/bob"}, Reason: "left"}))
		}
		if missed = s.m.State().MissedBy(start.Selector); len(missed) > 0 {
			t.Errorf("level %d: still missed: %v", level, missed)
		}
	}
}

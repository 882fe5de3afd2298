package fsm_test

import (
	"reflect"
	"strings"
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
		if stopped != (level == 2) || stopped == (len(missed["conclave lockdown start --owner /bob"]) == 1) {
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

func TestHolderName(t *testing.T) {
	for text, want := range map[string]string{
		" bob\n": "bob", "user/bob": "bob", "spiffe://c/user/bob": "bob",
		"spiffe://other/user/bob": "spiffe://other/user/bob", "auditor/bob": "auditor/bob",
	} {
		if got := fsm.HolderName("c", fsm.RoleUser, text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestNormalise(t *testing.T) {
	s := levelStages(t)[2]
	s.login(s.opening("1", "Kim", "a"))
	own, other := "spiffe://"+clusterID+"/", "spiffe://other/user/bob"
	users := func(names string) fsm.Label { return fsm.Label{Name: fsm.UsersLabel, Value: names} }
	owner := func(name string) fsm.Command { return fsm.UpdateKey{Owner: new(fsm.Actor(name))} }
	class := func(names ...fsm.Who) fsm.Class { return fsm.Class{DecryptWithoutQuorumFor: names} }
	for _, row := range [][2]fsm.Command{
		{owner("bob"), owner(own + "user/bob")},
		{owner("@ops"), owner(own + "user/@ops")},
		{owner("team/pay"), owner(own + "team/pay")},
		{owner(other), owner(other)},
		{fsm.UpdateKey{SetLabels: []fsm.Label{users("user/bob,bob," + other)}}, fsm.UpdateKey{SetLabels: []fsm.Label{users("bob," + other)}}},
		{fsm.CreateClass{Class: class("user/bob", fsm.Who(other))}, fsm.CreateClass{Class: class("bob", fsm.Who(other))}},
		{fsm.UpdateClass{Class: class(fsm.Who(own + "user/bob"))}, fsm.UpdateClass{Class: class("bob")}},
		{fsm.LiftLockdown{Selector: fsm.Selector{Label: users("user/bob")}}, fsm.LiftLockdown{Selector: fsm.Selector{Label: users("bob")}}},
		{fsm.ReleaseKeys{Label: users("user/bob")}, fsm.ReleaseKeys{Label: users("bob")}},
		{fsm.RevokeCertificates{Role: fsm.RoleUser, Name: own + "user/bob"}, fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob"}},
		{fsm.ResetFactor{Who: "foreign/sso/KIM"}, fsm.ResetFactor{Who: "sso/Kim"}},
		{fsm.KeepTime{}, fsm.KeepTime{}},
	} {
		if got := s.m.State().Normalise(row[0]); !reflect.DeepEqual(got, row[1]) {
			t.Errorf("got %+v, want %+v", got, row[1])
		}
	}
}

func TestARestrictionInAnotherCaseWaitsForAnOfflineLease(t *testing.T) {
	for _, row := range []string{
		"deny corp identity=API", "grant corp/API key.decrypt k8s deny",
		"join out corp/API; grant @out key.decrypt k8s deny", "join out eve; grant @out key.decrypt k8s deny; join out corp/API",
	} {
		t.Run(row, func(t *testing.T) {
			d, index := graced(t), uint64(0)
			if d.m.State().FeatureLevel() < 2 {
				d.order("raise 2")
			}
			for line := range strings.SplitSeq(row, ";") {
				index = d.order(line)
			}
			if d.m.State().Barriers().Done(index) {
				t.Error("done, although n3 may still decrypt for corp/api")
			}
			denies := 0
			d.m.State().Access().DeniesAlike("corp/api", func(found map[fsm.Scope][]*fsm.Grant) { denies += len(found) })
			if denies != strings.Count(row, "grant ") {
				t.Errorf("%d denies reach corp/api", denies)
			}
		})
	}
	d := graced(t)
	if got := d.m.State().Foreign().Respelled("corp/API"); got != "corp/api" {
		t.Errorf("a restriction is proposed for %s, which level 1 does not wait for", got)
	}
	d.order("update k8s/etcd label=users:corp/api")
	d.order("raise 2")
	d.must(fsm.StartLockdown{Selector: fsm.Selector{Label: fsm.Label{Name: fsm.UsersLabel, Value: "corp/API"}}, Reason: "left"})
	if len(d.m.State().Graces().Holding(d.index)) == 0 {
		t.Error("a lockdown in another case waits for no offline lease")
	}
}

func TestALevel1LockdownNamesTheOtherCaseAndEachCanBeLifted(t *testing.T) {
	s := levelStages(t)[1]
	users := func(name string) fsm.Label { return fsm.Label{Name: fsm.UsersLabel, Value: name} }
	labels := []fsm.Label{{Name: "team", Value: "user/pay"}, users("sso/Kim")}
	if got := s.m.State().NormalLabels(labels); !reflect.DeepEqual(got, labels) {
		t.Errorf("the labels became %v", got)
	}
	s.must(fsm.CreateKey{Name: "k", ID: fsm.KeyID(uuid("k")), Algorithm: "aes-256-gcm", Material: material(1), Labels: labels})
	const start = "conclave lockdown start --label users=sso/Kim"
	if missed := s.m.State().MissedBy(fsm.Selector{Label: users("sso/kim")}); len(missed[start]) != 1 {
		t.Errorf("missed %v", missed)
	}
	s.must(fsm.UpdateKey{Name: "k", Owner: new(fsm.Actor("spiffe://" + clusterID + "/bob"))})
	lift := fsm.LiftLockdown{Selector: fsm.Selector{Owner: "/bob"}}
	s.must(fsm.StartLockdown{Selector: lift.Selector, Reason: "left"})
	s.must(fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(2)})
	if got := s.m.State().Normalise(lift); !reflect.DeepEqual(got, lift) {
		t.Errorf("at level 2 the lockdown of /bob is lifted as %+v", got)
	}
}

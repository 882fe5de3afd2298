package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func objectKey(known string) fsm.KeyName { return fsm.KeyName("kmip/db/" + uuid(known)) }

func objectNamed(name string) fsm.Attribute {
	return fsm.Attribute{Name: fsm.AttributeName, Type: 7, Value: []byte(name)}
}

func newObject(known string, attributes ...fsm.Attribute) fsm.CreateObject {
	return fsm.CreateObject{ID: fsm.KeyID(uuid(known)), Folder: "kmip/db", Material: ownMaterial(known), Object: fsm.Object{
		Content: fsm.Content{Type: fsm.SymmetricKey, Algorithm: 3, Bits: 256, UsageMask: 12}, Sealed: []byte("sealed"), Attributes: attributes,
	}}
}

// wantObjectsFound demands the objects of a filter, also after a snapshot, from which the index is rebuilt.
func (s *stage) wantObjectsFound(f fsm.ObjectFilter, known ...string) {
	s.t.Helper()
	var want []fsm.KeyName
	for _, one := range known {
		want = append(want, objectKey(one))
	}
	slices.Sort(want)
	for _, state := range []*fsm.State{s.m.State(), restored(s.t, snapshot(s.t, s.m.State())).State()} {
		var got []fsm.KeyName
		for _, k := range state.Objects("kmip/db", f, s.clock) {
			got = append(got, k.Name)
		}
		if !slices.Equal(got, want) {
			s.t.Errorf("%+v finds %v, want %v", f, got, want)
		}
	}
}

func objectsWith(attributes ...fsm.Attribute) fsm.ObjectFilter {
	return fsm.ObjectFilter{Attributes: attributes}
}

func (s *stage) wantObjectState(known string, want fsm.KeyState) {
	s.t.Helper()
	if got := s.m.State().KeyRecord(objectKey(known)).ObjectState(s.clock); got != want {
		s.t.Errorf("%s is %s, want %s", known, got, want)
	}
}

func TestWhatCannotBeAnObject(t *testing.T) {
	cluster(t, true).turnsDown(newObject("o"), fsm.CodeUnsupported, "feature level 2")
	s := clusterAtLevel2(t)
	with := func(all ...fsm.Attribute) func(*fsm.CreateObject) {
		return func(c *fsm.CreateObject) { c.Object.Attributes = all }
	}
	for says, change := range map[string]func(*fsm.CreateObject){
		"only symmetric keys":  func(c *fsm.CreateObject) { c.Object.Type = 1 },
		"cannot be exportable": func(c *fsm.CreateObject) { c.Material.Exportable = true },
		"encrypted secret":     func(c *fsm.CreateObject) { c.Object.Sealed = nil },
		"key name":             func(c *fsm.CreateObject) { c.Folder = "a b" },
		"at most 64":           with(make([]fsm.Attribute, fsm.MaxAttributes+1)...),
		"needs a name":         with(fsm.Attribute{}),
		"name of an attribute": with(fsm.Attribute{Name: "two\nlines"}),
		"twice":                with(objectNamed("a"), objectNamed("b")),
		"8192 bytes":           with(objectNamed(strings.Repeat("n", fsm.MaxAttributesBytes))),
	} {
		s.turnsDown(changed(newObject("o"), change), fsm.CodeInvalid, says)
	}
}

func TestObjectsAreFound(t *testing.T) {
	s, group := clusterAtLevel2(t), fsm.Attribute{Name: fsm.AttributeGroup, Type: 7, Value: []byte("g")}
	s.must(newObject("a", objectNamed("same"), group))
	s.clock = s.clock.Add(time.Hour)
	s.must(newObject("b", objectNamed("same")))
	s.must(changed(newObject("neighbour", objectNamed("same")), func(c *fsm.CreateObject) { c.Folder = "kmip/db2" }))
	s.must(aesKey("kmip/db/plain", fsm.DerivationNone))
	s.wantObjectsFound(fsm.ObjectFilter{}, "a", "b")
	s.wantObjectsFound(objectsWith(objectNamed("same")), "a", "b")
	s.wantObjectsFound(objectsWith(group), "a")
	s.wantObjectsFound(fsm.ObjectFilter{From: s.clock}, "b")
	s.wantObjectsFound(fsm.ObjectFilter{Until: opening, Bits: 256, UsageMask: 4, State: fsm.StatePreActive}, "a")
	s.wantObjectsFound(fsm.ObjectFilter{Type: fsm.SecretData})

	revision := s.key(objectKey("b")).Object.Revision
	rename := fsm.UpdateObject{Name: objectKey("b"), Revision: revision, Attributes: []fsm.Attribute{objectNamed("new")}}
	if r, events := s.apply(rename); r.Barrier == 0 || len(events) != 1 || !strings.Contains(events[0].Detail, `name="new"`) {
		t.Errorf("%+v: %v", r, events)
	}
	s.turnsDown(rename, fsm.CodeVersionConflict, "read it again")
	s.wantObjectsFound(objectsWith(objectNamed("same")), "a")
	s.wantObjectsFound(objectsWith(objectNamed("new")), "b")
}

func TestTheLifeOfAnObject(t *testing.T) {
	s, name := clusterAtLevel2(t), objectKey("o")
	s.must(newObject("o"))
	s.must(fsm.UpdateObject{Name: name, ActivateAt: s.clock.Add(time.Hour)})
	s.wantObjectState("o", fsm.StatePreActive)
	s.must(fsm.UpdateObject{Name: name, Activate: true, DeactivateAt: s.clock.Add(aDay)})
	s.wantObjectState("o", fsm.StateActive)
	s.turnsDown(fsm.UpdateObject{Name: name, Activate: true}, fsm.CodeState, "only a pre-active one")
	s.turnsDown(fsm.UpdateObject{Name: name, Attributes: []fsm.Attribute{{}}}, fsm.CodeInvalid, "needs a name")
	s.turnsDown(fsm.DestroyObject{Name: name}, fsm.CodeState, "revoke it before")
	s.turnsDown(fsm.RestoreObject{Name: name}, fsm.CodeState, "nothing to restore")
	s.clock = s.clock.Add(aDay)
	s.wantObjectState("o", fsm.StateDeactivated)
	s.turnsDown(fsm.UpdateObject{Name: name, ActivateAt: opening}, fsm.CodeState, "deactivation date")

	s.must(fsm.DestroyObject{Name: name})
	s.wantObjectState("o", fsm.StateDestroyed)
	s.wantObjectsFound(fsm.ObjectFilter{})
	s.turnsDown(fsm.DestroyObject{Name: name}, fsm.CodeNotFound, "destroyed by a client")
	s.turnsDown(fsm.UpdateObject{Name: name}, fsm.CodeNotFound, "destroyed by a client")
	s.turnsDown(fsm.RestoreObject{Name: name, Reason: "two\nlines"}, fsm.CodeInvalid, "reason")
	s.must(fsm.RestoreObject{Name: name, Reason: "an old backup"})
	s.wantObjectsFound(fsm.ObjectFilter{}, "o")

	s.must(fsm.ChangeKey{Name: name, Action: fsm.ActionCompromise, Reason: "stolen"})
	s.wantObjectState("o", fsm.StateCompromised)
	s.must(fsm.ChangeKey{Name: name, Action: fsm.ActionDestroy, Reason: "unused"})
	s.clock = s.clock.Add(400 * aDay)
	s.must(fsm.ExecuteDue{Due: s.dueOf(string(name), fsm.DueDestroy)})
	s.wantObjectsFound(fsm.ObjectFilter{})
	s.turnsDown(fsm.RestoreObject{Name: name}, fsm.CodeNotFound, "cannot be undone")
	if blob := s.key(name).Versions[0].Blob; len(blob) > 0 {
		t.Error("the key that opens the secret is still there")
	}
}

func TestOnlyObjectsAreFetched(t *testing.T) {
	s, name := clusterAtLevel2(t), objectKey("o")
	s.must(newObject("o"))
	s.must(aesKey("plain", fsm.DerivationNone))
	allowed := func(op fsm.Action, name fsm.KeyName) bool {
		k := s.key(name)
		return s.m.State().Permit(op, &k, k.Versions[0], "").Allowed
	}
	for d := range fsm.Deeds() {
		if d.Uses() && allowed(d.Action, name) != (d.Action == fsm.OpFetch) {
			t.Errorf("%s with an object: %t", d.Action, allowed(d.Action, name))
		}
	}
	if allowed(fsm.OpFetch, "plain") {
		t.Error("an ordinary key is handed out")
	}
	s.turnsDown(fsm.DestroyObject{Name: "plain"}, fsm.CodeNotFound, "not a KMIP object")
	s.turnsDown(fsm.RestoreObject{Name: "absent"}, fsm.CodeNotFound, "absent")
	for _, step := range []struct {
		fsm.Command
		fetched bool
	}{
		{fsm.ChangeKey{Name: name, Action: fsm.ActionSuspend, Reason: "r"}, false},
		{fsm.ChangeKey{Name: name, Action: fsm.ActionResume, Reason: "r"}, true},
		{fsm.ChangeKey{Name: name, Action: fsm.ActionRevoke, Reason: "superseded"}, true},
		{fsm.DestroyObject{Name: name}, false},
		{fsm.RestoreObject{Name: name}, true},
	} {
		if s.must(step.Command); allowed(fsm.OpFetch, name) != step.fetched {
			t.Errorf("after %+v it is fetched: %t", step.Command, !step.fetched)
		}
	}
}

func TestNoClassRotatesOrEndsAnObject(t *testing.T) {
	s, name := clusterAtLevel2(t), objectKey("o")
	s.must(newObject("o"))
	s.turnsDown(fsm.RotateKey{Name: name, ID: fsm.KeyID(uuid("o")), Version: 2, Material: ownMaterial("o", 2)}, fsm.CodeInvalid, "same bytes")
	s.turnsDown(fsm.UpdateKey{Name: name, NeverExportable: true}, fsm.CodeInvalid, "same bytes")
	short, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	short = fsm.Class{
		Name: "short", Export: true, OriginatorPeriod: 2 * aDay, RecipientPeriod: 3 * aDay, RotateEvery: aDay,
		MinDestroyWait: short.MinDestroyWait, Lease: short.Lease, UsageLog: short.UsageLog,
	}
	s.must(fsm.CreateClass{Class: short})
	s.must(fsm.CreateClass{Class: changed(short, func(c *fsm.Class) { c.Name, c.Export = "confined", false })})
	if r, _ := s.apply(fsm.SetKeyClass{Name: name, Class: "confined", Reason: "r"}); !strings.Contains(r.Message, "handed out") {
		t.Errorf("%+v", r)
	}
	s.must(fsm.SetKeyClass{Name: name, Class: "short", Reason: "r"})
	for _, due := range s.m.State().Schedule().Due(s.clock.Add(20*365*aDay), 100, nil) {
		if due.Subject == string(name) {
			t.Errorf("%+v", due)
		}
	}
}

func TestRekeyMovesTheNames(t *testing.T) {
	s, name := clusterAtLevel2(t), objectKey("old")
	s.must(newObject("old", objectNamed("n")))
	rekey := fsm.RekeyObject{Name: name, Next: newObject("new", objectNamed("n"))}
	s.turnsDown(changed(rekey, func(c *fsm.RekeyObject) { c.Next.Folder = "elsewhere" }), fsm.CodeInvalid, "folder")
	s.turnsDown(changed(rekey, func(c *fsm.RekeyObject) { c.Next.Object.Sealed = nil }), fsm.CodeInvalid, "encrypted secret")
	s.turnsDown(changed(rekey, func(c *fsm.RekeyObject) { c.Revision = 1 }), fsm.CodeVersionConflict, "read it again")
	s.must(fsm.ChangeKey{Name: name, Action: fsm.ActionSuspend, Reason: "r"})
	s.turnsDown(rekey, fsm.CodeState, "suspended")
	s.must(fsm.ChangeKey{Name: name, Action: fsm.ActionResume, Reason: "r"})
	if r := s.must(rekey); r.KeyID != rekey.Next.ID {
		t.Errorf("%+v", r)
	}
	s.wantObjectsFound(objectsWith(objectNamed("n")), "new")
	s.wantObjectsFound(fsm.ObjectFilter{}, "old", "new")
	if old, next := s.key(name), s.key(objectKey("new")); old.Object.ReplacedBy != next.ID || next.Object.Replaces != old.ID {
		t.Errorf("%+v and %+v", old.Object, next.Object)
	}
}

func TestClientsWhoseCertificatesEnd(t *testing.T) {
	s := clusterAtLevel2(t)
	for _, name := range []string{"db", "member", "signer"} {
		s.hire(fsm.RoleUser, name, name)
	}
	s.must(fsm.ChangeGroup{Name: "replicas", Add: []fsm.Member{{Who: "member"}}})
	s.must(granting(allow("db", "kmip-get", "kmip/db"), allow("@replicas", "kmip-get", "kmip/db"), allow("signer", "sign", "k")))
	ending := func(days time.Duration, want ...fsm.Who) {
		t.Helper()
		now := opening.Add(days * aDay)
		if got := s.m.State().ExpiringObjectClients(now, now.Add(30*aDay)); !slices.Equal(got, want) {
			t.Errorf("on day %d: %v, want %v", days, got, want)
		}
	}
	ending(59)
	ending(61, "db", "member")
	s.must(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "member", Reason: "retired"})
	s.clock = s.clock.Add(70 * aDay)
	s.hire(fsm.RoleUser, "db", "its replica")
	ending(71, "db") // the first one is still not renewed
	ending(91)
	ending(200, "db")
}

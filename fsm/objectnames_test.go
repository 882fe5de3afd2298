package fsm_test

import (
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func objectsAtLevel3(t *testing.T) *stage {
	s := clusterAtLevel2(t)
	s.raiseTo(3)
	return s
}

func (s *stage) changeObject(known string, actions ...fsm.Action) {
	s.t.Helper()
	for _, a := range actions {
		s.must(fsm.ChangeKey{Name: objectKey(known), Action: a, Reason: "a test"})
	}
}

func TestNoCommandBringsADuplicateIntoAUniqueFolder(t *testing.T) {
	s, n := objectsAtLevel3(t), objectNamed("n")
	const why = "demands unique names"
	for _, known := range []string{"kept", "hidden", "doomed"} {
		s.must(newObject(known, n))
	}
	s.must(newObject("other"))
	s.turnsDown(fsm.SetObjectFolder{Folder: "a b", UniqueNames: true}, fsm.CodeInvalid, "key name")
	s.must(fsm.SetObjectFolder{Folder: "kmip/db", UniqueNames: true})
	if got := restored(t, snapshot(t, s.m.State())).State(); got.FolderRequiringUniqueNames("kmip/db/x") != "kmip/db" ||
		!slices.Equal(got.FoldersWithDuplicates(), []string{"kmip/db"}) {
		t.Errorf("after a snapshot: %q, %v", got.FolderRequiringUniqueNames("kmip/db/x"), got.FoldersWithDuplicates())
	}
	s.must(fsm.UpdateObject{Name: objectKey("hidden"), Attributes: []fsm.Attribute{n}, Activate: true}) // it gains no name
	s.must(fsm.DestroyObject{Name: objectKey("hidden"), Hide: true, Reason: "stray"})
	s.changeObject("doomed", fsm.ActionDeactivate, fsm.ActionDestroy)
	s.wantObjectsFound(objectsWith(n), "kept")
	if got := s.m.State().FoldersWithDuplicates(); got != nil {
		t.Error(got)
	}
	for _, c := range []fsm.Command{
		newObject("new", n),
		changed(newObject("new", n), func(c *fsm.CreateObject) { c.Folder = "kmip/db/below" }),
		importedObject("1", n),
		fsm.UpdateObject{Name: objectKey("other"), Attributes: []fsm.Attribute{n}},
		fsm.RekeyObject{Name: objectKey("other"), Next: newObject("new", n)},
		fsm.RekeyObject{Name: objectKey("doomed"), Next: newObject("new", n)},
		fsm.RestoreObject{Name: objectKey("hidden")},
		fsm.ChangeKey{Name: objectKey("doomed"), Action: fsm.ActionCancelDestroy},
	} {
		s.turnsDown(c, fsm.CodeExists, why)
	}
	s.turnsDown(fsm.RenameObject{Name: objectKey("other"), To: "n"}, fsm.CodeExists, "already")
	s.turnsDown(fsm.RenameObject{Name: objectKey("other")}, fsm.CodeInvalid, "empty")
	s.must(changed(newObject("neighbour", n), func(c *fsm.CreateObject) { c.Folder = "kmip/db2" }))
	s.must(fsm.RekeyObject{Name: objectKey("kept"), Next: newObject("next", n)})
	s.must(fsm.RenameObject{Name: objectKey("hidden"), To: "h"})
	s.must(fsm.RestoreObject{Name: objectKey("hidden")})
	s.must(fsm.RenameObject{Name: objectKey("doomed"), To: "d"})
	s.changeObject("doomed", fsm.ActionCancelDestroy)
	s.must(fsm.SetObjectFolder{Folder: "kmip/db"})
	s.must(newObject("new", n))
	s.wantObjectsFound(objectsWith(n), "next", "new")
}

func TestWhatACancelledDestructionLeaves(t *testing.T) {
	for _, c := range []struct {
		start  func(*testing.T) *stage
		before []fsm.Action
		want   fsm.KeyState
	}{
		{objectsAtLevel3, []fsm.Action{fsm.ActionDeactivate}, fsm.StateActive},
		{objectsAtLevel3, []fsm.Action{fsm.ActionSuspend}, fsm.StateSuspended},
		{objectsAtLevel3, []fsm.Action{fsm.ActionSuspend, fsm.ActionDeactivate}, fsm.StateSuspended},
		{objectsAtLevel3, []fsm.Action{fsm.ActionDeactivate, fsm.ActionCompromise}, fsm.StateCompromised},
		{clusterAtLevel2, []fsm.Action{fsm.ActionDeactivate}, fsm.StateDeactivated},
	} {
		s := c.start(t)
		s.must(changed(newObject("o"), func(c *fsm.CreateObject) { c.Object.ActivateAt = opening }))
		s.changeObject("o", append(c.before, fsm.ActionDestroy)...)
		s.wantObjectsFound(fsm.ObjectFilter{})
		_, events := s.apply(fsm.ChangeKey{Name: objectKey("o"), Action: fsm.ActionCancelDestroy})
		if got := s.key(objectKey("o")).PrimaryVersion().State; got != c.want || events[0].To != got.String() {
			t.Errorf("after %v it is %s, and the log has %v", c.before, got, events)
		}
		s.wantObjectsFound(fsm.ObjectFilter{}, "o")
		if c.want == fsm.StateSuspended {
			s.wantObjectsFound(fsm.ObjectFilter{State: fsm.StateActive})
			s.changeObject("o", fsm.ActionResume)
			s.wantObjectsFound(fsm.ObjectFilter{State: fsm.StateActive}, "o")
		}
	}
}

func TestBelowLevel3AClientsCommandsRemoveADuplicate(t *testing.T) {
	s := clusterAtLevel2(t)
	for _, known := range []string{"kept", "renamed", "hidden"} {
		s.must(newObject(known, objectNamed("n")))
	}
	s.turnsDown(fsm.SetObjectFolder{Folder: "kmip/db", UniqueNames: true}, fsm.CodeUnsupported, "feature level 3")
	s.must(fsm.UpdateObject{Name: objectKey("renamed"), Attributes: []fsm.Attribute{objectNamed("stray")}})
	s.must(fsm.DestroyObject{Name: objectKey("hidden")})
	s.wantObjectsFound(objectsWith(objectNamed("n")), "kept")
}

func importedObject(identifier string, attributes ...fsm.Attribute) fsm.ImportObject {
	c := fsm.ImportObject{New: newObject("imported "+identifier, attributes...)}
	c.New.Object.Identifier = identifier
	return c
}

func TestWhatIsImported(t *testing.T) {
	s := objectsAtLevel3(t)
	s.must(newObject("native"))
	s.turnsDown(importedObject(uuid("native")), fsm.CodeExists, "id of a key")
	s.turnsDown(importedObject("a/b"), fsm.CodeInvalid, "identifier")
	s.turnsDown(importedObject("1").New, fsm.CodeInvalid, "only an imported object")
	s.turnsDown(changed(importedObject("1"), func(c *fsm.ImportObject) { c.Ended = fsm.StateDestroyed }),
		fsm.CodeInvalid, "cannot be imported")
	for _, state := range []fsm.KeyState{fsm.StateDeactivated, fsm.StateCompromised} {
		s.must(changed(importedObject(state.String()), func(c *fsm.ImportObject) { c.Ended = state }))
		found := restored(t, snapshot(t, s.m.State())).State().ImportedObjects("kmip", state.String())
		if len(found) != 1 || found[0].ObjectState(s.clock) != state {
			t.Errorf("%s: %v", state, found)
		}
	}
	s.turnsDown(importedObject("deactivated"), fsm.CodeExists, "never reused")
}

package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// loneSteps are what an officer can try without any approval, and what an application and time do meanwhile. The class "empty" has
// no keys. The class "staging" has an approved grant of sign-off, and the class "auto" an approved auto_destroy.
func loneSteps(grant string) []step {
	classes := searchedClasses()
	expiring := classes["auto_destroy"]
	expiring.Name = "empty"
	expiring.DataLifetime = ticks(1)
	command := func(name string, c fsm.Command) step {
		return step{name, func(w *world) bool { return w.apply(c) }}
	}
	create := func(class string) step {
		return step{"the application creates a key in " + class, func(w *world) bool {
			k := newKey(searchedKey, 1)
			k.Class = class
			return w.apply(k) && w.apply(fsm.RotateKey{Name: searchedKey, ID: k.ID, Version: 2, Material: ownMaterial(2)})
		}}
	}
	all := []step{
		{"time passes", (*world).pass},
		create("empty"),
		create("auto"),
		command("delete the empty class", fsm.DeleteClass{Name: "empty"}),
		command("create it with auto_destroy", fsm.CreateClass{Class: expiring}),
		command("give it auto_destroy", fsm.UpdateClass{Class: expiring}),
		command("sign off", fsm.SignOff{Name: searchedKey, Below: 2, Grant: grant}),
		command("sign off by name", fsm.SignOff{Name: searchedKey, Version: 1, Grant: grant}),
		{"retire the folder", func(w *world) bool {
			retired := w.apply(fsm.RetireVersions{Folder: searchedFolder, ReplacedBefore: w.clock.Add(time.Second), DestroyFrom: w.clock})
			return provided(retired, w.continueRetirements)
		}},
		{"destroy", func(w *world) bool { return w.destroy(fsm.ChangeKey{Version: 1}) }},
	}
	for _, class := range []string{"empty", "staging", "auto"} {
		all = append(all, command("move the key to "+class, fsm.SetKeyClass{Name: searchedKey, Class: class}))
	}
	return all
}

// loneDestructions returns the sequences of unapproved steps that destroy a version under an approval rule, and how many states
// there are.
func loneDestructions(t *testing.T, level uint32) (paths []string, states int) {
	fsm.WithoutAudit(t)
	s := retiring{cluster(t, true)}
	s.raiseTo(level)
	for _, name := range []string{"empty", "staging", "auto"} {
		class := searchedClasses()["auto_destroy"]
		if class.Name = name; name == "empty" {
			class.AutoDestroy = 0
		}
		s.must(fsm.CreateClass{Class: class})
	}
	s.hire(fsm.RoleUser, "officer", "b1")
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1}})
	right := allow("officer", "sign-off", fsm.ScopeOfClass("staging"))
	s.approved(granting(right), custodian("ada"))

	const depth = 8
	seen := map[string]bool{}
	frontier := []world{{search: &search{t: t}, state: s.m.State(), clock: s.clock, path: "start"}}
	for range depth {
		var next []world
		for _, w := range frontier {
			for _, s := range loneSteps(right.ID()) {
				found := w
				if found.path += "; " + s.name; !s.do(&found) || seen[found.loneIdentity()] {
					continue
				}
				seen[found.loneIdentity()] = true
				if found.state.KeyRecord(searchedKey) != nil && found.version(1).State >= fsm.StateDestroying {
					paths = append(paths, found.path)
				} else {
					next = append(next, found)
				}
			}
		}
		frontier = next
	}
	return paths, len(seen)
}

func (w *world) loneIdentity() string {
	empty, exists := w.state.Classes().Get("empty")
	id := fmt.Sprint(w.promise.now, exists, empty.AutoDestroy)
	if k := w.state.KeyRecord(searchedKey); k != nil {
		v := w.version(1)
		age := func(t fsm.Time) time.Duration { return w.clock.Sub(t).Round(tick) }
		id += fmt.Sprint(k.Class, v.State, age(k.CreatedAt), age(v.ChangedAt))
		if v.SignedOff() {
			id += age(v.SignOff.At).String()
		}
	}
	return id
}

func TestNoSequenceLetsOneOfficerDestroyUnderAnApprovalRule(t *testing.T) {
	paths, states := loneDestructions(t, fsm.FeatureLevel)
	if t.Logf("%d states", states); len(paths) > 0 {
		t.Errorf("a version is destroyed without an approval: %s", paths[0])
	}
	paths, _ = loneDestructions(t, 5)
	const create, move = "create it with auto_destroy", "move the key to staging"
	for way, other := range map[string]string{create: move, move: create} {
		alone := func(path string) bool { return strings.Contains(path, way) && !strings.Contains(path, other) }
		if !slices.ContainsFunc(paths, alone) {
			t.Errorf("at level 5, the search has not found the way %q", way)
		}
	}
}

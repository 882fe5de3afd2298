package fsm

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// aboveLevel names a field of the state that is set although it belongs to a later level; empty if there is none. The audit calls it after
// every command of every test. It looks at the first objects of each kind only, so that tests of large states stay fast.
func aboveLevel(s *State) string {
	if s.FeatureLevel() == FeatureLevel {
		return ""
	}
	n := needOfValue(reflect.ValueOf(header{Cluster: s.cluster, Master: s.master, Uses: s.ledger}))
	for _, k := range kinds {
		if left := 64; hasLevels(k.row) {
			k.scan(s, func(row any) bool { // any is the type of the rows of a kind
				n, left = n.or(needOfValue(reflect.ValueOf(row))), left-1
				return left > 0
			})
		}
	}
	if n.at(s.FeatureLevel()).Code != CodeOK {
		return n.what
	}
	return ""
}

const raiseToServe = "conclave level raise 7"

type laterPart struct {
	Old string `cbor:"1,keyasint,omitempty"`
	New uint64 `cbor:"2,keyasint,omitempty" level:"2"`
}

// laterCommand has a field of level 2 in every position that one can have.
type laterCommand struct {
	Old     string      `cbor:"1,keyasint,omitempty"`
	Part    laterPart   `cbor:"2,keyasint,omitzero"`
	Parts   []laterPart `cbor:"3,keyasint,omitempty"`
	Pointer *laterPart  `cbor:"4,keyasint,omitempty"`
	List    []string    `cbor:"5,keyasint,omitempty" level:"2"`
	Flag    *bool       `cbor:"6,keyasint,omitempty" level:"2"`
	Hash    [2]byte     `cbor:"7,keyasint,omitzero" level:"2"`
}

func (laterCommand) apply(x *execution) error {
	x.state.cluster.Moved = x.index
	return nil
}

func stateAt(level uint32) *State {
	s := newState()
	s.cluster = Cluster{ID: "demo", FeatureLevel: level}
	return s
}

// runAt runs a command with a row of the table at a level, and reports whether it changed the state.
func runAt(level uint32, c Command, traits Trait) (r Result, changed bool) {
	deed := &Deed{Action: "cluster.later", Traits: Reported | traits}
	x := &execution{state: stateAt(level), index: 7, deed: deed, entry: Entry{Command: c, Actor: "spiffe://demo/node/n1"}}
	return x.run(), x.state.cluster.Moved != 0
}

func TestAFieldOfALaterLevelIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		command laterCommand
		field   string // that the refusal names; empty: admitted
	}{
		"nothing":            {},
		"old fields":         {command: laterCommand{Old: "x", Part: laterPart{Old: "x"}, Parts: []laterPart{{}}, Pointer: &laterPart{}}},
		"an empty list":      {command: laterCommand{List: []string{}}},
		"a list":             {laterCommand{List: []string{""}}, "laterCommand.List"},
		"a pointer to false": {laterCommand{Flag: new(false)}, "laterCommand.Flag"},
		"an array":           {laterCommand{Hash: [2]byte{0, 1}}, "laterCommand.Hash"},
		"in a struct":        {laterCommand{Part: laterPart{New: 1}}, "laterPart.New"},
		"in a list":          {laterCommand{Parts: []laterPart{{}, {New: 1}}}, "laterPart.New"},
		"behind a pointer":   {laterCommand{Pointer: &laterPart{New: 1}}, "laterPart.New"},
	} {
		t.Run(name, func(t *testing.T) {
			type oldPart struct {
				Old string `cbor:"1,keyasint"`
			}
			var old struct { // what an older release knows of the command
				Old     string    `cbor:"1,keyasint"`
				Part    oldPart   `cbor:"2,keyasint"`
				Parts   []oldPart `cbor:"3,keyasint"`
				Pointer *oldPart  `cbor:"4,keyasint"`
			}
			later := c.field != ""
			if unknown, err := decode(must(encoding.Marshal(c.command)), &old); err != nil || unknown != later {
				t.Errorf("an older release meets an unknown field: %t, %v", unknown, err)
			}
			applied, changed := runAt(1, c.command, 0)
			for _, r := range []Result{stateAt(1).Admits(c.command), applied} {
				explained := strings.Contains(r.Message, c.field) && strings.HasSuffix(r.Message, raiseToServe)
				if later && (r.Code != CodeUnsupported || !explained) || !later && r.Code != CodeOK || changed == later {
					t.Errorf("at level 1: %+v, changed the state: %t", r, changed)
				}
			}
			if r, changed := runAt(2, c.command, 0); r.Code != CodeOK || !changed || stateAt(2).Admits(c.command).Code != CodeOK {
				t.Errorf("at level 2: %+v, changed the state: %t", r, changed)
			}
		})
	}
}

func TestACommandOfALaterLevelIsRefused(t *testing.T) {
	const want = "cluster.later needs feature level 2, and the cluster is at level 1: upgrade every node, then run: " + raiseToServe
	if r, changed := runAt(1, laterCommand{}, Level2); r.Code != CodeUnsupported || r.Message != want || changed {
		t.Errorf("at level 1: %+v, changed the state: %t", r, changed)
	}
	if r, changed := runAt(2, laterCommand{}, Level2); r.Code != CodeOK || !changed {
		t.Errorf("at level 2: %+v, changed the state: %t", r, changed)
	}
}

func TestACommandOfLevel3IsRefusedBelowIt(t *testing.T) {
	for _, level := range []uint32{1, 2} {
		r, changed := runAt(level, laterCommand{}, Level3)
		explained := strings.Contains(r.Message, "needs feature level 3") && strings.HasSuffix(r.Message, raiseToServe)
		if r.Code != CodeUnsupported || !explained || changed {
			t.Errorf("at level %d: %+v, changed the state: %t", level, r, changed)
		}
	}
	if r, changed := runAt(3, laterCommand{}, Level3); r.Code != CodeOK || !changed {
		t.Errorf("at level 3: %+v, changed the state: %t", r, changed)
	}
}

func TestARefusalNamesTheNextLevelThatServes(t *testing.T) {
	for level, want := range map[uint32]uint32{0: ServingLevel, ServingLevel - 1: ServingLevel, ServingLevel: ServingLevel + 1} {
		if r := stateAt(level).Requires(ServingLevel+2, "it"); !strings.HasSuffix(r.Message, fmt.Sprint("conclave level raise ", want)) {
			t.Errorf("at level %d: %s", level, r.Message)
		}
	}
}

// Not parallel: it adds an action to the table.
func TestAGrantCannotNameAnActionOfALaterLevel(t *testing.T) {
	grant := Grant{Rule: Rule{Who: "bob", Actions: []string{"key.later"}, Scope: Everything}}
	check := func(level uint32) error { return grant.check(&execution{state: stateAt(level), alone: true}) }
	older := refused(check(1), 0) // an older release does not know the name
	byAction["key.later"] = &Deed{Action: "key.later", Who: KeyUsers, Traits: Level2}
	defer delete(byAction, "key.later")
	if err := check(1); err == nil || refused(err, 0).Code != older.Code || !strings.Contains(err.Error(), raiseToServe) {
		t.Errorf("at level 1: %v; an older release says %+v", err, older)
	}
	if err := check(2); err != nil {
		t.Errorf("at level 2: %v", err)
	}
}

// Not parallel: it adds a kind of object.
func TestTheAuditFindsALaterFieldInTheState(t *testing.T) {
	parts := []laterPart{{Old: "x"}}
	defer func(before []kind) { kinds = before }(kinds)
	kinds = append(kinds[:len(kinds):len(kinds)], list(99, func(*State) *[]laterPart { return &parts }, nil))
	if what := aboveLevel(stateAt(1)); what != "" {
		t.Errorf("a state of level 1 is said to have %s", what)
	}
	parts = append(parts, laterPart{New: 1})
	if one, two := aboveLevel(stateAt(1)), aboveLevel(stateAt(2)); one != "laterPart.New" || two != "" {
		t.Errorf("at level 1: %q, at level 2: %q", one, two)
	}
}

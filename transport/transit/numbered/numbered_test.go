package numbered

import (
	"fmt"
	"maps"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// history makes key 1 with a version for each step after the first: r is our rotation, and k a ReKey, which copies the attributes.
func history(t *testing.T, steps string) Folder {
	name := &vaultpb.ObjectAttribute{Name: fsm.AttributeName, Value: []byte("1")}
	f := Folder{"db", map[string]*vaultpb.Key{"v1": {Id: "v1", Object: &vaultpb.Object{Attributes: []*vaultpb.ObjectAttribute{name}}}}}
	for i, step := range steps {
		latest, err := f.Latest("1")
		if err != nil {
			t.Fatal(err)
		}
		old, id := latest.Key.GetObject(), fmt.Sprint("v", i+2)
		next := &vaultpb.Object{Replaces: latest.Key.GetId(), Attributes: old.GetAttributes()}
		if step == 'r' {
			next.Attributes = latest.Next().GetAttributes()
		}
		old.Attributes, f.objects[id] = old.GetAttributes()[1:], &vaultpb.Key{Id: id, Object: next}
	}
	return f
}

// TestANumberNeverMeansAnotherObject erases every subset of the earlier versions. Those that we have rotated all stay readable.
func TestANumberNeverMeansAnotherObject(t *testing.T) {
	for _, steps := range []string{"rrrr", "kkkk", "rkrk", "krkr", "rkkr"} {
		whole := history(t, steps)
		for erased := range 1 << len(steps) {
			f := Folder{"db", maps.Clone(whole.objects)}
			for i := range len(steps) {
				if erased>>i&1 == 1 {
					delete(f.objects, fmt.Sprint("v", i+1))
				}
			}
			for number := uint32(1); number <= 6; number++ {
				v, err := f.Latest("1")
				if err == nil {
					v, err = f.Earlier(v, number)
				}
				id := fmt.Sprint("v", number)
				if err == nil && v.Key.GetId() != id || err != nil && f.objects[id] != nil && (steps == "rrrr" || erased == 0) {
					t.Errorf("%s without %04b: version %d is %q: %v", steps, erased, number, v.Key.GetId(), err)
				}
			}
		}
	}
}

func TestADuplicateNameIsRefusedUntilOneIsHidden(t *testing.T) {
	f := history(t, "r")
	f.objects["stray"] = history(t, "").objects["v1"]
	if _, err := f.Latest("1"); kind.Of(err) != kind.Conflict {
		t.Errorf("with two objects of the name: %v", err)
	}
	f.objects["stray"].State = fsm.StateDestroyScheduled.String()
	if v, err := f.Latest("1"); v.Key.GetId() != "v2" {
		t.Errorf("the latest version is %v: %v", v, err)
	}
}

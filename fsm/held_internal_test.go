package fsm

import "testing"

func TestHeldSinceEndsWithTheLastHeldKey(t *testing.T) {
	const since = Time(2000)
	s := New().State().copy()
	s.setKey(Key{Name: "old", Class: "standard", CreatedAt: since - 1, Versions: []KeyVersion{{State: StateActive}}})
	s.setKey(Key{Name: "new", Class: "high", CreatedAt: since + 1, Versions: []KeyVersion{{State: StateActive}}})
	for name, c := range map[string]struct {
		hold *Hold
		want Time
	}{
		"no hold":               {nil, 0},
		"a key is held":         {&Hold{Index: 1, Since: since}, since},
		"its class is released": {&Hold{Index: 1, Since: since, Classes: []string{"standard"}}, 0},
		"another is released":   {&Hold{Index: 1, Since: since, Classes: []string{"high"}}, since},
	} {
		if s.cluster.Hold = c.hold; s.HeldSince() != c.want {
			t.Errorf("%s: held since %d, want %d", name, s.HeldSince(), c.want)
		}
	}
}

package backups

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheSetThatReachesFurthestIsChosen(t *testing.T) {
	at := func(path string, epoch uint32, state, restrictions uint64) set {
		s := set{path: path}
		s.State.Epoch = epoch
		s.State.Log.Size = state
		s.Events = restrictions
		return s
	}
	for name, c := range map[string]struct {
		other set
		warns bool
	}{
		"earlier state":        {at("other", 1, 9, 12), false},
		"earlier epoch":        {at("other", 0, 99, 99), false},
		"earlier restrictions": {at("other", 1, 10, 11), false},
		"later restrictions":   {at("other", 1, 9, 13), true},
	} {
		var said strings.Builder
		say := func(format string, args ...any) { fmt.Fprintf(&said, format, args...) } // any: as fmt takes them
		if choose(say, []set{c.other, at("best", 1, 10, 12)}) != "best" || strings.Contains(said.String(), "--log") != c.warns {
			t.Errorf("%s: %s", name, &said)
		}
	}
}

package tang

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func FuzzAPathNamesOneMachine(f *testing.F) {
	for _, seed := range []string{"/tang/db1/adv", "/tang/db1//adv/", "/tang/db1/rec/a-_0", "/tang/db1/advertisement/rec/a", "/tang/../adv"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, path string) {
		q, ok := parsePath(path)
		if ok && (!strings.HasPrefix(q.key, fsm.TangKeys) || strings.Count(q.key, "/") != 1 || q.recovers && q.thumbprint == "") {
			t.Errorf("%q is read as %+v", path, q)
		}
	})
}

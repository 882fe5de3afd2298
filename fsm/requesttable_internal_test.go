package fsm

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/internal/seed/property"
)

func TestPackedRequestsKeepTheirFieldsAndOrder(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		packed, model := newRequestTable(), map[requestKey]request{}
		for _, r := range rapid.SliceOf(rapid.Make[request]()).Draw(t, "requests") {
			r.Key = requestKey(rapid.StringMatching("[9a]1234567-89ab-7cde-8f01-23456789abc[0f][ab]{0,2}").Draw(t, "key"))
			if rapid.Bool().Draw(t, "usual") {
				r.Urgent, r.Result = 0, Result{Index: r.Result.Index, KeyID: r.Result.KeyID, Version: r.Result.Version}
			}
			want, had := model[r.Key]
			if got, found := packed.get(r.Key); got != want || found != had || packed.set(r) != had {
				t.Fatalf("got %+v, %v; want %+v, %v", got, found, want, had)
			}
			model[r.Key] = r
		}
		want := slices.SortedFunc(maps.Values(model), func(a, b request) int { return strings.Compare(string(a.Key), string(b.Key)) })
		if got := slices.Collect(packed.scan); !slices.Equal(got, want) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		for key := range model {
			for _, other := range []requestKey{key[:1], "x" + key[1:], key[:11] + "AB" + key[13:]} {
				if _, found := packed.get(other); found {
					t.Fatalf("%q was found, which has no canonical id", other)
				}
			}
		}
	})
}

func TestActorIsAgreesWithActorOf(t *testing.T) {
	parts := []string{"", "a", "b", "ab", "a/", "/a"}
	var all [][3]string
	for i := range 6 * 6 * 6 {
		all = append(all, [3]string{parts[i%6], parts[i/6%6], parts[i/36]})
	}
	for _, have := range all {
		a := ActorOf(have[0], Role(have[1]), have[2])
		for _, p := range all {
			if want := a == ActorOf(p[0], Role(p[1]), p[2]); a.Is(p[0], Role(p[1]), p[2]) != want {
				t.Fatalf("%q is %q: want %v", a, p, want)
			}
		}
	}
}

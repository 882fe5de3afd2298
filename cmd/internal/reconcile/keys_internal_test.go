package reconcile

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const oneKey = "keys:\n- name: a\n  algorithm: ed25519\n"

var badManifests = map[string]string{
	"":                                       "one YAML document",
	oneKey + "---\n" + oneKey:                "one YAML document",
	oneKey + "  users:\n":                    "line 4 has no value",
	oneKey + "  user: [a]":                   "field user not found",
	oneKey + "  users: ['a,b']":              "one name",
	oneKey + "  labels: {users: a}":          "in their own field",
	oneKey + "  rotate_every: 6m":            "rotation period",
	oneKey + "  description: >\n    a\n":     "the description",
	oneKey + "  links: [likes=b]":            "link \"likes\"",
	oneKey + "  issues: x509":                "cannot issue x509",
	oneKey + "  limit: {bytes: 1, per: 1ms}": "period of a usage limit",
	oneKey + "  rotate_every: 90":            "not a duration",
	oneKey + "  limit: {operations: 0}":      "needs operations or bytes",
	oneKey + "  users: []\n  users: [root]":  "already defined",
	oneKey + oneKey[len("keys:\n"):]:         "described twice",
}

func TestManifestsAreReadStrictly(t *testing.T) {
	for text, want := range badManifests {
		if _, err := parseManifest([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// A user loses the key while somebody reads the plan. The plan must not give it back.
func TestAnOldPlanIsRefused(t *testing.T) {
	c, ctx := transporttest.Start(t).Client(nil), t.Context()
	a := newPlanner(ctx, c, &File{}, testOptions())
	labels := []*vaultpb.Label{usersLabel([]string{"thief"})}
	_, created := c.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: "a", Algorithm: "ed25519", Labels: labels})
	steps, planned := a.compareKeys(ctx, []Spec{{Name: "a", Algorithm: "ed25519", Users: []string{"thief", "app"}}})
	_, taken := c.UpdateKey(ctx, &vaultpb.UpdateKeyRequest{Name: "a", RemoveLabels: []string{"users"}})
	if err := errors.Join(created, planned, taken); err != nil {
		t.Fatal(err)
	}
	if err := a.writeKey(ctx, steps[0]); !errors.Is(err, errOvertaken) {
		t.Errorf("got %v", err)
	}
}

func FuzzManifestsNeverPanic(f *testing.F) {
	for text := range badManifests {
		f.Add([]byte(text))
	}
	f.Fuzz(func(_ *testing.T, text []byte) {
		if m, err := parseManifest(text); err == nil {
			for _, want := range m.Keys {
				(&step{want: want}).compare(SpecOf(nil))
			}
		}
	})
}

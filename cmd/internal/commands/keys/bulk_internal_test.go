package keys

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/kind"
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

func FuzzManifestsAndResultsNeverPanic(f *testing.F) {
	for text := range badManifests {
		f.Add([]byte(text))
	}
	f.Add([]byte(`{"action":"rotate","keys":[{"name":"a"}]}` + "\n" + `{"name":"a","result":"done"}`))
	f.Fuzz(func(_ *testing.T, text []byte) {
		_, _ = parseJournal(bytes.NewReader(text))
		if m, err := parseManifest(text); err == nil {
			for _, want := range m.Keys {
				(&step{want: want}).compare(specOf(nil))
			}
		}
	})
}

// A user loses the key while somebody reads the plan. The plan must not give it back.
func TestAnOldPlanIsRefused(t *testing.T) {
	c, ctx := transporttest.Start(t).Client(nil), t.Context()
	a := Applier{batch: batch{env: &cli.Env{}, parallel: 1}, client: c}
	_, created := c.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: "a", Algorithm: "ed25519", Labels: []*vaultpb.Label{usersLabel([]string{"thief"})}})
	steps, planned := a.plan(ctx, manifest{[]keySpec{{Name: "a", Algorithm: "ed25519", Users: []string{"thief", "app"}}}})
	_, taken := c.UpdateKey(ctx, &vaultpb.UpdateKeyRequest{Name: "a", RemoveLabels: []string{"users"}})
	if err := errors.Join(created, planned, taken); err != nil {
		t.Fatal(err)
	}
	if err := a.write(ctx, steps[0]); !errors.Is(err, errOvertaken) {
		t.Errorf("got %v", err)
	}
}

func TestABatchStopsWhenEveryKeyWouldFail(t *testing.T) {
	for k, want := range map[kind.Kind]int{kind.Sealed: 1, kind.Unavailable: 1, kind.KeyState: 5} {
		b, calls := batch{env: &cli.Env{}, parallel: 1}, 0
		if err := b.each(t.Context(), 5, func(int) error { calls++; return kind.New(k, "no", nil) }); kind.Of(err) != k || calls != want {
			t.Errorf("%s: %d calls, %v", k, calls, err)
		}
	}
}

func TestATerminalGetsTextOnly(t *testing.T) {
	for text, want := range map[string]string{"grüße €\r\n": "grüße €\r\n", "a\x1b[2J": "a", "a\u009b2J": "a", "a\xffb": "a"} {
		var shown bytes.Buffer
		w := cli.TextWriter{To: &shown}
		var err error
		for i := 0; i < len(text) && err == nil; i++ {
			_, err = w.Write([]byte{text[i]})
		}
		if shown.String() != want || (err == nil) != (text == want) {
			t.Errorf("%q shows as %q, %v", text, &shown, err)
		}
	}
}

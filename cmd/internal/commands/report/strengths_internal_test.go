package report

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/hsm"
)

func TestEveryAlgorithmIsRated(t *testing.T) {
	table, err := LoadStrengths("")
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range hsm.Algorithms() {
		s := table.Of(string(a))
		if s.Bits == 0 || s.Approved != a.Approved() || s.QuantumSafe != (s.Successor == "") {
			t.Errorf("%s: %+v", a, s)
		}
		if next := hsm.Algorithm(s.Successor); next != "" && (!table.Of(s.Successor).QuantumSafe || table.Of(s.Successor).Bits < s.Bits || (next.Family() == hsm.FamilySign) != (a.Family() == hsm.FamilySign)) {
			t.Errorf("%s cannot succeed %s", next, a)
		}
	}
	for at, want := range map[string]Status{"2030-12-31T23:59:59Z": Acceptable, "2031-01-01T00:00:00Z": Deprecated, "2036-01-01T00:00:00Z": Disallowed} {
		when, _ := time.Parse(time.RFC3339, at)
		if got := table.Of("rsa-2048").Status(when); got != want {
			t.Errorf("rsa-2048 at %s is %s, want %s", at, got, want)
		}
	}
	if got := table.Of("des").Status(time.Now()); got != Unrated {
		t.Errorf("an algorithm without a row is %s", got)
	}
}

func TestAFaultyTableIsRefused(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{`"disallowed_after"`, `"disalowed_after"`, "unknown field"},
		{`"2035-12-31"`, `"31.12.2035"`, "not written like"},
		{`"2035-12-31"`, `"2029-12-31"`, "before it is deprecated"},
		{`"aes-128-gcm"`, `"aes-256-gcm"`, "twice"},
		{`"bits": 128`, `"bits": 0`, "needs"},
		{`"bits": 128`, `"bits": "128"`, "bits must be a whole number"},
		{`"id": "fips203"`, `"id": "other"`, "names a source"},
		{`"NIST"`, `""`, "needs a"},
		{"]\n}", "]}{}", "follows"},
		{"{", "{" + strings.Repeat(" ", maxStrengthsBytes), "larger"},
	} {
		if _, err := parseStrengths([]byte(strings.Replace(string(builtIn), c.old, c.new, 1))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.30s: %v, want %q", c.new, err, c.want)
		}
	}
}

func FuzzStrengthsRoundTrip(f *testing.F) {
	f.Add(builtIn)
	f.Fuzz(func(t *testing.T, text []byte) {
		table, err := parseStrengths(text)
		if err != nil {
			return
		}
		again, _ := json.Marshal(table)
		if _, err := parseStrengths(again); err != nil && len(again) <= maxStrengthsBytes {
			t.Fatal(err)
		}
	})
}

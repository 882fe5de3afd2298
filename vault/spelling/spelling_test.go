package spelling_test

import (
	"testing"

	"github.com/conclave-vault/conclave/vault/spelling"
)

func TestCurrent(t *testing.T) {
	for text, want := range map[string]string{
		"see conclave approval list":                    "see conclave request rules",
		"conclave approval require destroy 2":           "conclave request require destroy 2",
		"(conclave pki trust, or conclave key get)":     "(conclave client-cert trust, or conclave key show)",
		"conclave ceremony unseal --identity FILE":      "conclave unseal --identity FILE",
		"conclave key get-all, conclave ca get, grants": "conclave key get-all, conclave ca get, grants",
	} {
		if got := spelling.Current(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

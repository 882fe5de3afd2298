package policy_test

import (
	"testing"

	"github.com/conclave-vault/conclave/vault/policy"
)

func FuzzNormalNetworks(f *testing.F) {
	for text, want := range map[string]string{
		" 10.1.0.0/16\r": "10.1.0.0/16", "10.1.2.3": "10.1.2.3/32", "10.1.2.3:443": "10.1.2.3/32", "::ffff:10.1.0.0/112": "10.1.0.0/16",
		"2001:DB8::1": "2001:db8::1/128", "10.1.2.3/16": "10.1.2.3/16", "office": "office",
	} {
		if got := policy.NormalNetworks([]string{text})[0]; got != want {
			f.Errorf("%q: got %q, want %q", text, got, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		once := policy.NormalNetworks([]string{text})
		if twice := policy.NormalNetworks(once); once[0] != twice[0] {
			t.Errorf("%q becomes %q, then %q", text, once, twice)
		}
	})
}

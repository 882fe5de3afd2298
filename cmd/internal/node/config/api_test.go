package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestAPINamesAreChecked(t *testing.T) {
	const malformed = "is neither a DNS name nor an IP address"
	for says, lists := range map[string][][]string{
		"<nil>":                          {nil, {"vault", "Vault.example.com", "a_b.x-y.example", "192.0.2.1", "2001:db8::1"}},
		`api.names: "*.example" is a wi`: {{"vault", "*.example"}},
		"not an address that clients":    {{"0.0.0.0"}, {"::"}},
		"33 names; the limit is 32":      {slices.Repeat([]string{"vault"}, 33)},
		malformed: {
			{""}, {"vault:7443"}, {"https://vault"}, {"[::1]"}, {"fe80::1%eth0"}, {"10.0.0.256"}, {"10.0.0.0/8"}, {"vault."}, {"a..b"}, {"-a.b"},
			{"a b"}, {"a,b"}, {"vault\n"}, {"tresör.example"}, {strings.Repeat("a", 64)}, {strings.Repeat("a.", 127) + "a"},
		},
	} {
		for _, names := range lists {
			if got := fmt.Sprint(API{Bind: "n1:1", Advertise: "n1:1", Names: names}.validate()); !strings.Contains(got, says) {
				t.Errorf("%q: %s, want %q", names, got, says)
			}
		}
	}
}

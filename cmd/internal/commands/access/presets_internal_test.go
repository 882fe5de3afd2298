package access

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func apply(preset string, p *vaultpb.Provider, given ...string) error {
	return applyPreset(preset, &vaultpb.ForeignAuthority{Provider: p}, func(flag string) bool { return slices.Contains(given, flag) })
}

func TestAPresetNamesWhatIsMissing(t *testing.T) {
	require := func(claim string) []*vaultpb.Label { return []*vaultpb.Label{{Name: claim, Value: "x"}} }
	for _, row := range []struct {
		preset string
		p      *vaultpb.Provider
		want   string
	}{
		{"azure", &vaultpb.Provider{}, "the presets are entra, google"},
		{"entra", &vaultpb.Provider{}, "needs --issuer"},
		{"github", &vaultpb.Provider{}, "--require repository_owner_id="},
		{"gitlab", &vaultpb.Provider{Issuer: "https://gitlab.com", Require: require("ref_protected")}, "--require namespace_id="},
		{"google", &vaultpb.Provider{ClientSecret: "s"}, "--require hd="},
		{"google", &vaultpb.Provider{Require: require("hd")}, "--client-secret-file"},
	} {
		if err := apply(row.preset, row.p); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: got %v, want %s", row.preset, err, row.want)
		}
	}
}

func TestFlagsOverrideAPreset(t *testing.T) {
	perBranch := &vaultpb.Provider{Issuer: "https://gitlab.example", IdentityClaim: "sub"}
	err := apply("gitlab", perBranch, "groups-claim")
	if err != nil || perBranch.GetSubjectClaim() != "sub" || perBranch.GetGroupsClaim() != "" {
		t.Errorf("%v, %v", perBranch, err)
	}
	for issuer, want := range map[string][]string{
		"https://okta.example": {"profile", "groups", "email"}, "https://okta.example/oauth2/default": {"profile", "email"},
	} {
		p := &vaultpb.Provider{Issuer: issuer, IdentityClaim: "email", Scopes: []string{"profile"}}
		if err := apply("okta", p); err != nil || !slices.Equal(p.GetScopes(), want) {
			t.Errorf("%s: %v, %v", issuer, p, err)
		}
	}
}

package version

import (
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
)

// These files cannot read VERSION, so they repeat it.
func TestTheNumberIsTheSameEverywhere(t *testing.T) {
	parts := regexp.MustCompile(`^(\d+\.\d+)(\.\d+)?(-rc\.[1-9]\d*)?(-dev)?$`).FindStringSubmatch(String())
	if parts == nil {
		t.Fatalf("%q is not a number like 1.0.0, 1.0.0-rc.1, 1.0.0-rc.2-dev or 1.1.0-dev", String())
	}
	if parts[2] == "" {
		parts[2] = ".0"
	}
	for file, want := range map[string]string{
		"scripts/package/helm/Chart.yaml": "\nversion: " + strings.Join(parts[1:], "") + "\nappVersion: \"" + String() + "\"\n",
		"CHANGELOG.md":                    "\n## " + String() + " (",
		"docs/operations/upgrade.md":      "\n| " + String() + " |",
	} {
		text, err := os.ReadFile("../../../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}

func TestTheCommitIsShownWhereItIsKnown(t *testing.T) {
	const commit, pseudo = "0123456789abcdef0123456789abcdef01234567", "v0.0.0-20260101000000-0123456789ab"
	for name, c := range map[string]struct {
		module   string
		settings []debug.BuildSetting
		want     string
	}{
		"in a checkout":        {pseudo, []debug.BuildSetting{{Key: "vcs.revision", Value: commit}}, commit},
		"outside a checkout":   {"(devel)", nil, ""},
		"go install, untagged": {pseudo, nil, commit[:12]},
		"go install, tagged":   {"v0.4.0", nil, ""},
	} {
		if got := commitOf(&debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}); got != c.want {
			t.Errorf("%s: commit %q, want %q", name, got, c.want)
		}
	}
}

package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

func TestHelpSearchesTheManual(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	result := regexp.MustCompile(`(?m)^    conclave (help \S+)$`)
	for _, c := range []struct {
		words, finds string
		code         int
	}{
		{"HVAC", "hvac", 2},
		{"how do I add a node?", "conclave join", 2},
		{"backup schedules", "backup", 2},           // begins with a group
		{"tokens expiring", "token", 2},             // begins with a topic
		{"unseal after a restart", "custodians", 0}, // begins with a command
		{"migrate from vault", "Migrate a transit key", 0},
		{"repair/full-disks", "disk", 2}, // no such heading
	} {
		got := ask(t, nil, "help "+c.words)
		if got.code != c.code || got.stderr != "" || strings.Contains(got.stdout, "Usage:") {
			t.Errorf("conclave help %s: %+v", c.words, got)
		}
		var sections string
		for _, found := range result.FindAllStringSubmatch(got.stdout, -1) {
			opened := ask(t, nil, found[1])
			if opened.code != 0 || opened.stderr != "" {
				t.Errorf("conclave %s: %+v", found[1], opened)
			}
			sections += opened.stdout
		}
		if !strings.Contains(sections, c.finds) {
			t.Errorf("no result for %q mentions %q:\n%s", c.words, c.finds, got.stdout)
		}
	}
	for words, first := range map[string]string{
		"tokens revoke": "token revoke", "key delete": "key destroy", "first cluster": "first-cluster",
		"lost two of three nodes": "quorum-lost", "downgrade": "upgrade/roll-back", "rollback": "upgrade/roll-back",
		"RPO": "backup/schedule-backups", "stolen laptop": "compromise",
	} {
		got := ask(t, nil, "help "+words)
		if hit, _, _ := strings.Cut(got.stdout+"\n", "\n\n"); got.code != 2 || !strings.HasSuffix(hit, "conclave help "+first) {
			t.Errorf("conclave help %s does not begin with %s: %+v", words, first, got)
		}
	}
	for _, words := range []string{"xyzzy", "?", "/", "\x1b\xff"} {
		if got := ask(t, nil, "help "+words); got.code != 2 || got.stdout != "" || !strings.HasSuffix(got.stderr, "conclave help topics\n") {
			t.Errorf("conclave help %q: %+v", words, got)
		}
	}
}

func TestACommandHasTheSameHelpAloneAndInTheWholeTree(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, c := range allCommands(cli.Root(deps()))[1:] {
		c.InitDefaultHelpFlag()
		line := strings.TrimPrefix(c.CommandPath(), "conclave ") + " --help"
		if got, want := ask(t, nil, line).stdout, cli.Help(c, 80); got != want {
			t.Errorf("conclave %s:\n%s\nwant:\n%s", line, got, want)
		}
	}
}

// The help describes the newest feature level, as the guides do. The changelog's archive has the earlier ones.
func TestHelpNamesNoEarlierRelease(t *testing.T) {
	earlier := regexp.MustCompile(`(?i)\b(release 0\.\d|level \d)\b`)
	for _, c := range allCommands(cli.Root(deps()))[1:] {
		if strings.HasPrefix(c.CommandPath(), "conclave migrate") {
			continue
		}
		if found := earlier.FindString(strings.Join(strings.Fields(cli.Help(c, 80)), " ")); found != "" {
			t.Errorf("the help of %s names %q", c.CommandPath(), found)
		}
	}
}

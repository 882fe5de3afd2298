package upgrade_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
)

// A released program must not take a node of this build for an older node, whatever the form of this build's number.
func TestAReleaseTakesThisBuildForALaterOne(t *testing.T) {
	t.Parallel()
	asksForUpgrade := regexp.MustCompile(`(?i)upgrade|(older|earlier) release`)
	all := releases.Upgradable()
	for _, release := range all[len(all)-2:] {
		t.Run(release.Number, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, release)
			c.dev(c.new, "--nodes", "1")
			number := strings.TrimSpace(c.new.ok("version --field version"))
			for _, line := range []string{"status", "level show"} {
				if got := c.old.exits(0, "", line); !strings.Contains(got.Stdout, number) || asksForUpgrade.MatchString(got.Stderr) {
					t.Errorf("conclave %s, about a node of %s:\n%s%s", line, number, got.Stdout, got.Stderr)
				}
			}
			// These commands use what an older node would lack.
			lines := []string{
				"class create brief --rotate-every 90d --protect-in-use 90d --auto-destroy 90d",
				"key create orders --algorithm aes-256-gcm --class brief", "key rotate orders", "key rotate orders",
				"key sign-off orders --below 2 --reason test", "report calendar",
			}
			if release.Level >= fsm.KeptLevel {
				lines = append(lines, "key sign-off orders --version 2 --reason test")
			}
			for _, line := range lines {
				if got := c.old.exits(0, "", line); asksForUpgrade.MatchString(got.Stderr) {
					t.Errorf("conclave %s takes %s for an older release:\n%s", line, number, got.Stderr)
				}
			}
		})
	}
}

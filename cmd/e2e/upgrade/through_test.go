package upgrade_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/transport/kind"
)

// A cluster of a lower level reaches this build under load, if the newest release raises its level on the way.
func TestUpgradeThroughTheNewestRelease(t *testing.T) {
	t.Parallel()
	c := releasedCluster(t, releases.NewestBelow(servingLevel), "soft")
	program, err := releases.Newest().Program(t.Context())
	must(t, err)
	newest, current := c.old, c.new
	newest.program = program
	timeOf := func(cli shell, line string) time.Time {
		t.Helper()
		at, err := time.Parse(time.RFC3339, cli.ok(line))
		must(t, err)
		return at
	}
	const date = "key show doomed --field versions.0.destroy_at"

	c.old.ok(`
		key create doomed --algorithm aes-256-gcm
		key deactivate doomed --reason test
		key destroy doomed`)
	wait := timeOf(c.old, date).Sub(timeOf(c.old, "key show doomed --field versions.0.changed_at"))
	load := startLoad(c)

	c.new = newest // its can-restart allows these restarts
	for _, n := range c.nodes {
		c.install(n, newest, "")
	}
	c.new = current
	current.exits(kind.ExitUnavailable, raiseToServe, "node can-restart "+c.nodes[0].ID)
	newest.ok("level raise 7")
	raised, shown := timeOf(newest, "log list --action cluster.level --field items.0.time"), timeOf(newest, date)

	for _, n := range c.nodes {
		c.install(n, current, "")
	}
	load.progresses(1)
	load.stop()
	load.kept(load.written)
	c.digestsAgree()
	for _, n := range c.nodes {
		if got := timeOf(current.at(n), date); !got.After(shown) || got.Sub(raised.Add(wait)).Abs() > time.Second {
			t.Errorf("node %s destroys the key at %s; the release showed %s, and the raise was at %s", n.ID, got, shown, raised)
		}
	}
}

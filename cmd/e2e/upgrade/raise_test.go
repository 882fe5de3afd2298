package upgrade_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// The raise to level 6 first withdraws the sign-offs that have replaced a withdrawal, which holds their destructions.
func TestARefusedRaiseChangesNothing(t *testing.T) {
	t.Parallel()
	c := releasedCluster(t, releases.NewestBelow(fsm.KeptLevel), "soft")
	c.old.ok(`
		key create orders --algorithm aes-256-gcm
		key rotate orders
		key sign-off orders --below 2 --reason test
		key sign-off orders --withdraw --reason test
		key sign-off orders --below 2 --reason test
		bulk retire --prefix orders --finished --destroy --reason test --yes`)
	const history = "log list --subject orders -o json --field items"
	before := c.old.ok(history)
	upgraded, older := c.nodes[0], c.nodes[1]
	wantRefusal := func(leader *node) {
		t.Helper()
		c.leads(leader)
		c.new.at(upgraded).exits(kind.ExitUsage, "node "+older.ID+" is not known to support feature level 6", "level raise")
		if after := c.old.ok(history); after != before {
			t.Fatalf("while %s leads, the refused raise has changed the key:\n%s", leader.ID, after)
		}
	}
	const prefer = "prefer_leader: true\n"
	c.install(upgraded, c.new, prefer)
	wantRefusal(upgraded)
	c.install(upgraded, c.new, "")
	c.install(older, c.old, prefer)
	wantRefusal(older)

	for _, n := range c.nodes[1:] {
		c.install(n, c.new, "")
	}
	if raised := c.new.exits(0, "", "level raise"); !strings.Contains(raised.Stderr, "orders version 1") {
		t.Errorf("the raise does not name the version that it keeps:\n%s", raised.Stderr)
	}
	if held := c.old.ok("key get orders --field versions.0.destruction_held_for"); held == "" {
		t.Error("the raise has not held the destruction")
	}
}

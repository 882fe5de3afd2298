package upgrade_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/transport/kind"
)

// stoppedAtLevel3 returns three stopped nodes of release 0.4, with a ciphertext of the key orders in the file ciphertext.
func stoppedAtLevel3(t *testing.T) *cluster {
	t.Helper()
	all := releases.Upgradable()
	c := releasedCluster(t, all[slices.IndexFunc(all, func(r releases.Release) bool { return r.Level == 3 })], "soft")
	c.write("message", "hello")
	c.old.ok(`
		key create orders --algorithm aes-256-gcm
		encrypt orders --in message --out ciphertext`)
	c.stop(c.nodes...)
	return c
}

// wantServiceOnlyAfterTheRaise raises the level, and checks that each node refuses to decrypt before that and decrypts afterwards.
func (c *cluster) wantServiceOnlyAfterTheRaise(admin shell, nodes ...*node) {
	c.t.Helper()
	const decrypt = "decrypt orders ciphertext"
	for _, n := range nodes {
		admin.at(n).exits(kind.ExitUnavailable, raiseToServe, decrypt)
	}
	admin.ok("level raise 7")
	for _, n := range nodes {
		if got := admin.at(n).ok(decrypt); got != "hello" {
			c.t.Errorf("node %s decrypts to %q", n.ID, got)
		}
	}
}

func TestARaiseFromLevel3WithADeadMember(t *testing.T) {
	t.Parallel()
	c := stoppedAtLevel3(t)
	living, dead := c.nodes[:2], c.nodes[2]
	for _, n := range living {
		c.start(n, c.new, "")
	}
	c.new.ok("unseal --batch --without n3 " + custodians)
	c.new.exits(kind.ExitUnavailable, "conclave node remove "+dead.ID, "level raise 7 --timeout 10s")
	if level := c.status().GetFeatureLevel(); level != 3 {
		t.Fatalf("a refused raise has left the cluster at level %d", level)
	}
	c.new.ok("node remove " + dead.ID + " --yes")
	c.new.ok("ceremony roster " + custodians + " --batch")
	c.wantServiceOnlyAfterTheRaise(c.new, living...)
}

// After two years, the certificates of the nodes and of every client have expired.
func TestARaiseFromLevel3WithExpiredCertificates(t *testing.T) {
	t.Parallel()
	c := stoppedAtLevel3(t)
	clock, err := harness.NewClock(t.Context(), c.new.program, t.TempDir())
	must(t, err)
	clock.Advance(2 * 365 * 24 * time.Hour)
	late := c.new
	late.program = clock.Program
	for _, n := range c.nodes {
		c.start(n, late, "")
	}
	late.ok("unseal --batch " + custodians)
	if r := late.run("status"); r.Code != kind.ExitDenied || !strings.Contains(r.Stderr, "expired") {
		t.Fatalf("the administrator's certificate has not expired: exit %d\n%s", r.Code, r.Stderr)
	}
	key := late.ok("client-cert request --name dora --field key_sha256")
	late.ok("ceremony appoint --batch --request dora.csr --fingerprint " + key + " " + custodians)
	dora := late.as("dora")
	dora.exits(kind.ExitUnavailable, "conclave clock confirm", "level raise 7 --timeout 10s")
	dora.ok("clock confirm")
	c.wantServiceOnlyAfterTheRaise(dora, c.nodes...)
}

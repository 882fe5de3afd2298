package upgrade_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// upgrade is a filled cluster under load.
type upgrade struct {
	*contents
	load  *load
	began time.Time
}

func TestRollingUpgrade(t *testing.T) {
	fromEach(t, []releases.Release{releases.Newest()}, onEachToken(rollingUpgrade))
}

// onEachToken has a release form and fill a cluster for the test, once for each kind of token.
func onEachToken(test func(*upgrade)) func(*testing.T, releases.Release) {
	return func(t *testing.T, release releases.Release) {
		for hsm, mandatory := range map[string][]string{
			"soft":    algorithms,
			"softhsm": softHSMAlgorithms,
		} {
			t.Run(hsm, func(t *testing.T) {
				t.Parallel()
				u := &upgrade{began: time.Now()}
				u.contents = fill(releasedCluster(t, release, hsm), mandatory)
				test(u)
				t.Logf("%s: done, after %d rounds of load", time.Since(u.began).Round(time.Second), len(u.load.written))
			})
		}
	}
}

func rollingUpgrade(u *upgrade) {
	u.old.ok("backup save before.backup")
	u.load = startLoad(u.cluster)
	u.check("all nodes run the release", u.release.Level)

	u.thereAndBack()
	u.nodeByNode()
	u.raise()
	u.startTheReleaseAgain()

	u.finish()
	u.joinTheRelease()
	u.restore()
}

// finish stops the load, checks all that it wrote, and has the new program complete what the release left open.
func (u *upgrade) finish() {
	u.load.stop()
	u.load.kept(u.load.written)
	u.load.recorded()
	u.continued()
	u.digestsAgree()
}

// check is what must hold after every step.
func (u *upgrade) check(step string, level uint32) {
	u.t.Helper()
	u.load.paused(func() {
		u.serving()
		u.digestsAgree()
		u.intact()
		u.new.ok("log verify --from released.note")
		u.client.ok("log verify --from released.note")
		for _, n := range u.nodes {
			u.new.ok("usage verify --data-dir " + n.ID + "/data")
			u.client.ok("usage verify --data-dir " + n.ID + "/data")
		}
	})
	if got := u.status().GetFeatureLevel(); got != level {
		u.t.Errorf("the cluster is at level %d, want %d", got, level)
	}
	if u.t.Failed() {
		u.t.Fatalf("failed after this step: %s", step)
	}
	u.t.Logf("%s: %s", time.Since(u.began).Round(time.Second), step)
}

// thereAndBack has the new program lead and write snapshots on one node, and then gives that node back to the release.
func (u *upgrade) thereAndBack() {
	first, second := u.nodes[0], u.nodes[1]
	u.install(first, u.new, "prefer_leader: true\n")
	u.leads(first)
	u.snapshotAfter(first, u.applied())

	u.restartable(second)
	second.server.stop(u.t)
	missed := u.applied()
	u.snapshotAfter(first, missed+32) // the leader's log no longer reaches back to where that node stopped
	u.start(second, u.old, "")
	second.server.says(u.t, "Installed remote snapshot")
	u.leads(first)
	u.check("n1 is upgraded and leads, and n2 got a snapshot from it", u.release.Level)
	for _, n := range u.nodes {
		u.cannotRaise(u.new.at(n), 2, "upgrade")
	}

	u.install(first, u.old, "")
	u.check("n1 is rolled back", u.release.Level)
}

func (u *upgrade) nodeByNode() {
	for _, n := range u.nodes {
		u.cannotRaise(u.new, 2, "upgrade")
		u.install(n, u.new, "")
		u.check(n.ID+" is upgraded", u.release.Level)
	}
	u.new.ok("backup save upgraded.backup")
	u.old.ok("backup verify upgraded.backup --identity dev-secrets/alice.custodian")

	last := u.nodes[len(u.nodes)-1]
	u.restartable(last)
	last.server.stop(u.t)
	u.load.progresses(1)
	u.cannotRaise(u.new.at(u.nodes[0]), 6, last.ID+" does not answer", "--timeout", "5s")
	u.start(last, u.new, "")
	u.serving()
}

// levelStatus is the part of `conclave status` that is about a raise.
type levelStatus struct {
	RaisableTo        uint32 `json:"raisable_to"`
	Notices, Warnings []string
}

func namesRaise(text string) bool { return strings.Contains(text, "conclave level raise") }

// advises checks what the status says about a raise, as text and as JSON. Level 0 means that it must say nothing.
func (u *upgrade) advises(cli shell, level uint32) {
	u.t.Helper()
	text, status := cli.exits(0, "", "status"), decode[levelStatus](cli, "status")
	want := level != 0
	if status.RaisableTo != level || slices.ContainsFunc(status.Warnings, namesRaise) != want || namesRaise(text.Stderr) != want ||
		slices.ContainsFunc(status.Notices, namesRaise) {
		u.t.Fatalf("a raise to level %d is possible (0: none), and the status says %+v\n%s", level, status, text.Stderr)
	}
}

// sameLevel reports whether the release has this build's feature level. Nothing then ends the rollback.
func (c *cluster) sameLevel() bool { return c.release.Level == fsm.FeatureLevel }

// cannotRaise expects a refusal, unless there is no level to raise to.
func (u *upgrade) cannotRaise(cli shell, code int, says string, flags ...string) {
	u.t.Helper()
	if u.sameLevel() {
		code, says = 0, "already at feature level"
	}
	u.advises(cli, 0)
	cli.exits(code, says, "level raise", flags...)
}

// raise takes one step for each level that the release lacks, which may be none.
func (u *upgrade) raise() {
	for level := u.release.Level + 1; level <= fsm.FeatureLevel; level++ {
		u.advises(u.new, level)
		if raised := u.new.exits(0, "", "level raise"); namesRaise(raised.Stderr) != (level < fsm.FeatureLevel) {
			u.t.Errorf("the raise to level %d of %d says: %s", level, fsm.FeatureLevel, raised.Stderr)
		}
	}
	u.advises(u.new, 0)
	u.new.exits(0, "already at feature level", "level raise")
	u.check("the cluster is at the newest level", fsm.FeatureLevel)
	u.new.ok("backup save raised.backup\nbackup verify raised.backup\nbackup verify released.backup")
}

// startTheReleaseAgain makes the mistake of a rollback after the raise. Here the raise is in the node's snapshots. TestRunbooks in
// cmd/e2e has it in the log. If there was no level to raise, the rollback must still work.
func (u *upgrade) startTheReleaseAgain() {
	n, level := u.nodes[0], u.status().GetFeatureLevel()
	u.snapshotAfter(n, u.applied())
	if u.sameLevel() {
		u.install(n, u.old, "")
		u.check("n1 is rolled back after all nodes were upgraded", level)
		u.install(n, u.new, "")
		return
	}
	u.restartable(n)
	n.server.stop(u.t)
	u.start(n, u.old, "")
	refusal := "upgrade this node"
	if u.release.Level == 1 && u.hsm == "soft" { // 0.2 stops earlier, at the keystore that now has a post-quantum seed
		refusal = "keystore format 3, this release reads 1"
	}
	if u.release.Level == 1 && u.hsm == "softhsm" { // 0.2 rejects unknown fields of a snapshot's header before it reads the level
		refusal = "record 0: it is malformed or of a newer release"
	}
	n.server.refuses(u.t, refusal)
	u.start(n, u.new, "")
	u.serving()
	u.check("the release refused a raised directory, and the new program took it back", level)
}

// joinTheRelease adds a node that runs the release. If the release lacks the cluster's level, the node is refused, and
// the same token and directory work once it is upgraded.
func (u *upgrade) joinTheRelease() {
	n := u.spare("late", "join: {token_file: late.token}\n")
	u.new.ok("node token late --out late.token")
	n.server = spawn(u.old, "server", "--config", "late.yaml")
	if !u.sameLevel() {
		n.server.refuses(u.t, "upgrade this node")
		if got := len(u.status().GetNodes()); got != len(u.nodes) {
			u.t.Fatalf("the cluster has %d nodes after a refused join", got)
		}
		n.server = spawn(u.new, "server", "--config", "late.yaml")
	}
	u.nodes = append(u.nodes, n)
	u.digestsAgree()
}

var fingerprint = regexp.MustCompile(`(?m)^  fingerprint +(\S+\n +\S+)$`)

// restore has the new program restore a backup from before the upgrade. The level stays, so the release can serve the result too.
func (u *upgrade) restore() {
	u.stop(u.nodes...)
	n := u.spare("restored", "")
	u.nodes, u.api, u.old, u.new = []*node{n}, n.api, u.old.at(n), u.new.at(n)
	const restore = "restore before.backup --config restored.yaml "
	asked := u.new.exits(0, "fingerprint", restore+"--reason test --complete --lose-later-keys --out restore.request")
	for name, cli := range map[string]shell{"alice": u.old, "bob": u.new} {
		cli.exits(0, "", fmt.Sprintf(
			"custodian answer restore.request --identity dev-secrets/%s.custodian --out %[1]s.answer --complete --give-up n1,n2,n3", name,
		), "--fingerprint", fingerprint.FindStringSubmatch(asked.Stderr)[1])
	}
	u.new.ok(restore + "--answer alice.answer --answer bob.answer")
	for _, cli := range []shell{u.new, u.old} {
		n.server = spawn(cli, "server", "--config", "restored.yaml")
		eventually(u.t, "custodians unseal the restored node", func() error {
			if r := cli.run("unseal " + custodians); r.Code != 0 {
				return fmt.Errorf("exit %d\n%s", r.Code, r.Stderr)
			}
			return nil
		})
		u.serving()
		if got := u.status().GetFeatureLevel(); got != u.release.Level {
			u.t.Errorf("the restored cluster is at level %d", got)
		}
		u.keysOpen(n)
		cli.ok("log verify")
		n.server.stop(u.t)
	}
}

// TestDevRaisesItsCluster, which the release made.
func TestDevRaisesItsCluster(t *testing.T) {
	fromEach(t, compared(t), devRaisesItsCluster)
}

func devRaisesItsCluster(t *testing.T, release releases.Release) {
	c := newCluster(t, release)
	dev := c.dev(c.old)
	c.old.ok("key create kept --algorithm aes-256-gcm")
	decrypts, err := encrypted(t.Context(), c.api, "kept")
	must(t, err)
	if got := c.status().GetFeatureLevel(); got != release.Level {
		t.Fatalf("the release made a cluster of level %d", got)
	}
	dev.stop(t)

	if output := c.dev(c.new).Output(); strings.Contains(output, "raised the feature level") == c.sameLevel() {
		t.Errorf("from level %d to level %d, it says:\n%s", release.Level, fsm.FeatureLevel, output)
	}
	c.digestsAgree()
	for _, n := range c.nodes {
		must(t, decrypts(t.Context(), n.api))
		status, err := n.api.Status(t.Context(), &vaultpb.StatusRequest{})
		if err != nil || status.GetFeatureLevel() != fsm.FeatureLevel {
			t.Errorf("%s is at level %d: %v", n.ID, status.GetFeatureLevel(), err)
		}
	}
}

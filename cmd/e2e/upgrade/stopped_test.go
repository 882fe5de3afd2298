package upgrade_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

const raiseToServe = "conclave level raise 7"

func TestStoppedUpgrade(t *testing.T) {
	fromEach(t, releases.Upgradable(), onEachToken(stoppedUpgrade))
}

func stoppedUpgrade(u *upgrade) {
	switch u.release.Level {
	case fsm.FinishedLevel:
		u.overruleAWithdrawal()
	case fsm.KeptLevel:
		u.orderAtLevel6()
	}
	needsRaise := u.release.Level < servingLevel
	if needsRaise {
		u.refusedUntilTheRaise(u.new, "node can-restart "+u.nodes[0].ID)
	}
	u.stop(u.nodes...)
	u.hadOutage = true

	u.startAll(u.new)
	if needsRaise {
		for _, n := range u.nodes {
			u.refusedUntilTheRaise(u.new.at(n), "sign kept/ecdsa-p256 --in message")
		}
		u.stopOneAndFailToRaise()
		u.stop(u.nodes[:len(u.nodes)-1]...)
	} else {
		u.stop(u.nodes...)
	}

	u.startAll(u.old)
	u.intact()
	u.t.Logf("%s: the release serves again before the raise", time.Since(u.began).Round(time.Second))
	u.stop(u.nodes...)

	u.startAll(u.new)
	u.client = u.new
	if needsRaise {
		u.raiseUntilItServes()
	}
	u.load = startLoad(u.cluster)
	u.check("the upgraded cluster serves", max(u.release.Level, servingLevel))
	u.new.ok("backup verify released.backup")
	u.startTheReleaseAgain()
	u.finish()
}

// raiseUntilItServes raises the level, and checks what each level on the way has done to the stored keys.
func (u *upgrade) raiseUntilItServes() {
	raised := u.new.exits(0, "", "level raise 7")
	switch u.release.Level {
	case fsm.FinishedLevel:
		held := u.new.ok("key show orders --field versions.0.destruction_held_for")
		if held == "" || !strings.Contains(raised.Stderr, "orders version 1") {
			u.t.Errorf("the raise must hold the destruction of orders, and name it. It is held for %q:\n%s", held, raised.Stderr)
		}
	case fsm.KeptLevel:
		u.level7Holds()
	}
	if u.release.Level < fsm.KeptLevel {
		u.level6Keeps()
	}
	u.destructionsWaitAgain()
}

func (u *upgrade) refusedUntilTheRaise(cli shell, line string) {
	u.t.Helper()
	if r := cli.run(line); r.Code == kind.ExitOK || !strings.Contains(r.Stdout+r.Stderr, raiseToServe) {
		u.t.Fatalf("conclave %s: exit %d, want a refusal that names %q\n%s%s", line, r.Code, raiseToServe, r.Stdout, r.Stderr)
	}
}

// overruleAWithdrawal leaves a sign-off that the raise to level 6 withdraws, which holds the version's destruction.
func (u *upgrade) overruleAWithdrawal() {
	u.old.ok(`
		key create orders --algorithm aes-256-gcm
		key rotate orders
		key sign-off orders --below 2 --reason test
		key sign-off orders --withdraw --reason test
		key sign-off orders --below 2 --reason test
		bulk retire --prefix orders --finished --destroy --reason test --yes`)
}

// stopOneAndFailToRaise stops the last node. The raise needs every member, and must change nothing without one.
func (u *upgrade) stopOneAndFailToRaise() {
	subject := "kept/ecdsa-p256"
	if u.release.Level == fsm.FinishedLevel { // the raise would withdraw this key's sign-off
		subject = "orders"
	}
	history := "log list -o json --field items --subject " + subject
	cli, last := u.new.at(u.nodes[0]), u.nodes[len(u.nodes)-1]
	before := cli.ok(history)
	u.stop(last)
	eventually(u.t, "the other nodes have a leader", func() error {
		_, err := cli.Output(u.t.Context(), cli.program, strings.Fields(history)...)
		return err
	})
	cli.exits(kind.ExitUnavailable, last.ID+" does not answer", "level raise 7", "--timeout", "5s")
	if after, level := cli.ok(history), u.status().GetFeatureLevel(); after != before || level != u.release.Level {
		u.t.Fatalf("after a refused raise, the cluster is at level %d, and the key has these events:\n%s", level, after)
	}
}

// destructionsWaitAgain checks that the raise has postponed the scheduled destructions, and then expects their new dates in the listing.
func (u *upgrade) destructionsWaitAgain() {
	const listing = "key list --prefix kept"
	raised, postponed := u.children(decode[document](u.client, listing), "items"), 0
	for i, key := range u.children(u.listed[listing], "items") {
		version := u.children(key, "versions")[0]
		was, _ := version["destroy_at"].(string)
		if was == "" {
			continue
		}
		is, _ := u.children(raised[i], "versions")[0]["destroy_at"].(string)
		before, err := time.Parse(time.RFC3339, was)
		must(u.t, err)
		after, err := time.Parse(time.RFC3339, is)
		must(u.t, err)
		if after.Before(before) {
			u.t.Errorf("the raise has moved the destruction of %s from %s to %s", key["name"], was, is)
		} else if after.After(before) {
			postponed++
		}
		version["destroy_at"] = is
		if fate, has := version["fate"].(document); has && fate["destroy_at"] != nil {
			fate["destroy_at"] = is
		}
		if u.release.Level >= fsm.FinishedLevel { // the listing has had the steps since then
			u.children(key, "steps")[0]["until"] = is
		}
	}
	if postponed == 0 {
		u.t.Error("the raise has postponed no destruction")
	}
}

// acceptLaterIssuing expects the dates from which a CA's waiting versions issue to be those of a newer listing, unless they are earlier.
// Verifiers could not fetch a version's CRL during an outage, so its period of publication starts again.
func (s *contents) acceptLaterIssuing(listed, now document) {
	if listed["certificates"] == nil {
		return
	}
	newer := s.children(now, "certificates")
	for i, certificate := range s.children(listed, "certificates") {
		was, waits := certificate["issues_from"].(string)
		is, stillWaits := newer[i]["issues_from"].(string)
		if !waits || !stillWaits {
			continue
		}
		before, err := time.Parse(time.RFC3339, was)
		must(s.t, err)
		after, err := time.Parse(time.RFC3339, is)
		must(s.t, err)
		if after.After(before) {
			certificate["issues_from"] = is
		}
	}
}

package commands_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const raiseCommand = "conclave level raise 7"

func TestALowLevelServesOnlyWhatLeadsToTheRaiseOrStopsAKey(t *testing.T) {
	for level := uint32(1); level < fsm.ServingLevel; level++ {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			t.Parallel()
			c, run := atLevel(t, level)
			dir := t.TempDir()
			message := filepath.Join(dir, "message")
			if err := os.WriteFile(message, []byte("hello"), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, key := range []fsm.KeyName{"orders", "stolen", "doomed"} {
				createVersions(t, c, key, 2)
			}
			order(t, c,
				fsm.ChangeKey{Name: "doomed", Version: 1, Action: fsm.ActionDeactivate, Reason: "test"},
				fsm.ChangeKey{Name: "doomed", Version: 1, Action: fsm.ActionDestroy})

			for _, line := range []string{
				"status", "level show", "key list", "key show orders", "key history orders", "key dependants orders", "log list", "log verify",
				"usage list", "clock confirm", "request list",
				"token create --name olga --out " + filepath.Join(dir, "token"), "client-cert list",
				"key suspend stolen --reason test", "key compromise stolen --reason test", "key cancel-destroy doomed --version 1",
			} {
				run(line, 0, "")
			}
			run("status", 0, "warning: the cluster is at feature level")
			run("node can-restart n1", kind.ExitUnavailable, raiseCommand)
			run(fmt.Sprint("level raise ", level), 0, "; run: "+raiseCommand)
			if level < fsm.FinishedLevel { // these levels have no sign-offs
				run("key sign-off orders --withdraw --version 1", kind.ExitUsage, raiseCommand)
				run("grant olga sign-off orders", kind.ExitUsage, raiseCommand)
			}
			gated := []string{
				"encrypt orders --in " + message + " --out " + filepath.Join(dir, "ciphertext"), "key rotate orders",
				"key create another --algorithm ed25519", "key destroy stolen", "ca create root --subject CN=Root", "key sign-off orders --below 2",
				"class create another",
			}
			for _, line := range gated {
				run(line, kind.ExitUnavailable, raiseCommand)
			}

			run("level raise --field feature_level", 0, "7\n")
			raises := "log list --action cluster.level --csv"
			if got := strings.Count(run(raises, 0, ""), "cluster.level"); got != int(fsm.ServingLevel-level) {
				t.Errorf("the log has %d raises", got)
			}
			before := c.Node("n1").Control.State().Tree()
			run("level raise 7 --field feature_level", 0, "7\n")
			if c.Node("n1").Control.State().Tree() != before {
				t.Error("a repeated raise has written to the log")
			}
			for _, line := range gated {
				run(line, 0, "")
			}
			if out := run("status", 0, ""); strings.Contains(out, "level raise") {
				t.Errorf("at the newest level: %s", out)
			}
			run("seal --reason test", 0, "")
		})
	}
}

func TestARaiseThatCannotFinishDoesNotBegin(t *testing.T) {
	c := transporttest.Serve(t, vaulttest.StartAtLevel(t, 3, "n1", "n2", "n3"))
	raise := func(id string, level uint32) error {
		_, _, err := c.Node("n1").Members.RaiseFeatureLevel(t.Context(), c.Admin, fsm.RequestID(id), level)
		return err
	}
	wantRefused := func(err error, says string) {
		t.Helper()
		if level := c.Node("n1").Control.State().FeatureLevel(); err == nil || !strings.Contains(err.Error(), says) || level != 3 {
			t.Errorf("want a refusal that says %q, and got level %d: %v", says, level, err)
		}
	}
	wantRefused(raise(warrant.NewRequestID(time.Now().Add(-2*fsm.RequestHorizon)), fsm.ServingLevel), "is older than")
	wantRefused(raise(warrant.NewRequestID(time.Now()), fsm.ServingLevel+1), "first run: "+raiseCommand)
	c.Down("n3")
	wantRefused(raise(warrant.NewRequestID(time.Now()), fsm.ServingLevel), "conclave node remove n3")
	c.Up("n3")

	// A raise that stopped halfway continues, and clients that repeat it on several nodes at once all succeed.
	if err := raise(warrant.NewRequestID(time.Now()), 4); err != nil {
		t.Fatal(err)
	}
	id, done := vaulttest.Request(), make(chan error)
	for _, n := range c.Nodes() {
		go func() {
			_, err := n.RaiseFeatureLevel(t.Context(), c.Admin, id, fsm.ServingLevel)
			done <- err
		}()
	}
	for range c.Nodes() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if _, err := c.Client(nil).CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "orders", Algorithm: "ed25519"}); err != nil {
		t.Error(err)
	}
}

func TestAWaitingRequestDoesNotDestroyBeforeTheRaise(t *testing.T) {
	c, run := atLevel(t, fsm.ServingLevel-1)
	createVersions(t, c, "orders", 2)
	c.Propose(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1}})
	order(t, c, fsm.ChangeKey{Name: "orders", Version: 1, Action: fsm.ActionDeactivate, Reason: "test"})
	waiting, _ := c.Node("n1").Control.OrderOnce(t.Context(), c.Admin, fsm.ChangeKey{Name: "orders", Version: 1, Action: fsm.ActionDestroy})
	execute := func() error {
		_, err := c.Client(nil).ExecuteRequest(t.Context(), &vaultpb.ExecuteRequestRequest{Id: waiting.Request})
		return err
	}
	run("request show "+waiting.Request, 0, "")
	if err := execute(); kind.Of(err) != kind.Unavailable || !strings.Contains(err.Error(), raiseCommand) {
		t.Errorf("before the raise: %v", err)
	}
	run("level raise", 0, "")
	if err := execute(); kind.Of(err) != kind.NeedsApproval {
		t.Errorf("after the raise: %v", err)
	}
}

func TestTheRaiseListsTheDestructionsThatItPostpones(t *testing.T) {
	c, run := atLevel(t, fsm.ServingLevel-1)
	createVersions(t, c, "orders", 3)
	const wait = 40 * 24 * time.Hour
	destroy := func(version fsm.Version) {
		order(t, c,
			fsm.ChangeKey{Name: "orders", Version: version, Action: fsm.ActionDeactivate, Reason: "test"},
			fsm.ChangeKey{Name: "orders", Version: version, Action: fsm.ActionDestroy, After: wait})
	}
	destroy(1)
	stored := c.Node("n1").Control.State().KeyRecord("orders").VersionRecord(1).DestroyAt
	vaulttest.AwaitTick()
	run("level raise", 0, "wait their whole period again")
	destroy(2)

	events, err := c.Client(nil).ListEvents(t.Context(), &vaultpb.ListEventsRequest{Actions: []string{"cluster.level"}})
	if err != nil {
		t.Fatal(err)
	}
	raised := events.GetItems()[0].GetTime().AsTime()
	later := raised.Add(wait).UTC().Format("2006-01-02T15:04:05")
	now := c.Node("n1").Control.State().KeyRecord("orders").VersionRecord(1).DestroyAt
	if now != stored || !stored.Time().Before(raised.Add(wait)) {
		t.Errorf("the stored date was %s, and is %s", stored.Time(), now.Time())
	}
	if out := run("level raise -o json", 0, `"name":"orders","version":1,"destroy_at":"`+later); strings.Contains(out, `"version":2`) {
		t.Errorf("a destruction that was ordered after the raise is listed: %s", out)
	}
	for _, field := range []string{"versions.0.destroy_at", "versions.0.fate.destroy_at", "steps.0.until"} {
		run("key show orders --field "+field, 0, later)
	}
}

package vault_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/misuse"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// A follower refuses a caller just before the date, and is cut off before it can report that. The test runs in virtual time.
func TestAProtectedDestructionWaitsForEveryNodesReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		var skipped atomic.Int64 // a day of the nodes' timers would take many seconds
		start, now := time.Now(), func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
		c := vaulttest.FoundWith(t, func(cfg *vault.Config) {
			cfg.Now, cfg.Elapsed = now, func() time.Duration { return now().Sub(start) }
		}, "n1", "n2", "n3")
		c.Genesis()
		c.Unseal()
		leader := c.Node("n1")
		c.Propose(fsm.CreateClass{Class: fsm.Class{
			Name: "kept", Lease: fsm.LeaseLeased, UsageLog: fsm.UsageBuffered, MinDestroyWait: day, ProtectInUse: day,
		}})
		for _, name := range []fsm.KeyName{"wanted", "idle"} {
			_, _, err := leader.Keys.Create(t.Context(), c.Admin, vaulttest.Request(),
				vault.NewKey{Name: name, Algorithm: "aes-256-gcm", Class: "kept"})
			if err != nil {
				t.Fatal(err)
			}
			c.Propose(fsm.ChangeKey{Name: name, Action: fsm.ActionDeactivate, Reason: "a test"})
			c.Propose(fsm.ChangeKey{Name: name, Action: fsm.ActionDestroy})
		}
		version := func(name fsm.KeyName) fsm.KeyVersion { return leader.Replica.State().KeyRecord(name).PrimaryVersion() }
		skipped.Store(int64(day - time.Second))
		c.Down("n3")
		c.Node("n3").Misuse.Observe(misuse.Call{Caller: c.Admin, Action: fsm.OpDecrypt, Key: "wanted", Err: guard.ErrKeyState})
		time.Sleep(time.Minute)
		if v := version("wanted"); v.State != fsm.StateDestroyScheduled || v.Held != nil {
			t.Fatalf("while n3 is cut off, it is %s, held: %v", v.State, v.Held)
		}
		c.Up("n3")
		time.Sleep(2 * time.Minute)
		if wanted, idle := version("wanted"), version("idle"); wanted.Held == nil || idle.State != fsm.StateDestroyed {
			t.Errorf("wanted is %s, held: %v; idle is %s", wanted.State, wanted.Held, idle.State)
		}
		if alert.Describe("destruction-held", alert.Facts{State: leader.Replica.State()}) == "" {
			t.Error("no alert says that an officer must decide")
		}
	})
}

// A dead node may know of a caller, but no caller can hold the destruction of a compromised version. The test runs in virtual time.
func TestOnlyACompromisedVersionIsDestroyedWhileANodeIsDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var skipped atomic.Int64
		start, now := time.Now(), func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
		c := vaulttest.FoundWith(t, func(cfg *vault.Config) {
			cfg.Now, cfg.Elapsed = now, func() time.Duration { return now().Sub(start) }
		}, "n1", "n2", "n3")
		c.Genesis()
		c.Unseal()
		leader := c.Node("n1")
		for name, ends := range map[fsm.KeyName]fsm.Action{"ordinary": fsm.ActionDeactivate, "stolen": fsm.ActionCompromise} {
			c.CreateKey(name, "aes-256-gcm")
			c.Propose(fsm.ChangeKey{Name: name, Action: ends, Reason: "a test"})
			c.Propose(fsm.ChangeKey{Name: name, Action: fsm.ActionDestroy})
		}
		state := func(name fsm.KeyName) fsm.KeyState {
			k, _ := leader.Replica.State().Key(name)
			return k.PrimaryVersion().State
		}
		leader.Misuse.Observe(misuse.Call{Caller: c.Admin, Action: fsm.OpDecrypt, Key: "stolen", Err: guard.ErrKeyState})
		c.Down("n3")
		skipped.Store(int64(7*24*time.Hour + 2*time.Hour))
		time.Sleep(time.Minute)
		if state("ordinary") != fsm.StateDestroyScheduled || state("stolen") < fsm.StateDestroying {
			t.Fatalf("while n3 is dead, the ordinary key is %s, and the stolen one %s", state("ordinary"), state("stolen"))
		}
		stuck := alert.Alert{Name: "steps-stuck"}
		what := alert.Describe(stuck.Name, alert.Facts{State: leader.Replica.State(), Now: fsm.TimeOf(now())})
		if why := stuck.Rule().Why; what == "" || !strings.Contains(why, "a destruction waits for every node") {
			t.Errorf("the alert says %q, because %q", what, why)
		}
		c.Up("n3")
		time.Sleep(2 * time.Minute)
		if !state("ordinary").Destroyed() {
			t.Errorf("after n3 is back, the ordinary key is %s", state("ordinary"))
		}
	})
}

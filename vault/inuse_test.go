package vault_test

import (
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

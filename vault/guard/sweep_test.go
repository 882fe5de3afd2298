package guard_test

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

func TestALastUseIsReportedOnceInItsPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.create("mac", hsm.HMACSHA256, "")
		c := n.counting(t)
		sweep := func(after time.Duration, wanted int, why string) {
			t.Helper()
			time.Sleep(after) // virtual time
			reports := 0
			want(t, c.guard.Sweep(t.Context(), time.Now(), func(ctx context.Context, cmd fsm.Command) error {
				reports++
				return c.say(ctx, cmd)
			}), nil)
			if reports != wanted {
				t.Errorf("%s: %d reports, want %d", why, reports, wanted)
			}
		}
		want(t, n.use(fsm.OpMAC, "mac"), nil)
		sweep(time.Second, 1, "the first use")
		want(t, n.use(fsm.OpMAC, "mac"), nil)
		sweep(time.Second, 0, "a use soon after")
		sweep(fsm.LastUseWithin, 1, "that use, a period later")
		want(t, n.use(fsm.OpMAC, "mac"), nil)
		sweep(time.Second, 1, "the first use after a pause")
		want(t, n.use(fsm.OpMAC, "mac"), nil)
		sweep(time.Second, 0, "a use soon after")
		later := fsm.UsedVersion{Key: n.machine.State().KeyRecord("mac").ID, Version: 1, At: fsm.TimeOf(time.Now())}
		want(t, c.say(t.Context(), fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{later}}), nil)
		sweep(fsm.LastUseWithin, 0, "the cluster knows of a later use")
	})
}

func TestASweepFreesTheRecordsOfOutdatedDecisions(t *testing.T) {
	n := newNode(t)
	c, records := n.counting(t), map[fsm.KeyName]weak.Pointer[fsm.Key]{}
	for _, name := range []fsm.KeyName{"changed", "unchanged"} {
		n.create(name, hsm.HMACSHA256, "")
		want(t, n.use(fsm.OpMAC, name), nil)
		records[name] = weak.Make(n.machine.State().KeyRecord(name))
	}
	revision := n.machine.State().KeyRecord("changed").Revision
	n.apply(fsm.UpdateKey{Name: "changed", Revision: revision, Description: new("another description")})
	want(t, c.guard.Sweep(t.Context(), time.Now(), c.say), nil)
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items through one collection
	if records["changed"].Value() != nil {
		t.Error("the former record of a key is still in memory")
	}
	if records["unchanged"].Value() == nil { // the state keeps only the packed form
		t.Error("a decision that still holds was dropped")
	}
	runtime.KeepAlive(c)
}

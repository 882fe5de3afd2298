package guard_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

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

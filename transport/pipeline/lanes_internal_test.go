package pipeline

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func TestALaneLeavesAProcessorToOtherCallers(t *testing.T) {
	for name, test := range map[string]struct {
		cores          float64
		before, during fsm.Actor // who calls before the lane is busy, and while it is
		ago            time.Duration
		width          int
	}{
		"only the owner calls":       {cores: 1.5, during: "flood", width: 2},
		"another identity calls":     {cores: 1.5, during: "other", width: 1},
		"it has stopped calling":     {cores: 1.5, during: "other", ago: laneYield, width: 2},
		"it called before the flood": {cores: 1.5, before: "other", during: "flood", width: 2},
		"an unauthenticated client":  {cores: 1.5, width: 2},
		"whole cores":                {cores: 3, during: "other", width: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRates("n1", test.cores, nil, nil)
				call := func(who fsm.Actor) {
					<-time.After(time.Millisecond)
					done, err := r.chargeFor(t.Context(), client{name: who}, KeyUse, callCost)
					if err != nil {
						t.Fatal(err)
					}
					done()
				}
				call(test.before)
				first, err := r.enterLane(t.Context(), "flood")
				if err != nil {
					t.Fatal(err)
				}
				call(test.during)
				call("flood")
				<-time.After(test.ago)

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				var running []func()
				for done, err := r.enterLane(ctx, "flood"); err == nil; done, err = r.enterLane(ctx, "flood") {
					if running = append(running, done); len(running) == 1 {
						first()
					}
				}
				if len(running) != test.width {
					t.Errorf("%d calls run at a time, want %d", len(running), test.width)
				}
				for _, done := range running {
					done()
				}
				<-time.After(time.Minute)
				r.mu.Lock()
				defer r.mu.Unlock()
				if len(r.lanes) != 0 {
					t.Errorf("lanes are left: %v", r.lanes)
				}
			})
		})
	}
}

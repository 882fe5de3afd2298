package topology_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

func TestOnlyANodeThatDoesNotKeepUpIsBehind(t *testing.T) {
	type reading = topology.Reading
	for name, c := range map[string]struct {
		read func(step uint64) reading // n1 leads
		want []fsm.NodeID
	}{
		"idle":           {read: func(uint64) reading { return reading{"n1": 9, "n2": 9} }},
		"busy":           {read: func(i uint64) reading { return reading{"n1": 5000 + 100*i, "n2": 4500 + 100*i} }},
		"longer history": {read: func(uint64) reading { return reading{"n1": 9, "n2": 9, "n3": 20} }},
		"stuck":          {func(uint64) reading { return reading{"n1": 9, "n2": 8, "n3": 9} }, []fsm.NodeID{"n2"}},
		"far behind":     {func(i uint64) reading { return reading{"n1": 5000, "n2": i} }, []fsm.NodeID{"n2"}},
		"silent leader":  {func(uint64) reading { return reading{"n2": 0, "n3": 9} }, []fsm.NodeID{"n2"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			step := uint64(0)
			got := topology.Behind(ctx, c.read(0), "n1", time.Now().Add(time.Minute), func([]fsm.NodeID) reading {
				step++
				return c.read(step)
			})
			if !slices.Equal(got, c.want) || ctx.Err() != nil {
				t.Errorf("%s: %v are behind, want %v; the caller's context: %v", name, got, c.want, ctx.Err())
			}
		})
	}
}

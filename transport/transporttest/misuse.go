package transporttest

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// AwaitMisuse fails the test unless the first node comes to have an open record of a kind for the holder of a name.
func (c *Cluster) AwaitMisuse(kind fsm.MisuseKind, name string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	if _, err := c.Nodes()[0].Replica.WaitFor(ctx, func(s *fsm.State) bool {
		return slices.ContainsFunc(slices.Collect(s.Misuses().Open(kind)), func(m *fsm.Misuse) bool { return m.Who.Name() == name })
	}); err != nil {
		c.t.Fatalf("%s has caused no event %s: %v", name, kind, err)
	}
}

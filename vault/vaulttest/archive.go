package vaulttest

// ArchiveUses removes every record so far from the nodes' usage logs, as an archiver does once it has a copy.
func (c *Cluster) ArchiveUses() {
	c.t.Helper()
	for _, n := range c.Nodes() {
		c.must(n.usage.Rotate(c.t.Context()))
		files, err := n.usage.Closed()
		c.must(err)
		for _, file := range files {
			c.must(n.usage.Drop(c.t.Context(), file))
		}
	}
}

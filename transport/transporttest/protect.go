package transporttest

import (
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Protect moves a key to a new class, which is like standard and protects versions in use.
func (c *Cluster) Protect(name fsm.KeyName) {
	c.t.Helper()
	class, _ := c.Nodes()[0].Replica.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.ProtectInUse = "kept", 24*time.Hour
	c.Propose(fsm.CreateClass{Class: class})
	c.Propose(fsm.SetKeyClass{Name: name, Class: class.Name})
}

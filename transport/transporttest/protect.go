package transporttest

import (
	"cmp"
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

// ScheduleDestruction orders the destruction of a version, or of the whole key for version 0, as a person would who wrongly states that no
// data needs it. It first deactivates what is still active.
func (c *Cluster) ScheduleDestruction(name fsm.KeyName, version fsm.Version) {
	c.t.Helper()
	for _, v := range c.Nodes()[0].Replica.State().KeyRecord(name).Versions {
		if v.State == fsm.StateActive && (version == 0 || version == v.Version) {
			c.Propose(fsm.ChangeKey{Name: name, Version: v.Version, Action: fsm.ActionDeactivate, Reason: "a test"})
		}
	}
	c.Propose(fsm.ChangeKey{Name: name, Version: version, Action: fsm.ActionDestroy, Unneeded: true})
	c.WantDated(name, version)
}

// WantDated fails the test unless a version still has a date of destruction once every node has reported its refusals. Version 0 is the
// primary version.
func (c *Cluster) WantDated(name fsm.KeyName, version fsm.Version) {
	c.t.Helper()
	if v := c.reportedVersion(name, version); v.DestroyAt.IsZero() {
		c.t.Errorf("key %s version %d is %s without a date of destruction; its hold is %+v", name, v.Version, v.State, v.Held)
	}
}

// WantHeld is the opposite of WantDated. The hold must name the caller, who is "" for a protocol without a login.
func (c *Cluster) WantHeld(name fsm.KeyName, version fsm.Version, caller string) {
	c.t.Helper()
	if v := c.reportedVersion(name, version); v.Held == nil || !v.DestroyAt.IsZero() || v.Held.Caller.Name() != caller {
		c.t.Errorf("key %s version %d has the hold %+v, want one by %q", name, v.Version, v.Held, caller)
	}
}

func (c *Cluster) reportedVersion(name fsm.KeyName, version fsm.Version) *fsm.KeyVersion {
	c.t.Helper()
	for _, n := range c.Nodes() {
		if err := n.Misuse.ReportAsked(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
	}
	k := c.Nodes()[0].Replica.State().KeyRecord(name)
	return k.VersionRecord(cmp.Or(version, k.Primary))
}

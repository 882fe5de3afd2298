package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// epochCommand understands what has to do with a cluster that was lost. Whatever has the word "alone" is applied to a state that nobody serves; what has "again",
// as what the log of a lost epoch says that was taken away.
func (d *dialect) epochCommand(verb string) fsm.Command {
	switch verb {
	case "epoch": // epoch NODE by=ada,bo [complete] [newcomer] [epoch=N] [base=N] [threshold=N] [forged] [expired] [reason=TEXT] alone
		return d.epoch()
	case "release": // release [KEY] [class=C] [label=NAME:VALUE] [all] [reason=TEXT]
		c := fsm.ReleaseKeys{Class: d.option("class", ""), All: d.has("all"), Reason: d.option("reason", "")}
		if !c.All {
			c.Name = fsm.KeyName(d.word(1))
		}
		c.Label.Name, c.Label.Value, _ = strings.Cut(d.option("label", ""), ":")
		return c
	default:
		return nil
	}
}

func (d *dialect) epoch() fsm.Command {
	s, n := d.m.State(), d.node(d.word(1))
	next := d.nextRoster()
	next.Nodes = []fsm.RosterNode{n.RosterNode()}
	tree := s.Tree()
	c := fsm.BeginEpoch{
		Epoch: uint32(d.number("epoch", uint64(s.Cluster().Epoch)+1)), Base: d.number("base", s.Applied()), Size: tree.Size, Root: tree.Root,
		Complete: d.has("complete"), Reason: d.option("reason", "n2 and n3 burnt"),
	}
	if c.Expires = max(s.Time(), d.clock).Add(time.Hour); d.has("expired") {
		c.Expires = s.Time().Add(-time.Millisecond)
	}
	if d.has("newcomer") {
		c.Newcomer = &n
	}
	for _, who := range d.list("by", "ada,bo") {
		next.Signatures = append(next.Signatures, fsm.RosterSignature{Custodian: fsm.CustodianName(who), Signature: sign(who, fsm.RosterMessage(fsm.RosterHash(next)))})
	}
	c.Roster = next
	for _, s := range next.Signatures {
		c.Signatures = append(c.Signatures, fsm.RosterSignature{Custodian: s.Custodian, Signature: sign(string(s.Custodian), fsm.EpochMessage(c))})
	}
	if d.has("forged") {
		c.Complete = !c.Complete
	}
	return c
}

func (s *stage) applyAlone(e fsm.Entry) (fsm.Result, []fsm.Event) {
	s.t.Helper()
	s.index++
	r, events := s.m.ApplyAlone(s.index, e.Stamped(s.clock))
	s.m.Publish()
	return r, events
}

// takeAgain applies a command as one of which the log of a lost epoch has an event.
func (d *dialect) takeAgain(e fsm.Entry) string {
	d.index++
	taken, events := d.m.TakeAgain(d.index, e.Stamped(d.clock), d.clock.Add(-time.Hour))
	d.m.Publish()
	heard := "nothing to take"
	switch {
	case taken.Applied:
		heard = "applied again"
	case taken.Held != "":
		heard = taken.Held + " is held: " + taken.Why
	}
	if taken.Held != "" && !slices.ContainsFunc(events, func(e fsm.Event) bool {
		_, err := fsm.DecodeCommand(e.Command)
		return e.Action == "key.hold" && err == nil
	}) {
		d.t.Errorf("the next restore from the same backup does not hold %s", taken.Held)
	}
	for _, e := range events {
		heard += "\n" + strings.TrimSuffix(showEvent(e), "\n")
	}
	return d.labelled(heard) + "\n"
}

func showPermission(s *fsm.State, name fsm.KeyName, op fsm.Action) string {
	k, _ := s.Key(name)
	p := s.Permit(op, &k, k.PrimaryVersion(), "")
	if !p.Allowed {
		return fmt.Sprintf("%s: %s\n", p.Code, p.Message)
	}
	return strings.TrimSpace("allowed "+p.Warning) + "\n"
}

package fsm

import (
	"errors"
	"strings"
)

// execution is one entry on its way through the state. Its State is the machine's working copy.
//
// Every command's method checks everything first and changes the state after its last check, so that a refusal leaves no
// trace; tests compare digests around refusals.
type execution struct {
	state *State
	entry Entry
	deed  *Deed // of its command
	index uint64
	key   requestKey // of an admissible entry with a request id
	// command is that of a restriction, or of what Replaces, encoded, until its first event has taken it.
	command []byte
	events  []Event
	ended   []CeremonyID // by this entry
	result  Result
	asked   bool   // whether the class wants approvals, see demand
	probe   *Needs // not nil: the command runs on a copy, and says here which approvals it needs
	cleared bool   // it has them
	askedAt Time   // when the request for them was opened; zero if the command needed none
	alone   bool   // nobody serves the state: see Machine.ApplyAlone
	first   Time   // of what is applied again: when the lost epoch had it
	stop    error  // the node must stop here, see halt
}

// run is the life of an entry: is it admissible, is it a repeat? Then comes the command.
func (x *execution) run() Result {
	x.result = Result{Index: x.index}
	if !x.state.sampled {
		x.state.requests.forget(x.state.now.Add(-RequestHorizon))
	}
	x.state.slideWindows()
	if _, none := x.entry.Command.(Ignored); none {
		return x.result
	}
	if err := x.admissible(); err != nil {
		return refused(err, x.index)
	}
	if first, ok := x.remembered(); ok {
		return first
	}
	defer x.closeMinutes()
	x.expire()
	watch := x.watchGraces()
	withheld := x.withheldSuccessors()
	err := x.entry.Command.apply(x)
	if errors.Is(err, errUnapproved) {
		err = x.approved()
	}
	if err != nil {
		return refused(err, x.index)
	}
	x.restartPublication(x.state.now, withheld)
	x.updateRenewals()
	if audit != nil {
		audit(x)
	}
	watch.finish(x)
	x.remember()
	return x.result
}

// audit looks at what a command did. Tests have one; in a cluster that runs a slip must not stop every node.
var audit func(*execution)

// admissible checks what is true of every entry.
func (x *execution) admissible() error {
	_, first := x.entry.Command.(InitCluster)
	if !first && !x.state.Initialised() {
		return refuse(CodeUninitialised, "the cluster is not initialised: run conclave init on one node")
	}
	if err := x.admissibleLevel(); err != nil {
		return err
	}
	if x.entry.Actor == "" {
		return invalid("the entry does not name the identity that proposed it")
	}
	if err := validText("the actor", string(x.entry.Actor), maxActor); err != nil {
		return err
	}
	if x.entry.Time.IsZero() && (first || !x.deed.Has(Reported)) {
		return invalid("the client's entry lacks the leader's timestamp")
	}
	if err := x.admissibleCredential(); err != nil {
		return err
	}
	if err := x.keepRestriction(); err != nil {
		return err
	}
	return x.admissibleRequest()
}

// keepRestriction encodes what may restrict, or replace, for its event. What is too large for one would have to be repeated in parts.
func (x *execution) keepRestriction() (err error) {
	if !x.deed.Has(Restricts) && !x.deed.Has(Replaces) {
		return nil
	}
	if x.command, err = EncodeCommand(withoutLogValues(x.entry.Command)); err != nil {
		return err
	}
	if len(x.command) > maxRestriction {
		return invalid("the restriction has %d bytes, but at most %d fit into the lifecycle log: split it into several",
			len(x.command), maxRestriction)
	}
	return nil
}

// admissibleCredential closes the moment between the leader's authorisation and the commit: whoever was revoked by an entry
// before this one changes nothing any more. Nor does a certificate that has ended, whatever node says that it saw one; but what is urgent is not refused for
// a clock that was wrong.
func (x *execution) admissibleCredential() error {
	if x.entry.Credential == (Credential{}) {
		return nil
	}
	if _, custodian := x.state.Custodian(x.entry.Credential.Key); x.entry.Credential.Serial == "" && (custodian || x.state.Ceremonies().Candidate(x.entry.Actor, x.entry.Credential.Key)) {
		return nil
	}
	c, known := x.state.Certificate(x.entry.Credential)
	if a := x.state.Foreign().Vouching(x.entry.Actor); a != nil && a.Provider == nil { // its certificates are not recorded
		if _, _, denied := x.state.Foreign().Denial(a, x.entry.Credential.Serial, strings.TrimPrefix(x.entry.Actor.Name(), a.Name+"/")); !denied {
			c, known = Certificate{Credential: x.entry.Credential}, true
		}
	}
	if !known || c.RevokedAt != 0 {
		return refuse(CodeDenied, "the certificate with serial %s is not recorded for the presented key, or was revoked",
			clip(x.entry.Credential.Serial))
	}
	if x.state.now.After(c.End()) && !urgent(x.entry.Command) {
		return refuse(CodeDenied, "the %s with serial %s expired on %s", c.Kind(), c.Serial, stamp(c.End()))
	}
	return nil
}

// emitWith emits the event of a restriction that follows from the entry, with the command by which a restore replays it.
func (x *execution) emitWith(c Command, e Event) {
	x.command = must(EncodeCommand(c))
	x.state.restriction = x.index
	e.Action = ActionOf(c)
	e.Command = x.command
	x.emit(e)
	x.command = nil
}

// emit appends an event to the lifecycle log. What is common to all is filled in here; the action too, unless the event is of something that follows from it.
func (x *execution) emit(e Event) {
	e.Leaf, e.Index, e.Time = x.state.tree.size, x.index, x.state.now
	e.Actor, e.RequestID = x.entry.Actor, x.entry.RequestID
	if e.Action == "" {
		e.Action = x.deed.Action
	}
	if !x.first.IsZero() {
		e.Detail = strings.TrimPrefix(e.Detail+" first_at="+stamp(x.first), " ")
	}
	if x.result.Barrier == x.index {
		e.Command, x.command = x.command, nil
	} else if x.deed.Has(Replaces) && x.command != nil {
		e.Command, x.command = x.command, nil
		x.state.restriction = x.index // so that it is saved beside the backups
	}
	x.state.form = e.appendTo(x.state.form[:0])
	x.state.tree.Append(x.state.form)
	if x.events == nil {
		x.events = make([]Event, 0, 2) // what a new version makes
	}
	x.events = append(x.events, e)
}

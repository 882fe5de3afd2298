// Package fsm is Conclave's state machine: the key catalog, the nodes, custodians and ceremonies, the certificates and the
// lifecycle log, as one deterministic function of the log of a Raft group.
//
// It is pure: no clock, no random, no I/O, no goroutine, no log line inside Apply. Whoever proposes decides (time, ids, key
// bytes, nonces) and the entry carries the decision; every replica then computes the same state, the same events and the
// same results, refusals included.
//
// It is not raft: vault/replica adapts a Machine to raft.FSM and writes the events to the journal. It is not authorisation
// either: vault decides who may propose. What must hold whoever proposes is enforced here: the state tables of NIST SP 800-57,
// names that are never reused, signatures of custodians, of approvers and of whoever issues a certificate, one-time tokens, request ids.
//
// Where a change goes
//
//	a command          a struct with its apply in the file of what it is about, and a row in actions.go: see Command. One about a key has key(), by which
//	                   vault/policy knows whose it is, and opens a barrier (Key.openBarrier). Tests say what else it lacks
//	a field            a line in the struct, with the next free number: log, snapshot and digest follow. Older releases refuse it, so it
//	                   has the tag level:"2", as a new row of actions.go has the trait Level2: see levelneeds.go
//	a kind of object   a field of State and a row of kinds, both in state.go
//	a rule for use     a row of stops in permit.go; if it looks at more than the key and its class, also what
//	                   vault/guard compares before it remembers an answer (decisions.go)
//	an approval        its operation in the action's row, and x.demand or x.need before the command changes anything (approvals.go). The request follows by itself
//	a limit            a constant beside the command that enforces it; limits.go has the general ones
//
// What may not be touched, because it is stored or signed: numbers of fields, of commands, of kinds and of codes, once they were given; the form of an Event
// (event.go), of which the lifecycle log has the hashes; and every message under a domain (canonical.go).
//
// Locks: one goroutine applies; readers take State, an immutable snapshot published once a batch, and never block an apply.
package fsm

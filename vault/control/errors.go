package control

import (
	"errors"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// Errors of this package. Those of the parts below it (policy, guard, hsm) pass through unchanged.
var (
	// ErrInvalid: an argument is malformed or outside its limit.
	ErrInvalid = errors.New("invalid argument")
	// ErrUnavailable: no leader or no quorum can be reached from here.
	ErrUnavailable = errors.New("unavailable: a node is unreachable or behind, or there is no leader")
	// ErrNotLeader: only the leader can do this, and this node is not it (any more).
	ErrNotLeader = errors.New("this node is not the leader")
	// ErrOutcomeUnknown: leadership was lost while an entry was on its way; the same request id settles it.
	ErrOutcomeUnknown = errors.New("the outcome is unknown: repeat with the same request id")
	// ErrCeremony: the ceremony is not open, not in this phase, or its dealer is another node.
	ErrCeremony = errors.New("the ceremony does not allow it")
	// ErrShare: a share or a custodian's value does not verify. The message names the custodian.
	ErrShare = errors.New("refused")
	// ErrNoCeremony: there is no such ceremony.
	ErrNoCeremony = errors.New("no such ceremony")
	// ErrUninitialised: the state has no cluster yet.
	ErrUninitialised = errors.New("the cluster is not initialised; on its first node run: conclave init; if you have just started that node, try again in a moment")
	// ErrNotVerified: a ciphertext is not one of this key and context.
	ErrNotVerified = errors.New("does not verify")
	// ErrClock: the leader's clock is wrong, so it neither plans nor carries out dates.
	ErrClock = errors.New("the leader's clock is wrong")
	// ErrImportKeys: this node has no place for another import key; another one may.
	ErrImportKeys = errors.New("no free slot for another import key")
	// ErrNotEnrolled: the node that was called is not in the roster, so it does nothing for its clients at other nodes.
	ErrNotEnrolled = errors.New("the node that was called may not act for clients")
	// ErrNotMember: another node says that this one is no member. It comes with ErrUnavailable.
	ErrNotMember = errors.New("this node is not a member there")
	// ErrRemoved: another node has recorded this one's removal. It comes with ErrUnavailable, in place of ErrNotMember.
	ErrRemoved = errors.New("this node's removal is recorded there")
	// ErrBug: a command panicked in its preview, and was not proposed.
	ErrBug = errors.New("this build of Conclave has a bug")
	// ErrToken: a join token is not accepted.
	ErrToken = errors.New("the join token is not accepted")
)

// Refused is a command that the state machine refused: equal on every node.
type Refused struct {
	Code    fsm.Code `cbor:"code"`
	Message string   `cbor:"message"`
	Request string   `cbor:"request,omitempty"` // that waits for approval
	Routine bool     `cbor:"-"`                 // see fsm.Assessment
	// RetryAfter is the number of seconds after which the limit on writes passes. It is 0 for any other refusal.
	RetryAfter uint32 `cbor:"retry_after,omitempty"`
}

func (r *Refused) Error() string { return r.Message }

// Outcome is the code of the refusal.
func (r *Refused) Outcome() fsm.Code { return r.Code }

// Refusal turns a result into an error, nil when it is OK.
func Refusal(r fsm.Result) error {
	if r.Code == fsm.CodeOK {
		return nil
	}
	return &Refused{Code: r.Code, Message: r.Message, Request: r.Request, RetryAfter: r.RetryAfter}
}

// fault is an error on its way between two nodes: a name from the table below, or a refusal, or a pending barrier.
type fault struct {
	Name    string        `cbor:"name,omitempty"`
	Message string        `cbor:"message"`
	Refused *Refused      `cbor:"refused,omitempty"`
	Pending *PendingError `cbor:"pending,omitempty"`
	Busy    bool          `cbor:"busy,omitempty"` // the device's error is hsm.ErrBusy
}

// carried is a fault as an error again: its text is the other node's, its identity is the sentinel's.
type carried struct {
	sentinel error
	message  string
}

func (c *carried) Error() string { return c.message }
func (c *carried) Unwrap() error { return c.sentinel }

func toFault(err error) *fault {
	f := &fault{Message: strings.ToValidUTF8(err.Error(), "?")} // it may quote anything
	if !errors.As(err, &f.Refused) && !errors.As(err, &f.Pending) {
		f.Name, f.Busy = NameOf(err), errors.Is(err, hsm.ErrBusy)
	}
	return f
}

func (f *fault) toError() error {
	switch {
	case f.Refused != nil:
		return f.Refused
	case f.Pending != nil:
		return f.Pending
	case f.Busy && f.Name == NameOf(hsm.ErrBusy):
		return &carried{hsm.ErrBusy, f.Message}
	}
	for _, n := range named {
		if n.name != unnamed && n.name == f.Name {
			return &carried{n.err, f.Message}
		}
	}
	return fmt.Errorf("another node failed: %s", f.Message)
}

// UnreachableError is ErrUnavailable for a node to which there is no connection.
type UnreachableError struct {
	Node fsm.NodeID
	Err  error
}

func (e *UnreachableError) Error() string {
	return fmt.Sprintf("node %s is unreachable: %v", e.Node, e.Err)
}
func (e *UnreachableError) Unwrap() []error { return []error{ErrUnavailable, e.Err} }

// NoClassError is guard.ErrNotFound for a class. A request may name both a key and a class.
type NoClassError struct{ Name string }

func (e *NoClassError) Error() string {
	return fmt.Sprintf("%v: there is no class %q", e.Unwrap(), e.Name)
}
func (*NoClassError) Unwrap() error { return guard.ErrNotFound }

package control

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/replica"
)

// preview is State.Preview, and returns ErrBug instead of panicking.
func (p *Plane) preview(s *fsm.State, e fsm.Entry) (r fsm.Result, logged bool, err error) {
	caught := replica.Catch(func() { r, logged = s.Preview(e) })
	if caught == nil {
		return r, logged, nil
	}
	action := fsm.ActionOf(e.Command)
	p.Logger.Error("a command panicked in its preview, and was not proposed",
		"action", action, "request_id", e.RequestID, "panic", caught.Value, "stack", caught.Stack)
	return r, false, fmt.Errorf("%w: %s was not executed, because it would have stopped every node; report it with the log of node %s",
		ErrBug, action, p.Node)
}

// rehearse returns ErrBug for a stamped entry that panics. Nothing else about the outcome counts, because other entries may come first.
func (p *Plane) rehearse(e fsm.Entry) error {
	s := p.State()
	if !needsRehearsal(e.Command) || replica.Catch(func() { s.Rehearse(e) }) == nil {
		return nil
	}
	_, _, err := p.preview(s, e) // the rehearsal saw only a sample of the keys, which must never block a valid command
	return err
}

// needsRehearsal is false for the commands that come as often as keys are used, and for those that foresee has previewed.
func needsRehearsal(c fsm.Command) bool {
	switch c.(type) {
	case fsm.RecordUse, fsm.ReturnUse, fsm.SignTransfer:
		return false
	}
	return !fsm.DeedOf(c).Has(fsm.Foreseen)
}

// Try returns the state that a change would lead to, and proposes nothing. The caller need not have the right to make it.
func (p *Plane) Try(ctx context.Context, s *fsm.State, c policy.Principal, cmd fsm.Command) (*fsm.State, fsm.Needs, error) {
	now := p.Clock.Stamp(ctx)
	id := fsm.RequestID(warrant.NewRequestID(now.Time())) // by this machine's clock, it could have expired already
	r, then, needs := s.Try(fsm.Entry{Command: cmd, Actor: c.ID, Credential: c.Credential, RequestID: id, Time: now})
	return then, needs, Refusal(r)
}

package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// States of a request that has not ended.
const (
	Waiting  = "waiting"
	Approved = "approved"
	Expired  = "expired"
)

// Request is a change request as it stands now.
type Request struct {
	*fsm.ChangeRequest
	State   string // one of the above, or how it ended
	Command fsm.Command
	Quorums []Quorum
	// Current has the present values of what an open request would replace. Lists leave it out.
	Current []string
	// CurrentCommand has them as an encoded command.
	CurrentCommand []byte
	// Destroys has the versions that an open request would destroy, and DestroysAfter the wait.
	Destroys      []fsm.Version
	DestroysAfter time.Duration
	// Warnings say what an open request about a class would do at once. Lists leave them out.
	Warnings []string
	// OpenIn is the state in which the request is waiting or approved; nil for any other request.
	OpenIn *fsm.State
}

// Quorum is how far one rule of a request has come.
type Quorum struct {
	fsm.Approval
	Have, Can []fsm.Who // who has approved and counts, and who still could
}

func (k *Keeper) request(s *fsm.State, r *fsm.ChangeRequest) Request {
	out := Request{ChangeRequest: r, State: r.Ended}
	out.Command, _ = fsm.DecodeCommand(r.Command) // the state machine has encoded it
	now, _ := k.plane.Clock.Known()
	open, outdated := r.Open(max(s.Time(), fsm.TimeOf(now))), s.Wallets().WhyOutdated(r, out.Command)
	if open && outdated != "" {
		shown := *r
		shown.Reason = outdated
		out.ChangeRequest, out.State = &shown, fsm.RequestOutdated
	} else if open && s.Approvals().Approved(r) {
		out.State = Approved
	} else if open {
		out.State = Waiting
	} else if r.Ended == "" {
		out.State = Expired
	}
	if out.State == Waiting || out.State == Approved {
		out.OpenIn = s
	}
	for _, rule := range r.Needs {
		q := Quorum{Approval: rule}
		if out.OpenIn != nil {
			q.Have = s.Approvals().Counted(r, rule)
			q.Can = s.Approvals().OutstandingApprovers(r, rule)
		}
		out.Quorums = append(out.Quorums, q)
	}
	return out
}

// maySee: the requester, its approvers, and whoever reads the whole log. A token that is limited to keys sees no requests about others.
func maySee(s *fsm.State, c policy.Principal, r *fsm.ChangeRequest) bool {
	if token := s.CertificateRecord(c.Serial); r.By == c.ID && c.ByToken() && len(token.Token.Terms.Keys) > 0 {
		cmd, _ := fsm.DecodeCommand(r.Command)
		return slices.Contains(token.Token.Terms.Keys, string(s.Concerned(cmd).Name))
	}
	decides := func() bool {
		return s.Approvals().MayDecide(r, c.ID, c.Credential) || len(s.Approvals().EligiblePasskeys(r, c.ID)) > 0
	}
	return r.By == c.ID || decides() || policy.Authorize(s, c, fsm.ReadLog, fsm.Resource{}) == nil
}

// Requests lists a page of those that the caller may see, the oldest first, from after the one that was opened at an index; ended ones too, if all are wanted.
func (k *Keeper) Requests(ctx context.Context, c policy.Principal, all bool, after uint64, size int) (page []Request, more bool, index uint64, err error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadRequests, fsm.Resource{})
	if err != nil {
		return nil, false, 0, err
	}
	if size, err = control.PageSize(size); err != nil {
		return nil, false, 0, err
	}
	const most = 32 // each may have a command of 32 KiB, and its words
	for _, r := range s.Approvals().Requests() {
		if r.Index <= after || !all && r.Ended != "" || !maySee(s, c, r) {
			continue
		}
		if len(page) == min(size, most) {
			return page, true, s.Applied(), nil
		}
		if one := k.request(s, r); all || one.State != Expired {
			page = append(page, one)
		}
	}
	return page, false, s.Applied(), nil
}

// Request finds one. One that the caller may not see is not there.
func (k *Keeper) Request(ctx context.Context, c policy.Principal, id string) (Request, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadRequests, fsm.Resource{})
	if err != nil {
		return Request{}, 0, err
	}
	r := s.Approvals().Request(id)
	if r == nil || !maySee(s, c, r) {
		return Request{}, 0, fmt.Errorf("%w: there is no such request, or you are not among its approvers with this credential", guard.ErrNotFound)
	}
	found := k.request(s, r)
	if found.State == Waiting || found.State == Approved {
		known, _ := k.plane.Clock.Known()
		now := max(s.Time(), fsm.TimeOf(known))
		found.Warnings = classWarnings(s, c, found.Command, now)
		found.Warnings = append(found.Warnings, standingWarnings(s, found.Command, now)...)
		found.Warnings = append(found.Warnings, holderWarnings(s, found.Command, now)...)
		err = found.addCurrent(s)
	}
	return found, s.Applied(), err
}

// Decide approves a request, rejects it or withdraws it.
func (k *Keeper) Decide(ctx context.Context, c policy.Principal, id fsm.RequestID, d fsm.DecideRequest) (Request, uint64, error) {
	s := k.plane.State()
	if r := s.Approvals().Request(d.ID); d.Approve && r != nil && r.Ended == "" && maySee(s, c, r) {
		if shown := k.request(s, r); shown.State == fsm.RequestOutdated {
			return Request{}, 0, &control.Refused{Code: fsm.CodeConflict, Message: "request " + d.ID + " is outdated: " + shown.Reason}
		}
	}
	if _, err := k.plane.Write(ctx, c, id, []any{d.ID, d.Approve, d.Reason}, d); err != nil {
		return Request{}, 0, err
	}
	return k.Request(ctx, c, d.ID)
}

// MayExecute reports whether the caller has opened a request, with their present credential or with one that it renews.
func MayExecute(s *fsm.State, c policy.Principal, r *fsm.ChangeRequest) bool {
	shown := s.CertificateRecord(c.Serial)
	return r.By == c.ID && (shown == nil || r.With == "" || r.With == cmp.Or(shown.Origin, shown.Serial))
}

// Execute gives the command of an approved request again, for its requester. His rights, his second factor and the approvals are checked as for any command.
func (k *Keeper) Execute(ctx context.Context, c policy.Principal, id fsm.RequestID, request string) (Request, uint64, error) {
	r, _, err := k.Request(ctx, c, request)
	switch {
	case err != nil:
		return r, 0, err
	case !MayExecute(k.plane.State(), c, r.ChangeRequest):
		return r, 0, fmt.Errorf("%w: only %s executes request %s, with the certificate or token that has opened it", policy.ErrDenied, fsm.WhoOf(r.By), request)
	case fsm.Repeated(r.Command):
		return r, 0, invalid(fmt.Errorf("request %s is executed by giving the same command again, because its result is for you "+
			"(rebuild a Tron or Solana transaction first)", request))
	case r.State != Approved && r.State != Waiting && !k.plane.State().Remembers(c.ID, id):
		return r, 0, &control.Refused{Code: fsm.CodeConflict, Message: fmt.Sprintf("request %s has ended: it is %s", request, r.State)}
	}
	if _, err := k.plane.Order(ctx, c, id, r.Command); err != nil {
		return r, 0, err
	}
	s := k.plane.State()
	return k.request(s, cmp.Or(s.Approvals().Request(request), r.ChangeRequest)), s.Applied(), nil
}

package uses

import (
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
)

// The states of a retirement that has no fsm.Retirement.Outcome yet.
const (
	RetirementPlanned = "planned"
	RetirementRunning = "running"
)

// RetirementStatus says how far the retirement of a folder, or its cancellation, has come.
type RetirementStatus struct {
	ID      uint64 // 0 while it is planned
	State   string
	Changed uint64            // see fsm.Retirement.Versions
	Report  *RetirementReport // nil while it is running
	Needs   fsm.Needs         // set only by a dry run
	Index   uint64
}

// Retire orders the retirement of a folder's old versions, and returns when the decision is recorded. It replaces cmd.Caller.
func (ds *Dependants) Retire(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.RetireVersions) (RetirementStatus, error) {
	s, terms, err := ds.checkTerms(ctx, c, cmd)
	if err != nil {
		return RetirementStatus{}, err
	}
	cmd, open := withCallerFacts(s, c, terms, ds.now(ctx, s))
	if open != nil && !hasSameTerms(open.order, terms) && !s.Remembers(c.ID, id) {
		// Most often the caller has repeated a command line with relative times. Its request may be approved already.
		return RetirementStatus{}, &control.Refused{Code: fsm.CodeConflict, Message: fmt.Sprintf(
			"your request %s to retire folder %s is open, with other times or another reason; execute it with %s, or withdraw it with %s",
			open.ID(), cmd.Folder, suggest.Command("conclave request wait %s", open.ID()),
			suggest.Command("conclave request reject %s --reason WHY", open.ID()))}
	}
	result, err := ds.plane.Write(ctx, c, id, terms, cmd)
	return RetirementStatus{ID: result.Index, State: RetirementRunning, Index: result.Index}, err
}

// PreviewRetirement is the dry run of Retire. after continues RetirementReport.Skipped.
func (ds *Dependants) PreviewRetirement(
	ctx context.Context, c policy.Principal, cmd fsm.RetireVersions, after fsm.KeyName,
) (RetirementStatus, error) {
	s, terms, err := ds.checkTerms(ctx, c, cmd)
	if err != nil {
		return RetirementStatus{}, err
	}
	since := ds.now(ctx, s)
	cmd, open := withCallerFacts(s, c, terms, since)
	_, needs, err := ds.plane.Try(ctx, s, c, cmd)
	if err != nil {
		return RetirementStatus{}, err
	}
	if s, err = ds.stateWithFolderUses(ctx, cmd); err != nil {
		return RetirementStatus{}, err
	}
	if since = ds.now(ctx, s); open != nil && hasSameTerms(open.order, terms) {
		since = open.OpenedAt()
	}
	status, err := ds.describe(ctx, s, s.PlanRetirement(cmd, c.ID, since), reportQuery{reader: c, planned: true, after: after})
	status.Needs = needs
	return status, err
}

// checkTerms authorises a retirement. It returns the current state, and the terms in the one form that equal commands share.
func (ds *Dependants) checkTerms(ctx context.Context, c policy.Principal, cmd fsm.RetireVersions) (*fsm.State, fsm.RetireVersions, error) {
	s, err := ds.plane.CurrentFor(ctx, c, fsm.ActionRetire, ds.plane.State().Concerned(cmd))
	if err != nil {
		return nil, cmd, err
	}
	for _, name := range cmd.Algorithms {
		if !hsm.Algorithm(name).Known() {
			return nil, cmd, fmt.Errorf("%w: there is no algorithm %.40q; name one such as %s", control.ErrInvalid, name, hsm.HMACSHA256)
		}
	}
	cmd.Algorithms = slices.Compact(slices.Sorted(slices.Values(cmd.Algorithms)))
	cmd.Caller = fsm.CallerFacts{}
	return s, cmd, nil
}

// retirementRequest is a request for approval with its decoded command.
type retirementRequest struct {
	*fsm.ChangeRequest
	order fsm.RetireVersions
}

// withCallerFacts completes the terms of a retirement. It also returns the caller's open request for the same folder and algorithms, if
// there is one. If all its terms are the same, the result is that request's command, so that a caller whose address has changed does not
// open another.
func withCallerFacts(s *fsm.State, c policy.Principal, terms fsm.RetireVersions, now fsm.Time) (fsm.RetireVersions, *retirementRequest) {
	var open *retirementRequest
	for _, r := range s.Approvals().RetirementRequests(terms.Folder, now) {
		command, _ := fsm.DecodeCommand(r.Command) // the state machine has encoded it
		order, _ := command.(fsm.RetireVersions)
		if !access.MayExecute(s, c, r) || order.Folder != terms.Folder || !slices.Equal(order.Algorithms, terms.Algorithms) {
			continue
		}
		if open = (&retirementRequest{r, order}); hasSameTerms(order, terms) {
			return order, open
		}
	}
	terms.Caller = c.Facts(s)
	return terms, open
}

func hasSameTerms(a, b fsm.RetireVersions) bool {
	return a.Folder == b.Folder && slices.Equal(a.Algorithms, b.Algorithms) && a.ReplacedBefore == b.ReplacedBefore &&
		a.DestroyFrom == b.DestroyFrom && a.Reason == b.Reason
}

// stateWithFolderUses has the nodes report their uses of a folder's old versions, and returns a state that includes them.
func (ds *Dependants) stateWithFolderUses(ctx context.Context, cmd fsm.RetireVersions) (*fsm.State, error) {
	ds.plane.CollectFolderUses(ctx, cmd.Folder)
	return ds.plane.Current(ctx)
}

func (ds *Dependants) now(ctx context.Context, s *fsm.State) fsm.Time {
	return max(s.Time(), ds.plane.Clock.Stamp(ctx))
}

// RetirementCancelled is what CancelRetirement has done at once. The leader then goes through the folder's keys.
type RetirementCancelled struct {
	ID             uint64
	ClosedRequests int
	Stopped        int // retirements that had not reached every key
}

// CancelRetirement cancels the retirements of the keys in a folder. It replaces cmd.Caller.
func (ds *Dependants) CancelRetirement(
	ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.CancelRetirement,
) (RetirementCancelled, error) {
	before, err := ds.plane.CurrentFor(ctx, c, fsm.ActionCancelRetirement, ds.plane.State().Concerned(cmd))
	if err != nil {
		return RetirementCancelled{}, err
	}
	asked := fsm.CancelRetirement{Folder: cmd.Folder, Reason: cmd.Reason}
	cmd.Caller = c.Facts(before)
	result, err := ds.plane.Write(ctx, c, id, asked, cmd)
	if err != nil {
		return RetirementCancelled{}, err
	}
	out, after := RetirementCancelled{ID: result.Index}, ds.plane.State()
	for _, open := range before.Approvals().RetirementRequests(cmd.Folder, ds.now(ctx, before)) {
		if r := after.Approvals().Request(open.ID()); r != nil && r.Ended == fsm.RequestOutdated {
			out.ClosedRequests++
		}
	}
	for _, running := range before.Cluster().Retirements {
		if r, _ := findRetirement(after, hasIndex(running.Index)); r.Outcome == fsm.RetirementStopped {
			out.Stopped++
		}
	}
	return out, nil
}

// RetirementQuery names a retirement or a cancellation by its ID, or a retirement by its request for approval.
type RetirementQuery struct {
	ID      uint64
	Request string
	After   fsm.KeyName // continues RetirementReport.Skipped
}

var errNoRetirement = fmt.Errorf("%w: there is no such retirement among the latest ones, or you may not see it", guard.ErrNotFound)

// Retirement reports on a retirement or a cancellation to its caller, to its approvers, and to readers of the log.
func (ds *Dependants) Retirement(ctx context.Context, c policy.Principal, q RetirementQuery) (RetirementStatus, error) {
	s, err := ds.plane.CurrentFor(ctx, c, fsm.ReadRequests, fsm.Resource{})
	if err != nil {
		return RetirementStatus{}, err
	}
	if (q.ID == 0) == (q.Request == "") {
		return RetirementStatus{}, fmt.Errorf("%w: give either the id of a retirement, or that of its request", control.ErrInvalid)
	}
	if q.Request != "" {
		return ds.requestedRetirement(ctx, c, q)
	}
	r, found := findRetirement(s, hasIndex(q.ID))
	gaveIt := r.By == c.ID && policy.Authorize(s, c, actionOf(r), s.Concerned(r.Order)) == nil // a token may be limited to other keys
	if !found || (!gaveIt && policy.Authorize(s, c, fsm.ReadLog, fsm.Resource{}) != nil) {
		return RetirementStatus{}, errNoRetirement
	}
	return ds.describe(ctx, s, r, reportQuery{reader: c, after: q.After})
}

func actionOf(r fsm.Retirement) fsm.Action {
	if r.Cancels {
		return fsm.ActionCancelRetirement
	}
	return fsm.ActionRetire
}

func (ds *Dependants) requestedRetirement(ctx context.Context, c policy.Principal, q RetirementQuery) (RetirementStatus, error) {
	request, _, err := ds.access.Request(ctx, c, q.Request)
	if err != nil {
		return RetirementStatus{}, err
	}
	cmd, retires := request.Command.(fsm.RetireVersions)
	switch {
	case retires && request.State == fsm.RequestExecuted:
		s := ds.plane.State()
		r, found := findRetirement(s, func(r fsm.Retirement) bool {
			return !r.Cancels && r.By == request.By && r.Since == request.OpenedAt() && hasSameTerms(r.Order, cmd)
		})
		if !found {
			return RetirementStatus{}, errNoRetirement
		}
		return ds.describe(ctx, s, r, reportQuery{reader: c, after: q.After})
	case retires && (request.State == access.Waiting || request.State == access.Approved):
		s, err := ds.stateWithFolderUses(ctx, cmd)
		if err != nil {
			return RetirementStatus{}, err
		}
		asked := reportQuery{reader: c, planned: true, approves: c.ID != request.By, after: q.After}
		return ds.describe(ctx, s, s.PlanRetirement(cmd, request.By, request.OpenedAt()), asked)
	}
	return RetirementStatus{}, fmt.Errorf("%w: request %s is not for a retirement, or was closed without it", control.ErrInvalid, q.Request)
}

func hasIndex(index uint64) func(fsm.Retirement) bool {
	return func(r fsm.Retirement) bool { return r.Index == index }
}

// findRetirement searches the running retirements, and the latest that have ended.
func findRetirement(s *fsm.State, is func(fsm.Retirement) bool) (fsm.Retirement, bool) {
	all := slices.Concat(s.Cluster().Retirements, s.Cluster().EndedRetirements)
	if i := slices.IndexFunc(all, is); i >= 0 {
		return all[i], true
	}
	return fsm.Retirement{}, false
}

func (ds *Dependants) describe(ctx context.Context, s *fsm.State, r fsm.Retirement, q reportQuery) (status RetirementStatus, err error) {
	status = RetirementStatus{ID: r.Index, State: r.Outcome, Changed: r.Versions, Index: s.Applied()}
	if q.planned {
		status.ID, status.State = 0, RetirementPlanned
	} else if r.Outcome == "" {
		status.State = RetirementRunning
		return status, nil
	}
	status.Report, err = q.report(ctx, s, r, ds.now(ctx, s))
	return status, err
}

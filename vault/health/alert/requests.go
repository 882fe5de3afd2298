package alert

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// RequestOpened is the kind of a Message that links to an approval request. It is no misuse, and is cleared when the request is closed.
const RequestOpened fsm.MisuseKind = "approval-requested"

// Severity is Critical, Warning or Notice.
func (m Message) Severity() string {
	if m.Kind == RequestOpened {
		return Notice
	}
	if m.Lesser {
		return Warning
	}
	return EventRuleOf(m.Kind).Severity()
}

// Why says why the message matters.
func (m Message) Why() string {
	if m.Kind == RequestOpened {
		return "a request expires after 24 hours, and its command is not executed"
	}
	return EventRuleOf(m.Kind).Why
}

// Next is the page or the command that the message offers.
func (m Message) Next() string { return cmp.Or(m.Page, EventNext) }

func isOpen(s *fsm.State, request string) bool {
	r := s.Approvals().Request(request)
	return r != nil && r.Open(s.Time())
}

// announceRequests tells of the open requests that are not in told, if the cluster has an address for their pages.
func (a *Announcer) announceRequests(ctx context.Context, s *fsm.State, told map[string]fsm.Time) {
	if s.Cluster().PasskeyAddress == "" || time.Since(a.summarised[RequestOpened]) < summaryEvery {
		return
	}
	fresh := slices.DeleteFunc(s.Approvals().Requests(), func(r *fsm.ChangeRequest) bool { return !r.Open(s.Time()) || told[r.ID()] != 0 })
	for _, m := range a.requestMessages(s, fresh) {
		if a.record(ctx, m, true) {
			a.told.Messages = append(a.told.Messages, m)
		}
	}
}

// requestMessages has a message for each request, or one for all of them during a flood. Requests have a limiter of their own, so
// that they do not turn events of misuse into summaries.
func (a *Announcer) requestMessages(s *fsm.State, fresh []*fsm.ChangeRequest) (all []Message) {
	for _, r := range fresh {
		id := r.ID()
		all = append(all, Message{
			Kind: RequestOpened, ID: id, What: "request " + id + " waits for approval", Page: s.Passkeys().RequestPageURL(id),
			Events: map[string]fsm.Time{id: r.ExpiresAt()},
		})
	}
	if len(all) <= maxSingles && a.requests.AllowN(time.Now(), len(all)) {
		return all
	}
	a.summarised[RequestOpened] = time.Now()
	summary := all[0]
	for _, r := range fresh[1:] {
		summary.Events[r.ID()] = r.ExpiresAt()
	}
	if more := len(fresh) - 1; more > 0 {
		summary.What, summary.Page = fmt.Sprintf("request %s and %d more wait for approval", summary.ID, more), s.Passkeys().RequestPageURL("")
	}
	return []Message{summary}
}

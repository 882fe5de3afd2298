package node

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/record"
)

// events reads the lifecycle log as a node's own disk has it.
func (w *world) events(p *process, match func(fsm.Event) bool) []fsm.Event {
	w.t.Helper()
	var found []fsm.Event
	for token := ""; ; {
		page, err := p.vault.Record.Events(w.ctx(), w.admin, record.EventQuery{}, token, 1000)
		w.must(err)
		for _, e := range page.Events {
			if match(e) {
				found = append(found, e)
			}
		}
		if token = page.Next; token == "" {
			return found
		}
	}
}

// refusedShares are the events of shares that a node refused.
func (w *world) refusedShares(p *process, subject string) []fsm.Event {
	w.t.Helper()
	return slices.DeleteFunc(w.logged(p, "ceremony.share", subject), func(e fsm.Event) bool { return e.To != "refused" })
}

// logged are the events of one action on one subject.
func (w *world) logged(p *process, action fsm.Action, subject string) []fsm.Event {
	w.t.Helper()
	return w.events(p, func(e fsm.Event) bool { return e.Action == action && (subject == "" || e.Subject == subject) })
}

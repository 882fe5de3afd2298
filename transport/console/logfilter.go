package console

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/logline"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// housekeeping is what nodes record as a matter of routine. It names what is hidden, so that a new action is shown.
var housekeeping = func() (actions []string) {
	for _, c := range []fsm.Command{
		fsm.CompleteBarrier{}, fsm.AnchorUsage{}, fsm.KeepTime{}, fsm.ReplaceGossipKey{}, fsm.CertifyNode{}, fsm.DescribeDevice{},
		fsm.ReserveUse{}, fsm.ReturnUse{}, fsm.RecordUse{}, fsm.LapseUse{}, fsm.TakeGrace{}, fsm.EndGrace{}, fsm.AgeGrace{},
		fsm.RewrapKeys{}, fsm.RecordErasure{}, fsm.RecordWalletBackup{},
	} {
		actions = append(actions, string(fsm.ActionOf(c)))
	}
	return actions
}()

// logFilter is the log's form.
type logFilter struct {
	Subject, Actor, Action string
	About                  string // an identity that the events affect
	Since, Until           string // days in UTC, both included
	All                    string // not empty: with housekeeping
}

func (v *visit) logFilter() logFilter {
	f := logFilter{v.get("subject"), v.get("actor"), v.get("action"), v.get("about"), v.get("since"), v.get("until"), v.get("all")}
	if f.Subject != "" && !fsm.IsSubject(f.Subject) { // as on the command line
		f.Subject = "key/" + f.Subject
	}
	if v.get("before") != "" { // a page of the whole log
		f.All = "on"
	}
	return f
}

// Filtered reports whether the list may have gaps. assets/proof.js decides the same from the address, not trusting the page.
func (f logFilter) Filtered() bool { return f.All == "" || f != logFilter{All: f.All} }

// Hides reports whether housekeeping is left out. Anyone who names an action gets it.
func (f logFilter) Hides() bool { return f.All == "" && f.Action == "" }

// choice is an option of a form.
type choice struct{ Value, Label string }

type choiceGroup struct {
	Name    string
	Choices []choice
}

// Actions are those that have events, by what they are done to. An address may name several actions, which are then one more choice.
func (f logFilter) Actions() (all []choiceGroup) {
	listed := f.Action == ""
	for d := range fsm.Deeds() {
		if !d.Writes() && d.Who != fsm.ByItself {
			continue
		}
		on := d.Action.On()
		i := slices.IndexFunc(all, func(g choiceGroup) bool { return g.Name == on })
		if i < 0 {
			i, all = len(all), append(all, choiceGroup{on, []choice{{on + ".", "every " + on + " event"}}})
		}
		all[i].Choices = append(all[i].Choices, choice{string(d.Action), plain.Action(string(d.Action))})
		listed = listed || f.Action == string(d.Action) || f.Action == on+"."
	}
	if !listed {
		all = append(all, choiceGroup{"from the address", []choice{{f.Action, plain.Actions(strings.Fields(f.Action))}}})
	}
	return all
}

// After is the address of the page that a token names.
func (f logFilter) After(token string) string {
	return to("log", "subject", f.Subject, "actor", f.Actor, "action", f.Action, "since", f.Since, "until", f.Until, "all", f.All,
		"about", f.About, "after", token)
}

func (f logFilter) request() (q *vaultpb.ListEventsRequest, err error) {
	q = &vaultpb.ListEventsRequest{Subject: f.Subject, Actor: f.Actor, Actions: strings.Fields(f.Action), NewestFirst: true}
	if f.Hides() {
		q.ExceptActions = housekeeping
	}
	if q.Since, err = midnight(f.Since, 0); err != nil {
		return nil, err
	}
	if q.Until, err = midnight(f.Until, day); err != nil {
		return nil, err
	}
	if f.Until != "" && f.Until < f.Since {
		return nil, kind.New(kind.InvalidArgument, "the last day is before the first day", nil)
	}
	return q, nil
}

// midnight returns the start of a day plus an offset, or nil for no day.
func midnight(typed string, offset time.Duration) (*timestamppb.Timestamp, error) {
	if typed == "" {
		return nil, nil
	}
	at, err := time.Parse(time.DateOnly, typed)
	if err != nil {
		return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("%.40q is not a date: write it as YYYY-MM-DD", typed), nil)
	}
	return timestamppb.New(at.Add(offset)), nil
}

// searchLog returns a page of events. If about names an identity, the page has only those that affect it.
func (v *visit) searchLog(about string, query *vaultpb.ListEventsRequest) (*vaultpb.EventList, error) {
	return logline.Search(about, query, func(q *vaultpb.ListEventsRequest) (*vaultpb.EventList, error) { return v.ListEvents(v.ctx(), q) })
}

// choose finds the leaves of a filter, the newest first.
func (v *visit) choose(view *logView, into *vaultpb.ProveEventsRequest) error {
	q, err := view.request()
	if err != nil {
		return err
	}
	view.Further = v.get("after")
	for begun := time.Now(); ; {
		q.PageToken, q.PageSize = view.Further, int32(pageSize-len(into.GetLeaves()))
		page, err := v.searchLog(view.About, q)
		for _, e := range page.GetItems() {
			into.Leaves = append(into.Leaves, e.GetLeaf())
		}
		view.Further, view.Archived = page.GetNextPageToken(), page.GetArchived() != nil
		if view.Further == "" || len(into.GetLeaves()) >= pageSize || time.Since(begun) > searchTime {
			return err
		}
	}
}

package calendar

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	kindDates = "dates" // a call between nodes
	// datesTime is how long a node may take to answer before the page names it as missing.
	datesTime     = 3 * time.Second
	defaultWithin = 90 * day
	// MaxPage is larger than that of other lists, because each page walks all keys.
	MaxPage     = 10_000
	defaultPage = 100
	// maxPageBytes keeps a page of long names within a message.
	maxPageBytes = 3 << 20
	entryBytes   = 200 // beside its texts
)

// Lister shows callers their part of the calendar.
type Lister struct{ plane *control.Plane }

// NewLister answers the other nodes with this one's dates. own may be nil.
func NewLister(plane *control.Plane, own func() NodeDates) *Lister {
	control.Handle(plane, kindDates, func(context.Context, struct{}) (NodeDates, error) {
		if own == nil {
			return NodeDates{}, nil
		}
		return own(), nil
	})
	return &Lister{plane}
}

// Query selects entries.
type Query struct {
	Within    time.Duration // 0: 90 days
	NeedsWork bool          // leave out what renews itself or was never used
	Alert     string        // only what this alert announces
	Token     string
	Size      int
}

// Page has entries by date. Next is empty on the last one.
type Page struct {
	Entries []Entry
	Silent  []fsm.NodeID // whose own dates are missing
	Partial bool         // the caller's rights do not cover the whole cluster
	Next    string
	Index   uint64
}

func (q Query) after() (last Entry, err error) {
	switch {
	case q.Within < 0 || q.Within > fsm.MaxPeriod:
		return last, fmt.Errorf("%w: within must be positive, and at most 100 years", control.ErrInvalid)
	case q.Size < 0 || q.Size > MaxPage:
		return last, fmt.Errorf("%w: a page of %d; use 1 to %d", control.ErrInvalid, q.Size, MaxPage)
	case q.Token == "":
		return last, nil
	}
	text, err := base64.RawURLEncoding.DecodeString(q.Token)
	if err != nil || json.Unmarshal(text, &last) != nil {
		return last, fmt.Errorf("%w: the page token %.40q; list again from the beginning", control.ErrInvalid, q.Token)
	}
	return last, nil
}

func (q Query) chooses(e Entry) bool {
	idle := e.Renews || e.unused
	return (q.Alert == "" || e.Alert == q.Alert) && (!q.NeedsWork || !idle)
}

// List returns the entries about what the caller may read anyway.
func (l *Lister) List(ctx context.Context, who policy.Principal, q Query) (Page, error) {
	last, err := q.after()
	if err != nil {
		return Page{}, err
	}
	s, err := l.plane.CurrentFor(ctx, who, fsm.ListKeys, fsm.Resource{})
	if err != nil {
		return Page{}, err
	}
	now, _ := l.plane.Clock.Known()
	c := Calendar{State: s, Now: fsm.TimeOf(now)}
	r := reader{s, who}
	within := cmp.Or(q.Within, defaultWithin)
	size := cmp.Or(q.Size, defaultPage)
	page := Page{Index: s.Applied(), Partial: !r.seesAll()}
	add := func(e Entry) {
		if !q.chooses(e) || (q.Token != "" && Compare(e, last) <= 0) || !r.sees(e) {
			return
		}
		page.Entries = append(page.Entries, r.redact(e))
		if len(page.Entries) > 4*size {
			slices.SortFunc(page.Entries, Compare)
			page.Entries = page.Entries[:size+1]
		}
	}
	for e := range c.Within(within) {
		add(e)
	}
	page.Silent = l.askNodes(ctx, c, within, add)
	return page.cut(size)
}

func (p Page) cut(size int) (Page, error) {
	slices.SortFunc(p.Entries, Compare)
	bytes := 0
	for i, e := range p.Entries[:max(len(p.Entries)-1, 0)] {
		bytes += entryBytes + 2*len(e.Name) + len(e.Detail) + len(e.Addresses)*entryBytes/4
		if i+1 == size || bytes > maxPageBytes {
			token, err := json.Marshal(Entry{Kind: e.Kind, Name: e.Name, Version: e.Version, ID: e.ID, At: e.At})
			p.Entries = p.Entries[:i+1]
			p.Next = base64.RawURLEncoding.EncodeToString(token)
			return p, err
		}
	}
	return p, nil
}

func (l *Lister) askNodes(ctx context.Context, c Calendar, within time.Duration, add func(Entry)) (silent []fsm.NodeID) {
	type answer struct {
		node  fsm.NodeID
		dates NodeDates
		err   error
	}
	ctx, cancel := context.WithTimeout(ctx, datesTime)
	defer cancel()
	answers := control.AskAll(ctx, l.plane, c.State, func(ctx context.Context, n fsm.Node) answer {
		dates, err := control.Ask[NodeDates](ctx, l.plane, n.ID, kindDates, struct{}{})
		return answer{n.ID, dates, err}
	})
	for _, a := range answers {
		if a.err != nil {
			silent = append(silent, a.node)
		}
		for _, e := range c.ofNode(a.node, a.dates) {
			if e.listed(c.Now.Add(within)) {
				add(e)
			}
		}
	}
	return silent
}

package alert

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/internal/wholefile"
)

const (
	lookEvery = 5 * time.Second
	// A slow rule is checked every slowEvery. One that took less than quick is checked at every look, so a small cluster does not wait.
	slowEvery, quick = time.Minute, 5 * time.Millisecond
)

// Config of a Watch.
type Config struct {
	Facts func() Facts
	// IsCurrent reports whether the node has caught up with the cluster. It is called before Facts, and may wait briefly. nil: it has.
	IsCurrent func(context.Context) bool
	// Outage asks the other nodes for Facts.Outage. It is called only while this node has a leader and cannot use keys. nil: it is not.
	Outage func(context.Context) string
	// Record makes a change durable for the receivers. If it returns false, it is called again at the next look. nil: the node has no receivers.
	Record func(ctx context.Context, a Alert, raised bool) bool
	// File keeps what was recorded as raised over a restart. It is needed with Record.
	File   string
	Logger *slog.Logger
}

// Watch raises and clears the alerts of one node.
type Watch struct {
	cfg    Config
	raised atomic.Pointer[[]Alert]

	rules    []watched // as Rules
	refused  []uint64  // Facts.Refused at the looks of the last RefusalsWithin
	recorded []Alert   // as raised, and not yet as cleared
	unsaved  bool

	dates     map[string]dates // several rules share this walk over the calendar
	datesRest time.Time        // until when it is not repeated
}

type watched struct {
	alert   *Alert    // nil: it is not raised
	what    string    // at the last check
	changed time.Time // when what became empty, or stopped being so
	rests   time.Time // until when it is not checked

	announced causes // when the alert was raised
}

// New reads what an earlier process had raised, and starts nothing.
func New(cfg Config) *Watch {
	w := &Watch{cfg: cfg, rules: make([]watched, len(Rules)), refused: []uint64{0}}
	if cfg.Record != nil {
		b, err := os.ReadFile(cfg.File)
		if err == nil {
			err = json.Unmarshal(b, &w.recorded)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			w.recorded = nil
			cfg.Logger.Warn("the saved alert state cannot be read, so active alerts are raised again", "err", err)
		}
	}
	for i, r := range Rules {
		w.rules[i].changed = time.Now()
		if at := index(w.recorded, r.Name); at >= 0 {
			w.rules[i].alert, w.rules[i].what = new(w.recorded[at]), w.recorded[at].What
		}
	}
	w.publish()
	return w
}

func index(all []Alert, name string) int {
	return slices.IndexFunc(all, func(a Alert) bool { return a.Name == name })
}

// Raised are the alerts as of the last look, in the order of Rules. The caller must not change them.
func (w *Watch) Raised() []Alert { return *w.raised.Load() }

// Run looks until ctx ends. It has no other end.
func (w *Watch) Run(ctx context.Context) error {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		w.look(ctx)
		if w.cfg.Record != nil {
			w.record(ctx)
		}
	}
}

// look measures how long something lasts by the monotonic clock, and dates by the cluster's.
func (w *Watch) look(ctx context.Context) {
	current := w.cfg.IsCurrent == nil || w.cfg.IsCurrent(ctx)
	if ctx.Err() != nil {
		return
	}
	f := w.cfg.Facts()
	if w.cfg.Outage != nil && (f.Sealed || f.NoLease) {
		if f.Outage = w.outage(ctx, f.Leaderless); ctx.Err() != nil {
			return
		}
	}
	w.refused = append(w.refused[max(0, len(w.refused)-int(RefusalsWithin/lookEvery)):], f.Refused)
	f.Refused -= w.refused[0]
	if began := time.Now(); f.Complete && current && !began.Before(w.datesRest) {
		if w.dates = findDates(f.State, f.Now); time.Since(began) >= quick {
			w.datesRest = began.Add(slowEvery)
		}
	}
	f.dates = w.dates
	for i, r := range Rules {
		s, now := &w.rules[i], time.Now()
		lacksState := !f.Complete || (!current && !r.observed)
		cannotJudge := r.Cluster && lacksState || r.unknown != nil && r.unknown(f)
		if !r.Watched() || cannotJudge || now.Before(s.rests) {
			continue
		}
		if r.read != nil {
			r.read(&f)
		}
		what, entries := r.evaluate(f)
		if r.slow && time.Since(now) >= quick {
			s.rests = now.Add(slowEvery)
		}
		if (what == "") != (s.what == "") {
			s.changed = now
		}
		s.what = what
		switch lasted := now.Sub(s.changed); {
		case what != "" && s.alert != nil && !s.hasNews(r, f.dates[r.Name].causes, f.Now):
			s.alert.What = what
			s.alert.entries = entries
		case what != "" && lasted >= r.hold:
			s.announced = f.dates[r.Name].causes
			s.alert = &Alert{Name: r.Name, Since: f.Now, What: what, Causes: s.announced.digest(), entries: entries}
			s.alert.Waived = r.waived != nil && r.waived(f)
			say := w.cfg.Logger.Warn
			if r.SeverityOnNode() == Notice {
				say = w.cfg.Logger.Info
			}
			say("alert raised", "alert", r.Name, "what", what, "next", r.Next)
		case what == "" && s.alert != nil && lasted >= r.calm:
			s.alert = nil
			w.cfg.Logger.Info("alert cleared", "alert", r.Name)
		}
		if s.alert != nil && entries != nil && !r.Cluster {
			s.alert.Keys = r.keyNames(entries.all)
		}
	}
	w.publish()
}

// outage neither raises nor clears the alert on a node without a leader, which cannot tell whether others serve. It raises node-alone.
func (w *Watch) outage(ctx context.Context, leaderless bool) string {
	if !leaderless {
		return w.cfg.Outage(ctx)
	}
	raised := w.Raised()
	if at := index(raised, NoNodeServes); at >= 0 {
		return raised[at].What
	}
	return ""
}

func (w *Watch) publish() {
	var all []Alert
	for _, s := range w.rules {
		if s.alert != nil {
			all = append(all, *s.alert)
		}
	}
	w.raised.Store(&all)
}

// record brings what the receivers are told up to what is raised. The file is written last, so a crash repeats a record and loses none.
func (w *Watch) record(ctx context.Context) {
	raised := w.Raised()
	w.recorded = slices.DeleteFunc(w.recorded, func(old Alert) bool {
		at := index(raised, old.Name)
		cleared := (at < 0 || raised[at].Since != old.Since) && w.cfg.Record(ctx, old, false)
		w.unsaved = w.unsaved || cleared
		return cleared
	})
	for _, a := range raised {
		if index(w.recorded, a.Name) < 0 && !a.Rule().unanimous && w.cfg.Record(ctx, a, true) {
			w.recorded, w.unsaved = append(w.recorded, a), true
		}
	}
	if !w.unsaved {
		return
	}
	b, err := json.Marshal(w.recorded)
	if err == nil {
		err = wholefile.Replace(w.cfg.File, b)
	}
	w.unsaved = err != nil // it is tried again; until then a restart repeats records
}

package alert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// A node tells of each event in a message of its own, unless there are many. Then one message stands for all new events of a kind, and
// follows the previous one of that kind after summaryEvery at the earliest.
const (
	announceEvery            = 500 * time.Millisecond
	singleBurst, singleEvery = 20, time.Minute
	maxSingles               = 5 // of one kind at once
	summaryEvery             = 4 * time.Second
)

// Message tells the receivers of some events of one kind. It names no key and no identity, because anyone may read a chat.
type Message struct {
	Kind fsm.MisuseKind `json:"kind"`
	// ID is the same when it is raised and when it is cleared.
	ID   string `json:"id"`
	What string `json:"what"`
	// Events has when each was raised, by its id.
	Events map[string]fsm.Time `json:"events"`
	// Page is set in a message of the kind RequestOpened, whose Events are requests.
	Page string `json:"page,omitempty"`
	// Lesser marks a message whose events are warnings although their kind is critical: see fsm.StaleMAC.
	Lesser bool `json:"lesser,omitempty"`
}

// AnnouncerConfig is the configuration of an Announcer.
type AnnouncerConfig struct {
	// State returns nil while the node is catching up.
	State func() *fsm.State
	// Record makes a message durable for the receivers. If it returns false, it is called again. nil: the node has no receivers.
	Record func(ctx context.Context, m Message, raised bool) bool
	// File keeps what was recorded over a restart. It is needed with Record.
	File   string
	Logger *slog.Logger
}

// Announcer tells one node's receivers and its process log when events are raised, and when they are acknowledged.
type Announcer struct {
	cfg        AnnouncerConfig
	told       announced
	unsaved    bool
	singles    *rate.Limiter
	requests   *rate.Limiter
	summarised map[fsm.MisuseKind]time.Time
}

// announced is what the file has: the messages that are raised and not cleared, and the state that they came from.
type announced struct {
	Epoch    uint32    `json:"epoch"`
	Index    uint64    `json:"index"`
	Messages []Message `json:"messages"`
}

// NewAnnouncer reads what an earlier process has announced, and starts nothing.
func NewAnnouncer(cfg AnnouncerConfig) *Announcer {
	a := &Announcer{cfg: cfg, singles: rate.NewLimiter(rate.Every(singleEvery), singleBurst), summarised: map[fsm.MisuseKind]time.Time{}}
	a.requests = rate.NewLimiter(rate.Every(singleEvery), singleBurst)
	if cfg.Record == nil {
		return a
	}
	b, err := os.ReadFile(cfg.File)
	if err == nil {
		err = json.Unmarshal(b, &a.told)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.told = announced{}
		cfg.Logger.Warn("the saved list of announced events cannot be read, so open events are announced again", "err", err)
	}
	return a
}

// Run announces until ctx ends. It has no other end.
func (a *Announcer) Run(ctx context.Context) error {
	tick := time.NewTicker(announceEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		// A node that replays its log passes through states that it has announced before.
		if s := a.cfg.State(); s != nil && (s.Cluster().Epoch != a.told.Epoch || s.Applied() >= a.told.Index) {
			a.announce(ctx, s)
		}
	}
}

// announce brings what the receivers know up to a state. The file is written last, so a crash repeats a message and loses none.
func (a *Announcer) announce(ctx context.Context, s *fsm.State) {
	open, told := map[string]*fsm.Misuse{}, map[string]fsm.Time{}
	for m := range s.Misuses().Open("") {
		open[m.ID] = m
	}
	a.told.Messages = slices.DeleteFunc(a.told.Messages, func(m Message) bool {
		stays := slices.ContainsFunc(slices.Collect(maps.Keys(m.Events)), func(id string) bool { return open[id] != nil || isOpen(s, id) })
		return !stays && a.record(ctx, m, false)
	})
	for _, m := range a.told.Messages {
		for id, raised := range m.Events {
			told[id] = max(told[id], raised)
		}
	}
	for _, kind := range fsm.MisuseKinds() {
		fresh := slices.DeleteFunc(slices.Collect(s.Misuses().Open(kind)), func(m *fsm.Misuse) bool { return told[m.ID] >= m.Raised })
		lesser := slices.DeleteFunc(slices.Clone(fresh), func(m *fsm.Misuse) bool { return !isLesser(m) })
		for _, m := range slices.Concat(a.messages(slices.DeleteFunc(fresh, isLesser)), a.messages(lesser)) {
			if a.record(ctx, m, true) { // one that raises an event again replaces its first message
				a.told.Messages = append(slices.DeleteFunc(a.told.Messages, func(old Message) bool { return old.ID == m.ID }), m)
			}
		}
	}
	a.announceRequests(ctx, s, told)
	if a.unsaved && a.cfg.Record != nil {
		a.told.Epoch, a.told.Index = s.Cluster().Epoch, s.Applied()
		b, err := json.Marshal(a.told)
		if err == nil {
			err = wholefile.Replace(a.cfg.File, b)
		}
		a.unsaved = err != nil // it is tried again; until then a restart repeats messages
	}
}

func isLesser(m *fsm.Misuse) bool { return m.Kind.Critical() && !m.Critical() }

// messages returns those that are due now for new events of one kind and severity.
func (a *Announcer) messages(fresh []*fsm.Misuse) (all []Message) {
	if len(fresh) == 0 {
		return nil
	}
	r, now := EventRuleOf(fresh[0].Kind), time.Now()
	lesser := isLesser(fresh[0])
	lane := r.Kind + fsm.MisuseKind(when(lesser, " %s", fsm.StaleMAC)) // a summary of warnings must not delay a critical message
	if now.Sub(a.summarised[lane]) < summaryEvery {
		return nil
	}
	if len(fresh) <= maxSingles && a.singles.AllowN(now, len(fresh)) {
		for _, m := range fresh {
			what := fmt.Sprintf("%s (event %s%s)", r.What, m.ID, when(m.Count > 1, ", %d attempts", m.Count))
			all = append(all, Message{Kind: r.Kind, ID: m.ID, What: what, Lesser: lesser, Events: map[string]fsm.Time{m.ID: m.Raised}})
		}
		return all
	}
	a.summarised[lane] = now
	summary := Message{Kind: r.Kind, ID: fmt.Sprintf("%s+%d", fresh[0].ID, len(fresh)-1), Events: map[string]fsm.Time{}}
	summary.Lesser = lesser
	summary.What = fmt.Sprintf("%s (event %s%s)", r.What, fresh[0].ID, when(len(fresh) > 1, " and %d more", len(fresh)-1))
	for _, m := range fresh {
		summary.Events[m.ID] = m.Raised
	}
	return []Message{summary}
}

func (a *Announcer) record(ctx context.Context, m Message, raised bool) bool {
	if a.cfg.Record != nil && !a.cfg.Record(ctx, m, raised) {
		return false
	}
	if a.unsaved = true; raised {
		a.cfg.Logger.Warn("alert raised", "alert", m.Kind, "what", m.What, "next", m.Next())
	} else {
		a.cfg.Logger.Info("alert cleared", "alert", m.Kind, "what", m.What)
	}
	return true
}

// EventNext is the command that a message offers. It shows an overseer who tried what.
const EventNext = "conclave alerts"

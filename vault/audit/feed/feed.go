package feed

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// Sink is the wire to one receiver. One goroutine calls it.
type Sink interface {
	// Deliver returns nil when the receiver has read the records (there may be none), and has been up without a break since the first Deliver after Close.
	// It neither changes the slice nor keeps it.
	Deliver(context.Context, []Record) error
	// Close lets go of the receiver until the next Deliver.
	Close()
}

// Head is how far the lifecycle log of the node's state goes.
type Head struct {
	Size   uint64
	Epoch  uint32 // 0 unless the cluster was recovered or restored
	Begins uint64 // the leaf at which that epoch began
}

// Config of a feed; every field is needed unless it says otherwise.
type Config struct {
	Kind, Name    string // of the receiver, such as "syslog" and "siem"
	Cluster, Node string
	Sink          Sink
	// Classes are those whose uses are sent; nil: all. Events and refusals are always sent.
	Classes []string
	// OnlyAlerts: nothing else is sent, whatever Classes says. Such a receiver counts for no caller of Await.
	OnlyAlerts bool
	// MinSeverity is one of Severities. Alerts below it are not sent; empty: all are.
	MinSeverity string
	// Settle is how long the receiver may take to store what it has read; 0: it has stored it when Deliver returns.
	Settle time.Duration
	// Cursor is the path of the cursor's file.
	Cursor  string
	Head    func() Head
	Journal *journal.Journal
	Usage   *usage.Log
	Logger  *slog.Logger
}

func (c Config) wants(class string) bool {
	return !c.OnlyAlerts && (c.Classes == nil || slices.Contains(c.Classes, class))
}

const (
	// lookEvery is how often the logs are read, and a dead receiver is called.
	lookEvery = time.Second
	// saveEvery is how often at most the cursor is written. Its two fsyncs cost as much as hundreds of records, and an old cursor only repeats some after a crash.
	saveEvery = 10 * time.Second
	// pace is the least time between deliveries that callers of Await ask for. They share one, and each may cost a connection.
	pace = 20 * time.Millisecond
	// A delivery has so many records of each log. It begins small and grows while it is quick, so that a slow receiver can finish one.
	minBatch, maxBatch = 64, 4096
	deliverTime        = 20 * time.Second
	// awaitTime leaves a client the time to try another node.
	awaitTime = 3 * time.Second
	// stopTime is what a node that stops gives its last records.
	stopTime = time.Second
)

// Status of a receiver.
type Status struct {
	Kind, Name string
	Classes    []string // as in Config
	// Backlog counts the records of both logs behind the cursor, also uses of classes that will not be sent. It has at least those of the last Config.Settle.
	Backlog uint64
	// Behind is the time since the receiver had read all there was, or since the start. It is about a second when all is well.
	Behind time.Duration
	// Err is the last error; nil again when it is over.
	Err error
}

// Feeds are all those of a node; there may be none.
type Feeds []*feed

type feed struct {
	cfg    Config
	kick   chan struct{}
	recent *recent
	*board

	// Only run writes these, under the board's lock.
	safe    cursor    // the receiver has stored what is before it
	read    uint64    // and has read the usage log below this record,
	hole    uint64    // but perhaps not below this one
	current time.Time // when it had read all
	down    bool      // the last delivery failed
	err     error

	// Only run touches these.
	reader  *reader // nil: go on at safe
	batch   int
	unsure  []delivery // read by the receiver, and perhaps only in its memory
	saved   cursor
	savedAt time.Time
	unsaved error
}

// delivery ended at a cursor and at a time.
type delivery struct {
	end cursor
	at  time.Time
}

// board is shared by the feeds of a node, so that a caller can wait for any of them.
type board struct {
	mu      sync.Mutex
	changed chan struct{} // closed and replaced after every round
}

// New reads the cursors and starts nothing. All feeds have the same logs. A feed without a cursor that can be read begins at the beginning of the logs.
func New(configs ...Config) (all Feeds) {
	shared, latest := &board{changed: make(chan struct{})}, &recent{}
	for _, cfg := range configs {
		if cfg.OnlyAlerts {
			cfg.Head = func() Head { return Head{} } // no event is read
		}
		f := &feed{cfg: cfg, kick: make(chan struct{}, 1), recent: latest, board: shared, current: time.Now()}
		b, err := os.ReadFile(cfg.Cursor)
		if err == nil {
			err = json.Unmarshal(b, &f.saved)
		}
		if err == nil {
			f.safe = f.saved
		} else if !errors.Is(err, os.ErrNotExist) {
			cfg.Logger.Warn("a receiver's cursor cannot be read, so the logs are sent from their beginning", "receiver", cfg.Name, "err", err)
		}
		all = append(all, f)
	}
	return all
}

// Run sends until ctx ends, and once more then. It has no other end.
func (all Feeds) Run(ctx context.Context) error {
	sending, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var running sync.WaitGroup
	for _, f := range all {
		running.Go(func() { f.run(sending, ctx.Done()) })
	}
	<-ctx.Done()
	defer time.AfterFunc(stopTime, stop).Stop()
	running.Wait()
	return nil
}

// Status says how each receiver does. It waits for none.
func (all Feeds) Status() []Status {
	out := make([]Status, len(all))
	for i, f := range all {
		events, uses := f.cfg.Head().Size, f.cfg.Usage.Durable()
		f.mu.Lock()
		out[i] = Status{Kind: f.cfg.Kind, Name: f.cfg.Name, Classes: f.cfg.Classes, Backlog: events - min(events, f.safe.Leaf) + uses - min(uses, f.safe.Sequence), Behind: time.Since(f.current), Err: f.err}
		f.mu.Unlock()
	}
	return out
}

// Await returns when a receiver of a class's uses has read the record of the usage log before end. It fails at once if all of them are down; end 0 asks only that.
// Clients see its errors, so those name no address.
func (all Feeds) Await(ctx context.Context, class string, end uint64) error {
	takers := slices.DeleteFunc(slices.Clone(all), func(f *feed) bool { return !f.cfg.wants(class) })
	if len(takers) == 0 {
		return fmt.Errorf("no receiver is configured for the uses of class %s", class)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, awaitTime, fmt.Errorf("no receiver read the record within %s", awaitTime))
	defer cancel()
	for b := takers[0].board; ; {
		b.mu.Lock()
		up := slices.ContainsFunc(takers, func(f *feed) bool { return !f.down })
		read := slices.ContainsFunc(takers, func(f *feed) bool { return !f.down && (end == 0 || f.hole < end && end <= f.read) })
		changed := b.changed
		b.mu.Unlock()
		if read {
			return nil
		}
		if !up {
			return errors.New("no receiver can be reached")
		}
		for _, f := range takers {
			select {
			case f.kick <- struct{}{}:
			default:
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (f *feed) run(ctx context.Context, stopping <-chan struct{}) {
	defer f.cfg.Sink.Close()
	defer f.save()
	for last := false; ctx.Err() == nil; {
		paced := time.After(pace)
		if f.round(ctx) {
			continue
		}
		if last {
			return
		}
		kick := f.kick
		if f.down {
			kick = nil
		}
		backoff, ok := errors.AsType[*Backoff](f.err)
		if !ok {
			backoff = &Backoff{Wait: lookEvery}
		}
		select {
		case <-kick:
			<-paced
		case <-time.After(backoff.Wait):
		case <-stopping:
			if backoff.Requested {
				return
			}
			last = true
		}
	}
}

// round sends one batch, publishes what came of it, and says whether there is more.
func (f *feed) round(ctx context.Context) (more bool) {
	safe, more, err := f.send(ctx)
	was := f.err
	f.mu.Lock()
	if f.down = err != nil; f.down {
		f.err, f.reader, f.unsure = err, nil, nil
	} else {
		f.err, f.safe, f.read, f.hole = cmp.Or(f.reader.stalled, f.unsaved), safe, f.reader.at.Sequence, max(f.hole, f.reader.hole)
		if !more && f.reader.stalled == nil {
			f.current = time.Now()
		}
	}
	close(f.changed)
	f.changed = make(chan struct{})
	f.mu.Unlock()
	if f.down || f.cfg.Settle > 0 && len(f.unsure) == 0 {
		f.cfg.Sink.Close()
	}
	if time.Since(f.savedAt) >= saveEvery {
		f.save()
	}
	switch {
	case was == nil && f.err != nil:
		f.cfg.Logger.Warn("a receiver falls behind", "receiver", f.cfg.Name, "err", f.err)
	case was != nil && f.err == nil:
		f.cfg.Logger.Info("a receiver takes records again", "receiver", f.cfg.Name)
	}
	return more
}

// send delivers the next batch, and returns how far the cursor may go.
func (f *feed) send(ctx context.Context) (safe cursor, more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, deliverTime)
	defer cancel()
	safe = f.safe
	if f.reader == nil {
		if err := f.cfg.Sink.Deliver(ctx, nil); err != nil { // a dead receiver costs no reading
			return safe, false, err
		}
		f.reader, f.batch = &reader{cfg: f.cfg, at: safe, recent: f.recent}, minBatch
	}
	records, more, err := f.reader.read(f.batch)
	if err != nil {
		return safe, false, err
	}
	began := time.Now()
	settled := func() bool { return len(f.unsure) > 0 && began.Sub(f.unsure[0].at) >= f.cfg.Settle }
	if len(records) > 0 || settled() {
		if err := f.cfg.Sink.Deliver(ctx, records); err != nil {
			return safe, false, err
		}
	}
	for settled() {
		safe, f.unsure = f.unsure[0].end, f.unsure[1:]
	}
	if len(records) > 0 && f.cfg.Settle > 0 {
		f.unsure = append(f.unsure, delivery{f.reader.at, time.Now()})
	} else if len(f.unsure) == 0 { // they are stored, or it passed over what this receiver does not want
		safe = f.reader.at
	}
	if more && time.Since(began) < deliverTime/8 {
		f.batch = min(2*f.batch, maxBatch)
	}
	return safe, more, nil
}

// save writes the cursor. If it cannot, sending goes on: an old cursor costs repeats and loses nothing.
func (f *feed) save() {
	if f.safe == f.saved {
		return
	}
	b, err := json.Marshal(f.safe)
	if err == nil {
		err = wholefile.Replace(f.cfg.Cursor, b)
	}
	if f.savedAt = time.Now(); err != nil {
		f.unsaved = fmt.Errorf("its cursor cannot be saved, so a restart will repeat records: %w", err)
		return
	}
	f.saved, f.unsaved = f.safe, nil
}

package feed_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

const settle = 10 * time.Second

// node has real logs and a feed, in virtual time. It is the feed's Sink, too.
type node struct {
	*testing.T
	dir          string
	cfg          feed.Config
	feeds        feed.Feeds
	boots        int
	segmentBytes int64 // 0: some three uses
	stop         func()

	mu         sync.Mutex
	head       feed.Head
	dead, hung bool
	refusal    error // of the next delivery only
	got        []feed.Record
}

func (n *node) Close() {}

func (n *node) Deliver(ctx context.Context, records []feed.Record) error {
	n.mu.Lock()
	if n.hung {
		n.mu.Unlock()
		<-ctx.Done()
		return ctx.Err()
	}
	defer n.mu.Unlock()
	if err := n.refusal; err != nil {
		n.refusal = nil
		return err
	}
	if n.dead {
		return errors.New("dead")
	}
	n.got = append(n.got, records...)
	return nil
}

func (n *node) locked(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func play(t *testing.T, story func(*node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{T: t, dir: t.TempDir()}
		j, err := journal.Open(filepath.Join(n.dir, "log"), datakey.New([datakey.Size]byte{}))
		must(t, err)
		defer j.Close()
		n.cfg = feed.Config{
			Name: "siem", Cluster: "c", Node: "n1", Sink: n, Classes: []string{"dear"}, Settle: settle, Cursor: filepath.Join(n.dir, "cursor"), Journal: j, Logger: slog.New(slog.DiscardHandler),
			Head: func() (h feed.Head) { n.locked(func() { h = n.head }); return h },
		}
		n.start()
		defer func() { n.stop() }()
		n.want("feed.begun node.started")
		story(n)
	})
}

func background(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- run(ctx) }()
	return sync.OnceFunc(func() { cancel(); <-done })
}

// start begins a process, whose usage log has some three uses in a file.
func (n *node) start() {
	n.boots++
	var err error
	n.cfg.Usage, err = usage.Open(usage.Config{
		Dir: n.dir, Key: datakey.New([datakey.Size]byte{}), Node: "n1", Boot: fmt.Sprint(n.boots), Now: time.Now, Logger: n.cfg.Logger, SegmentBytes: cmp.Or(n.segmentBytes, 640), Sync: func(*os.File) error { return nil },
	})
	must(n, err)
	n.feeds = feed.New(n.cfg)
	log, feeds := background(n.cfg.Usage.Run), background(n.feeds.Run)
	n.stop = func() { log(); feeds() }
}

func (n *node) use(class, actions string) (end uint64) {
	for action := range strings.FieldsSeq(actions) {
		e := usage.Entry{Time: time.Now(), Key: "k", Class: class, Action: action, Outcome: usage.Done}
		must(n, n.cfg.Usage.Settle(n.Context(), &e))
		end = e.Sequence + 1
	}
	return end
}

func (n *node) event(leaf uint64, action fsm.Action) {
	must(n, n.cfg.Journal.Append(leaf, fsm.Event{Leaf: leaf, Time: fsm.TimeOf(time.Now()), Action: action}.Encode()))
	n.locked(func() { n.head.Size = max(n.head.Size, leaf+1) })
}

// after lets virtual time pass, and takes what has arrived.
func (n *node) after(d time.Duration) (got []feed.Record) {
	time.Sleep(d + time.Millisecond)
	n.locked(func() { got, n.got = n.got, nil })
	return got
}

// want compares the actions that arrive until all has settled.
func (n *node) want(actions string) []feed.Record {
	n.Helper()
	records := n.after(2 * settle)
	var got []string
	for _, r := range records {
		got = append(got, r.Action)
	}
	if strings.Join(got, " ") != actions {
		n.Fatalf("got %q, want %q", got, actions)
	}
	return records
}

func (n *node) files() []string {
	paths, err := segment.List(n.dir)
	must(n, err)
	return paths
}

func TestWhatHasNotSettledComesAgain(t *testing.T) {
	play(t, func(n *node) {
		n.event(0, "e0")
		n.use("dear", "u0")
		n.want("e0 u0")
		n.event(1, "e1")
		n.use("dear", "u1")
		first := n.after(settle / 2)
		n.locked(func() { n.dead = true })
		n.want("")
		if s := n.feeds.Status()[0]; s.Err == nil || s.Backlog != 2 || s.Behind < settle {
			n.Errorf("%+v", s)
		}
		n.locked(func() { n.dead = false })
		if again := n.want("e1 u1"); again[0].ID != first[0].ID || again[1].ID != first[1].ID {
			n.Errorf("%+v came again as %+v", first, again)
		}
		n.stop()
		n.want("node.stopped")
		n.start()
		n.use("cheap", "unwanted")
		n.want("node.stopped node.started")
		if s := n.feeds.Status()[0]; s.Err != nil || s.Backlog != 0 {
			n.Errorf("%+v", s)
		}
	})
}

func TestMissingUsesAreSaid(t *testing.T) {
	flip := func(path string, back int) error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		b[len(b)-back]++
		return os.WriteFile(path, b, 0o600)
	}
	for want, harm := range map[string]func(files []string) error{
		"usage.missing g h":           func(f []string) error { return errors.Join(os.Remove(f[0]), os.Remove(f[1])) },
		"a b c usage.missing g h":     func(f []string) error { return os.Remove(f[1]) },
		"a b c d e usage.missing g h": func(f []string) error { return flip(f[1], 33) },
		"a b usage.missing d e f g h": func(f []string) error { return flip(f[0], 115+datakey.Overhead) }, // a header
		"a b c d e f g usage.missing": func(f []string) error { return flip(f[2], 115+datakey.Overhead) },
		"a b c d e f g h":             func(f []string) error { return os.Remove(f[2]) }, // the log writes its newest file again
	} {
		t.Run(want, func(t *testing.T) {
			play(t, func(n *node) {
				end := n.use("dear", "a b c d e f g h")
				must(n, harm(n.files()))
				n.want(want)
				if err := n.feeds.Await(n.Context(), "dear", end); (err == nil) != strings.HasSuffix(want, "h") {
					n.Errorf("waiting for the last use: %v", err)
				}
			})
		})
	}
}

func TestAUsageLogThatLostItsEnd(t *testing.T) {
	play(t, func(n *node) {
		n.use("dear", "a b c d")
		n.want("a b c d")
		n.stop()
		must(n, os.Remove(n.files()[1]))
		n.locked(func() { n.dead, n.got = true, nil })
		n.start()
		n.use("dear", "x")
		n.locked(func() { n.dead = false })
		n.want("usage.replaced node.started a b c node.started usage.missing x")
	})
}

func TestEventsWaitForAGap(t *testing.T) {
	play(t, func(n *node) {
		n.event(0, "e0")
		n.event(2, "e2")
		n.want("e0 events.delayed")
		n.use("dear", "u")
		n.want("u")
		if n.feeds.Status()[0].Err == nil {
			n.Error("the status does not say it")
		}
		n.event(1, "e1")
		n.want("e1 e2")
	})
}

func TestAnotherHistory(t *testing.T) {
	for want, head := range map[string]feed.Head{"epoch.begun x1 x2": {Epoch: 2, Begins: 1}, "events.replaced x0 x1 x2": {}} {
		play(t, func(n *node) {
			n.event(0, "e0")
			n.event(1, "e1")
			n.want("e0 e1")
			n.stop()
			j, err := journal.Open(n.TempDir(), datakey.New([datakey.Size]byte{}))
			must(n, err)
			defer j.Close()
			n.cfg.Journal, n.head, n.got = j, head, nil
			for leaf, action := range []fsm.Action{"x0", "x1", "x2"} {
				n.event(uint64(leaf), action)
			}
			n.start()
			n.want(want + " node.stopped node.started")
		})
	}
}

func TestACursorThatCannotBeReadOrWritten(t *testing.T) {
	play(t, func(n *node) {
		n.stop()
		must(n, errors.Join(os.Remove(n.cfg.Cursor), os.Mkdir(n.cfg.Cursor, 0o700)))
		n.start()
		n.want("node.stopped feed.begun node.started node.stopped node.started")
		must(n, n.feeds.Await(n.Context(), "dear", n.use("dear", "u")))
		if n.feeds.Status()[0].Err == nil {
			n.Error("the status does not say it")
		}
	})
}

func TestAwaitNeedsOneReceiverOfTheClass(t *testing.T) {
	play(t, func(n *node) {
		dead := n.cfg
		dead.Sink, dead.Classes, dead.Cursor = &node{dead: true}, []string{"dear", "cheap"}, dead.Cursor+"2"
		alive := n.cfg
		sink := &node{}
		alive.Sink, alive.Cursor = sink, alive.Cursor+"3"
		both := feed.New(dead, alive)
		defer background(both.Run)()
		must(n, both.Await(n.Context(), "dear", n.use("dear", "u")))
		sink.locked(func() {
			if sink.hung = true; sink.got[len(sink.got)-1].Action != "u" {
				n.Error("the receiver has not read it")
			}
		})
		for class, want := range map[string]string{"dear": "within 3s", "cheap": "can be reached", "other": "is configured"} {
			if err := both.Await(n.Context(), class, n.use(class, "u")); err == nil || !strings.Contains(err.Error(), want) {
				n.Errorf("%s: %v", class, err)
			}
		}
	})
}

// TestReceiversAtTheirOwnPace share what one of them has read. Each gets every record once, also one that falls behind the others and catches up.
func TestReceiversAtTheirOwnPace(t *testing.T) {
	play(t, func(n *node) {
		n.stop()
		n.segmentBytes, n.cfg.Settle = 1<<20, 0
		n.cfg.Classes = []string{}
		n.start()
		n.cfg.Classes = nil
		var configs []feed.Config
		sinks := []*node{{}, {}, {}}
		for i, sink := range sinks {
			c := n.cfg
			c.Sink, c.Cursor = sink, fmt.Sprint(c.Cursor, i)
			configs = append(configs, c)
		}
		defer background(feed.New(configs...).Run)()
		const seconds, each = 12, 1100
		for second := range seconds {
			sinks[1].locked(func() { sinks[1].dead = second > 0 && second < 10 })
			sinks[2].locked(func() { sinks[2].dead = second%3 == 1 })
			for i := range each {
				_, err := n.cfg.Usage.Append(n.Context(), &usage.Entry{Time: time.Now(), Bytes: uint64(second*each + i), Outcome: usage.Done})
				must(n, err)
			}
			time.Sleep(time.Second)
		}
		for i, sink := range sinks {
			uses := slices.DeleteFunc(sink.after(3*time.Second), func(r feed.Record) bool { return r.Type != feed.Use })
			for at, r := range uses {
				if r.Bytes != uint64(at) || r.Node != "n1" {
					n.Fatalf("use %d of receiver %d is %+v", at, i, r)
				}
			}
			if len(uses) != seconds*each {
				n.Errorf("receiver %d has %d uses", i, len(uses))
			}
		}
	})
}

func TestAFloodIsCountedAndHidesNothing(t *testing.T) {
	play(t, func(n *node) {
		for range 1000 {
			n.cfg.Usage.RefuseConnection("api", nil, "handshake", errors.New("no"))
		}
		n.cfg.Usage.Refuse(usage.Entry{Time: time.Now(), Key: "k", Class: "cheap"})
		got := n.after(2 * time.Minute)
		if len(got) != 102 || got[100].Class != "cheap" || got[100].Count != 1 || got[101].Missing != 899 || got[101].Type != feed.Refusal {
			n.Errorf("%d records, the last %+v", len(got), got[len(got)-1])
		}
	})
}

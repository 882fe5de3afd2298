package cluster

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/internal/refusal"
)

// bridge is the one place where the logs of raft (hclog) and of memberlist (package log) become slog records.
type bridge struct {
	log  *slog.Logger
	mute string        // a message that is said elsewhere, and better: only whoever debugs sees it
	few  *rate.Limiter // of a component that logs what others make it log; nil: all lines are written
	left atomic.Int64  // lines that were not
	// unsent limits the lines about a snapshot that cannot be sent, which raft writes at every attempt. If nil, all are written.
	unsent *rate.Limiter
}

// unsentSnapshot is raft's message for any failure to send a snapshot.
const unsentSnapshot = "failed to send snapshot to"

// logger gives a component its log.
func (b *bridge) logger(component string) hclog.InterceptLogger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: component, Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(b)
	return l
}

// fewLines are as many as one stranger gets.
func fewLines() *rate.Limiter { return rate.NewLimiter(refusal.PerSecond, refusal.Burst) }

// level maps hclog's levels. Raft's "info" tells of every heartbeat timeout and vote, which is our "debug"; its "error" includes
// every peer that does not answer, which is a warning, since a node that must stop says so through Run.
func level(l hclog.Level) slog.Level {
	switch l {
	case hclog.Error:
		return slog.LevelWarn
	case hclog.Warn:
		return slog.LevelInfo
	default:
		return slog.LevelDebug
	}
}

// Accept implements hclog.SinkAdapter.
func (b *bridge) Accept(component string, l hclog.Level, msg string, args ...any) {
	at := level(l)
	if msg == b.mute || (msg == unsentSnapshot && b.unsent != nil && !b.unsent.Allow()) {
		at = slog.LevelDebug
	}
	if !b.log.Enabled(context.TODO(), at) { // hclog has no context to hand on
		return
	}
	log := b.log.With("component", component)
	if b.few != nil && at > slog.LevelDebug {
		if !b.few.Allow() {
			b.left.Add(1)
			return
		}
		if left := b.left.Swap(0); left != 0 {
			log.Warn("more lines were not written", "lines", left)
		}
	}
	log.Log(context.TODO(), at, named(msg), plain(args)...) // likewise
}

// machineInText is what raft's server ids have beside the names by which people know nodes.
var machineInText = regexp.MustCompile(fmt.Sprintf("/[0-9a-f]{%d}", 2*machineBytes))

// plain replaces hclog's lazily formatted values by text, and raft's server ids by names.
func plain(args []any) []any {
	out := make([]any, len(args))
	for i, a := range args {
		switch v := a.(type) {
		case int, uint64, bool, time.Duration:
			out[i] = a
		case hclog.Format:
			out[i] = named(fmt.Sprintf(fmt.Sprint(v[0]), v[1:]...))
		default:
			out[i] = named(fmt.Sprint(a))
		}
	}
	return out
}

func named(text string) string { return machineInText.ReplaceAllString(text, "") }

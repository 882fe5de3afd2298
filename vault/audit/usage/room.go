package usage

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// room is what a log needs to give its old files to an archive, and to tell when it will be full.
type room struct {
	rotate  chan chan struct{} // see Rotate
	reading sync.RWMutex       // readers share it, so that Drop takes no file from under them
	dropped atomic.Bool        // the size must be measured again
	fullIn  atomic.Int64       // see FullIn

	// Only Run touches these.
	cutting bool  // the next batch that can begins a segment, even if it has no record
	written int64 // bytes, by this process
	samples []sample
}

// Closed is a file of the log that is never written again.
type Closed struct {
	Path string
	End  uint64 // no record in it has this number or a higher one
	Size int64
	Last time.Time // when it was last written
}

// Closed lists such files, the oldest first. A file counts only when the link in the next one is durable: until then a crash can make it the newest again.
func (l *Log) Closed() ([]Closed, error) {
	durable := l.Durable()
	paths, err := segment.List(l.cfg.Dir)
	if err != nil {
		return nil, err
	}
	var all []Closed
	for i := 0; i+1 < len(paths); i++ {
		end, err := segment.FirstOf(paths[i+1])
		if err != nil || end >= durable {
			return all, err
		}
		info, err := os.Stat(paths[i])
		if err != nil {
			return all, err
		}
		all = append(all, Closed{Path: paths[i], End: end, Size: info.Size(), Last: info.ModTime()})
	}
	return all, nil
}

// Drop removes the oldest file, durably, so that no crash leaves a hole in the middle. The caller has made sure that it is kept elsewhere.
func (l *Log) Drop(ctx context.Context, c Closed) error {
	if l.index.keep(ctx, c.End); ctx.Err() != nil {
		return ctx.Err()
	}
	l.room.reading.Lock()
	err := os.Remove(c.Path)
	l.room.reading.Unlock()
	l.room.dropped.Store(true)
	return errors.Join(err, segment.SyncDir(l.cfg.Dir))
}

// MaxBytes is the size that the log may have.
func (l *Log) MaxBytes() int64 { return l.cfg.MaxBytes }

// Rotate returns when all earlier records are in closed files. It does nothing if the newest file has only its link, or if the disk has no space.
func (l *Log) Rotate(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case l.room.rotate <- done:
		return l.await(ctx, done)
	case <-l.stopped:
		return l.end()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// rotate is Run's half of Rotate.
func (l *Log) rotate(done chan struct{}) error {
	err := l.flush()
	l.room.cutting = err == nil && l.file.Count > 1 && !l.scarce
	for l.room.cutting && err == nil { // twice at most: records that have their numbers already go into the old file
		err = l.flush()
	}
	if err == nil {
		close(done)
	}
	return err
}

// FullIn is how long it takes until uses stay out, if no file leaves. The pace is that of the last hour or of the last day, whichever is faster. 0: not known, or never.
func (l *Log) FullIn() time.Duration { return time.Duration(l.room.fullIn.Load()) }

// sample is how much was written at a time.
type sample struct {
	at      time.Time
	written int64
}

// forecast computes FullIn. A process that is younger than an hour counts as an hour old, so that a short burst raises no alarm.
func (l *Log) forecast(now time.Time) {
	r := &l.room
	if len(r.samples) == 0 {
		r.samples = []sample{{at: now}}
	} else if now.Sub(r.samples[len(r.samples)-1].at) >= time.Minute {
		r.samples = append(slices.DeleteFunc(r.samples, func(s sample) bool { return now.Sub(s.at) > 24*time.Hour }), sample{now, r.written})
	}
	pace := func(s sample) float64 { return float64(r.written-s.written) / max(now.Sub(s.at), time.Hour).Seconds() }
	lately := slices.IndexFunc(r.samples, func(s sample) bool { return now.Sub(s.at) <= time.Hour })
	const century = 100 * 365 * 24 * 3600
	var seconds float64
	if perSecond := max(pace(r.samples[0]), pace(r.samples[lately])); l.total >= l.fullAt() {
		seconds = 1
	} else if perSecond > 0 {
		seconds = min(max(float64(l.fullAt()-l.total)/perSecond, 1), century)
	}
	r.fullIn.Store(int64(time.Duration(seconds) * time.Second))
}

// fullAt is the size from which on buffered uses stay out.
func (l *Log) fullAt() int64 { return l.cfg.MaxBytes - l.cfg.MaxBytes/durableShare - margin }

package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/internal/progress"
)

// meter is one line on a terminal that says how far a long job is. Short jobs and scripts see nothing.
type meter struct {
	mu                 sync.Mutex
	to                 io.Writer // nil: nobody looks, or it has ended
	done, total, scale int64     // total is 0 if nobody knows it; scale of them are one unit
	unit               string
	visible            *atomic.Bool // Env.metered
	began, drawn       time.Time
}

const (
	redrawEvery = 200 * time.Millisecond
	eraseLine   = "\r\x1b[K"
)

func NewMeter(e *Env, total, scale int64, unit string) *meter {
	p := &meter{total: total, scale: scale, unit: unit, began: time.Now(), visible: cmp.Or(e.metered, new(atomic.Bool))}
	if IsTerminal(e.Deps.Stderr) && e.Deps.Getenv("TERM") != "dumb" {
		p.to = e.Deps.Stderr
	}
	return p
}

func (p *meter) Add(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done += n; p.to == nil || p.done == 0 || time.Since(cmp.Or(p.drawn, p.began)) < redrawEvery {
		return
	}
	p.drawn = time.Now()
	rate := float64(p.done) / p.drawn.Sub(p.began).Seconds()
	line := fmt.Sprintf("%d %s", p.done/p.scale, p.unit)
	if p.total >= p.done {
		left := time.Duration(float64(p.total-p.done)/rate) * time.Second
		line = fmt.Sprintf("%d of %d %s (%d%%), %s left", p.done/p.scale, p.total/p.scale, p.unit, 100*p.done/p.total, left)
	}
	p.visible.Store(true)
	_, _ = fmt.Fprintf(p.to, "%s%s, %.0f a second ", eraseLine, line, rate/float64(p.scale)) // stderr is where an error would go
}

func (p *meter) End() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.erase()
	p.to = nil
}

// erase needs the lock.
func (p *meter) erase() {
	if p.to != nil && !p.drawn.IsZero() && p.visible.Swap(false) {
		_, _ = io.WriteString(p.to, eraseLine)
	}
}

// display is the progress.Display of every command.
func (e *Env) display(total int64, unit string) progress.Meter {
	m := NewMeter(e, total, 1, unit)
	if e.Flags.Output == formatJSON && !isRegularFile(e.Deps.Stdout) {
		m.End() // a list in JSON is one unfinished line, which the meter would erase
	}
	return m
}

func (e *Env) showsMeter() bool { return e.metered != nil && e.metered.Load() }

// eraseMeter makes room for other output. The meter's next step draws its line again.
func (e *Env) eraseMeter() {
	if e.showsMeter() && e.metered.Swap(false) {
		_, _ = io.WriteString(e.Deps.Stderr, eraseLine) // stderr is where an error would go
	}
}

func isRegularFile(w io.Writer) bool {
	f, is := w.(*os.File)
	if !is {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

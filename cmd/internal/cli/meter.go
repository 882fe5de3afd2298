package cli

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"time"
)

// meter is one line on a terminal that says how far a long job is. Short jobs and scripts see nothing.
type meter struct {
	mu                 sync.Mutex
	to                 io.Writer // nil: nobody looks, or it has ended
	done, total, scale int64     // total is 0 if nobody knows it; scale of them are one unit
	unit               string
	began, drawn       time.Time
}

const (
	redrawEvery = 200 * time.Millisecond
	eraseLine   = "\r\x1b[K"
)

func NewMeter(e *Env, total, scale int64, unit string) *meter {
	p := &meter{total: total, scale: scale, unit: unit, began: time.Now()}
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
	if p.to != nil && !p.drawn.IsZero() {
		_, _ = io.WriteString(p.to, eraseLine)
	}
}

package client

import (
	"cmp"
	"context"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/transport/kind"
)

// A node that lets a call wait in vain is tried last for a while, so that it costs one wait and not one for each call.

const (
	// longWait separates a node that refuses, which costs a round trip, from one that is silent.
	longWait = time.Second
	// silencePenalty is how long a silent node is tried last. A short-lived program has no other way to learn that the node is back.
	silencePenalty = 5 * time.Minute
)

// standing records whether a node answers.
type standing struct {
	answers  atomic.Uint64
	silentAt atomic.Int64 // Unix nanoseconds of the latest wait in vain; 0: it has answered since
}

// tooLong returns the wait after which a failed attempt of this call counts as silence. A caller whose deadline is shorter than
// longWait must get past a silent node too.
func (c *Client) tooLong(ctx context.Context) time.Duration {
	limit := min(longWait, c.cfg.AttemptTimeout/2)
	if deadline, has := ctx.Deadline(); has && time.Until(deadline) > 0 {
		limit = min(limit, time.Until(deadline)/2)
	}
	return limit
}

// observe makes an attempt, and records whether the node answered it or was silent for tooLong.
func (c *Client) observe(e *endpoint, tooLong time.Duration, attempt func() error) error {
	begun, answers := time.Now(), e.standing.answers.Load()
	err := attempt()
	switch k := kind.Of(err); {
	case k != kind.Unavailable && k != kind.Deadline:
		c.answered(e)
	case time.Since(begun) >= tooLong && e.standing.answers.Load() == answers: // a node that answers other calls is not silent
		e.standing.silentAt.Store(time.Now().UnixNano())
		c.prefer(nil, e)
		c.saveSilence(e.address)
	}
	return err
}

func (c *Client) answered(e *endpoint) {
	e.standing.answers.Add(1)
	if e.standing.silentAt.Load() != 0 && e.standing.silentAt.Swap(0) != 0 && c.cfg.SilenceDir != "" {
		_ = os.Remove(c.silenceFile(e.address)) // otherwise it expires
	}
}

// silentLast moves the silent nodes to the end. The one that was silent most recently is the last.
func silentLast(endpoints []*endpoint) {
	since := func(e *endpoint) int64 {
		at := e.standing.silentAt.Load()
		if at == 0 || time.Since(time.Unix(0, at)).Abs() > silencePenalty { // Abs: the clock may have been set back
			return 0
		}
		return at
	}
	slices.SortStableFunc(endpoints, func(a, b *endpoint) int { return cmp.Compare(since(a), since(b)) })
}

// silenceFile is an empty file whose modification time is that of the silence. Processes therefore need no lock to share it.
func (c *Client) silenceFile(address string) string {
	return filepath.Join(c.cfg.SilenceDir, url.QueryEscape(address)) // PathEscape leaves the colon, which Windows reserves
}

// saveSilence ignores errors: without the file, the next process only waits again.
func (c *Client) saveSilence(address string) {
	if c.cfg.SilenceDir == "" || os.MkdirAll(c.cfg.SilenceDir, 0o700) != nil {
		return
	}
	if path, now := c.silenceFile(address), time.Now(); os.WriteFile(path, nil, 0o600) == nil {
		_ = os.Chtimes(path, now, now)
	}
}

// loadSilence takes over what earlier processes have found out about a node.
func (c *Client) loadSilence(e *endpoint) {
	if c.cfg.SilenceDir == "" {
		return
	}
	if info, err := os.Stat(c.silenceFile(e.address)); err == nil {
		e.standing.silentAt.Store(info.ModTime().UnixNano())
	}
}

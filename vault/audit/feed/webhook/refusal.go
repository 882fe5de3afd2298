package webhook

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/vault/audit/feed"
)

const (
	// maxReceipt bounds an answer that lists a result for each record.
	maxReceipt = 4 << 20
	// maxBackoff is short, because keys of a forwarded class stay unusable until the next attempt.
	maxBackoff = 30 * time.Second
	// maxRetryAfter keeps one mistaken header from stopping the export for days.
	maxRetryAfter = time.Hour
)

// refusal is an answer that does not acknowledge every record of a request.
type refusal struct {
	status     int
	reason     string // the receiver's words, which may repeat a secret
	advice     string
	accepted   []int // positions of the records that it did accept
	retryAfter time.Duration
}

// judge reads the answer to a request of n records, and returns nil if it acknowledges all of them.
func (f Format) judge(answer *http.Response, n int) *refusal {
	code, limit := answer.StatusCode, int64(maxAnswer)
	if f.receipt != nil {
		limit = maxReceipt
	}
	body, _ := io.ReadAll(io.LimitReader(answer.Body, limit)) // a receipt that is cut short does not parse
	refused := &refusal{reason: string(body)}
	switch {
	case code/100 == 2 && f.receipt == nil:
		return nil
	case code/100 == 2:
		if refused = f.receipt(body, n); refused == nil {
			return nil
		}
	case code/100 == 3:
		refused.advice = "redirects are not followed, so give the final URL"
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		refused.advice = "check the token and the node's certificate"
	case code == http.StatusRequestEntityTooLarge:
		refused.advice = "configure it to accept requests of 1 MiB"
	case len(body) == 0:
		refused.advice = "see its log for the cause"
	}
	refused.status, refused.retryAfter = code, retryAfter(answer.Header)
	return refused
}

// retryAfter reads seconds or a date (RFC 9110 §10.2.3). A date is compared with the receiver's own clock, if the answer shows it.
func retryAfter(h http.Header) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	until, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		now = time.Now().Truncate(time.Second)
	}
	return min(max(until.Sub(now), 0), maxRetryAfter)
}

// backOff doubles the delay, and returns the refusal as an error that is safe to show.
func (s *Sink) backOff(r *refusal, host string, secrets []string) error {
	text := fmt.Sprintf("%s answered %d %s", host, r.status, http.StatusText(r.status))
	if reason := excerpt(r.reason, secrets); reason != "" {
		text += quote.Saying + reason
	}
	if r.advice != "" {
		text += "; " + r.advice
	}
	s.backoff = min(max(2*s.backoff, time.Second), maxBackoff)
	return &feed.Backoff{Err: errors.New(text), Wait: max(s.backoff, r.retryAfter), Requested: r.retryAfter > 0}
}

package access

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/kind"
)

const (
	// pollTimeout ends a poll that hangs, so that another one follows.
	pollTimeout = 30 * time.Second
	// maxBackoff bounds the pause that is added after failed polls. A provider's Retry-After may be longer.
	maxBackoff = 30 * time.Second
)

// patientPolls is the transport of the device flow's polls. The oauth2 package gives up at the first failure, although the code stays
// valid and the user may be entering it. So a temporary failure is reported to that package, after a pause, as a pending authorization.
type patientPolls struct {
	next http.RoundTripper
	say  func(format string, args ...any)

	backoff time.Duration
	failure error // of the last poll, if it was temporary
}

// RoundTrip implements http.RoundTripper.
func (p *patientPolls) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, body, err := p.poll(r)
	var refusal struct {
		Code string `json:"error"`
	}
	_ = json.Unmarshal(body, &refusal) // a proxy's error page has no code
	var retryAfter time.Duration
	switch {
	case r.Context().Err() != nil && err != nil, refusedByCluster(err):
		return nil, err
	case err != nil:
	case refusal.Code == "temporarily_unavailable": // a node that relays the poll says this of a 5xx
		err = errors.New("it is temporarily unavailable")
	case temporaryStatus(answer.StatusCode) && !slices.Contains([]string{"slow_down", "access_denied", "expired_token"}, refusal.Code):
		err, retryAfter = fmt.Errorf("status %d", answer.StatusCode), retryAfterOf(answer)
	default:
		p.backoff, p.failure = 0, nil
		return answer, nil
	}
	if p.failure == nil {
		p.say("The provider does not answer (%v). Your code stays valid, and the login keeps waiting.", err)
	}
	p.backoff, p.failure = min(max(2*p.backoff, time.Second), maxBackoff), err // RFC 8628 §3.5
	select {
	case <-time.After(max(p.backoff, retryAfter)):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	return &http.Response{
		StatusCode: http.StatusBadRequest, Request: r, Header: http.Header{"Content-Type": {"application/json"}},
		Body: io.NopCloser(strings.NewReader(`{"error":"authorization_pending"}`)),
	}, nil
}

// poll reads the whole answer, because a connection can also break in its body.
func (p *patientPolls) poll(r *http.Request) (*http.Response, []byte, error) {
	ctx, cancel := context.WithTimeout(r.Context(), pollTimeout)
	defer cancel()
	answer, err := p.next.RoundTrip(r.WithContext(ctx))
	if err != nil {
		return nil, nil, err
	}
	body, err := io.ReadAll(answer.Body)
	_ = answer.Body.Close()
	answer.Body = io.NopCloser(bytes.NewReader(body))
	return answer, body, err
}

// refusedByCluster reports whether a node has refused to relay a poll for a reason that waiting does not change.
func refusedByCluster(err error) bool {
	return err != nil && slices.Contains([]kind.Kind{kind.InvalidArgument, kind.NotFound, kind.Denied}, kind.Of(err))
}

func temporaryStatus(status int) bool {
	return status == http.StatusTooManyRequests || status == http.StatusRequestTimeout || status >= http.StatusInternalServerError
}

// retryAfterOf reads both forms of the header (RFC 9110 §10.2.3). The result is not positive if there is none.
func retryAfterOf(answer *http.Response) time.Duration {
	text := answer.Header.Get("Retry-After")
	if at, err := http.ParseTime(text); err == nil {
		return time.Until(at)
	}
	seconds, _ := strconv.ParseUint(text, 10, 16) // 0 if it is malformed, and the maximum if it is too large
	return time.Duration(seconds) * time.Second
}

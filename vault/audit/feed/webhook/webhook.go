package webhook

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/feed"
)

const (
	// maxSecret bounds the files of the URL, the token and the proxy.
	maxSecret = 8 << 10
	// maxAnswer bounds the headers of an answer, and what is read of its body.
	maxAnswer = 64 << 10
	// maxSpare bounds the buffer that is kept between deliveries.
	maxSpare = 8 * MaxBody
	// requestTime bounds one request, from the connection to the end of the answer.
	requestTime = 10 * time.Second
	// renewEvery is how long a connection, and the certificates that were read for it, are used.
	renewEvery = 5 * time.Minute
	// splitTime is how long requests stay smaller after a 413. One large record must not slow the feed permanently.
	splitTime = time.Minute
)

// Sink posts to one receiver. It reads its files again and again, so a new token or certificate needs no restart.
type Sink struct {
	URL, URLFile string // one of them
	// TokenFile has a token, or a scheme, a blank and a token; empty: no Authorization is sent.
	TokenFile     string
	CA, Cert, Key string // see feed.TLS
	Format        Format // one of Formats
	// Proxy is the URL of an HTTP proxy, and ProxyFile a file that holds one. With neither, the connection is direct.
	Proxy, ProxyFile string

	transport  *http.Transport
	via        *url.URL // the proxy of the current delivery, or nil
	made       time.Time
	progress   progress
	backoff    time.Duration // the last delay; 0 once the receiver accepts a record
	split      int           // the most records in a request, until splitUntil
	splitUntil time.Time
	spare      []byte // for the requests of the next delivery
}

// Deliver implements feed.Sink. Without records it only reads its files: there is no request that every receiver takes as a mere question.
func (s *Sink) Deliver(ctx context.Context, records []feed.Record) error {
	if s.transport == nil || time.Since(s.made) > renewEvery {
		s.Close()
		config, err := feed.TLS(ctx, "", s.CA, s.Cert, s.Key)
		if err != nil {
			return err
		}
		s.made, s.transport = time.Now(), &http.Transport{
			TLSClientConfig: config, TLSHandshakeTimeout: requestTime, IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: maxAnswer, DisableCompression: true,
			Proxy:                  func(*http.Request) (*url.URL, error) { return s.via, nil },
			OnProxyConnectResponse: checkTunnel,
		}
	}
	to, err := s.target(ctx)
	if err != nil {
		return err
	}
	header, err := s.header(ctx)
	if err != nil {
		return err
	}
	if s.via, err = s.readProxy(ctx); err != nil {
		return err
	}
	if len(records) == 0 {
		return nil
	}
	// net/http may read a request after its answer has come. So the buffer is used again only if every request was written.
	var unwritten atomic.Int64
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:      func(httptrace.GotConnInfo) { unwritten.Add(1) },
		WroteRequest: func(httptrace.WroteRequestInfo) { unwritten.Add(-1) },
	})
	buffer, pending := s.spare[:0], s.progress.pending(records)
	s.spare = nil
	for sent := 0; sent < len(pending); {
		next := pending[sent:]
		if time.Now().Before(s.splitUntil) {
			next = next[:min(len(next), s.split)]
		}
		more, n, err := s.Format.body(buffer, next)
		if err != nil {
			return err
		}
		refused, err := s.post(ctx, to, header, more[len(buffer):], n)
		buffer = more
		if err != nil {
			err = s.withRoute(err)
		} else if refused != nil {
			if refused.status == http.StatusRequestEntityTooLarge && n > 1 {
				s.split, s.splitUntil = n/2, time.Now().Add(refused.retryAfter+splitTime)
				if refused.retryAfter == 0 {
					continue
				}
			}
			for _, i := range refused.accepted {
				s.progress.add(next[i])
				s.backoff = 0
			}
			err = s.backOff(refused, to.Host, s.secrets(to, header))
		}
		if err != nil {
			s.progress.add(pending[:sent]...)
			return err
		}
		sent, s.backoff = sent+n, 0
	}
	s.progress.finish(records)
	if unwritten.Load() == 0 && cap(buffer) <= maxSpare {
		s.spare = buffer
	}
	return nil
}

// Close implements feed.Sink.
func (s *Sink) Close() {
	if s.transport != nil {
		s.transport.CloseIdleConnections()
		s.transport = nil
	}
}

// readLine returns the secret in a file, without the space around it.
func readLine(ctx context.Context, file string) (string, error) {
	b, err := stall.Read(ctx, file, func(path string) ([]byte, error) { return wholefile.ReadPrivate(path, maxSecret) })
	if failed, is := errors.AsType[*fs.PathError](err); is && !errors.Is(err, fs.ErrPermission) {
		// The setting may hold the secret itself instead of a file's name, so the error must not repeat it.
		return "", fmt.Errorf("the file that it names cannot be opened: %w", failed.Err)
	}
	return strings.TrimSpace(string(textfile.Unmarked(b))), err
}

func (s *Sink) target(ctx context.Context) (*url.URL, error) {
	text, from := s.URL, "its url"
	if s.URLFile != "" {
		line, err := readLine(ctx, s.URLFile)
		if err != nil {
			return nil, fmt.Errorf("url_file: %w", err)
		}
		text, from = line, s.URLFile
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil {
		return nil, fmt.Errorf("%s must be an https URL without a user name; write it as https://HOST/PATH", from)
	}
	return u, nil
}

func (s *Sink) header(ctx context.Context) (http.Header, error) {
	// With the key Idempotency-Key, net/http sends a request again that met a connection which the receiver had just closed. Without a value it is not sent.
	h := http.Header{"User-Agent": {"conclave"}, "Idempotency-Key": nil}
	h.Set("Content-Type", cmp.Or(s.Format.contentType, "application/json"))
	if s.TokenFile == "" {
		return h, nil
	}
	token, err := readLine(ctx, s.TokenFile)
	if err != nil {
		return nil, fmt.Errorf("token_file: %w", err)
	}
	if token == "" || strings.ContainsFunc(token, func(c rune) bool { return c < ' ' || c > '~' }) {
		return nil, fmt.Errorf("%s contains no token; write the token as one line of printable ASCII", s.TokenFile)
	}
	if s.Format.scheme != "" && !strings.Contains(token, " ") {
		token = s.Format.scheme + " " + token
	}
	h.Set(cmp.Or(s.Format.tokenHeader, "Authorization"), token)
	return h, nil
}

// post uses the transport without a client, so there is nothing that could follow a redirect.
// It returns an error if the request, which has n records, got no answer.
func (s *Sink) post(ctx context.Context, to *url.URL, header http.Header, body []byte, n int) (*refusal, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to.String(), bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("cannot build a request from the URL for %s; check it", to.Host)
	}
	request.Header = header
	answer, err := s.transport.RoundTrip(request)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%s did not answer in time: %w", to.Host, ctx.Err())
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, fmt.Errorf("%s closed the connection without an answer", to.Host)
	default:
		why, _, _ := strings.Cut(err.Error(), `"`) // net/http quotes an answer that it cannot parse
		return nil, fmt.Errorf("posting to %s: %s", to.Host, strings.TrimRight(why, ": "))
	}
	defer answer.Body.Close()
	return s.Format.judge(answer, n), nil
}

package survey_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// A server is a cluster of Conclave or of OpenBao, or the server of empty calls. Callers use one of its nodes.
type server struct {
	owner, b     *testing.B // the survey, and the row that is being prepared
	program, dir string
	isOpenBao    bool
	processes    []int
	url          string
	tls          *tls.Config
	web          *http.Transport
	admin, token string // of whoever prepares the rows, and of the application
	fixtures     map[string]string
	shell        harness.Shell // an administrator's; only for Conclave, as is the next field
	kmipAddress  string
}

func newServer(b *testing.B, program string) *server {
	return &server{owner: b, b: b, program: program, dir: b.TempDir(), fixtures: map[string]string{}}
}

func (s *server) connect(address string, caCert []byte) {
	s.url, s.tls = "https://"+address, &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS13}
	s.tls.RootCAs.AppendCertsFromPEM(caCert)
	s.web = s.newTransport(s.tls)
}

func (s *server) newTransport(config *tls.Config) *http.Transport {
	web := &http.Transport{TLSClientConfig: config, MaxIdleConnsPerHost: callers, DisableCompression: true}
	s.owner.Cleanup(web.CloseIdleConnections)
	return web
}

// start runs a process until the survey ends, and counts its CPU time as the server's.
func (s *server) start(shell harness.Shell, program string, args ...string) *harness.Process {
	p, err := harness.Start(shell.Command(program, args...))
	check(s.b, err)
	s.owner.Cleanup(func() { _, _ = p.Stop(harness.Patience) }) // Stop kills a process that does not exit
	s.processes = append(s.processes, p.Pid())
	return p
}

// fixture makes something that several rows need, when the first of them runs.
func (s *server) fixture(name string, create func() string) string {
	if _, exists := s.fixtures[name]; !exists {
		s.fixtures[name] = create()
	}
	return s.fixtures[name]
}

func (s *server) file(name string, content []byte) string {
	path := filepath.Join(s.dir, name)
	check(s.b, os.WriteFile(path, content, 0o600))
	return path
}

func (s *server) read(name string) []byte {
	content, err := os.ReadFile(filepath.Join(s.dir, name)) //nolint:gosec // the survey's own directory
	check(s.b, err)
	return content
}

// repeat calls do with the numbers below n, several at a time.
func (s *server) repeat(n int, do func(ctx context.Context, number int) error) {
	group, ctx := errgroup.WithContext(s.b.Context())
	group.SetLimit(callers)
	for number := range n {
		group.Go(func() error { return do(ctx, number) })
	}
	check(s.b, group.Wait())
}

func (s *server) freeAddress() string {
	l, err := new(net.ListenConfig).Listen(s.b.Context(), "tcp", "127.0.0.1:0")
	check(s.b, err)
	check(s.b, l.Close())
	return l.Addr().String()
}

// A request is one call over HTTP. It is a POST if it has a body, and otherwise a GET.
type request struct {
	web       *http.Transport
	url, body string
	header    http.Header
	sign      func(*http.Request) // optional
	want      string              // what the answer must contain, where a failure can have the status 200
}

func (s *server) request(token, path, body string) request {
	r := request{web: s.web, url: s.url + path, body: body, header: http.Header{"Content-Type": {"application/json"}}}
	if token != "" {
		r.header.Set("Authorization", "Bearer "+token)
	}
	return r
}

func (r request) send(ctx context.Context) ([]byte, error) {
	method := http.MethodGet
	if r.body != "" {
		method = http.MethodPost
	}
	sent := must(http.NewRequestWithContext(ctx, method, r.url, strings.NewReader(r.body)))
	if sent.Header = r.header.Clone(); r.sign != nil {
		r.sign(sent)
	}
	answer, err := r.web.RoundTrip(sent)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode >= http.StatusMultipleChoices || !bytes.Contains(text, []byte(r.want)) {
		err = fmt.Errorf("%s: %s: %.400q", r.url, answer.Status, text)
	}
	return text, errors.Join(err, answer.Body.Close())
}

func (r request) call(ctx context.Context, _ int) error {
	_, err := r.send(ctx)
	return err
}

// field sends the request, and returns the text at a path in its answer.
func (r request) field(ctx context.Context, path ...string) (text string, err error) {
	value, err := r.send(ctx)
	for _, name := range path {
		var members map[string]json.RawMessage
		if err == nil {
			err = json.Unmarshal(value, &members)
		}
		value = members[name]
	}
	if err == nil && len(path) > 0 {
		err = json.Unmarshal(value, &text)
	}
	return text, err
}

// ask is request.field for the preparation of a row.
func (s *server) ask(r request, path ...string) string {
	s.b.Helper()
	text, err := r.field(s.b.Context(), path...)
	check(s.b, err)
	return text
}

// write calls Vault's API as an administrator.
func (s *server) write(path, body string, field ...string) string {
	s.b.Helper()
	return s.ask(s.request(s.admin, "/v1/"+path, body), field...)
}

// object writes pairs of names and texts as JSON.
func object(pairs ...string) string {
	members := map[string]string{}
	for n := 0; n < len(pairs); n += 2 {
		members[pairs[n]] = pairs[n+1]
	}
	return string(must(json.Marshal(members)))
}

package main

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	rfc "golang.org/x/crypto/acme"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	host    = "www.example.com"
	day     = 24 * time.Hour
	private = "a page that only the server can reach"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

// world is the server with everything around it: the cluster, the hosts and DNS. Go's ACME client calls it without a network.
type world struct {
	cluster
	t        *testing.T
	settings settings
	template *vaultpb.Template
	handler  http.Handler
	stop     func()
	log      bytes.Buffer

	issued  *vaultpb.IssueX509Request // the last one
	refusal error                     // of the cluster
	txt     map[string][]string
	answer  func() (*http.Response, error)
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, txt: map[string][]string{}, stop: func() {},
		settings: settings{
			template: "acme", name: "acme.test", file: filepath.Join(t.TempDir(), "acme.db"),
			challenges: must(parseChallenges("http-01,dns-01,tls-alpn-01")),
		},
		template: &vaultpb.Template{
			Name: "acme", Names: []string{"dns:*.example.com"}, Life: durationpb.New(30 * day), MaxLife: durationpb.New(90 * day),
		},
	}
	w.restart()
	t.Cleanup(func() { w.stop() })
	return w
}

func selfSigned() []byte {
	key, draft := newKey(), &x509.Certificate{NotAfter: time.Now().Add(day)}
	return must(x509.CreateCertificate(rand.Reader, draft, draft, key.Public(), key))
}

func (w *world) restart() {
	w.stop()
	ca := &remote{
		client: w, template: w.template, root: must(x509.ParseCertificate(selfSigned())), commonName: w.settings.commonName,
		log: slog.New(slog.NewTextHandler(&w.log, nil)),
	}
	var err error
	if w.handler, w.stop, err = newHandler(ca, w.settings, w); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) IssueX509(_ context.Context, r *vaultpb.IssueX509Request, _ ...grpc.CallOption) (*vaultpb.IssuedReply, error) {
	w.issued = r
	return &vaultpb.IssuedReply{Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: selfSigned()}))}, w.refusal
}

func (w *world) Get(string) (*http.Response, error) { return w.answer() }

func (w *world) TLSDial(string, string, *tls.Config) (*tls.Conn, error) {
	_, err := w.answer()
	return nil, err
}

func (w *world) LookupTxt(name string) ([]string, error) {
	if w.txt[name] == nil {
		return nil, &net.DNSError{IsNotFound: true}
	}
	return w.txt[name], nil
}

func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	received, answer := httptest.NewRequest(r.Method, r.URL.String(), r.Body), httptest.NewRecorder()
	received.Header, received.URL = r.Header, &url.URL{Path: r.URL.Path}
	w.handler.ServeHTTP(answer, received)
	return answer.Result(), nil
}

func (w *world) register(binding *rfc.ExternalAccountBinding) (*rfc.Client, error) {
	c := &rfc.Client{
		Key: newKey(), DirectoryURL: "https://acme.test/acme/acme/directory", HTTPClient: &http.Client{Transport: w},
		RetryBackoff: func(n int, _ *http.Request, _ *http.Response) time.Duration { return time.Duration(2 - n) }, // once, for a nonce
	}
	_, err := c.Register(w.t.Context(), &rfc.Account{ExternalAccountBinding: binding}, rfc.AcceptTOS)
	return c, err
}

func (w *world) challenge(c *rfc.Client, authorization, kind string) *rfc.Challenge {
	all := must(c.GetAuthorization(w.t.Context(), authorization)).Challenges
	return all[slices.IndexFunc(all, func(c *rfc.Challenge) bool { return c.Type == kind })]
}

// order returns an order whose dns-01 challenges have been answered.
func (w *world) order(c *rfc.Client, names []string, options ...rfc.OrderOption) (*rfc.Order, error) {
	o, err := c.AuthorizeOrder(w.t.Context(), rfc.DomainIDs(names...), options...)
	if err != nil {
		return nil, err
	}
	for i, authorization := range o.AuthzURLs {
		challenge := w.challenge(c, authorization, "dns-01")
		w.txt["_acme-challenge."+strings.TrimPrefix(names[i], "*.")+"."] = []string{must(c.DNS01ChallengeRecord(challenge.Token))}
		must(c.Accept(w.t.Context(), challenge))
	}
	return o, nil
}

func (w *world) finalize(c *rfc.Client, o *rfc.Order, commonName string) error {
	request := &x509.CertificateRequest{Subject: pkix.Name{CommonName: commonName}}
	for _, id := range o.Identifiers {
		request.DNSNames = append(request.DNSNames, id.Value)
	}
	_, _, err := c.CreateOrderCert(w.t.Context(), o.FinalizeURL, must(x509.CreateCertificateRequest(rand.Reader, request, newKey())), true)
	return err
}

func (w *world) obtain(c *rfc.Client, names ...string) error {
	o, err := w.order(c, names)
	if err != nil {
		return err
	}
	return w.finalize(c, o, "")
}

// expect checks that an error has the text, or that there is no error if the text is empty.
func expect(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func page(status int, body io.Reader) func() (*http.Response, error) {
	return func() (*http.Response, error) {
		return &http.Response{StatusCode: status, Body: io.NopCloser(body)}, nil
	}
}

func TestAFailedChallengeIsFinalAndSaysWhy(t *testing.T) {
	fails := func(err error) func() (*http.Response, error) {
		return func() (*http.Response, error) { return nil, &url.Error{Err: err} }
	}
	w := newWorld(t)
	c, ctx := must(w.register(nil)), t.Context()
	for _, test := range []struct {
		kind            string
		answer          func() (*http.Response, error)
		txt             []string
		problem, reason string
	}{
		{"http-01", page(404, strings.NewReader(private)), nil, "unauthorized", "status code 404"},
		{"http-01", page(200, strings.NewReader(private)), nil, "incorrectResponse", "does not have the value"},
		{"http-01", page(200, iotest.ErrReader(io.ErrUnexpectedEOF)), nil, "connection", "not valid HTTP"},
		{"http-01", fails(errors.New(private)), nil, "connection", "not valid HTTP"},
		{"http-01", fails(syscall.ECONNREFUSED), nil, "connection", "connection refused"},
		{"http-01", fails(os.ErrDeadlineExceeded), nil, "connection", "timed out"},
		{"http-01", fails(&net.DNSError{IsTimeout: true}), nil, "dns", "did not answer"},
		{"tls-alpn-01", fails(syscall.ECONNREFUSED), nil, "connection", ":443: connection refused"},
		{"tls-alpn-01", fails(io.EOF), nil, "tls", "handshake"},
		{"dns-01", nil, nil, "dns", "_acme-challenge.www.example.com: the name was not found"},
		{"dns-01", nil, []string{private}, "incorrectResponse", "does not have the value"},
	} {
		w.answer, w.txt["_acme-challenge."+host+"."] = test.answer, test.txt
		w.log.Reset()
		o := must(c.AuthorizeOrder(ctx, rfc.DomainIDs(host)))
		accepted := must(c.Accept(ctx, w.challenge(c, o.AuthzURLs[0], test.kind)))
		stored := w.challenge(c, o.AuthzURLs[0], test.kind)
		statuses := []string{
			accepted.Status, stored.Status, must(c.GetAuthorization(ctx, o.AuthzURLs[0])).Status, must(c.GetOrder(ctx, o.URI)).Status,
		}
		if !slices.Equal(slices.Compact(slices.Clone(statuses)), []string{"invalid"}) {
			t.Fatalf("%s: the reply, the challenge, its authorization and the order are %v", test.reason, statuses)
		}
		expect(t, stored.Error, ":"+test.problem+":")
		expect(t, stored.Error, test.reason)
		if log := w.log.String(); !strings.Contains(log, test.reason) || strings.Contains(log+stored.Error.Error(), private) {
			t.Errorf("%s: the client gets %v, and the log has %s", test.reason, stored.Error, log)
		}
		expect(t, w.finalize(c, o, ""), "orderNotReady")
	}
	expect(t, w.obtain(c, host), "")
}

func TestReadingAChallengeDoesNotFailIt(t *testing.T) {
	w := newWorld(t)
	c, ctx := must(w.register(nil)), t.Context()
	o := must(c.AuthorizeOrder(ctx, rfc.DomainIDs(host)))
	challenge := w.challenge(c, o.AuthzURLs[0], "http-01")
	w.answer = page(200, strings.NewReader("not yet"))
	if read := must(c.GetChallenge(ctx, challenge.URI)); read.Status != "pending" || read.Error != nil {
		t.Fatalf("%+v", read)
	}
	w.answer = page(200, strings.NewReader(must(c.HTTP01ChallengeResponse(challenge.Token))))
	must(c.Accept(ctx, challenge))
	must(c.Accept(ctx, w.challenge(c, o.AuthzURLs[0], "dns-01"))) // this failure comes too late to matter
	expect(t, w.finalize(c, o, ""), "")
}

func TestAWildcardNeedsTheTemplateAndDNS(t *testing.T) {
	w := newWorld(t)
	c := must(w.register(nil))
	expect(t, w.obtain(c, "*.example.com"), "does not allow wildcards")
	w.template.Wildcards = true
	expect(t, w.obtain(c, "*.example.org"), "does not allow")
	expect(t, w.obtain(c, "example.com"), "does not allow")
	expect(t, w.obtain(c, "*.example.com"), "")
	if !slices.Equal(w.issued.GetNames(), []string{"dns:*.example.com"}) {
		t.Error(w.issued)
	}
	w.settings.challenges = must(parseChallenges("http-01, tls-alpn-01"))
	w.restart()
	expect(t, w.obtain(c, "*.example.com"), "a wildcard needs dns-01")
}

func TestTheCommonNameIsAValidatedName(t *testing.T) {
	w, long := newWorld(t), strings.Repeat("a", 60)+".example.com"
	c := must(w.register(nil))
	for _, test := range []struct {
		option      bool
		names       []string
		asked, want string
	}{
		{false, []string{host}, host, ""},
		{true, []string{"a.example.com", host}, "WWW.example.com", host},
		{true, []string{long, host}, "", host},
		{true, []string{long}, "", ""},
	} {
		w.settings.commonName = test.option
		w.restart()
		expect(t, w.finalize(c, must(w.order(c, test.names)), test.asked), "")
		if _, got, _ := strings.Cut(strings.Join(w.issued.GetNames(), " "), "cn:"); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
	expect(t, w.finalize(c, must(w.order(c, []string{host})), "payroll.example.com"), "CSR names do not match")
}

func TestAWeakKeyIsTheClientsMistake(t *testing.T) {
	w := newWorld(t)
	c := must(w.register(nil))
	key := must(rsa.GenerateKey(rand.Reader, 1024))
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, key))
	_, _, err := c.CreateOrderCert(t.Context(), must(w.order(c, []string{host})).FinalizeURL, csr, true)
	expect(t, err, "badCSR")
	expect(t, err, "2048")
}

func TestALimitOfTheClusterSaysWhenToRetry(t *testing.T) {
	w := newWorld(t)
	c := must(w.register(nil))
	order := must(w.order(c, []string{host}))
	w.refusal = kind.New(kind.Limit, private, map[string]string{kind.MetaRetryAfter: "90"})
	err := w.finalize(c, order, "")
	if wait, limited := rfc.RateLimit(err); !limited || wait != 90*time.Second || strings.Contains(err.Error(), private) {
		t.Errorf("a wait of %s: %v", wait, err)
	}
	expect(t, err, "429")
	w.refusal = nil
	expect(t, w.finalize(c, order, ""), "")
}

func TestDatesAreHonouredOrRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := must(w.register(nil))
		for _, test := range []struct {
			start, end, delay time.Duration // from the time of the order; zero is absent
			life              time.Duration
			refusal           string
		}{
			{delay: time.Hour, life: 30 * day},
			{end: 30 * day, delay: time.Hour, life: 30*day - time.Hour},
			{end: 90 * day, life: 90 * day},
			{start: time.Second, end: day, life: day},
			{start: -time.Minute, life: 30 * day},
			{end: 91 * day, refusal: "notAfter is too late"},
			{end: -time.Hour, refusal: "notAfter is in the past"},
			{end: time.Hour, delay: 2 * time.Hour, refusal: "notAfter is in the past"},
			{start: day, refusal: "notBefore must be"},
			{start: -day, refusal: "notBefore must be"},
			{start: time.Second, delay: time.Hour, refusal: "notBefore must be"},
		} {
			var options []rfc.OrderOption
			if test.start != 0 {
				options = append(options, rfc.WithOrderNotBefore(time.Now().Add(test.start)))
			}
			if test.end != 0 {
				options = append(options, rfc.WithOrderNotAfter(time.Now().Add(test.end)))
			}
			w.issued = nil
			o, err := w.order(c, []string{host}, options...)
			if test.refusal == "" || test.delay > 0 {
				expect(t, err, "")
				time.Sleep(test.delay) // of the bubble's clock
				w.restart()
				err = w.finalize(c, o, "")
			}
			expect(t, err, test.refusal)
			if w.issued.GetLife().AsDuration().Round(time.Second) != test.life ||
				w.issued.GetShorten() != (test.end == 0 && test.refusal == "") {
				t.Errorf("%+v: the cluster is asked for %v, shorten %t", test, w.issued.GetLife(), w.issued.GetShorten())
			}
		}
	})
}

func TestAnAccountLastsAsLongAsItsBindingKey(t *testing.T) {
	w := newWorld(t)
	web, mail := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	unbound := must(w.register(nil))
	w.settings.keys = bindingKeys{"web": web, "mail": mail}
	w.restart()
	expect(t, w.obtain(unbound, host), "not bound to a current key")
	for refusal, binding := range map[string]*rfc.ExternalAccountBinding{
		"externalAccountRequired": nil, "is not known": {KID: "other", Key: web}, "the wrong key": {KID: "web", Key: mail},
	} {
		_, err := w.register(binding)
		expect(t, err, refusal)
	}
	first := must(w.register(&rfc.ExternalAccountBinding{KID: "web", Key: web}))
	second := must(w.register(&rfc.ExternalAccountBinding{KID: "web", Key: web}))
	other := must(w.register(&rfc.ExternalAccountBinding{KID: "mail", Key: mail}))
	w.restart()
	expect(t, w.obtain(first, host), "")
	ready := must(w.order(second, []string{host}))
	for _, keys := range []bindingKeys{{"mail": mail}, {"mail": mail, "web": bytes.Repeat([]byte{3}, 32)}} {
		w.settings.keys = keys
		w.restart()
		expect(t, w.obtain(first, host), "not bound to a current key")
		expect(t, w.finalize(second, ready, ""), "not bound to a current key")
		expect(t, w.obtain(other, host), "")
	}
	if bytes.Contains(must(os.ReadFile(w.settings.file)), web) {
		t.Error("the server's file has a key")
	}
}

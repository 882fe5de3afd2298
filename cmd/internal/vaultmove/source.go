package vaultmove

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
)

const (
	// requestTime bounds one request, as the default of the command vault does.
	requestTime = time.Minute
	// maxReply leaves room for a list of a million names.
	maxReply = 64 << 20
	// maxRetries is how often a request is repeated after an outage. The pauses add up to about 12 seconds, which outlasts an election.
	maxRetries = 7
	firstPause = 100 * time.Millisecond
	// quotaTime is how long one request waits for a rate limit quota. A quota can block a client for a period that its owner chooses.
	quotaTime = 10 * time.Minute
)

// Source is a transit mount of a Vault or OpenBao server. It is safe for concurrent use.
type Source struct {
	server    *url.URL
	namespace string // without slashes at its ends, like mount
	mount     string
	clusterID string
	token     string
	client    *http.Client
	limiter   *rate.Limiter
}

// Open connects to ADDRESS/MOUNT with the settings that the commands vault and bao read from the environment. It sends no token until it
// knows that the server is not a Conclave. The caller closes the source.
func Open(ctx context.Context, address string, getenv func(string) string) (*Source, error) {
	env := environment(getenv)
	server, mount, errAddress := parseAddress(address)
	transport, errTLS := env.transport()
	limiter, errLimit := env.limiter()
	if err := cmp.Or(errAddress, errTLS, errLimit); err != nil {
		return nil, err
	}
	s := &Source{
		server: server, mount: mount, namespace: strings.Join(splitPath(env.get("NAMESPACE")), "/"), limiter: limiter,
		client: &http.Client{Transport: transport, Timeout: requestTime, CheckRedirect: followStandby},
	}
	err := s.identify(ctx)
	if err == nil {
		s.token, err = env.token()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Close ends the idle connections.
func (s *Source) Close() { s.client.CloseIdleConnections() }

// String returns ADDRESS/NAMESPACE/MOUNT.
func (s *Source) String() string { return s.server.JoinPath(s.namespace, s.mount).String() }

// followStandby allows the one redirect by which a standby names the active node. Any other would change the method, or expose the token.
func followStandby(next *http.Request, via []*http.Request) error {
	downgrades := via[0].URL.Scheme == "https" && next.URL.Scheme != "https"
	if len(via) > 1 || downgrades || next.Response.StatusCode != http.StatusTemporaryRedirect {
		return http.ErrUseLastResponse
	}
	return nil
}

// identify learns which cluster the server belongs to.
func (s *Source) identify(ctx context.Context) error {
	var health struct {
		Version   string `json:"version"`
		ClusterID string `json:"cluster_id"`
		Sealed    bool   `json:"sealed"`
	}
	// By default the status code tells the server's state, and a standby's is that of a rate limit.
	const always200 = "?standbycode=200&performancestandbycode=200&sealedcode=200&uninitcode=200"
	switch err := s.call(ctx, http.MethodGet, "sys/health"+always200, nil, &health); {
	case err != nil:
		return err
	case strings.Contains(health.Version, "+conclave"):
		return invalid("--from-vault with the address of your Vault server", "%s is a Conclave node, and not a Vault server", s.server)
	case health.Sealed:
		return kind.New(kind.Sealed, fmt.Sprintf("Vault at %s is sealed", s.server), map[string]string{kind.MetaTry: "vault operator unseal"})
	case health.ClusterID == "":
		return invalid("", "%s does not answer like an initialised Vault server: its sys/health has no cluster_id", s.server)
	}
	s.clusterID = health.ClusterID
	return nil
}

// Folder returns the folder that the mount maps to in Conclave's Vault API. It is empty for the top level.
func (s *Source) Folder() string {
	parts := splitPath(s.namespace + "/" + s.mount)
	if parts[len(parts)-1] == "transit" {
		parts = parts[:len(parts)-1]
	}
	return path.Join(parts...)
}

// keyID identifies a key of the mount, and is stored on the keys that are moved from it. It has no address, because a server has several.
func (s *Source) keyID(name string) string {
	return "vault:" + s.clusterID + "/" + path.Join(s.namespace, s.mount) + "/keys/" + name
}

// writeCommand suggests a write to the mount. It names the server, because the user's VAULT_ADDR may lead to Conclave.
func (s *Source) writeCommand(below string, settings ...string) string {
	words := []string{"vault", "write", "-address=" + s.server.String()}
	if s.namespace != "" {
		words = append(words, "-namespace="+s.namespace)
	}
	if len(settings) == 0 {
		words = append(words, "-force")
	}
	return suggest.Words(slices.Concat(words, []string{s.mount + "/" + below}, settings)...).String()
}

// refusal is a reply with a status other than 2xx.
type refusal struct {
	request    string
	status     int
	messages   []string
	retryAfter time.Duration
}

func (r *refusal) Error() string {
	text := cmp.Or(strings.Join(strings.Fields(strings.Join(r.messages, "; ")), " "), http.StatusText(r.status))
	return fmt.Sprintf("Vault answered %s with %d: %.300s", r.request, r.status, text)
}

// Unwrap gives the refusal a kind, and thereby an exit code.
func (r *refusal) Unwrap() error {
	switch r.status {
	case http.StatusForbidden:
		return kind.Denied
	case http.StatusNotFound:
		return kind.NotFound
	case http.StatusPreconditionFailed, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout:
		return kind.Unavailable
	}
	return kind.Conflict
}

// says reports whether err is a refusal that contains the text. Vault's errors have no codes.
func says(err error, text string) bool {
	r, is := errors.AsType[*refusal](err)
	return is && slices.ContainsFunc(r.messages, func(m string) bool { return strings.Contains(m, text) })
}

// fields is the body of a request. Its values have different JSON types, and bytes become base64, as Vault expects them.
type fields map[string]any

// transit calls a path below the mount, and decodes the reply's data, unless data is nil.
func (s *Source) transit(ctx context.Context, method, below string, body fields, data any) error {
	return s.call(ctx, method, (&url.URL{Path: s.mount}).EscapedPath()+"/"+below, body, &struct{ Data any }{data})
}

// call makes a request below /v1/, and repeats it during an outage or while a quota refuses it.
func (s *Source) call(ctx context.Context, method, target string, body fields, reply any) error {
	began := time.Now()
	for retries := 0; ; {
		err := s.callOnce(ctx, method, target, body, reply)
		pause := firstPause << retries
		if r, is := errors.AsType[*refusal](err); is && r.status == http.StatusTooManyRequests && time.Since(began) < quotaTime {
			pause = min(max(r.retryAfter, firstPause), quotaTime)
		} else if retries++; kind.Of(err) != kind.Unavailable || retries > maxRetries {
			return err
		}
		select {
		case <-time.After(pause + rand.N(firstPause)):
		case <-ctx.Done():
			return err
		}
	}
}

func (s *Source) callOnce(ctx context.Context, method, target string, body fields, reply any) error {
	var sent []byte
	if body != nil {
		var err error
		if sent, err = json.Marshal(body); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, s.server.String()+"/v1/"+target, bytes.NewReader(sent))
	if err != nil {
		return err
	}
	req.Header.Set("X-Vault-Request", "true")
	if s.token != "" { // sys/health is read without one, and exists only in the root namespace
		req.Header.Set("X-Vault-Token", s.token)
		if s.namespace != "" {
			req.Header.Set("X-Vault-Namespace", s.namespace)
		}
	}
	if err := s.limiter.Wait(ctx); err != nil {
		return err
	}
	response, err := s.client.Do(req)
	if err != nil {
		return s.unreachable(ctx, err)
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	text, err := io.ReadAll(io.LimitReader(response.Body, maxReply))
	defer clear(text) // it may have an HMAC key
	if err != nil {
		return s.unreachable(ctx, err)
	}
	request := method + " " + strings.TrimPrefix(req.URL.Path, "/v1/")
	if response.StatusCode/100 != 2 {
		var failure struct{ Errors []string }
		_ = json.Unmarshal(text, &failure)                             // a proxy's page has no messages
		seconds, _ := strconv.Atoi(response.Header.Get("Retry-After")) // 0 without the header
		return &refusal{request: request, status: response.StatusCode, messages: failure.Errors, retryAfter: time.Duration(seconds) * time.Second}
	}
	if len(text) > 0 && json.Unmarshal(text, reply) != nil { // the decoder's error could quote a secret
		return kind.New(kind.Conflict, fmt.Sprintf("%s did not answer %s with Vault's JSON", s.server, request), nil)
	}
	return nil
}

func (s *Source) unreachable(ctx context.Context, err error) error {
	if failed, is := errors.AsType[*url.Error](err); is {
		err = failed.Err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if _, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		return invalid("export VAULT_CACERT=FILE   (the CA of the Vault server, and not that of Conclave)", "%s: %v", s.server, err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return invalid("", "%s: %v", s.server, err)
	}
	return kind.New(kind.Unavailable, fmt.Sprintf("Vault at %s does not answer: %v", s.server, err),
		map[string]string{kind.MetaTry: "the same command when Vault is available"})
}

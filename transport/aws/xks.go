package aws

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// XKSPath is what Amazon's setting XksProxyUriPath must be.
const XKSPath = "/kms/xks/v1"

// Amazon waits 250 ms for an answer, including the network. So the calls of a request get xksDeadline. If one of them does not return
// by then, as that of a PKCS #11 device need not, the refusal is written without it at xksCutoff.
const (
	xksDeadline = 170 * time.Millisecond
	xksCutoff   = 185 * time.Millisecond
)

// Names of errors that only this protocol has.
const (
	invalidState         = "InvalidStateException"
	authenticationFailed = "AuthenticationFailedException"
	keyNotFound          = "KeyNotFoundException"
	invalidURIPath       = "InvalidUriPathException"
	dependencyTimeout    = "DependencyTimeoutException"
	internalError        = "InternalException"
)

var xksNames = map[kind.Kind]string{
	kind.InvalidArgument: validationError, kind.NotVerified: invalidCiphertext, kind.NotFound: keyNotFound,
	kind.KeyState: invalidState, kind.Budget: invalidState, kind.Unsupported: unsupported, kind.Limit: throttling,
	kind.Unauthenticated: authenticationFailed, kind.Denied: accessDenied, kind.NeedsApproval: accessDenied,
	kind.Deadline: dependencyTimeout, kind.Unavailable: dependencyTimeout, kind.Sealed: dependencyTimeout,
	kind.Uninitialised: dependencyTimeout,
}

var xksStatus = map[string]int{
	validationError: 400, invalidState: 400, invalidCiphertext: 400, invalidKeyUsage: 400, authenticationFailed: 401, accessDenied: 403,
	keyNotFound: 404, invalidURIPath: 404, throttling: 429, internalError: 500, unsupported: 501, dependencyTimeout: 503,
}

type xks struct {
	pipeline *pipeline.Pipeline
	catalog  catalog
	crypto   vaultpb.CryptoClient
	logins   vaultpb.LoginsClient
	fleet    func() ([]Node, error)
}

// XKS returns the route of the external key store proxy API. fleet lists the nodes that use keys, this one first, or says with an error
// of package kind why this one cannot. The route takes every path with /kms/xks/ in it, so that a wrong one gets the protocol's error.
func XKS(p *pipeline.Pipeline, state func() *fsm.State, fleet func() ([]Node, error)) pipeline.Route {
	conn := p.Client()
	return pipeline.NewDirectRoute(
		func(r *http.Request) bool { return strings.Contains(r.URL.Path, "/kms/xks/") },
		&xks{p, newCatalog(conn, state), vaultpb.NewCryptoClient(conn), vaultpb.NewLoginsClient(conn), fleet},
	)
}

// xksRequest has the members of all four requests. Unknown ones are ignored, because Amazon may add some.
type xksRequest struct {
	Metadata struct {
		RequestID string `json:"kmsRequestId"`
		Operation string `json:"kmsOperation"`
		Principal string `json:"awsPrincipalArn"`
		Key       string `json:"kmsKeyArn"`
		Service   string `json:"kmsViaService"`
		VPC       string `json:"awsSourceVpc"`
		Endpoint  string `json:"awsSourceVpce"`
	} `json:"requestMetadata"`
	Algorithm          string  `json:"encryptionAlgorithm"`
	AssociatedData     []byte  `json:"additionalAuthenticatedData"`
	Plaintext          []byte  `json:"plaintext"`
	IntegrityAlgorithm *string `json:"ciphertextDataIntegrityValueAlgorithm"`
	xksCiphertext

	key reference // from the path
}

// xksOperation answers a request with a value for encoding/json.
type xksOperation func(*xks, context.Context, *xksRequest) (any, error)

var xksKeyOperations = map[string]xksOperation{"metadata": (*xks).metadata, "encrypt": (*xks).encrypt, "decrypt": (*xks).decrypt}

// maxExternalKeyID is the specification's limit.
const maxExternalKeyID = 128

// parseXKSPath returns the operation of a path, and the external key id if it has one. Amazon's test client writes an empty path
// prefix as a second slash.
func parseXKSPath(path string) (op xksOperation, keyID string, err error) {
	if strings.HasPrefix(path, "//") {
		path = path[1:]
	}
	if path == XKSPath+"/health" {
		return (*xks).health, "", nil
	}
	rest, ofKey := strings.CutPrefix(path, XKSPath+"/keys/")
	keyID, name, _ := strings.Cut(rest, "/")
	if op = xksKeyOperations[name]; !ofKey || op == nil || keyID == "" {
		return nil, "", raise(invalidURIPath, "the paths are %[1]s/health and %[1]s/keys/ID/metadata, encrypt or decrypt; "+
			"leave the path prefix empty", XKSPath)
	}
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._"
	if len(keyID) > maxExternalKeyID || strings.Trim(keyID, alphabet) != "" {
		return nil, "", raise(validationError, "an external key id has at most %d letters, digits, '-', '.' and '_'", maxExternalKeyID)
	}
	return op, keyID, nil
}

// parseXKSRequest reads a body. keyID is a key's id or, failing that, its name; it is empty for a health check.
func parseXKSRequest(body []byte, keyID string) (*xksRequest, error) {
	q := &xksRequest{key: byID(keyID)}
	if q.key == (reference{}) && keyID != "" {
		q.key = byName(keyID)
	}
	switch err := json.Unmarshal(body, q); {
	case err != nil:
		return q, raise(validationError, "the request is not JSON of the specified form: %v", textfile.JSONError(err))
	case q.Metadata.RequestID == "" || q.Metadata.Operation == "":
		return q, raise(validationError, "requestMetadata must have kmsRequestId and kmsOperation")
	case q.Metadata.Principal == "" && keyID != "":
		return q, raise(validationError, "requestMetadata must have awsPrincipalArn")
	}
	return q, nil
}

// note is Amazon's metadata as the usage log has it. The limits make all of it fit into a record's 512 bytes, and cut no ordinary value.
func (q *xksRequest) note() string {
	var b strings.Builder
	b.Grow(256)
	for _, field := range [...]struct {
		name, value string
		limit       int
	}{
		{"kmsOperation=", q.Metadata.Operation, 40}, {" awsPrincipalArn=", q.Metadata.Principal, 180}, {" kmsKeyArn=", q.Metadata.Key, 100},
		{" kmsViaService=", q.Metadata.Service, 56}, {" awsSourceVpc=", q.Metadata.VPC, 24}, {" awsSourceVpce=", q.Metadata.Endpoint, 24},
	} {
		if field.value != "" {
			b.WriteString(field.name)
			b.WriteString(printable(field.value, field.limit))
		}
	}
	return b.String()
}

// maxRequestID is the usage log's limit for the request ids of other protocols too.
const maxRequestID = 128

// ServeHTTP implements http.Handler.
func (x *xks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	began, reply := time.Now(), &xksReply{w: w, request: r}
	op, keyID, err := parseXKSPath(r.URL.Path)
	if err != nil {
		reply.refuse(err)
		return
	}
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		reply.write(r.Context(), http.StatusMethodNotAllowed, xksError(&exception{validationError, "the method must be POST"}))
		return
	}
	body, err := readBody(w, r)
	if err != nil {
		reply.refuse(err)
		return
	}
	defer clear(body)
	ctx, cancel := context.WithDeadline(r.Context(), began.Add(xksDeadline))
	defer cancel()
	cutoff := time.AfterFunc(xksCutoff-time.Since(began), reply.giveUp)
	defer cutoff.Stop()

	q, malformed := parseXKSRequest(body, keyID)
	defer clear(q.Plaintext)
	origin := &pipeline.Origin{
		Protocol: "xks", Signature: parseSignature(r, body, ServiceXKS),
		RequestID: printable(q.Metadata.RequestID, maxRequestID), Note: q.note(),
	}
	err = x.pipeline.RunAs(ctx, origin, func(ctx context.Context) error {
		if malformed != nil {
			return malformed
		}
		answer, err := op(x, ctx, q)
		if err != nil {
			return err
		}
		encoded, err := json.Marshal(answer)
		if err == nil {
			reply.write(ctx, http.StatusOK, encoded)
		}
		return err
	})
	if err != nil {
		reply.refuse(err)
	}
}

// xksReply writes one answer: the handler's, or the refusal at xksCutoff if that comes first. The handler always writes or refuses
// before it returns, so the timer never writes afterwards.
type xksReply struct {
	w       http.ResponseWriter
	request *http.Request
	once    sync.Once
}

const xksContentType = "application/json"

func (r *xksReply) write(ctx context.Context, status int, body []byte) {
	r.once.Do(func() { respond(ctx, r.w, status, xksContentType, body) })
}

func (r *xksReply) refuse(err error) {
	e := exceptionOf(err, xksNames, internalError)
	r.once.Do(func() {
		kind.SetRetryAfter(r.w.Header(), err)
		respond(r.request.Context(), r.w, xksStatus[e.name], xksContentType, xksError(e))
	})
}

func (r *xksReply) giveUp() {
	r.once.Do(func() {
		r.w.Header().Set("Connection", "close") // the next request would wait for this handler
		late := xksError(&exception{dependencyTimeout, "the node or its HSM did not answer in time"})
		respond(r.request.Context(), r.w, xksStatus[dependencyTimeout], xksContentType, late)
		_ = http.NewResponseController(r.w).Flush() // a client that went away reads nothing
	})
}

// xksError follows the specification: a message has fewer than 512 characters, all printable ASCII.
func xksError(e *exception) []byte {
	body, _ := json.Marshal(map[string]string{"errorName": e.name, "errorMessage": printable(e.message, 511)}) // texts always encode
	return body
}

// explainXKS reports a missing right as a usage that the key lacks, which is how its metadata shows it.
func explainXKS(err error, now *vaultpb.ResolveKeyReply, action fsm.Action) error {
	if kind.Of(err) == kind.Denied && !slices.Contains(now.GetPermitted(), string(action)) {
		return raise(invalidKeyUsage, "this credential has no permission for %s with key %s", action, now.GetName())
	}
	return err
}

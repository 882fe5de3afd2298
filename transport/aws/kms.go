package aws

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/base64bits"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// KMSTarget, followed by an operation, is the header X-Amz-Target. KMSContentType is that of requests and answers.
const (
	KMSTarget      = "TrentService."
	KMSContentType = "application/x-amz-json-1.1"
)

// Names of errors that only this protocol has.
const (
	notFound           = "NotFoundException"
	disabled           = "DisabledException"
	kmsInvalidState    = "KMSInvalidStateException"
	incorrectKey       = "IncorrectKeyException"
	serializationError = "SerializationException"
	kmsInternal        = "KMSInternalException" // with status 500, which the SDKs retry; every other error has 400
)

// kmsNames does not call a spent usage limit LimitExceededException. The SDKs take that for throttling, and slow their calls to all keys.
var kmsNames = map[kind.Kind]string{
	kind.InvalidArgument: validationError, kind.NotVerified: invalidCiphertext, kind.NotFound: notFound,
	kind.KeyState: kmsInvalidState, kind.Budget: kmsInvalidState, kind.Unsupported: unsupported, kind.Limit: throttling,
	kind.Unauthenticated: "UnrecognizedClientException", kind.Denied: accessDenied, kind.NeedsApproval: accessDenied,
}

type kms struct {
	pipeline *pipeline.Pipeline
	catalog  catalog
	crypto   vaultpb.CryptoClient
}

// KMS returns the route of the AWS KMS JSON API. state returns this node's current state.
func KMS(p *pipeline.Pipeline, state func() *fsm.State) pipeline.Route {
	return pipeline.NewDirectRoute(
		func(r *http.Request) bool { return r.Header.Get(targetHeader) != "" },
		&kms{p, newCatalog(p.Client(), state), vaultpb.NewCryptoClient(p.Client())},
	)
}

// kmsOperation answers a request's body with the body of the reply.
type kmsOperation func(*kms, context.Context, []byte) ([]byte, error)

var kmsOperations = map[string]kmsOperation{
	"Encrypt":                         typed((*kms).encrypt),
	"Decrypt":                         typed((*kms).decrypt),
	"ReEncrypt":                       typed((*kms).reEncrypt),
	"GenerateDataKey":                 typed((*kms).generateDataKey),
	"GenerateDataKeyWithoutPlaintext": typed((*kms).generateDataKeyWithoutPlaintext),
	"Sign":                            typed((*kms).sign),
	"Verify":                          typed((*kms).verify),
	"GenerateMac":                     typed((*kms).generateMAC),
	"VerifyMac":                       typed((*kms).verifyMAC),
	"GetPublicKey":                    typed((*kms).getPublicKey),
	"DescribeKey":                     typed((*kms).describeKey),
	"ListKeys":                        typed((*kms).listKeys),
	"ListAliases":                     typed((*kms).listAliases),
}

// unhonoured is a part of every request. It has the parameters that Amazon knows and Conclave does not: ignoring one would do what
// the caller did not ask for.
type unhonoured struct {
	DryRun          bool
	DryRunModifiers []string
	GrantTokens     []string
	Recipient       *json.RawMessage
}

func (u unhonoured) refuse() error {
	switch {
	case u.DryRun || len(u.DryRunModifiers) > 0:
		return raise(unsupported, "DryRun is not supported, and nothing was done; check a permission with: conclave can-i")
	case len(u.GrantTokens) > 0:
		return raise(unsupported, "GrantTokens is not supported: Conclave's own grants decide")
	case u.Recipient != nil:
		return raise(unsupported, "Recipient is not supported: Conclave does not verify the attestations of enclaves")
	}
	return nil
}

type kmsRequest interface{ refuse() error }

// typed makes an operation of a method that takes and returns structs.
func typed[Request kmsRequest, Reply any](method func(*kms, context.Context, *Request) (Reply, error)) kmsOperation {
	return func(s *kms, ctx context.Context, body []byte) ([]byte, error) {
		request, err := decodeKMS[Request](body)
		if err != nil {
			return nil, err
		}
		reply, err := method(s, ctx, request)
		if err != nil {
			return nil, err
		}
		return json.Marshal(reply)
	}
}

// message is a plaintext, or what is signed or MACed.
type message []byte

// UnmarshalText implements encoding.TextUnmarshaler.
func (m *message) UnmarshalText(text []byte) (err error) {
	if *m, err = base64.StdEncoding.AppendDecode([]byte{}, text); err != nil {
		return err
	}
	if err := base64bits.Check(string(text)); err != nil {
		return fmt.Errorf("the plaintext or message %w", err)
	}
	return nil
}

// decodeKMS refuses a parameter that the request's type lacks, and names it.
func decodeKMS[Request kmsRequest](body []byte) (*Request, error) {
	request, decoder := new(Request), json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(request)
	_, syntax := errors.AsType[*json.SyntaxError](err)
	switch {
	case errors.Is(err, io.EOF): // no parameters
	case syntax || errors.Is(err, io.ErrUnexpectedEOF), err == nil && len(bytes.TrimSpace(body[decoder.InputOffset():])) > 0:
		return nil, raise(serializationError, "the request is not one JSON object")
	case err != nil:
		cause := strings.TrimPrefix(textfile.JSONError(err).Error(), "json: ")
		return nil, raise(validationError, "a parameter is unknown or has the wrong form: %.200s", cause)
	}
	return request, (*request).refuse()
}

// ServeHTTP implements http.Handler.
func (s *kms) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	origin := &pipeline.Origin{Protocol: "aws-kms", RequestID: warrant.NewRequestID(time.Now())}
	w.Header()["X-Amzn-Requestid"] = []string{origin.RequestID}
	if err := s.serve(w, r, origin); err != nil {
		e, status := exceptionOf(err, kmsNames, kmsInternal), http.StatusBadRequest
		if kind.Of(err) == kind.Unauthenticated {
			e.name = signatureError(origin.Signature, e.name)
		}
		if e.name == kmsInternal {
			status = http.StatusInternalServerError
		}
		body, _ := json.Marshal(map[string]string{"__type": e.name, "message": e.message}) // texts always encode
		w.Header().Set("X-Amzn-Errortype", e.name)
		kind.SetRetryAfter(w.Header(), err)
		respond(r.Context(), w, status, KMSContentType, body)
	}
}

func (s *kms) serve(w http.ResponseWriter, r *http.Request, origin *pipeline.Origin) error {
	name, ours := strings.CutPrefix(r.Header.Get(targetHeader), KMSTarget)
	if !ours || r.Method != http.MethodPost || r.URL.Path != "/" {
		return raise("UnknownOperationException", "send POST / with the header %s: %sOPERATION", targetHeader, KMSTarget)
	}
	body, err := readBody(w, r)
	if err != nil {
		return err
	}
	defer clear(body)
	origin.Signature = parseSignature(r, body, ServiceKMS)
	return s.pipeline.RunAs(r.Context(), origin, func(ctx context.Context) error {
		op := kmsOperations[name]
		if op == nil {
			return raise(unsupported, "%s is not supported: this API only uses keys, which you manage with conclave key; "+
				"see conclave help aws-kms", printable(name, 64))
		}
		answer, err := op(s, ctx, body)
		if err == nil {
			respond(ctx, w, http.StatusOK, KMSContentType, answer)
		}
		return err
	})
}

// signatureError is Amazon's name for what is wrong with a signature; otherwise if the fault is the credential's.
func signatureError(sig *pipeline.Signature, otherwise string) string {
	switch {
	case errors.Is(sig.Malformed, errUnsigned):
		return "MissingAuthenticationTokenException"
	case sig.Malformed != nil:
		return "IncompleteSignatureException"
	case sig.Wrong:
		return "InvalidSignatureException"
	}
	return otherwise
}

// with is catalog.with for the key that the parameter KeyId names.
func (s *kms) with(ctx context.Context, keyID string, action fsm.Action, bound map[string]string, do func(*key) error) error {
	if keyID == "" {
		return errNoKeyID
	}
	return s.catalog.with(ctx, use{parseKeyID(keyID), action, bound, explainKMS}, do)
}

var errNoKeyID = raise(validationError, "the key's id is missing: give its id, its ARN or alias/NAME")

// explainKMS tells a disabled key from other states that forbid a use, such as that of an earlier version.
func explainKMS(err error, now *vaultpb.ResolveKeyReply, _ fsm.Action) error {
	if kind.Of(err) == kind.KeyState && keyState(now) == stateDisabled {
		return raise(disabled, "%v", kind.Received(err))
	}
	return err
}

// sized checks the length of a parameter that must be given.
func sized(name string, value []byte, limit int) error {
	if len(value) == 0 || len(value) > limit {
		return raise(validationError, "%s must have 1 to %d bytes; it has %d", name, limit, len(value))
	}
	return nil
}

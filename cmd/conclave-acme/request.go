package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"

	"github.com/smallstep/certificates/acme"
	apilog "github.com/smallstep/certificates/api/log"
	"github.com/smallstep/certificates/errs"
	"go.step.sm/crypto/jose"

	"github.com/conclave-vault/conclave/transport/kind"
)

type payloadKey struct{}

// payloadOf returns the payload of the request's JWS, which is empty in a POST-as-GET (RFC 8555 §6.3). The library keeps its own copy
// private. It has verified the signature by the time that it calls the records.
func payloadOf(ctx context.Context) []byte {
	payload, _ := ctx.Value(payloadKey{}).([]byte)
	return payload
}

// observe makes the payload of each request available to payloadOf, and explains and logs the library's refusals.
func observe(log *slog.Logger, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			acme.NewDetailedError(acme.ErrorMalformedType, "reading the request: %v", err).Render(w, r)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		var jws struct{ Payload string }
		_ = json.Unmarshal(body, &jws) // the library refuses a malformed JWS
		payload, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(jws.Payload, "="))
		ctx := context.WithValue(r.Context(), payloadKey{}, payload)
		ctx = apilog.WithErrorLogger(ctx, func(w http.ResponseWriter, _ *http.Request, err error) {
			if problem, is := errors.AsType[*acme.Error](err); is {
				explain(problem) // the library renders it next
				if limit, passes := errors.AsType[passingLimit](problem.Err); passes {
					kind.SetRetryAfter(w.Header(), limit.refusal) // RFC 8555 §6.6
				}
				if hasType(problem, acme.ErrorBadNonceType) {
					return // this is routine after a restart, and clients try again
				}
			}
			log.Warn("request refused", "client", r.RemoteAddr, "path", r.URL.Path, "err", err.Error())
		})
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

const problemPrefix = "urn:ietf:params:acme:error:"

func hasType(problem *acme.Error, t acme.ProblemType) bool {
	return problem.Type == problemPrefix+t.String()
}

// explain adds the cause of a client's mistake to a problem. The library sends only a generic sentence, and reports some mistakes as
// internal errors, which clients retry.
func explain(problem *acme.Error) {
	cause := problem.Err
	for errors.Unwrap(cause) != nil {
		cause = errors.Unwrap(cause)
	}
	refusal, bySigner := errors.AsType[*errs.Error](problem.Err)
	switch {
	case errors.Is(cause, jose.ErrCryptoFailure) && problem.Status == http.StatusInternalServerError:
		*problem = *acme.NewDetailedError(acme.ErrorUnauthorizedType, "the external account binding was made with the wrong key")
	case bySigner && refusal.Status < http.StatusInternalServerError:
		*problem = *acme.NewDetailedError(acme.ErrorBadCSRType, "%v", cause)
	case cause != nil && problem.Status < http.StatusInternalServerError && !strings.Contains(problem.Detail, cause.Error()):
		problem.Detail += ": " + cause.Error()
	}
}

package aws

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/pipeline"
)

// MaxBody bounds a request. The largest of either protocol has some 25 KiB. It is read before its sender is known.
const MaxBody = 64 << 10

// Names of errors that both protocols have.
const (
	validationError   = "ValidationException"
	invalidCiphertext = "InvalidCiphertextException"
	invalidKeyUsage   = "InvalidKeyUsageException"
	accessDenied      = "AccessDeniedException"
	throttling        = "ThrottlingException"
	unsupported       = "UnsupportedOperationException"
)

// exception is an error by Amazon's name for it.
type exception struct{ name, message string }

func (e *exception) Error() string { return e.message }

func raise(name, format string, args ...any) error {
	return &exception{name, fmt.Sprintf(format, args...)}
}

// exceptionOf names an error of package kind by a protocol's table; otherwise is for kinds that the table lacks.
func exceptionOf(err error, names map[kind.Kind]string, otherwise string) *exception {
	if e, named := errors.AsType[*exception](err); named {
		return e
	}
	e := &exception{names[kind.Of(err)], kind.Received(err).Error()}
	if e.name == "" {
		e.name = otherwise
	}
	return e
}

// readBody refuses a body beyond MaxBody without reading it, if the request says its length.
func readBody(w http.ResponseWriter, r *http.Request) (body []byte, err error) {
	switch {
	case r.ContentLength > MaxBody:
		w.Header().Set("Connection", "close")
		err = &http.MaxBytesError{Limit: MaxBody}
	case r.ContentLength >= 0:
		body = make([]byte, r.ContentLength)
		_, err = io.ReadFull(r.Body, body)
	default:
		body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, MaxBody))
	}
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, raise(validationError, "the request has more than %d bytes", MaxBody)
	} else if err != nil {
		return nil, raise(validationError, "reading the request: %v", err)
	}
	return body, nil
}

// respond writes an answer. If a key in it has been stopped meanwhile, Release closes the connection instead.
func respond(ctx context.Context, w http.ResponseWriter, status int, contentType string, body []byte) {
	h := w.Header()
	h["Content-Type"], h["Content-Length"] = []string{contentType}, []string{strconv.Itoa(len(body))}
	w.WriteHeader(status)
	_, _ = pipeline.Release(ctx, w, body) // a client that went away reads nothing
}

// printable returns at most limit bytes of a text, with a question mark for each character that is not printable ASCII.
func printable(text string, limit int) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' {
			return '?'
		}
		return c
	}, text[:min(len(text), limit)])
}

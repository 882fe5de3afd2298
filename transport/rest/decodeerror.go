package rest

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// The decoders' errors quote the input, which may be a plaintext or a secret, and applications log the errors that they get.
// This file rewrites those errors so that they name only positions and fields.

// syntaxError rewrites an error of encoding/json. It keeps io.EOF, which stands for an empty body.
func syntaxError(err error) error {
	if errors.Is(err, io.EOF) {
		return err
	}
	return fmt.Errorf("the body cannot be read: %w", textfile.JSONError(err))
}

// safeParts matches the position in an error of protojson, and the part of the cause that is known to hold no value.
// The library has no typed errors. If its wording changes, callers lose detail, but still see no value.
var safeParts = lazyregexp.New(`^[^("]*(\(line \d+:\d+\)): (` +
	`(?:unknown field|duplicate field|duplicate map key) "[^"]{0,80}"|` +
	`invalid value for \w+ field \w+|invalid [\w.]+ value|[\w.]+ value out of range|` +
	`error parsing "\w+", oneof [\w.]+ is already set)?`)

// fieldError rewrites an error of protojson.
func fieldError(err error) error {
	parts := safeParts.FindStringSubmatch(err.Error())
	if parts == nil {
		return errors.New("the body does not fit this request; GET /api/openapi.json describes it")
	}
	return fmt.Errorf("the body cannot be read %s: %s", parts[1], cmp.Or(parts[2], "this has the wrong type or form"))
}

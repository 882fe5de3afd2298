package rest

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/internal/base64bits"
	"github.com/conclave-vault/conclave/internal/vaulttext"
)

// This file has the two rules for byte strings that protojson lacks. A plaintext or a message must come from a base64 encoder,
// unless it is being verified.
// A ciphertext of Vault's API may be given as it is, and a rewrap then answers in the same form.

// requestBody remembers, for the reply, how the request wrote its ciphertexts.
type requestBody struct {
	io.ReadCloser
	vaultText bool
}

type requestBodyKey struct{}

func withRequestBody(r *http.Request) *http.Request {
	body := &requestBody{ReadCloser: r.Body}
	r = r.WithContext(context.WithValue(r.Context(), requestBodyKey{}, body))
	r.Body = body
	return r
}

// checkBytes applies both rules to a valid JSON text. It returns the text for protojson, and whether it found Vault's form.
func checkBytes(text []byte, message protoreflect.MessageDescriptor) (checked []byte, vaultText bool, err error) {
	copied := 0
	for s := range byteStrings(text, message) {
		switch s.field.Name() {
		case "plaintext", "data", "digest", "message", "transaction", "psbt":
			if in := s.field.Parent().Name(); in == "VerifyRequest" || in == "VerifyMacRequest" {
				continue
			}
			if err := base64bits.Check(string(unquote(text[s.from:s.to]))); err != nil {
				return nil, false, fmt.Errorf("%s %w", s.field.Name(), err)
			}
		case "ciphertext":
			if value := unquote(text[s.from:s.to]); vaulttext.HasPrefix(value) {
				checked = base64.StdEncoding.AppendEncode(append(checked, text[copied:s.from+1]...), value)
				copied = s.to - 1
			}
		}
	}
	if checked == nil {
		return text, false, nil
	}
	return append(checked, text[copied:]...), true, nil
}

// byteString is where a JSON text has the value of a bytes field, with its quotes.
type byteString struct {
	field    protoreflect.FieldDescriptor
	from, to int
}

// byteStrings finds them in a valid JSON text. It skips over strings, where encoding/json would parse and copy each one again.
func byteStrings(text []byte, root protoreflect.MessageDescriptor) iter.Seq[byteString] {
	type object struct {
		message protoreflect.MessageDescriptor // nil for a map or an unknown member
		member  protoreflect.FieldDescriptor   // the latest one; nil if it is unknown
	}
	return func(yield func(byteString) bool) {
		open := make([]object, 1, 8) // the first one stands for what is outside the root
		for i := 0; i < len(text); i++ {
			inner := &open[len(open)-1]
			switch text[i] {
			case '{':
				var next object
				if len(open) == 1 {
					next.message = root
				} else if inner.member != nil && !inner.member.IsMap() {
					next.message = inner.member.Message()
				}
				open = append(open, next)
			case '}':
				open = open[:len(open)-1]
			case '"':
				end := endOfString(text, i)
				isBytes := inner.member != nil && inner.member.Kind() == protoreflect.BytesKind
				if bytes.HasPrefix(bytes.TrimLeft(text[end:], " \t\r\n"), []byte(":")) {
					inner.member = fieldNamed(inner.message, string(unquote(text[i:end])))
				} else if isBytes && !yield(byteString{inner.member, i, end}) {
					return
				}
				i = end - 1
			}
		}
	}
}

func fieldNamed(message protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	if message == nil {
		return nil
	}
	if field := message.Fields().ByJSONName(name); field != nil {
		return field
	}
	return message.Fields().ByTextName(name)
}

// endOfString returns the offset after the closing quote of the valid JSON string that begins at from.
func endOfString(text []byte, from int) int {
	for at := from + 1; ; at++ {
		at += bytes.IndexByte(text[at:], '"')
		if backslashes := at - len(bytes.TrimRight(text[:at], `\`)); backslashes%2 == 0 {
			return at + 1
		}
	}
}

func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // it is valid
	return []byte(text)
}

// vaultTextReply is the reply to a request that gave a ciphertext in Vault's form.
type vaultTextReply struct{ message proto.Message }

// markReply is a runtime.ForwardResponseRewriter, which may return a value of any type.
func markReply(ctx context.Context, reply proto.Message) (any, error) {
	if body, ok := ctx.Value(requestBodyKey{}).(*requestBody); ok && body.vaultText {
		return vaultTextReply{reply}, nil
	}
	return reply, nil
}

// restore takes the reply as JSON, and removes the base64 around each ciphertext in Vault's form.
func (r vaultTextReply) restore(text []byte) (restored []byte) {
	copied := 0
	for s := range byteStrings(text, r.message.ProtoReflect().Descriptor()) {
		if s.field.Name() != "ciphertext" {
			continue
		}
		value, _ := base64.StdEncoding.AppendDecode(nil, unquote(text[s.from:s.to])) // protojson wrote it
		if version, body, ok := vaulttext.Parse(value); ok {
			restored = append(append(restored, text[copied:s.from+1]...), vaulttext.Format(version, body)...)
			copied = s.to - 1
		}
	}
	return append(restored, text[copied:]...)
}

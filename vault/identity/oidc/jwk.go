package oidc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/internal/textfile"
)

// maxSkipped keys of one set are named. The rest are counted.
const maxSkipped = 16

var (
	errForEncryption = errors.New("it is for encryption")
	errNotPublic     = errors.New("it is a private or secret key")

	toBase64URL = strings.NewReplacer("+", "-", "/", "_", "=", "")
)

// readKey reads a JSON Web Key that verifies tokens. It returns the key's ID even with an error.
//
// The certificate members are ignored. They are optional and nothing here relies on them, but the library refuses the whole key for
// a certificate that Go cannot parse, such as one with a negative serial number, or for a thumbprint in another encoding.
func readKey(raw json.RawMessage) (key jose.JSONWebKey, err error) {
	var members map[string]json.RawMessage
	if json.Unmarshal(raw, &members) != nil {
		return key, errors.New("it is not a JSON object")
	}
	text := func(name string) (value string) {
		_ = json.Unmarshal(members[name], &value) // the library reports a member of another type
		return value
	}
	named := jose.JSONWebKey{KeyID: text("kid")}
	if text("use") == "enc" { // it may be of a kind that the library does not know
		return named, errForEncryption
	}
	for _, name := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
		delete(members, name)
	}
	for _, name := range []string{"n", "e", "x", "y"} { // some providers pad them, or use the standard alphabet
		if value := text(name); value != "" {
			members[name], _ = json.Marshal(toBase64URL.Replace(value)) // a string always has an encoding
		}
	}
	bare, _ := json.Marshal(members) // its values were decoded as JSON
	switch err := json.Unmarshal(bare, &key); {
	case errors.Is(err, jose.ErrUnsupportedKeyType):
		return named, fmt.Errorf("its type %.40q is not supported", strings.TrimSpace(text("kty")+" "+text("crv")))
	case err != nil:
		return named, fmt.Errorf("%.120s", strings.TrimPrefix(err.Error(), "go-jose/go-jose: "))
	case !key.IsPublic():
		return named, errNotPublic
	}
	return key, nil
}

// skippedKey is a member of a key set that verifies no token.
type skippedKey struct {
	id, text string // the text names the key, and says why
}

// signingKeys separates the keys that verify tokens from the others. One of an unknown kind must not hide the rest.
func signingKeys(set []json.RawMessage) (keys []jose.JSONWebKey, skipped []skippedKey) {
	for i, raw := range set {
		key, err := readKey(raw)
		switch {
		case err == nil:
			keys = append(keys, key)
		case key.KeyID == "":
			skipped = append(skipped, skippedKey{"", fmt.Sprintf("key %d is skipped: %v", i+1, err)})
		default:
			skipped = append(skipped, skippedKey{key.KeyID, fmt.Sprintf("key %.80q is skipped: %v", key.KeyID, err)})
		}
	}
	return keys, skipped
}

func describe(skipped []skippedKey) (lines []string) {
	for _, key := range skipped[:min(len(skipped), maxSkipped)] {
		lines = append(lines, key.text)
	}
	if more := len(skipped) - maxSkipped; more > 0 {
		lines = append(lines, fmt.Sprintf("key set has %d more keys that are skipped", more))
	}
	return lines
}

// SkippedInFile describes the keys that ReadKeySet leaves out of a file that it accepts.
func SkippedInFile(file []byte) []string {
	members, _ := keysOfJSON(bytes.TrimSpace(textfile.Text(file))) // of PEM, none is left out
	_, skipped := signingKeys(members)
	return describe(skipped)
}

// SkippedKeys describes the keys that a provider publishes and that verify no token. It fetches them no more often than logins do.
func (l *Logins) SkippedKeys(ctx context.Context, provider string) ([]string, error) {
	a, s, err := l.Provider(ctx, provider)
	if err != nil {
		return nil, err
	}
	set, err := l.keysOf(s, a)
	if err != nil {
		return nil, err
	}
	if _, err := set.current(ctx, false); err != nil {
		return nil, err
	}
	return describe(set.skippedKeys()), nil
}

func (s *keySet) skippedKeys() []skippedKey {
	if last := s.skipped.Load(); last != nil {
		return *last
	}
	return nil
}

// noteSkipped keeps the skipped keys of a fetch, and logs them if they have changed.
func (s *keySet) noteSkipped(skipped []skippedKey) {
	if slices.Equal(skipped, s.skippedKeys()) {
		return
	}
	s.skipped.Store(&skipped)
	for _, line := range describe(skipped) {
		s.log.Warn("a provider's key cannot verify tokens", "issuer", s.issuer, "err", line)
	}
}

package pipeline

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// rememberedTokens bounds the memory of tokenHashes to about 1 MiB, however many tokens a proxy sends over its connections.
const rememberedTokens = 1 << 14

// tokenHashes caches the hash that warrant.ParseToken derives from a token's secret, because the derivation generates an Ed25519 key. It
// caches no decision: every request reads from the state whether its token is valid. A token that is evicted from its slot by another token
// only needs a new derivation.
type tokenHashes [rememberedTokens]atomic.Pointer[tokenHash]

// tokenHash is a cache entry, keyed by the SHA-256 of the token's whole text. A token's id is not secret, so the id alone must never find
// the derived hash. Neither field reveals the secret.
type tokenHash struct{ ofText, derived [32]byte }

// derivedHashes serves all pipelines of a process, because the hash depends only on the text.
var derivedHashes tokenHashes

// parse returns the same results as warrant.ParseToken, from the cache if possible.
func (t *tokenHashes) parse(text string) (id string, hash *[32]byte, err error) {
	if !warrant.LooksLikeToken(text) {
		return "", nil, warrant.ErrToken
	}
	ofText := sha256.Sum256([]byte(text))
	slot := &t[binary.BigEndian.Uint32(ofText[:])%rememberedTokens]
	known := slot.Load()
	if known == nil || known.ofText != ofText {
		known = &tokenHash{ofText: ofText}
		if _, known.derived, err = warrant.ParseToken(text); err != nil {
			return "", nil, err
		}
		slot.Store(known)
	}
	_, rest, _ := strings.Cut(text, "_")
	id, _, _ = strings.Cut(rest, "_")
	return strings.Clone(id), &known.derived, nil // a substring would keep the secret in memory for as long as a log holds the id
}

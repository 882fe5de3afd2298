package pipeline

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// rememberedTokens is the number of slots in the cache of token hashes. It limits the cache to about 1 MiB, however many different tokens a
// proxy sends over its connections.
const rememberedTokens = 1 << 14

// tokenHashes caches the hash that warrant.ParseToken derives from an API token's secret. The derivation is slow, because it generates an
// Ed25519 key. The cache holds no access decision: every request still checks in the cluster's state that its token is valid. If two tokens
// share a slot, the only cost is that the evicted token's hash is derived again.
type tokenHashes [rememberedTokens]atomic.Pointer[tokenHash]

// tokenHash is one cache entry. ofText is the SHA-256 of the token's whole text, and derived is the hash from warrant.ParseToken. Entries
// are found by ofText and never by the token's id, because the id is not secret and must not be enough to authenticate. Neither field
// reveals the token's secret.
type tokenHash struct{ ofText, derived [32]byte }

// derivedHashes is the cache of token hashes. All pipelines in a process share it, because a hash depends only on the token's text.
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
	// The id is copied. A substring would keep the whole token, with its secret, in memory for as long as a log holds the id.
	return strings.Clone(id), &known.derived, nil
}

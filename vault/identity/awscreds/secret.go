package awscreds

import (
	"crypto/hmac"
	"crypto/sha256"
	"log/slog"
	"strings"
	"sync/atomic"
)

// Secret is the secret access key of an AWS credential. It verifies signatures, and cannot be read or printed.
type Secret struct {
	root   []byte                     // "AWS4" and the secret
	latest atomic.Pointer[signingKey] // of the last good signature; deriving one takes four MACs
}

type signingKey struct {
	scope string
	key   []byte
}

func newSecret(secret []byte) *Secret {
	return &Secret{root: append([]byte("AWS4"), secret...)}
}

// String implements fmt.Stringer.
func (*Secret) String() string { return "[redacted]" }

// LogValue implements slog.LogValuer.
func (s *Secret) LogValue() slog.Value { return slog.StringValue(s.String()) }

// Verifies reports, in constant time, whether signature is that of stringToSign by AWS Signature Version 4.
// The scope is DATE/REGION/SERVICE/aws4_request.
func (s *Secret) Verifies(scope string, stringToSign, signature []byte) bool {
	if latest := s.latest.Load(); latest != nil && latest.scope == scope {
		return hmac.Equal(hmacSHA256(latest.key, stringToSign), signature)
	}
	key := s.root
	for part := range strings.SplitSeq(scope, "/") {
		key = hmacSHA256(key, []byte(part))
	}
	good := hmac.Equal(hmacSHA256(key, stringToSign), signature)
	if good {
		s.latest.Store(&signingKey{strings.Clone(scope), key})
	}
	return good
}

func hmacSHA256(key, message []byte) []byte {
	mac := hmac.New(sha256.New, key)
	_, _ = mac.Write(message) // a hash takes everything
	return mac.Sum(nil)
}

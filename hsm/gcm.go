package hsm

// Sizes of the parts of an AES-GCM ciphertext, in bytes.
const (
	NonceSize     = 12
	LongNonceSize = 16 // some devices cannot generate a shorter nonce
	TagSize       = 16
)

// GCM describes how a token's AES-GCM is restricted. The zero value means no restriction. It does not change while the token is open.
type GCM struct {
	// LongNonce is set if the token encrypts with nonces of LongNonceSize bytes.
	LongNonce bool
	// Limit is the most bytes of plaintext and associated data together that the token accepts. AADLimit is the most bytes of associated
	// data. Both are 0 if the token accepts the largest input, which is MaxMessage bytes of plaintext with MaxAAD bytes of associated data.
	Limit, AADLimit int
}

// NonceSize returns the length of the nonces that the token encrypts with.
func (g GCM) NonceSize() int {
	if g.LongNonce {
		return LongNonceSize
	}
	return NonceSize
}

// Fits reports whether a plaintext and associated data of the given lengths are within the limits.
func (g GCM) Fits(plaintext, aad int) bool {
	return g.Limit == 0 || (plaintext+aad <= g.Limit && aad <= g.AADLimit)
}

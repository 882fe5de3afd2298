package keyuse

import "context"

// Deriver is an AES Key that derives one key for each context, as Vault and OpenBao do: HKDF-SHA256 (RFC 5869) with the key as input
// keying material, no salt, and the context as info. Use it only if the token's hsm.Info has Derives.
//
// The caller must ensure that a key is used either for derivation or directly, and never for both.
type Deriver interface {
	// EncryptDerived returns nonce ‖ ciphertext ‖ tag. If convergent is set, the next 32 bytes of HKDF's output are the key of an
	// HMAC-SHA256 of the plaintext, whose first 12 bytes are the nonce. That nonce does not depend on aad, and a repeated nonce reveals
	// GCM's authentication key, so aad must then be empty. It returns hsm.ErrInput if convergent is set with aad, or if info is empty.
	EncryptDerived(ctx context.Context, info, plaintext, aad []byte, convergent bool) ([]byte, error)
	// DecryptDerived reverses EncryptDerived, for either kind of nonce. It returns hsm.ErrVerify if the ciphertext is not authentic.
	DecryptDerived(ctx context.Context, info, ciphertext, aad []byte) ([]byte, error)
}

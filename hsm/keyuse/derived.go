package keyuse

import "context"

// Deriver is an AES Key that derives a separate key for each context, as Vault and OpenBao do. The derivation is HKDF-SHA256 (RFC 5869),
// with the key as input keying material, no salt, and the context as info. Use a Deriver only if Derives is set in the token's hsm.Info.
//
// The caller must ensure that a key is used either for derivation or directly, and never for both.
type Deriver interface {
	// EncryptDerived encrypts with the key that is derived for info, and returns nonce ‖ ciphertext ‖ tag. If convergent is set, the nonce
	// is the first 12 bytes of an HMAC-SHA256 of the plaintext. The HMAC's key is the 32 bytes of HKDF output that follow the derived key.
	// aad must then be empty, because the nonce does not depend on aad, and a nonce that is repeated with different aad reveals GCM's
	// authentication key. EncryptDerived returns hsm.ErrInput if convergent is set with aad, or if info is empty.
	EncryptDerived(ctx context.Context, info, plaintext, aad []byte, convergent bool) ([]byte, error)
	// DecryptDerived reverses EncryptDerived, whether or not the encryption was convergent. It returns hsm.ErrVerify if the ciphertext is
	// not authentic.
	DecryptDerived(ctx context.Context, info, ciphertext, aad []byte) ([]byte, error)
}

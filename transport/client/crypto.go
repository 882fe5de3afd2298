package client

import (
	"context"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Crypto uses keys by name, on messages of up to 1 MiB. Get one from [Client.Crypto]. For larger data, use [Client.EncryptFile] and
// [Client.SignFile]. To choose a version or a signature scheme, use the methods of [Client].
type Crypto struct{ client *Client }

// Crypto returns the everyday operations that use keys.
func (c *Client) Crypto() Crypto { return Crypto{c} }

// Sign signs a message, not a digest, with the key's primary version and its algorithm's default scheme.
func (c Crypto) Sign(ctx context.Context, key string, message []byte) ([]byte, error) {
	reply, err := c.client.Sign(ctx, &vaultpb.SignRequest{Name: key, Data: message})
	return reply.GetSignature(), err
}

// Verify returns nil only for a signature that can be relied on. A wrong one gives [ErrNotVerified]. One that matches a suspended,
// compromised or held version gives kind.KeyState; to check it all the same, give [Client.Verify] a reason.
func (c Crypto) Verify(ctx context.Context, key string, message, signature []byte) error {
	return reliable(c.client.Verify(ctx, &vaultpb.VerifyRequest{Name: key, Data: message, Signature: signature}))
}

// MAC authenticates a message with the primary version of an HMAC key.
func (c Crypto) MAC(ctx context.Context, key string, message []byte) ([]byte, error) {
	reply, err := c.client.Mac(ctx, &vaultpb.MacRequest{Name: key, Data: message})
	return reply.GetMac(), err
}

// VerifyMAC is [Crypto.Verify] for a MAC.
func (c Crypto) VerifyMAC(ctx context.Context, key string, message, mac []byte) error {
	return reliable(c.client.VerifyMac(ctx, &vaultpb.VerifyMacRequest{Name: key, Data: message, Mac: mac}))
}

// reliable turns a verification's warning into an error, because the caller gets no reply in which to read it.
func reliable(reply *vaultpb.VerifyReply, err error) error {
	if err == nil && reply.GetWarning() != "" {
		return kind.New(kind.KeyState, "it verifies under key "+reply.GetKey()+", but "+reply.GetWarning(), nil)
	}
	return err
}

// Encrypt encrypts with the key's primary version. The encryption context may be nil. It is authenticated, but neither secret nor stored:
// decryption needs the same pairs.
func (c Crypto) Encrypt(ctx context.Context, key string, plaintext []byte, encryptionContext map[string]string) ([]byte, error) {
	reply, err := c.client.Encrypt(ctx, &vaultpb.EncryptRequest{Name: key, Plaintext: plaintext, Context: encryptionContext})
	return reply.GetCiphertext(), err
}

// Decrypt opens a ciphertext or a wrapped data key. A changed ciphertext or another encryption context gives kind.NotVerified.
// It also takes the text vault:vN:… from Vault's API, whose context is the pair "context" with the value in base64.
func (c Crypto) Decrypt(ctx context.Context, key string, ciphertext []byte, encryptionContext map[string]string) ([]byte, error) {
	reply, err := c.client.Decrypt(ctx, &vaultpb.DecryptRequest{Name: key, Ciphertext: ciphertext, Context: encryptionContext})
	return reply.GetPlaintext(), err
}

// Rewrap moves a ciphertext to the key's primary version, without revealing the plaintext to the caller. It keeps the format.
func (c Crypto) Rewrap(ctx context.Context, key string, ciphertext []byte, encryptionContext map[string]string) ([]byte, error) {
	reply, err := c.client.Rewrap(ctx, &vaultpb.RewrapRequest{Name: key, Ciphertext: ciphertext, Context: encryptionContext})
	return reply.GetCiphertext(), err
}

// DataKey returns a new key of 32 bytes for local encryption, and the same key wrapped for [Crypto.Decrypt]. Store only the wrapped one,
// and clear the secret after use.
func (c Crypto) DataKey(ctx context.Context, key string, encryptionContext map[string]string) (secret, wrapped []byte, err error) {
	reply, err := c.client.GenerateDataKey(ctx, &vaultpb.GenerateDataKeyRequest{Name: key, Context: encryptionContext})
	return reply.GetPlaintext(), reply.GetCiphertext(), err
}

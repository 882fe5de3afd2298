package aws

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"maps"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Amazon's limits, in bytes.
const (
	maxPlaintext  = 4096 // also of a message
	maxCiphertext = 6144 // also of a signature or MAC
	maxDataKey    = 1024
)

type encryptRequest struct {
	unhonoured
	KeyID               string `json:"KeyId"`
	Plaintext           message
	EncryptionContext   map[string]string
	EncryptionAlgorithm string
}

// cipherReply has the members of the answers in this file.
type cipherReply struct {
	KeyID               string `json:"KeyId"`
	CiphertextBlob      []byte `json:",omitempty"`
	Plaintext           []byte `json:",omitempty"`
	EncryptionAlgorithm string `json:",omitempty"`
}

func (s *kms) encrypt(ctx context.Context, q *encryptRequest) (reply cipherReply, err error) {
	if err := sized("Plaintext", q.Plaintext, maxPlaintext); err != nil {
		return reply, err
	}
	reply.EncryptionAlgorithm = cmp.Or(q.EncryptionAlgorithm, symmetricDefault)
	err = s.with(ctx, q.KeyID, fsm.OpEncrypt, q.EncryptionContext, func(k *key) error {
		if err := k.offers("EncryptionAlgorithm", reply.EncryptionAlgorithm, spec.encryption); err != nil {
			return err
		}
		done, err := s.crypto.Encrypt(ctx, &vaultpb.EncryptRequest{Name: k.name, Plaintext: q.Plaintext, Context: q.EncryptionContext})
		reply.KeyID, reply.CiphertextBlob = keyARN(k.id), done.GetCiphertext()
		return err
	})
	return reply, err
}

type decryptRequest struct {
	unhonoured
	KeyID               string `json:"KeyId"`
	CiphertextBlob      []byte
	EncryptionContext   map[string]string
	EncryptionAlgorithm string
}

// keyOf returns the id of the key that made a symmetric ciphertext; empty if it is none of Conclave's. Every format has the id, a
// UUID of RFC 9562, after its first byte. Amazon's own ciphertexts have other bytes there.
func keyOf(ciphertext []byte) string {
	const shortest = 1 + 16 + 4 + 12 + 16
	if len(ciphertext) < shortest {
		return ""
	}
	if id := uuid.UUID(ciphertext[1:17]); id.Variant() == uuid.RFC4122 && (id.Version() == 4 || id.Version() == 7) {
		return id.String()
	}
	return ""
}

// unreadable explains a symmetric ciphertext that names no key.
func unreadable(blob []byte) error {
	if decoded, _ := base64.StdEncoding.AppendDecode(nil, blob); keyOf(decoded) != "" {
		return raise(invalidCiphertext, "the input is the base64 of a ciphertext that Conclave's or AWS KMS's API made, so decode it first")
	}
	if bytes.HasPrefix(blob, []byte("conclave-file/")) {
		return raise(invalidCiphertext, "the input is an encrypted file, which only conclave decrypt and the Go SDK's DecryptFile read")
	}
	return raise(invalidCiphertext, "the input is not a ciphertext of Conclave's; those made by Amazon cannot be read")
}

// withSource calls do with the key that made a ciphertext. A symmetric one names its key, so KeyId is optional then.
func (s *kms) withSource(ctx context.Context, q *decryptRequest, action fsm.Action, do func(*key) error) error {
	fromVault := vaulttext.HasPrefix(q.CiphertextBlob)
	switch err := sized("CiphertextBlob", q.CiphertextBlob, maxCiphertext); {
	case err != nil && fromVault:
		return raise(validationError, "Vault's API made this ciphertext, and it is longer than the %d bytes that AWS KMS's takes", maxCiphertext)
	case err != nil:
		return err
	case fromVault && q.KeyID == "":
		return raise(invalidCiphertext, "Vault's API made this ciphertext, so you must name its key: pass KeyId, or SourceKeyId to ReEncrypt")
	}
	q.EncryptionAlgorithm = cmp.Or(q.EncryptionAlgorithm, symmetricDefault)
	namesKey, maker := q.EncryptionAlgorithm == symmetricDefault && !fromVault, ""
	if namesKey {
		if maker = keyOf(q.CiphertextBlob); maker == "" && q.KeyID == "" {
			return unreadable(q.CiphertextBlob)
		}
	}
	err := s.with(ctx, cmp.Or(q.KeyID, maker), action, q.EncryptionContext, func(k *key) error {
		switch err := k.offers("EncryptionAlgorithm", q.EncryptionAlgorithm, spec.encryption); {
		case err != nil && fromVault:
			return raise(invalidKeyUsage, "Vault's API made this ciphertext: %v", err)
		case err != nil:
			return err
		case namesKey && maker == "":
			return unreadable(q.CiphertextBlob)
		case namesKey && maker != k.id:
			return raise(incorrectKey, "the ciphertext was not made with key %s", k.name)
		}
		return do(k)
	})
	if q.KeyID == "" && errors.Is(err, errNoKey) { // as Amazon answers
		return raise(accessDenied, "the ciphertext names a key that does not exist, or that you have no permission for")
	}
	return err
}

func (s *kms) decrypt(ctx context.Context, q *decryptRequest) (reply cipherReply, err error) {
	err = s.withSource(ctx, q, fsm.OpDecrypt, func(k *key) error {
		done, err := s.crypto.Decrypt(ctx, &vaultpb.DecryptRequest{Name: k.name, Ciphertext: q.CiphertextBlob, Context: q.EncryptionContext})
		reply = cipherReply{KeyID: keyARN(k.id), Plaintext: done.GetPlaintext(), EncryptionAlgorithm: q.EncryptionAlgorithm}
		return err
	})
	return reply, err
}

type reEncryptRequest struct {
	unhonoured
	CiphertextBlob                                            []byte
	SourceKeyID                                               string `json:"SourceKeyId"`
	DestinationKeyID                                          string `json:"DestinationKeyId"`
	SourceEncryptionContext, DestinationEncryptionContext     map[string]string
	SourceEncryptionAlgorithm, DestinationEncryptionAlgorithm string
}

type reEncryptReply struct {
	CiphertextBlob                                            []byte
	SourceKeyID                                               string `json:"SourceKeyId"`
	KeyID                                                     string `json:"KeyId"`
	SourceEncryptionAlgorithm, DestinationEncryptionAlgorithm string
}

// reEncrypt is a rewrap if key and context stay. A move to another key or context could reveal the plaintext to the caller, so it
// takes the rights to decrypt and to encrypt.
func (s *kms) reEncrypt(ctx context.Context, q *reEncryptRequest) (reEncryptReply, error) {
	if q.DestinationKeyID == "" {
		return reEncryptReply{}, errNoKeyID
	}
	to, err := s.catalog.resolve(ctx, parseKeyID(q.DestinationKeyID), q.DestinationEncryptionContext)
	if err != nil {
		return reEncryptReply{}, err
	}
	source := &decryptRequest{
		KeyID: q.SourceKeyID, CiphertextBlob: q.CiphertextBlob, EncryptionContext: q.SourceEncryptionContext,
		EncryptionAlgorithm: cmp.Or(q.SourceEncryptionAlgorithm, symmetricDefault),
	}
	reply := reEncryptReply{
		KeyID: keyARN(to.GetId()), SourceEncryptionAlgorithm: source.EncryptionAlgorithm,
		DestinationEncryptionAlgorithm: cmp.Or(q.DestinationEncryptionAlgorithm, symmetricDefault),
	}
	symmetric := reply.SourceEncryptionAlgorithm == symmetricDefault && reply.DestinationEncryptionAlgorithm == symmetricDefault
	sameKey := keyOf(q.CiphertextBlob) == to.GetId()
	if vaulttext.HasPrefix(q.CiphertextBlob) {
		from := parseKeyID(q.SourceKeyID)
		sameKey = from.id == to.GetId() || from.name == to.GetName()
	}
	if symmetric && sameKey && maps.Equal(q.SourceEncryptionContext, q.DestinationEncryptionContext) {
		err := s.withSource(ctx, source, fsm.OpRewrap, func(k *key) error {
			done, err := s.crypto.Rewrap(ctx, &vaultpb.RewrapRequest{Name: k.name, Ciphertext: q.CiphertextBlob, Context: source.EncryptionContext})
			reply.SourceKeyID, reply.CiphertextBlob = reply.KeyID, done.GetCiphertext()
			return err
		})
		return reply, err
	}
	opened, err := s.decrypt(ctx, source)
	if err != nil {
		return reply, err
	}
	defer clear(opened.Plaintext)
	sealed, err := s.encrypt(ctx, &encryptRequest{
		KeyID: q.DestinationKeyID, Plaintext: opened.Plaintext, EncryptionContext: q.DestinationEncryptionContext,
		EncryptionAlgorithm: q.DestinationEncryptionAlgorithm,
	})
	reply.SourceKeyID, reply.CiphertextBlob = opened.KeyID, sealed.CiphertextBlob
	return reply, err
}

type dataKeyRequest struct {
	unhonoured
	KeyID             string `json:"KeyId"`
	EncryptionContext map[string]string
	KeySpec           string
	NumberOfBytes     *int
}

func (q *dataKeyRequest) size() (int, error) {
	switch {
	case (q.KeySpec == "") == (q.NumberOfBytes == nil):
		return 0, raise(validationError, "give either KeySpec or NumberOfBytes")
	case q.KeySpec == "AES_128":
		return 16, nil
	case q.KeySpec == "AES_256":
		return 32, nil
	case q.KeySpec != "":
		return 0, raise(validationError, "KeySpec must be AES_128 or AES_256")
	case *q.NumberOfBytes < 1 || *q.NumberOfBytes > maxDataKey:
		return 0, raise(validationError, "NumberOfBytes must be from 1 to %d", maxDataKey)
	}
	return *q.NumberOfBytes, nil
}

func (s *kms) generateDataKey(ctx context.Context, q *dataKeyRequest) (reply cipherReply, err error) {
	size, err := q.size()
	if err != nil {
		return reply, err
	}
	if size != 16 && size != 32 && size != 64 { // the API generates only those
		secret := make([]byte, size)
		_, _ = rand.Read(secret) // never fails
		reply, err = s.encrypt(ctx, &encryptRequest{KeyID: q.KeyID, Plaintext: secret, EncryptionContext: q.EncryptionContext})
		return cipherReply{KeyID: reply.KeyID, CiphertextBlob: reply.CiphertextBlob, Plaintext: secret}, err
	}
	err = s.with(ctx, q.KeyID, fsm.OpDataKey, q.EncryptionContext, func(k *key) error {
		if err := k.offers("EncryptionAlgorithm", symmetricDefault, spec.encryption); err != nil {
			return err
		}
		done, err := s.crypto.GenerateDataKey(ctx, &vaultpb.GenerateDataKeyRequest{
			Name: k.name, Context: q.EncryptionContext, Bits: uint32(8 * size),
		})
		reply = cipherReply{KeyID: keyARN(k.id), CiphertextBlob: done.GetCiphertext(), Plaintext: done.GetPlaintext()}
		return err
	})
	return reply, err
}

func (s *kms) generateDataKeyWithoutPlaintext(ctx context.Context, q *dataKeyRequest) (cipherReply, error) {
	reply, err := s.generateDataKey(ctx, q)
	clear(reply.Plaintext)
	reply.Plaintext = nil
	return reply, err
}

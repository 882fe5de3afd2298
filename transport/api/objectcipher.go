package api

import (
	"context"

	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/objects"
	"github.com/conclave-vault/conclave/vault/policy"
)

// EncryptObject implements vaultpb.ObjectsServer.
func (s objectsServer) EncryptObject(ctx context.Context, r *vaultpb.ObjectCipherRequest) (*vaultpb.ObjectCipherReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectCipherReply, error) {
		return cipheredToPB(s.vault.Objects.Encrypt(ctx, c, r.GetKey(), cipherMessageFromPB(r)))
	})
}

// DecryptObject implements vaultpb.ObjectsServer.
func (s objectsServer) DecryptObject(ctx context.Context, r *vaultpb.ObjectCipherRequest) (*vaultpb.ObjectCipherReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ObjectCipherReply, error) {
		return cipheredToPB(s.vault.Objects.Decrypt(ctx, c, r.GetKey(), cipherMessageFromPB(r)))
	})
}

func cipherMessageFromPB(r *vaultpb.ObjectCipherRequest) objects.Message {
	return objects.Message{
		Mode: objects.Mode(r.GetMode()), Data: r.GetData(), IV: r.GetIv(), AssociatedData: r.GetAssociatedData(), TagLength: r.GetTagLength(),
	}
}

func cipheredToPB(c objects.Ciphered, err error) (*vaultpb.ObjectCipherReply, error) {
	return &vaultpb.ObjectCipherReply{Id: c.ID, Data: c.Data, Iv: c.IV, Index: c.Index}, err
}

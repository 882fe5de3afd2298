package api

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Batch implements vaultpb.CryptoServer.
func (s cryptoServer) Batch(ctx context.Context, r *vaultpb.BatchRequest) (*vaultpb.BatchReply, error) {
	return pipeline.RunBatch(ctx, r, s.item)
}

// Stream implements vaultpb.CryptoServer.
func (s cryptoServer) Stream(stream vaultpb.Crypto_StreamServer) error {
	return pipeline.RunStream(stream, s.item)
}

// item is a pipeline.ItemHandler.
func (s cryptoServer) item(ctx context.Context, request proto.Message) (proto.Message, error) {
	switch r := request.(type) {
	case *vaultpb.SignRequest:
		return s.Sign(ctx, r)
	case *vaultpb.VerifyRequest:
		return s.Verify(ctx, r)
	case *vaultpb.MacRequest:
		return s.Mac(ctx, r)
	case *vaultpb.VerifyMacRequest:
		return s.VerifyMac(ctx, r)
	case *vaultpb.EncryptRequest:
		return s.Encrypt(ctx, r)
	case *vaultpb.DecryptRequest:
		return s.Decrypt(ctx, r)
	case *vaultpb.GenerateDataKeyRequest:
		return s.GenerateDataKey(ctx, r)
	case *vaultpb.RewrapRequest:
		return s.Rewrap(ctx, r)
	case *vaultpb.AgreeRequest:
		return s.Agree(ctx, r)
	case *vaultpb.EncapsulateRequest:
		return s.Encapsulate(ctx, r)
	case *vaultpb.DecapsulateRequest:
		return s.Decapsulate(ctx, r)
	}
	return nil, kind.New(kind.Unsupported, "this operation cannot be an item of a batch or a stream", nil)
}

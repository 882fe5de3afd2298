package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// NewAWSCredential makes a credential for the AWS KMS API and the external key store proxy API. It returns the secret access key,
// which nobody can get again; the record has the access key id. The credential is listed, renewed and revoked as a token.
// The caller is an administrator with a certificate.
func (c *Client) NewAWSCredential(ctx context.Context, r *vaultpb.CreateTokenRequest) (string, *vaultpb.TokenReply, error) {
	r = proto.CloneOf(r)
	r.AwsSecret = warrant.NewAWSSecret()
	hash := warrant.HashAWSSecret(r.GetAwsSecret())
	r.SecretSha256 = hash[:]
	record, err := c.CreateToken(ctx, r)
	if err != nil {
		return "", nil, err
	}
	return r.GetAwsSecret(), record, nil
}

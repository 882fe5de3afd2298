package client

import (
	"context"
	"crypto"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Signed is what approvers sign of a request. It fails if that is not the request of its id, so a node cannot show one command under the id of another.
func Signed(r *vaultpb.ChangeRequest) (warrant.Request, error) {
	signed := warrant.Request{Requester: r.GetRequester(), Epoch: r.GetEpoch(), Index: r.GetOpenedIndex(), Expires: r.GetExpiresAt().AsTime().UnixMilli(), Command: r.GetCommand()}
	copy(signed.Basis[:], r.GetBasis())
	if signed.ID() != r.GetId() {
		return signed, kind.New(kind.NotVerified, "what the node shows is not the request of this id: sign nothing, and tell an administrator", nil)
	}
	return signed, nil
}

// Decide approves a request or rejects it, with a signature by the caller's key. What is signed is r.Command: fsm.DecodeCommand and fsm.Words say it without trusting the node.
// The requester withdraws his request by rejecting it.
func (c *Client) Decide(ctx context.Context, r *vaultpb.ChangeRequest, approve bool, reason string) (*vaultpb.RequestReply, error) {
	signed, err := Signed(r)
	if err != nil {
		return nil, err
	}
	decision := &vaultpb.DecideRequestRequest{Id: r.GetId(), Approve: approve, Reason: reason}
	c.mu.Lock()
	key := c.caller.signer()
	c.mu.Unlock()
	if key != nil { // else the cluster says what is missing
		signature, err := warrant.Sign(key, warrant.VerdictMessage(signed.Hash(), approve))
		if err != nil {
			return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("a request is decided with your signature: %v", err), nil)
		}
		decision.SigningKey, decision.Signature = signature.Key, signature.Value
	}
	return c.DecideRequest(ctx, decision)
}

// NewSession logs in with a provider's token, and returns the session's API token. jwt gets the hash of the session's secret, which never leaves this process.
func (c *Client) NewSession(ctx context.Context, provider string, jwt func(secretHash [32]byte) (string, error)) (token string, record *vaultpb.LoginReply, err error) {
	secret, hash := warrant.NewSecret()
	shown, err := jwt(hash)
	if err != nil {
		return "", nil, err
	}
	if record, err = c.Login(ctx, &vaultpb.LoginRequest{Provider: provider, Jwt: shown, SecretSha256: hash[:]}); err != nil {
		return "", nil, err
	}
	return warrant.FormatToken(record.GetSession().GetId(), secret, false), record, nil
}

// signer is the private key by which the cluster knows the caller: his token's, or else his certificate's.
func (c Config) signer() crypto.PrivateKey {
	if _, key := warrant.TokenKey(c.APIToken); key != nil {
		return key
	}
	return c.Certificate.PrivateKey
}

// reviewed returns a copy of a reviewer's decision with his signature.
func (c Config) reviewed(asked *vaultpb.DecideReviewRequest, id string) (any, error) {
	signature, err := warrant.Sign(c.signer(), warrant.ReviewMessage(id, asked.GetRevoke(), asked.GetGrants()))
	if err != nil {
		return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("a review is made with your signature: %v", err), nil)
	}
	r := proto.CloneOf(asked)
	r.SigningKey, r.Signature = signature.Key, signature.Value
	return r, nil
}

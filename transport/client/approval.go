package client

import (
	"context"
	"crypto"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/suggest"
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

// SignApproved is Sign for a key whose class may demand approval: it waits up to patience for that, and then asks for the same bytes again. waits is told of each request.
// There is a second one only if the approval was spent and the answer lost.
//
// The error is of kind Conflict when the request was rejected or has ended otherwise, and NeedsApproval when it still waits.
func (c *Client) SignApproved(ctx context.Context, req *vaultpb.SignRequest, patience time.Duration, waits func(request string, why error)) (*vaultpb.SignReply, error) {
	waiting, cancel := context.WithTimeout(ctx, patience) // not for Sign: it must not be cut off when it has spent the approval
	defer cancel()
	for {
		reply, err := c.Sign(ctx, req)
		id := kind.Metadata(err)[kind.MetaRequest]
		if id == "" || kind.Of(err) != kind.NeedsApproval {
			return reply, err
		}
		waits(id, err)
		if err := c.awaitApproval(waiting, id); err != nil {
			return nil, err
		}
	}
}

// outages are outlasted by a wait for people.
var outages = []kind.Kind{kind.Unavailable, kind.Deadline, kind.Sealed, kind.Uninitialised, kind.BarrierPending}

// awaitApproval reads the request until it is decided. It does not try to sign meanwhile: after a rejection that would open another request.
func (c *Client) awaitApproval(ctx context.Context, id string) error {
	for pause := 100 * time.Millisecond; ctx.Err() == nil; pause = min(2*pause, time.Second) {
		reply, err := c.GetRequest(ctx, &vaultpb.GetRequestRequest{Id: id})
		switch r := reply.GetRequest(); {
		case r.GetState() == "approved":
			return nil
		case err == nil && r.GetState() != "waiting":
			return kind.New(kind.Conflict, strings.TrimSuffix(fmt.Sprintf("request %s is %s: %s", id, r.GetState(), r.GetEndReason()), ": "),
				map[string]string{kind.MetaTry: suggest.Command("conclave request show %s", id)})
		case err != nil && ctx.Err() == nil && !slices.Contains(outages, kind.Of(err)):
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	return kind.New(kind.NeedsApproval, "request "+id+" is not approved yet, and the wait has ended; it stays open, so the same bytes can be signed when it is",
		map[string]string{kind.MetaRequest: id, kind.MetaTry: suggest.Command("conclave request wait %s", id)})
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

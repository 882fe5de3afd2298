package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ListPasskeys implements vaultpb.ApprovalsServer.
func (s approvalsServer) ListPasskeys(ctx context.Context, r *vaultpb.ListPasskeysRequest) (*vaultpb.ListPasskeysReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListPasskeysReply, error) {
		found, err := s.vault.Access.Passkeys(ctx, c, r.GetRequest())
		reply := &vaultpb.ListPasskeysReply{Items: each(found.Items, passkeyToPB), Address: found.Address, Groups: found.Groups}
		reply.Index = found.Index
		return reply, err
	})
}

// AddPasskey implements vaultpb.ApprovalsServer.
func (s approvalsServer) AddPasskey(ctx context.Context, r *vaultpb.AddPasskeyRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		index, err := s.vault.SecurityKeys.AddPasskey(ctx, c, r.GetName(), r.GetCredential())
		return &vaultpb.OrderReply{Index: index}, err
	})
}

// RevokePasskeys implements vaultpb.ApprovalsServer.
func (s approvalsServer) RevokePasskeys(ctx context.Context, r *vaultpb.RevokePasskeysRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		index, err := s.vault.Access.RevokePasskeys(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetWho(), r.GetId(), r.GetReason())
		return &vaultpb.OrderReply{Index: index}, err
	})
}

// SetPasskeyAddress implements vaultpb.ApprovalsServer.
func (s approvalsServer) SetPasskeyAddress(ctx context.Context, r *vaultpb.SetPasskeyAddressRequest) (*vaultpb.OrderReply, error) {
	return s.order(ctx, r, fsm.SetPasskeyAddress{Address: access.Origin(r.GetAddress()), Reason: r.GetReason()})
}

func passkeyToPB(p *fsm.Passkey) *vaultpb.Passkey {
	return &vaultpb.Passkey{
		Id: p.ID(), Who: string(p.Holder.Who), Name: p.Name, Groups: p.Groups, AddedAt: stamp(p.At), CredentialId: p.Credential, PublicKey: p.Key,
	}
}

func assertionToPB(a *warrant.Assertion) *vaultpb.PasskeyAssertion {
	if a == nil {
		return nil
	}
	return &vaultpb.PasskeyAssertion{
		PublicKey: a.Key, Signature: a.Signature, AuthenticatorData: a.AuthenticatorData, ClientData: a.ClientData,
	}
}

func assertionFromPB(a *vaultpb.PasskeyAssertion) *warrant.Assertion {
	if a == nil {
		return nil
	}
	return &warrant.Assertion{
		Key: a.GetPublicKey(), Signature: a.GetSignature(), AuthenticatorData: a.GetAuthenticatorData(), ClientData: a.GetClientData(),
	}
}

func approversFromPB(a *vaultpb.WalletApprovers) fsm.Approvers {
	return fsm.Approvers{Group: a.GetGroup(), Count: a.GetCount(), Passkeys: a.GetPasskeys()}
}

package api

import (
	"context"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// RequireApproval implements vaultpb.ApprovalsServer.
func (s approvalsServer) RequireApproval(ctx context.Context, r *vaultpb.RequireApprovalRequest) (*vaultpb.OrderReply, error) {
	return s.order(ctx, r, fsm.RequireApproval{Rule: approvalFromPB(r.GetRule()), Reason: r.GetReason()})
}

// ListApprovals implements vaultpb.ApprovalsServer.
func (s approvalsServer) ListApprovals(ctx context.Context, _ *vaultpb.ListApprovalsRequest) (*vaultpb.ListApprovalsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListApprovalsReply, error) {
		now, err := s.vault.Control.CurrentFor(ctx, c, fsm.ReadApprovals, fsm.Resource{})
		if err != nil {
			return nil, err
		}
		reply := &vaultpb.ListApprovalsReply{Index: now.Applied()}
		for _, class := range append([]fsm.Class{{Approvals: now.Approvals().Rules()}}, now.Classes().All()...) {
			for _, a := range class.Approvals {
				reply.Items = append(reply.Items, &vaultpb.ApprovalRule{
					Class: class.Name, Operation: a.Operation, Quorum: a.Quorum, Groups: a.Groups, Passkeys: a.Passkeys,
					Approvers: uint32(now.Approvals().Capacity(a)),
				})
			}
		}
		return reply, nil
	})
}

// ListRequests implements vaultpb.ApprovalsServer.
func (s approvalsServer) ListRequests(ctx context.Context, r *vaultpb.ListRequestsRequest) (*vaultpb.ListRequestsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListRequestsReply, error) {
		after, err := numberToken(r.GetPageToken())
		if err != nil {
			return nil, err
		}
		page, more, index, err := s.vault.Access.Requests(ctx, c, r.GetAll(), after, int(r.GetPageSize()))
		reply := &vaultpb.ListRequestsReply{Items: each(page, requestToPB), Index: index}
		if more {
			reply.NextPageToken = strconv.FormatUint(page[len(page)-1].Index, 10)
		}
		return reply, err
	})
}

// GetRequest implements vaultpb.ApprovalsServer.
func (s approvalsServer) GetRequest(ctx context.Context, r *vaultpb.GetRequestRequest) (*vaultpb.RequestReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RequestReply, error) {
		return requestReply(s.vault.Access.Request(ctx, c, r.GetId()))
	})
}

// DecideRequest implements vaultpb.ApprovalsServer.
func (s approvalsServer) DecideRequest(ctx context.Context, r *vaultpb.DecideRequestRequest) (*vaultpb.RequestReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RequestReply, error) {
		return requestReply(s.vault.Access.Decide(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.DecideRequest{
			ID: r.GetId(), Approve: r.GetApprove(), Reason: r.GetReason(), Signature: warrant.Signature{Key: r.GetSigningKey(), Value: r.GetSignature()},
			Passkey: assertionFromPB(r.GetPasskey()),
		}))
	})
}

// ExecuteRequest implements vaultpb.ApprovalsServer.
func (s approvalsServer) ExecuteRequest(ctx context.Context, r *vaultpb.ExecuteRequestRequest) (*vaultpb.RequestReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RequestReply, error) {
		return requestReply(s.vault.Access.Execute(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetId()))
	})
}

func requestReply(r access.Request, index uint64, err error) (*vaultpb.RequestReply, error) {
	if err != nil {
		return nil, err
	}
	return &vaultpb.RequestReply{Request: requestToPB(r), Index: index}, nil
}

func requestToPB(r access.Request) *vaultpb.ChangeRequest {
	name := func(w fsm.Who) string { return string(w) }
	var warnings []string
	if r.OpenIn != nil {
		warnings = append(wallet.RequestWarnings(r.OpenIn, r.ChangeRequest, r.Command), r.Warnings...)
	}
	return &vaultpb.ChangeRequest{
		Id: r.ID(), State: r.State, Action: string(fsm.ActionOf(r.Command)), Words: fsm.Words(r.Command), Why: r.Why,
		Requester: r.Requester, ExpiresAt: stamp(r.ExpiresAt()),
		Repeat: fsm.Repeated(r.Command), EndedBy: string(r.EndedBy), EndedAt: stamp(r.EndedAt), EndReason: r.Reason,
		Epoch: r.Epoch, OpenedIndex: r.Index, Command: r.ChangeRequest.Command, Basis: r.Basis[:],
		Reason: r.Explanation, Current: r.Current, CurrentCommand: r.CurrentCommand, Warnings: warnings,
		DestroysVersions: each(r.Destroys, func(v fsm.Version) uint32 { return uint32(v) }), DestroysAfter: period(r.DestroysAfter),
		Quorums: each(r.Quorums, func(q access.Quorum) *vaultpb.Quorum {
			return &vaultpb.Quorum{Needs: q.Quota(), Have: each(q.Have, name), Can: each(q.Can, name)}
		}),
		Consents: each(r.Consents, func(c fsm.Consent) *vaultpb.Consent {
			return &vaultpb.Consent{
				By: string(c.By), At: stamp(c.At), SigningKey: c.Signature.Key, Signature: c.Signature.Value, Passkey: assertionToPB(c.Passkey),
			}
		}),
	}
}

func selectorFromPB(r *vaultpb.LockdownRequest) fsm.Selector {
	name, value, _ := strings.Cut(r.GetLabel(), "=")
	return fsm.Selector{Class: r.GetClass(), Label: fsm.Label{Name: name, Value: value}, Owner: fsm.Who(r.GetOwner())}
}

// StartLockdown implements vaultpb.ApprovalsServer.
func (s approvalsServer) StartLockdown(ctx context.Context, r *vaultpb.LockdownRequest) (*vaultpb.OrderReply, error) {
	if r.GetLabel() != "" && !strings.Contains(r.GetLabel(), "=") { // in a list that means any value
		return nil, kind.New(kind.InvalidArgument, "a lockdown takes a label as name=value: start one for each value", nil)
	}
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		start := fsm.StartLockdown{Selector: selectorFromPB(r), Reason: r.GetReason()}
		done, err := s.vault.Control.StartLockdown(ctx, c, fsm.RequestID(r.GetRequestId()), start)
		return &vaultpb.OrderReply{Index: done.Index}, err
	})
}

// LiftLockdown implements vaultpb.ApprovalsServer.
func (s approvalsServer) LiftLockdown(ctx context.Context, r *vaultpb.LockdownRequest) (*vaultpb.OrderReply, error) {
	return s.order(ctx, r, fsm.LiftLockdown{Selector: selectorFromPB(r), Reason: r.GetReason()})
}

// ListLockdowns implements vaultpb.ApprovalsServer.
func (s approvalsServer) ListLockdowns(ctx context.Context, _ *vaultpb.ListLockdownsRequest) (*vaultpb.ListLockdownsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListLockdownsReply, error) {
		now, err := s.vault.Control.CurrentFor(ctx, c, fsm.ReadLockdowns, fsm.Resource{})
		if err != nil {
			return nil, err
		}
		return &vaultpb.ListLockdownsReply{Index: now.Applied(), Items: each(now.Cluster().Lockdowns, func(l fsm.Lockdown) *vaultpb.Lockdown {
			return &vaultpb.Lockdown{Keys: l.Selector.String(), Reason: l.Reason, By: string(l.By), Since: stamp(l.At)}
		})}, nil
	})
}

package api

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
)

// ChangeGrants implements vaultpb.AccessServer.
func (s accessServer) ChangeGrants(ctx context.Context, r *vaultpb.ChangeGrantsRequest) (*vaultpb.ListGrantsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListGrantsReply, error) {
		added, index, err := s.vault.Access.ChangeGrants(ctx, c, fsm.RequestID(r.GetRequestId()), changeOfGrants(r))
		return &vaultpb.ListGrantsReply{Items: each(added, grantToPB), Index: index}, err
	})
}

func changeOfGrants(r *vaultpb.ChangeGrantsRequest) access.Change {
	return access.Change{Remove: r.GetRemove(), Reason: r.GetReason(), Add: each(r.GetAdd(), func(g *vaultpb.Grant) fsm.Grant {
		return fsm.Grant{Owner: fsm.Who(g.GetOwner()), ReviewAfter: duration(g.GetReviewAfter()), Rule: fsm.Rule{
			Who: fsm.Who(g.GetWho()), Deny: g.GetDeny(), Actions: g.GetActions(), Scope: fsm.Scope(g.GetPath()),
			Factor: g.GetFactor(), From: g.GetFrom(), Hours: g.GetHours(), Context: each(g.GetContext(), labelFromPB),
		}}
	})}
}

func grantToPB(g access.Listed) *vaultpb.Grant {
	return &vaultpb.Grant{
		Id: g.ID(), Who: string(g.Who), Deny: g.Deny, Actions: g.Actions, Path: string(g.Scope), Factor: g.Factor, From: g.From, Hours: g.Hours, Context: each(g.Context, labelToPB),
		Owner: string(g.Owner), ReviewAfter: period(g.ReviewAfter), MadeBy: string(g.By), MadeWith: g.With, MadeAt: stamp(g.At), Reason: g.Reason,
		ReviewBy: stamp(g.ReviewBy), InReview: g.InReview, ReviewedBy: string(g.ReviewedBy), ReviewedAt: stamp(g.ReviewedAt), Orphaned: g.Orphaned,
	}
}

func grantFilter(r *vaultpb.ListGrantsRequest) access.Filter {
	return access.Filter{Who: fsm.Who(r.GetWho()), Scope: fsm.Scope(r.GetPath())}
}

// maxGrantsPage keeps a page of the largest grants below pipeline.MaxReply.
const maxGrantsPage = 200

// ListGrants implements vaultpb.AccessServer.
func (s accessServer) ListGrants(ctx context.Context, r *vaultpb.ListGrantsRequest) (*vaultpb.ListGrantsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListGrantsReply, error) {
		page, next, index, err := s.vault.Access.Grants(ctx, c, grantFilter(r), r.GetPageToken(), int(min(r.GetPageSize(), maxGrantsPage)))
		return &vaultpb.ListGrantsReply{Items: each(page, grantToPB), NextPageToken: next, Index: index}, err
	})
}

// numberToken reads the page token of a list whose items have rising numbers.
func numberToken(token string) (uint64, error) {
	n, err := strconv.ParseUint(cmp.Or(token, "0"), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: the page token %.40q is not valid; list again from the beginning", control.ErrInvalid, token)
	}
	return n, nil
}

// ListGrantChanges implements vaultpb.AccessServer.
func (s accessServer) ListGrantChanges(ctx context.Context, r *vaultpb.ListGrantsRequest) (*vaultpb.ListGrantChangesReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListGrantChangesReply, error) {
		after, err := numberToken(r.GetPageToken())
		if err != nil {
			return nil, err
		}
		h, err := s.vault.Access.History(ctx, c, grantFilter(r), after, int(min(r.GetPageSize(), maxGrantsPage)))
		reply := &vaultpb.ListGrantChangesReply{Index: h.Index, CompleteAfter: h.Since, Items: each(h.Changes, func(one *fsm.GrantChange) *vaultpb.GrantChange {
			return &vaultpb.GrantChange{Index: one.Index, Time: stamp(one.At), Actor: string(one.By), Reason: one.Reason, Removed: one.Removed, Grant: grantToPB(access.Listed{Grant: &one.Grant})}
		})}
		if h.More {
			reply.NextPageToken = strconv.FormatUint(h.Changes[len(h.Changes)-1].Number, 10)
		}
		return reply, err
	})
}

// StartReview implements vaultpb.AccessServer.
func (s accessServer) StartReview(ctx context.Context, r *vaultpb.StartReviewRequest) (*vaultpb.OrderReply, error) {
	scope, err := fsm.ParseScope(cmp.Or(r.GetPath(), string(fsm.Everything)))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	return s.order(ctx, r, fsm.StartReview{Scope: scope, Within: cmp.Or(duration(r.GetWithin()), 14*24*time.Hour), Reason: r.GetReason()})
}

// DecideReview implements vaultpb.AccessServer.
func (s accessServer) DecideReview(ctx context.Context, r *vaultpb.DecideReviewRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		index, err := s.vault.Access.Review(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.DecideReview{
			Grants: r.GetGrants(), Revoke: r.GetRevoke(), Reason: r.GetReason(), Signature: warrant.Signature{Key: r.GetSigningKey(), Value: r.GetSignature()},
		})
		return &vaultpb.OrderReply{Index: index}, err
	})
}

// ChangeGroup implements vaultpb.AccessServer.
func (s accessServer) ChangeGroup(ctx context.Context, r *vaultpb.ChangeGroupRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		index, err := s.vault.Access.ChangeGroup(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetName(), r.GetAdd(), r.GetRemove(), r.GetReason())
		return &vaultpb.OrderReply{Index: index}, err
	})
}

// ListGroups implements vaultpb.AccessServer.
func (s accessServer) ListGroups(ctx context.Context, _ *vaultpb.ListGroupsRequest) (*vaultpb.ListGroupsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListGroupsReply, error) {
		all, index, err := s.vault.Access.Groups(ctx, c)
		return &vaultpb.ListGroupsReply{Index: index, Items: each(all, func(m access.Membership) *vaultpb.Membership {
			return &vaultpb.Membership{Group: m.Group, Who: string(m.Who), Certificate: m.Origin, Approves: m.Approves}
		})}, err
	})
}

// Explain implements vaultpb.AccessServer.
func (s accessServer) Explain(ctx context.Context, r *vaultpb.ExplainRequest) (*vaultpb.ExplainReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ExplainReply, error) {
		from, err := netip.ParseAddr(r.GetFrom())
		if err != nil && r.GetFrom() != "" {
			return nil, fmt.Errorf("%w: %.60q is not an IP address", control.ErrInvalid, r.GetFrom())
		}
		e, err := s.vault.Access.Explain(ctx, c, access.Query{
			Action: r.GetAction(), Path: r.GetPath(), As: r.GetAs(), Call: policy.Call{From: from.Unmap().WithZone(""), At: fsm.TimeOf(moment(r.GetAt()))}, Factor: r.GetFactor(), Context: r.GetContext(),
		})
		return &vaultpb.ExplainReply{Who: string(e.Who), Allowed: e.Allowed, Reasons: e.Reasons, Needs: e.Needs, Index: e.Index}, err
	})
}

// WhoCan implements vaultpb.AccessServer.
func (s accessServer) WhoCan(ctx context.Context, r *vaultpb.WhoCanRequest) (*vaultpb.WhoCanReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.WhoCanReply, error) {
		all, index, err := s.vault.Access.WhoCan(ctx, c, r.GetAction(), r.GetPath())
		return &vaultpb.WhoCanReply{Index: index, Items: each(all, func(h access.Holder) *vaultpb.Holder {
			return &vaultpb.Holder{
				Who: string(h.Who), May: h.May, Through: h.Through, Why: h.Why, Orphaned: h.Orphaned,
				Rules: h.Rules, Group: string(h.Group),
			}
		})}, err
	})
}

// ReplayUses implements vaultpb.AccessServer.
func (s accessServer) ReplayUses(ctx context.Context, r *vaultpb.ReplayUsesRequest) (*vaultpb.ReplayUsesReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ReplayUsesReply, error) {
		var change func(*fsm.State) (fsm.Command, error)
		const reason = "a dry run"
		switch class, key := r.GetClass(), r.GetKeyClass(); {
		case r.GetGrants() != nil:
			change = func(now *fsm.State) (fsm.Command, error) { return changeOfGrants(r.GetGrants()).Command(now, c) }
		case class != nil:
			change = func(now *fsm.State) (fsm.Command, error) {
				return now.Normalise(fsm.UpdateClass{Class: classFromPB(class.GetClass()), Reason: reason}), nil
			}
		case key != nil:
			change = func(*fsm.State) (fsm.Command, error) {
				return fsm.SetKeyClass{Name: fsm.KeyName(key.GetName()), Class: key.GetClass(), Reason: reason}, nil
			}
		}
		f := uses.UseFilter{Key: fsm.KeyName(r.GetKey()), Since: moment(r.GetSince()), Summary: r.GetSummary()}
		f.Version = r.GetVersion()
		f.Prefix = r.GetPrefix()
		p, err := s.vault.Uses.Preview(ctx, c, f, change, r.GetPageToken())
		return &vaultpb.ReplayUsesReply{
			Items: each(p.Lines, useLineToPB), NextPageToken: p.Next, Index: p.Index, UsedGrants: p.Grants, Needs: each(p.Needs.Rules, approvalToPB),
			Unanswered: each(p.Unanswered, unansweredToPB), Version: f.Version, CountedSince: stamp(fsm.TimeOf(p.CountedSince)),
			Gaps: each(p.Gaps, previewGapToPB), UnknownGrants: p.UnknownGrants, FromSummary: p.FromSummary,
		}, err
	})
}

func previewGapToPB(g uses.PreviewGap) *vaultpb.RecordGap {
	return &vaultpb.RecordGap{
		Node: string(g.Node), Key: string(g.Key), Cause: string(g.Cause), Reason: g.Reason(), Brief: g.Brief(),
		From: stamp(fsm.TimeOf(g.From)), To: stamp(fsm.TimeOf(g.To)),
	}
}

func useLineToPB(l uses.UseLine) *vaultpb.UseSum {
	from, _ := l.From.MarshalText() // empty for none
	return &vaultpb.UseSum{
		Principal: string(l.Who), Action: string(l.Action), Key: string(l.Key), Address: string(from), Node: string(l.Node), Count: l.Count, Last: stamp(fsm.TimeOf(l.Last)), Refused: l.Refused,
	}
}

package api

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
)

// ListUses implements vaultpb.LogServer.
func (s logServer) ListUses(ctx context.Context, r *vaultpb.ListUsesRequest) (*vaultpb.ListUsesReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListUsesReply, error) {
		f, err := UseFilterFromPB(r)
		if err != nil {
			return nil, err
		}
		p, err := s.vault.Uses.List(ctx, c, f, r.GetPageToken(), int(r.GetPageSize()))
		return &vaultpb.ListUsesReply{
			Items: each(p.Uses, s.useToPB), Unanswered: each(p.Unanswered, unansweredToPB), NextPageToken: p.Next, Index: p.Index,
		}, err
	})
}

// UseFilterFromPB is what a request asks for. The command line searches files of a usage log with it.
func UseFilterFromPB(r *vaultpb.ListUsesRequest) (uses.UseFilter, error) {
	f := uses.UseFilter{
		Node: fsm.NodeID(r.GetNode()), Key: fsm.KeyName(r.GetKey()),
		Filter: usage.Filter{Principal: r.GetActor(), Actions: r.GetActions(), Reads: r.GetReads()},
	}
	f.Version, f.Summary = r.GetVersion(), r.GetSummary()
	for into, t := range map[*time.Time]*timestamppb.Timestamp{&f.Since: r.GetSince(), &f.Until: r.GetUntil()} {
		if t != nil && !t.IsValid() {
			return f, fmt.Errorf("%w: since or until is not between the years 1 and 9999", control.ErrInvalid)
		}
		if t != nil {
			*into = t.AsTime()
		}
	}
	for _, name := range r.GetOutcomes() {
		o, ok := usage.ParseOutcome(name)
		if !ok {
			return f, fmt.Errorf("%w: there is no result %.40q; use done, not-verified, withheld or refused", control.ErrInvalid, name)
		}
		f.Outcomes = append(f.Outcomes, o)
	}
	return f, nil
}

func unansweredToPB(u uses.Unanswered) *vaultpb.UnansweredNode {
	return &vaultpb.UnansweredNode{Node: string(u.Node), Error: u.Err.Error(), Unreachable: u.Unreachable()}
}

func (s logServer) useToPB(e uses.Use) *vaultpb.Use {
	return UseToPB(e, func(id string) fsm.KeyName { return s.vault.Uses.KeyName(id) })
}

// UseToPB is a record of a usage log as the API shows it. The command line shows files of that log with it.
func UseToPB(e uses.Use, keyName func(id string) fsm.KeyName) *vaultpb.Use {
	missing := func(why string) *vaultpb.Use {
		return &vaultpb.Use{Node: string(e.Node), Sequence: e.Sequence, Time: timestamppb.New(e.Time), Boot: e.Boot, Missing: e.Missing, Outcome: "not-recorded", Reason: why}
	}
	switch e.Kind {
	case usage.KindGap:
		if e.Missing == 0 { // the reader may see only some keys
			return missing("uses up to this point, which may be of any key")
		}
		return missing(fmt.Sprintf("%d uses up to this point, because the usage log or its disk was full", e.Missing))
	case usage.KindCrash:
		return missing("possibly the uses in the last half second before the node was killed, crashed or lost power")
	case usage.KindLost:
		return missing(fmt.Sprintf("an unknown number of uses from %s until the node was killed, crashed or lost power, because the usage log "+
			"or its disk was full", plain.Stamp(e.Since)))
	}
	kind, key, id := "use", string(keyName(e.KeyID)), e.KeyID
	switch e.Kind { // these have the name that the request gave
	case usage.KindDoor:
		kind, key, id = "request", e.KeyID, ""
	case usage.KindRead:
		kind, key, id = "read", e.KeyID, ""
	}
	var since *timestamppb.Timestamp
	if !e.Since.IsZero() {
		since = timestamppb.New(e.Since)
	}
	return &vaultpb.Use{
		Node: string(e.Node), Kind: kind, Count: e.Uses(), Since: since,
		Sequence: e.Sequence, Time: timestamppb.New(e.Time), Boot: e.Boot, Index: e.Index, Key: key, KeyId: id,
		Version: e.Version, Action: e.Action, Principal: e.Principal, Credential: e.Credential, Factors: e.Factors, Door: e.Door, Address: e.Address,
		RequestId: e.RequestID, Reason: e.Reason, Bytes: e.Bytes, Outcome: e.Outcome.String(), Withholds: e.Of, Missing: e.Missing,
	}
}

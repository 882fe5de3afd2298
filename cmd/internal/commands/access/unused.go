package access

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// showUnused lists the grants that are known to be unused since a time. Scripts remove what it lists, so a grant that
// merely has no recorded use goes under "unknown".
func showUnused(
	ctx context.Context, e *cli.Env, c *client.Client, all *vaultpb.ListGrantsReply, since time.Time, table cli.Layout,
) error {
	uses, err := impact.Replay(ctx, e, c, &vaultpb.ReplayUsesRequest{Since: timestamppb.New(since)})
	if err != nil {
		return err
	}
	unused := &vaultpb.ListGrantsReply{Index: all.GetIndex()}
	unknown := []any{} // the type of a list in a cli.Object
	for _, g := range all.GetItems() {
		_, used := slices.BinarySearch(uses.GetUsedGrants(), g.GetId())
		forKeyUse := gives(g, func(d *fsm.Deed) bool { return d.Has(fsm.Counted) })
		if used || g.GetDeny() || g.GetMadeAt().AsTime().After(since) || !forKeyUse {
			continue
		}
		if why := whyUnknown(g, uses); why != "" {
			e.Say("grant %s (%s on %s) has no recorded use, but %s", g.GetId(), g.GetWho(), g.GetPath(), why)
			unknown = append(unknown, cli.Message(g.ProtoReflect()).With("why", why))
		} else {
			unused.Items = append(unused.Items, g)
		}
	}
	gaps := cli.Message((&vaultpb.ReplayUsesReply{Gaps: uses.GetGaps()}).ProtoReflect()).Get("gaps")
	return e.ShowItems(cli.Message(unused.ProtoReflect()).With("unknown", unknown).With("gaps", gaps), table)
}

// whyUnknown says how a grant may have been used without a record. It is empty if that is ruled out.
func whyUnknown(g *vaultpb.Grant, uses *vaultpb.ReplayUsesReply) string {
	_, inGap := slices.BinarySearch(uses.GetUnknownGrants(), g.GetId())
	switch {
	case inGap, !uses.GetFromSummary(): // the usage logs alone lack the operations with public keys
		return "the record has gaps"
	case gives(g, func(d *fsm.Deed) bool { return !d.Uses() && !fsm.RoleUser.Has(d) }):
		return "it also allows actions other than key use; see conclave log list"
	}
	return ""
}

// gives reports whether a grant names a matching action.
func gives(g *vaultpb.Grant, matches func(*fsm.Deed) bool) bool {
	rule := fsm.Rule{Actions: g.GetActions()}
	for d := range fsm.Deeds() {
		if d.Action.Granted() != d.Action && !d.Uses() {
			continue // a side effect of the granted action, such as counting a wallet's refusal to sign
		}
		if matches(d) && rule.Names(d) {
			return true
		}
	}
	return false
}

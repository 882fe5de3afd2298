package incident

import (
	"cmp"
	"slices"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// CausePublic is the cause of a gap that hides only operations with public keys.
const CausePublic = "public"

// AddCoverage adds to all what a page of ReplayUses says about its completeness.
func AddCoverage(all, page *vaultpb.ReplayUsesReply) {
	gaps := slices.Clone(page.GetGaps())
	for _, n := range page.GetUnanswered() {
		same := func(had *vaultpb.UnansweredNode) bool {
			return had.GetNode() == n.GetNode() && had.GetError() == n.GetError()
		}
		if !slices.ContainsFunc(all.GetUnanswered(), same) {
			all.Unanswered = append(all.Unanswered, n)
		}
		if !page.GetFromSummary() {
			gaps = append(gaps, &vaultpb.RecordGap{Node: n.GetNode(), Cause: "log", Reason: n.GetError()})
		}
	}
	for _, g := range gaps {
		same := func(had *vaultpb.RecordGap) bool {
			return had.GetNode() == g.GetNode() && had.GetReason() == g.GetReason()
		}
		if !slices.ContainsFunc(all.GetGaps(), same) {
			all.Gaps = append(all.Gaps, g)
		}
	}
	since := page.GetCountedSince()
	if since != nil && !since.AsTime().After(cmp.Or(all.GetCountedSince(), since).AsTime()) {
		all.CountedSince = since
	}
	all.FromSummary = page.GetFromSummary()
	all.UnknownGrants = append(all.UnknownGrants, page.GetUnknownGrants()...)
	slices.Sort(all.UnknownGrants)
	all.UnknownGrants = slices.Compact(all.UnknownGrants)
}

// NodeOf names the node of a gap in a sentence.
func NodeOf(g *vaultpb.RecordGap) string {
	if g.GetNode() == "" {
		return "any node"
	}
	return "node " + g.GetNode()
}

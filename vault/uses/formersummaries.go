package uses

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
)

// rememberedNodes is how many removed nodes the replicated state remembers.
const rememberedNodes = 64

func originOf(n fsm.Node) usage.Origin {
	return usage.Origin{
		Node: string(n.ID), Key: n.IdentityKey, JoinedAt: n.JoinedAt.Time(), BrokenAt: n.Anchor.BrokenAt.Time(),
	}
}

func formerNodeOf(o usage.Origin) fsm.Node {
	return fsm.Node{
		ID: fsm.NodeID(o.Node), IdentityKey: o.Key, JoinedAt: fsm.TimeOf(o.JoinedAt),
		Anchor: fsm.Anchor{BrokenAt: fsm.TimeOf(o.BrokenAt)},
	}
}

// lookupRemovedNodes queries the usage summaries of removed nodes. Several members may hold a copy of the same summary, and it uses the
// first copy that can be read.
func (u *Evidence) lookupRemovedNodes(ctx context.Context, s *fsm.State, members []nodeSummary, q usage.Lookup) []nodeSummary {
	origins, holders := u.findSummaryHolders(s, members)
	all := make([]nodeSummary, len(origins))
	var asking sync.WaitGroup
	for i, o := range origins {
		asking.Go(func() {
			q := q
			q.Origin = o.ID()
			for _, holder := range holders[q.Origin] {
				all[i] = u.lookupOnNode(ctx, holder, q)
				if all[i].err == nil {
					all[i].node = formerNodeOf(o)
					return
				}
			}
		})
	}
	asking.Wait()
	// Drop the summaries that could not be read. removalGaps reports them as missing.
	all = slices.DeleteFunc(all, func(n nodeSummary) bool { return n.err != nil })
	for i, n := range all {
		if slices.ContainsFunc(members, n.isContinuedBy) || slices.ContainsFunc(all, n.isContinuedBy) {
			all[i].Found = usage.Found{Origin: n.Origin}
		}
	}
	return all
}

// findSummaryHolders finds out which members hold copies of removed nodes' usage summaries. It returns the summaries, and for each summary
// the members that have it. If this node has a copy, it is listed first.
func (u *Evidence) findSummaryHolders(s *fsm.State, members []nodeSummary) (origins []usage.Origin, _ map[usage.OriginID][]fsm.Node) {
	holders := map[usage.OriginID][]fsm.Node{}
	for _, m := range members {
		local := m.node.ID == u.plane.Node
		// Trust only the copies on nodes of the roster. Otherwise anyone with a join token could hide missing uses by forging a summary.
		if !local && !control.Trusted(s, m.node.ID) {
			continue
		}
		for _, o := range m.Inherited {
			id := o.ID()
			if n, member := s.Node(fsm.NodeID(o.Node)); member && originOf(n).ID() == id {
				continue // the node is still a member, and answers for itself until its removal is complete
			}
			if holders[id] == nil {
				origins = append(origins, o)
			}
			holders[id] = append(holders[id], m.node)
			if local {
				slices.Reverse(holders[id])
			}
		}
	}
	return origins, holders
}

// isContinuedBy detects a removed node that has joined again with its old usage log. It reports whether later is such a node's new summary,
// and n its old summary. In that case later already includes the uses in n.
func (n nodeSummary) isContinuedBy(later nodeSummary) bool {
	sameLog := later.node.ID == n.node.ID && !n.Began.IsZero() && later.Began.Equal(n.Began)
	return sameLog && later.err == nil && later.node.JoinedAt.After(n.node.JoinedAt)
}

// removalGaps reports the periods for which key usage is unknown because a node was removed. A removed node hands its usage summary to the
// other nodes. If none of them has returned that summary, the time until the node's removal is a gap.
func removalGaps(former []fsm.FormerNode, answers []nodeSummary) (all []UseGap) {
	handedOver := map[int]bool{}
	for _, a := range answers {
		if a.Origin != "" {
			handedOver[slices.IndexFunc(former, func(f fsm.FormerNode) bool {
				return f.ID == a.node.ID && bytes.Equal(f.Key, a.node.IdentityKey) && !f.LeftAt.Before(a.node.JoinedAt)
			})] = true
		}
	}
	for i, f := range former {
		gap := usage.Gap{Cause: usage.GapRemoved, To: f.LeftAt.Time()}
		if !handedOver[i] {
			all = append(all, UseGap{Node: f.ID, Gap: gap, Err: errNotHandedOver})
		} else if i == 0 && len(former) >= rememberedNodes {
			all = append(all, UseGap{Node: f.ID, Gap: gap, Err: errEarlierForgotten})
		}
	}
	return all
}

package uses

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// lookupKeys is the most keys that one request to a node's usage summary may ask about.
const lookupKeys = 1000

// UseRecord holds the recorded uses of a set of keys, merged from all nodes' usage summaries. Gaps lists the periods for
// which uses may be missing.
type UseRecord struct {
	Gaps []UseGap

	versions map[usage.Version]VersionUse
}

// Of returns the recorded uses of a version; the zero value if there are none.
func (r UseRecord) Of(key fsm.KeyID, v fsm.Version) VersionUse {
	return r.versions[usage.Version{KeyID: string(key), Version: uint32(v)}]
}

// VersionUse says who got results from a version. It does not count refusals, withheld results or inputs that did not verify.
type VersionUse struct {
	Callers  []Caller    // sorted by last use, most recent first
	Overflow usage.Tally // uses whose callers are not named, because a summary had reached usage.MaxLines
}

// Last returns the time of the last use; zero if none is recorded.
func (v VersionUse) Last() time.Time {
	all := v.Overflow
	for _, c := range v.Callers {
		all.Add(c.Tally)
	}
	return all.Last
}

// Caller counts how often one identity has performed one operation with a key version, summed over all nodes and all time.
type Caller struct {
	Who    fsm.Actor
	Action fsm.Action
	// From is the client's address at the last use. Tang clients do not log in, so for Tang each address counts as a separate caller, and
	// Who names the node that served it.
	From netip.Addr
	usage.Tally
}

// UseGap is a period for which the record of key uses is incomplete: a node may have served uses that are not reported.
type UseGap struct {
	Node fsm.NodeID // empty if the gap may concern any node
	usage.Gap
	Err error // gives details if the cause is usage.GapUnreachable or usage.GapRemoved

	// ledger says since when the replicated ledger shows a version as idle. It is set only in VersionDependants.Gaps.
	ledger ledgerEvidence
}

// Reason explains in plain words why uses may be missing. The text calls the node "it", so show the node's name before it.
func (g UseGap) Reason() string {
	to := g.To.UTC().Format(time.RFC3339)
	during := "before " + to
	if !g.From.IsZero() {
		during = "from " + g.From.UTC().Format(time.RFC3339) + " to " + to
	}
	switch g.Cause {
	case usage.GapUnreachable:
		return whyUnanswered(cmp.Or(g.Err, control.ErrUnavailable)).Error()
	case usage.GapRemoved:
		if g.Err != nil {
			return "it left the cluster on " + to + ", and " + g.Err.Error()
		}
		return "it left the cluster on " + to + ", and its usage log is only on its own disk"
	case usage.GapRestored:
		return "the cluster was restored on " + to + ", and a backup has no usage logs"
	case usage.GapTruncated:
		return "its usage log was truncated or rewritten " + during
	case usage.GapMissing:
		return "its records " + during + " were moved away or damaged before they were summarised; see your archive"
	case usage.GapFull:
		return "some uses " + during + " were not recorded, because its usage log or its disk was full"
	case usage.GapCrash:
		return "it was killed, crashed or lost power before " + to + ", and may have lost the uses of its last moments"
	case usage.GapIndexing:
		return "its usage summary does not have the uses " + during + " yet; if that lasts, see the node's log"
	case usage.GapPublic:
		return "it has counted operations with public keys, such as verifications, only since " + to
	case usage.GapEvicted:
		return "its usage summary is full, and has dropped versions that were last used " + during + "; raise usage_log.max_mib"
	}
	return fmt.Sprintf("uses %s may be missing (%s)", during, g.Cause)
}

// asUnanswered converts a UseGap to an Unanswered, for replies that can report missing uses only as a node and an error. restored is the
// time of the cluster's last restore. If the node was removed by that restore, the error says so.
func (g UseGap) asUnanswered(restored fsm.Time) Unanswered {
	if g.Cause == usage.GapRemoved && g.To.Equal(restored.Time()) {
		return Unanswered{g.Node, errors.New("the cluster was restored or recovered: " + g.Reason())}
	}
	if g.Cause == usage.GapUnreachable {
		return Unanswered{g.Node, unreachableError{errors.New(g.Reason())}}
	}
	return Unanswered{g.Node, errors.New(g.Reason())}
}

// Callers asks all nodes who has used the versions of the given keys. It leaves out callers whose last use was before the time since, and
// gaps that ended before then. It does not check anyone's rights. It never fails: a node that does not answer is reported as a gap.
func (u *Evidence) Callers(ctx context.Context, keys []fsm.KeyID, since time.Time) UseRecord {
	// The lookup has no time limit. With one, a caller's total would miss their earlier uses on other nodes or from other addresses.
	var q usage.Lookup
	for _, id := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		q.KeyIDs = append(q.KeyIDs, string(id))
	}
	s := u.plane.State()
	nodes := u.lookup(ctx, s, q)
	r := UseRecord{Gaps: u.gaps(s, nodes, since), versions: callersOf(nodes, since)}
	for _, n := range nodes {
		if n.PublicSince.After(since) {
			r.Gaps = append(r.Gaps, UseGap{Node: n.node.ID, Gap: usage.Gap{Cause: usage.GapPublic, To: n.PublicSince}})
		}
	}
	return r
}

func callersOf(nodes []nodeSummary, since time.Time) map[usage.Version]VersionUse {
	type identity struct {
		of          usage.Version
		who, action string
	}
	versions, callers := map[usage.Version]VersionUse{}, map[identity]Caller{}
	for _, n := range nodes {
		for _, l := range n.Lines {
			id, action := identity{l.Of, l.Source.Principal, l.Source.Action}, fsm.Action(l.Source.Action)
			refusedWithoutLogin := action == dependence.Asked && id.who == ""
			if action.ServesTang() || refusedWithoutLogin {
				id.who = l.Source.Host
			}
			switch {
			case l.Source.Outcome == usage.NotVerified:
			case id.who != "":
				c := callers[id]
				if l.All.Last.After(c.Last) {
					c.Who, c.Action, c.From = fsm.Actor(l.Source.Principal), action, hostOf(l.Source)
				}
				c.Add(l.All)
				callers[id] = c
			case !l.All.Last.Before(since):
				v := versions[l.Of]
				v.Overflow.Add(l.All)
				versions[l.Of] = v
			}
		}
	}
	for id, c := range callers {
		if v := versions[id.of]; !c.Last.Before(since) {
			v.Callers = append(v.Callers, c)
			versions[id.of] = v
		}
	}
	for _, v := range versions {
		slices.SortFunc(v.Callers, func(a, b Caller) int {
			return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Who, b.Who), cmp.Compare(a.Action, b.Action), a.From.Compare(b.From))
		})
	}
	return versions
}

func hostOf(s usage.Source) netip.Addr {
	host, _ := netip.ParseAddr(s.Host) // the zero address if there is none
	return host.Unmap().WithZone("")
}

var (
	errNoSummary        = errors.New("its answer lacks the usage summary that was asked for")
	errNotHandedOver    = errors.New("no node that answers has its usage summary")
	errEarlierForgotten = errors.New("the cluster no longer lists the nodes that left before it")
)

// nodeSummary holds what one node's usage summary says about the requested keys. If Origin is set, that node has left the cluster, and the
// data comes from a copy that a current member holds.
type nodeSummary struct {
	node fsm.Node
	usage.Found
	err error
}

// lookup queries the usage summaries of all current members, and the copies that they hold of removed nodes' summaries. It skips
// witnesses, which never use a key.
func (u *Evidence) lookup(ctx context.Context, s *fsm.State, q usage.Lookup) []nodeSummary {
	members := control.AskAll(ctx, u.plane, s, func(_ context.Context, n fsm.Node) nodeSummary {
		return u.lookupOnNode(ctx, n, q) // use the outer ctx, because lookupMore sets a timeout for each request
	})
	members = slices.DeleteFunc(members, func(n nodeSummary) bool { return n.node.Witness })
	return append(members, u.lookupRemovedNodes(ctx, s, members, q)...)
}

// lookupOnNode queries a usage summary on one member, with as many requests as the keys in q need.
func (u *Evidence) lookupOnNode(ctx context.Context, n fsm.Node, q usage.Lookup) nodeSummary {
	sum := nodeSummary{node: n}
	for more := !n.Witness; more; more = sum.err == nil && sum.Keys < len(q.KeyIDs) {
		sum.err = u.lookupMore(ctx, &sum, q)
	}
	return sum
}

// lookupMore asks a node about the next batch of keys in q, and merges the reply into sum.
func (u *Evidence) lookupMore(ctx context.Context, sum *nodeSummary, q usage.Lookup) error {
	ctx, cancel := context.WithTimeout(ctx, u.plane.AskTimeout())
	defer cancel()
	q.KeyIDs = q.KeyIDs[sum.Keys:min(len(q.KeyIDs), sum.Keys+lookupKeys)]
	a, err := control.Ask[usage.Page](ctx, u.plane, sum.node.ID, kindUses, usage.Query{From: math.MaxUint64, Lookup: &q})
	if err != nil {
		return err
	}
	if a.Found == nil || a.Found.Origin != q.Origin {
		return errNoSummary
	}
	// Keep the gaps from earlier replies. Even if such a gap has closed since, it still affects the keys in those replies.
	for _, g := range sum.Gaps {
		if !slices.ContainsFunc(a.Found.Gaps, func(now usage.Gap) bool { return now.Cause == g.Cause && !now.From.After(g.From) }) {
			a.Found.Gaps = append(a.Found.Gaps, g)
		}
	}
	a.Found.Keys, a.Found.Lines = sum.Keys+max(1, min(a.Found.Keys, len(q.KeyIDs))), append(sum.Lines, a.Found.Lines...)
	sum.Found = *a.Found
	return nil
}

// gaps lists the periods for which the nodes' usage summaries may be missing uses. It leaves out periods that ended before the time since.
func (u *Evidence) gaps(s *fsm.State, nodes []nodeSummary, since time.Time) (all []UseGap) {
	until := func(node fsm.NodeID, cause usage.Cause, to fsm.Time) {
		if !to.IsZero() && !to.Time().Before(since) {
			all = append(all, UseGap{Node: node, Gap: usage.Gap{Cause: cause, To: to.Time()}})
		}
	}
	for _, n := range nodes {
		if n.err != nil {
			all = append(all, UseGap{Node: n.node.ID, Gap: usage.Gap{Cause: usage.GapUnreachable, To: u.plane.Now()}, Err: n.err})
		}
		for _, g := range n.Gaps {
			if g.Cause == usage.GapIndexing || !g.To.Before(since) {
				all = append(all, UseGap{Node: n.node.ID, Gap: g})
			}
		}
		if n.Began.After(n.node.JoinedAt.Time().Add(joinTime)) {
			until(n.node.ID, usage.GapMissing, fsm.TimeOf(n.Began))
		}
		until(n.node.ID, usage.GapTruncated, n.node.Anchor.BrokenAt)
	}
	for _, g := range removalGaps(s.Cluster().Former, nodes) {
		if g.mayHideUsesSince(since) {
			all = append(all, g)
		}
	}
	until("", usage.GapRestored, s.Cluster().Unaccounted)
	return all
}

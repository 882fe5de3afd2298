package uses

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// gapOverflow means that a usage summary has counted some uses but had no room for their callers' names. See usage.MaxLines.
const gapOverflow usage.Cause = "overflow"

// gapHidden means that uses are left out because the caller has no right to read them. See usesReader.
const gapHidden usage.Cause = "hidden"

// PreviewGap describes uses that may be missing from the result of Preview.
type PreviewGap struct {
	UseGap
	Key fsm.KeyName // empty if the gap may concern any key

	unnamed uint64 // for gapOverflow, the number of uses whose callers are not known
}

// Reason explains in plain words why uses may be missing. The text calls the node "it", so show the node's name before it.
func (g PreviewGap) Reason() string {
	switch {
	case g.Cause == gapHidden && g.Key == "":
		return fmt.Sprintf("you have no grant of %s on many keys that you can see; a report can leave them out with --prefix",
			fsm.ReadKeyUses)
	case g.Cause == gapHidden:
		return fmt.Sprintf("you have no grant of %s on %s", fsm.ReadKeyUses, g.Key)
	case g.Cause != gapOverflow:
		return g.UseGap.Reason()
	}
	return fmt.Sprintf("its summary has no room for the callers of %d more uses of %s, the last on %s; "+
		"conclave usage list names them", g.unnamed, g.Key, g.To.UTC().Format(time.RFC3339))
}

func (g PreviewGap) lacksSummary() bool { return g.Cause == usage.GapIndexing }

// isOnlyInSummary reports whether the uses are missing only from the node's usage summary, so that its usage log may still have them.
func (g PreviewGap) isOnlyInSummary() bool { return g.lacksSummary() || g.Cause == gapOverflow }

// mayHideUsesOf reports whether the gap may hide uses of a key.
func (g PreviewGap) mayHideUsesOf(k previewKey) bool {
	if g.Key != "" {
		return g.Key == k.name
	}
	return g.mayHideUsesSince(k.created) && (g.Cause != usage.GapPublic || k.hasPublic)
}

func publicPreviewGap(node fsm.NodeID, to time.Time) PreviewGap {
	return PreviewGap{UseGap: UseGap{Node: node, Gap: usage.Gap{Cause: usage.GapPublic, To: to}}}
}

func (u *Evidence) previewGaps(q previewQuery, nodes []nodeSummary) (all []PreviewGap) {
	for _, g := range u.gaps(q.now, nodes, q.Since) {
		all = append(all, PreviewGap{UseGap: g})
	}
	for _, n := range nodes {
		if n.PublicSince.After(q.Since) && !q.Summary {
			all = append(all, publicPreviewGap(n.node.ID, n.PublicSince))
		}
	}
	return all
}

// gapsLeftAfterLogs returns the gaps that remain once the usage logs have been read in full to make up for incomplete summaries. The logs
// do not record operations with public keys. For a node without a summary, those operations therefore remain unknown.
func gapsLeftAfterLogs(gaps []PreviewGap) (left []PreviewGap) {
	for _, g := range gaps {
		if g.lacksSummary() {
			left = append(left, publicPreviewGap(g.Node, g.To))
		} else if !g.isOnlyInSummary() {
			left = append(left, g)
		}
	}
	return left
}

// assessGaps works out what the missing uses mean for a page. It drops the gaps that affect none of the page's keys, and fills in
// page.UnknownGrants and page.Unanswered from the remaining gaps.
func (q previewQuery) assessGaps(page *PreviewPage, keys []previewKey) {
	if !q.Summary { // a summary serves as the record of an incident, so it keeps every gap
		page.Gaps = slices.DeleteFunc(page.Gaps, func(g PreviewGap) bool { return !slices.ContainsFunc(keys, g.mayHideUsesOf) })
	}
	page.UnknownGrants = grantsInGaps(q.now, keys, page.Gaps)
	for _, g := range page.Gaps {
		switch {
		case g.Node == "": // this gap is a restore, which is already reported for each node that it removed
		case g.Cause == usage.GapPublic, g.Brief() && !q.Summary: // left out, or older clients would treat all results as unreliable
		case g.Cause == gapOverflow:
			page.Unanswered = append(page.Unanswered, Unanswered{g.Node, errors.New(g.Reason())})
		default:
			page.Unanswered = append(page.Unanswered, g.asUnanswered(q.now.Cluster().Unaccounted))
		}
	}
}

// grantsInGaps returns the ids of the grants that may have been used during a gap, and so must not be reported as unused.
func grantsInGaps(s *fsm.State, keys []previewKey, gaps []PreviewGap) []string {
	// anyAction has an entry for each scope that a gap affects. The value is false if only operations with public keys are missing.
	anyAction := map[fsm.Scope]bool{}
	for _, k := range keys {
		for _, g := range gaps {
			if g.Brief() || !g.mayHideUsesOf(k) {
				continue
			}
			for _, scope := range k.scopes() {
				anyAction[scope] = anyAction[scope] || g.Cause != usage.GapPublic
			}
		}
	}
	public := []*fsm.Deed{fsm.OpVerify.Deed(), fsm.OpEncryptPublic.Deed(), fsm.OpEncapsulate.Deed()}
	unknown := map[*fsm.Grant]bool{}
	for scope, all := range anyAction {
		for _, g := range s.Access().On(scope) {
			if !g.Deny && (all || slices.ContainsFunc(public, g.Names)) {
				unknown[g] = true
			}
		}
	}
	return grantIDs(unknown)
}

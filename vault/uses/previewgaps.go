package uses

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// gapOverflow is the cause for uses that a summary has counted without their callers: see usage.MaxLines.
const gapOverflow usage.Cause = "overflow"

// gapHidden is the cause for uses that the caller may not read: see usesReader.
const gapHidden usage.Cause = "hidden"

// PreviewGap is a gap in an answer of Preview.
type PreviewGap struct {
	UseGap
	Key fsm.KeyName // empty: any key

	unnamed uint64 // the uses in a gapOverflow
}

// Reason describes the gap for people. In the text, "it" refers to the node.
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

func (g PreviewGap) lacksSummary() bool {
	return g.Cause == usage.GapIndexing || errors.Is(g.Err, errNoSummary)
}

// isOnlyInSummary reports whether the gap is only in the summary, so that the node's log may have the missing uses.
func (g PreviewGap) isOnlyInSummary() bool { return g.lacksSummary() || g.Cause == gapOverflow }

// concerns reports whether the gap may hide uses of a key.
func (g PreviewGap) concerns(k previewKey) bool {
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

// gapsLeftAfterLogs returns the gaps that remain after the logs were read in full. The logs do not record operations
// with public keys, so a missing summary still leaves a gap for them.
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

// assessGaps drops the gaps that concern none of a page's keys, and derives the page's UnknownGrants and
// Unanswered from the remaining gaps.
func (q previewQuery) assessGaps(page *PreviewPage, keys []previewKey) {
	if !q.Summary { // the record of an incident lists every gap
		page.Gaps = slices.DeleteFunc(page.Gaps, func(g PreviewGap) bool { return !slices.ContainsFunc(keys, g.concerns) })
	}
	page.UnknownGrants = grantsInGaps(q.now, keys, page.Gaps)
	for _, g := range page.Gaps {
		switch {
		case g.Node == "": // a restore also shows as the nodes that it removed
		case g.Cause == usage.GapPublic, g.Brief() && !q.Summary: // older clients would doubt every use because of these
		case g.Cause == gapOverflow:
			page.Unanswered = append(page.Unanswered, Unanswered{g.Node, errors.New(g.Reason())})
		default:
			page.Unanswered = append(page.Unanswered, g.asUnanswered(q.now.Cluster().Unaccounted))
		}
	}
}

// grantsInGaps lists the grants through which the keys may have been used without a record.
func grantsInGaps(s *fsm.State, keys []previewKey, gaps []PreviewGap) []string {
	anyAction := map[fsm.Scope]bool{} // false: only operations with public keys are missing
	for _, k := range keys {
		for _, g := range gaps {
			if g.Brief() || !g.concerns(k) {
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

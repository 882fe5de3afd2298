package reconcile

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// gap is a time in which the callers of some actions on a key may be missing from the record.
type gap struct {
	actions actionSet
	end     time.Time // zero: it still lasts
	text    string
}

func (g gap) reaches(since time.Time) bool { return g.end.IsZero() || !g.end.Before(since) }

// gaps has the latest gap for each set of actions.
type gaps []gap

func (all gaps) with(g gap) gaps {
	i := slices.IndexFunc(all, func(have gap) bool { return have.actions == g.actions })
	if i < 0 {
		return append(all, g)
	}
	if !all[i].end.IsZero() && g.reaches(all[i].end) {
		all[i] = g
	}
	return all
}

// hiding describes a gap that may hide one of the actions since a time, or returns "".
func (all gaps) hiding(actions actionSet, since time.Time) string {
	for _, g := range all {
		if g.reaches(since) && !g.actions.and(actions).empty() {
			return g.text
		}
	}
	return ""
}

// gapsOf returns the gaps of a version since a time. It has none if the cluster knows that the version was idle.
func gapsOf(v *vaultpb.VersionDependants, algorithm string, since time.Time) (all gaps) {
	if !slices.Contains(v.GetObstacles(), string(dependence.Gap)) {
		return nil
	}
	text := "the record of uses of " + v.GetKey() + " has a gap"
	for _, told := range v.GetGaps() {
		g := gap{actions: allActions, text: text + " (" + causeOf(told) + ")"}
		cause := usage.Cause(told.GetCause())
		if !cause.Lasts() {
			g.end = told.GetTo().AsTime()
		}
		if cause == usage.GapPublic {
			g.actions = publicUses(algorithm)
		}
		if !told.GetBrief() && g.reaches(since) {
			all = all.with(g)
		}
	}
	if len(all) == 0 { // the node sees a gap where this machine's clock does not
		return gaps{{actions: allActions, text: text}}
	}
	return all
}

func causeOf(g *vaultpb.RecordGap) string {
	text := cmp.Or(g.GetReason(), g.GetCause()+", until "+plain.Date(g.GetTo().AsTime()))
	if g.GetNode() != "" {
		text = "node " + g.GetNode() + ": " + text
	}
	return document.OneLine(text)
}

// publicUses returns the actions that need only the public key of an algorithm, or of any algorithm if it is empty.
func publicUses(algorithm string) (actions actionSet) {
	for _, op := range []fsm.Action{fsm.OpVerify, fsm.OpEncryptPublic, fsm.OpEncapsulate} {
		if algorithm == "" || keyops.Fits(op, algorithm) {
			actions = actions.plus(only(op))
		}
	}
	return actions
}

// noteGap records the first gap that concerns a removal.
func (r *callerRecord) noteGap(use *lastUse, text string) {
	use.Gap = cmp.Or(use.Gap, text)
	if !r.AcceptGaps {
		use.Unknown = cmp.Or(use.Unknown, text)
	}
}

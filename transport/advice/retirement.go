package advice

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// recentlyUsedShown leaves room for the rest of a request on a screen of 24 lines.
const recentlyUsedShown = 3

var retirementSkipTexts = map[fsm.FateCause]string{
	fsm.SkippedDenied:       "the requester may not destroy the key",
	fsm.SkippedKind:         "no schedule destroys keys of this kind",
	fsm.SkippedAddress:      "it has a blockchain address, which may hold funds",
	fsm.SkippedAlgorithm:    "its algorithm was not chosen (see --algorithm)",
	fsm.SkippedApprovers:    "its class needs other approvers",
	fsm.SkippedFactor:       "its class needs a second factor",
	fsm.SkippedTrial:        "it was moved from another vault, and its trial has not ended",
	fsm.SkippedPreActive:    "it was never active, and may be activated yet",
	fsm.SkippedCloudCopy:    "a cloud may need its copy imported again",
	fsm.SkippedCertificates: "what it has issued may still be valid",
	fsm.SkippedScheduled:    "its destruction is ordered or planned already",
	fsm.BecauseWritten:      "it had a write after the cut-off, or one that no rewrap followed",
	fsm.BecauseSearched:     "a search that found no version may have been for it",
	fsm.BecausePrimary:      "it became the primary version again",
	dependence.Unreached:    "the retirement ended without signing it off",
}

// RetirementSkip explains why the retirement of a folder leaves out a version.
func RetirementSkip(cause string) string {
	return cmp.Or(retirementSkipTexts[fsm.FateCause(cause)], KeepCause(cause))
}

// RetirementFact is one line about the retirement of a folder. A line without a name continues the one above it.
type RetirementFact struct {
	Name, Value string
	Warns       bool
}

// RetirementFacts says what the retirement of a folder destroys, when, and what speaks against it.
func RetirementFacts(r *vaultpb.RetirementReport) []RetirementFact {
	destroys := "nothing"
	if r.GetVersions() > 0 {
		destroys = plain.Count(int(r.GetVersions()), "version") + " of " + plain.Count(int(r.GetKeys()), "key")
	}
	var skipped uint64
	for _, group := range r.GetSkips() {
		skipped += group.GetVersions()
	}
	if skipped > 0 {
		destroys += ", and skips " + plain.Count(int(skipped), "version")
	}
	all := []RetirementFact{{Name: "destroys", Value: destroys}}
	if r.GetVersions() == 0 {
		return all
	}
	if r.GetDestroyFrom() != nil {
		all = append(all, RetirementFact{Name: "dates", Value: retirementDates(r)})
	}
	if n := r.GetUndatedVersions(); n > 0 {
		all = append(all, RetirementFact{Name: "no date yet", Value: plain.Count(int(n), "version") + "; conclave key show says why"})
	}
	all = append(all, recentUses(r.GetRecentlyUsed())...)
	unseen := RetirementFact{Name: "unseen writes", Value: "none: the cluster sees every write with these versions"}
	if n := r.GetUnseenWriteVersions(); n > 0 {
		unseen.Value, unseen.Warns = plain.Count(int(n), "version")+" can protect data without calling the cluster", true
	}
	return append(all, unseen)
}

func retirementDates(r *vaultpb.RetirementReport) string {
	first, last := plain.Day(r.GetDestroyFrom().AsTime()), plain.Day(r.GetDestroyUntil().AsTime())
	destroyed := "on " + first
	if last != first {
		destroyed = first + " to " + last
	}
	stops := "from " + plain.Day(r.GetStopsFrom().AsTime())
	if time.Until(r.GetStopsFrom().AsTime()) < time.Hour {
		stops = "AT ONCE"
	}
	return "unusable " + stops + ", destroyed " + destroyed
}

func recentUses(used []*vaultpb.RetiredVersion) []RetirementFact {
	if len(used) == 0 {
		return []RetirementFact{{Name: "last used", Value: "no use is recorded"}}
	}
	all := make([]RetirementFact, min(len(used), recentlyUsedShown))
	for i := range all {
		all[i].Value = plain.Date(used[i].GetAt().AsTime()) + ", " + RetiredVersion(used[i])
	}
	all[0].Name = "last used"
	return all
}

// RetiredVersion names a version in the report of a retirement.
func RetiredVersion(v *vaultpb.RetiredVersion) string {
	return quote.Line(fmt.Sprintf("version %d of %s", v.GetVersion(), v.GetKey()))
}

// RetirementSkips names the versions that a retirement skips, under a heading for each cause. If all is false, it names only a few.
func RetirementSkips(r *vaultpb.RetirementReport, all bool) (lines []string) {
	for _, group := range r.GetSkips() {
		lines = append(lines, plain.Count(int(group.GetVersions()), "version")+" skipped: "+RetirementSkip(group.GetCause()))
		named := group.GetFirst()
		if all {
			named = nil
			for _, v := range r.GetSkipped() {
				if v.GetCause() == group.GetCause() {
					named = append(named, v)
				}
			}
		}
		for _, v := range named {
			lines = append(lines, "  "+RetiredVersion(v))
		}
		if more := int(group.GetVersions()) - len(named); more > 0 && all {
			lines = append(lines, "  "+plain.Number(more)+" of keys that you may not read")
		} else if more > 0 {
			lines = append(lines, "  and "+plain.Number(more)+" more; -o wide lists them")
		}
	}
	return lines
}

// RetirementText is the whole report of a retirement for a terminal.
func RetirementText(r *vaultpb.RetirementReport, allSkipped bool) string {
	var lines []string
	for _, f := range RetirementFacts(r) {
		lines = append(lines, fmt.Sprintf("%-13s  %s", f.Name, f.Value))
	}
	if skips := RetirementSkips(r, allSkipped); len(skips) > 0 {
		lines = append(append(lines, ""), skips...)
	}
	return strings.Join(lines, "\n")
}

package keys

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// detailedPlan is how many keys or versions a plan lists one by one. In a longer list, people overlook the line that matters.
const detailedPlan = 10

// retirementPlan is what bulk retire would do, arranged for people.
type retirementPlan struct {
	keys     int
	old      []*vaultpb.VersionDependants
	retired  []*vaultpb.VersionDependants
	outcomes map[string]string // of the retired versions, by key
	stays    map[*vaultpb.VersionDependants]stay
}

// long reports whether the plan is shown in groups.
func (p retirementPlan) long(e *cli.Env) bool {
	return max(p.keys, len(p.old)) > detailedPlan && !e.Look().Wide
}

// summary groups the versions by their outcome, or by the reason why they stay and by caller.
func (p retirementPlan) summary() string {
	retired := map[string][]*vaultpb.VersionDependants{}
	for _, v := range p.retired {
		retired[p.outcomes[v.GetKey()]] = append(retired[p.outcomes[v.GetKey()]], v)
	}
	staying := map[string][]*vaultpb.VersionDependants{}
	for _, v := range p.old {
		if s, stays := p.stays[v]; stays {
			staying[s.reason] = append(staying[s.reason], v)
		}
	}
	lines := []string{fmt.Sprintf("%s selected; %s would be retired, and %d would stay",
		plain.Count(p.keys, "key"), plain.Count(len(p.retired), "old version"), len(p.stays))}
	for _, outcome := range slices.Sorted(maps.Keys(retired)) {
		versions := retired[outcome]
		lines = append(lines, plain.Count(len(versions), "version")+" "+outcome+":", "  "+advice.SomeVersions(versions))
	}
	for _, reason := range slices.Sorted(maps.Keys(staying)) {
		lines = append(lines, p.group(reason, staying[reason]).Lines()...)
	}
	return strings.Join(lines, "\n")
}

// group describes the versions that stay for one reason.
func (p retirementPlan) group(reason string, versions []*vaultpb.VersionDependants) advice.Finding {
	f := advice.Finding{
		Text:    plain.Count(len(versions), "version") + " would stay (" + reason + ")",
		Details: advice.ByCaller(versions, func(v *vaultpb.VersionDependants) []string { return p.stays[v].callers }),
	}
	var until time.Time
	var withoutCaller []*vaultpb.VersionDependants
	for _, v := range versions {
		if p.stays[v].until.After(until) {
			until = p.stays[v].until
		}
		if len(p.stays[v].callers) == 0 {
			withoutCaller = append(withoutCaller, v)
		}
	}
	if !until.IsZero() {
		f.Text += ", the last until " + plain.Date(until)
	}
	if len(withoutCaller) > 0 {
		f.Details = append(f.Details, advice.SomeVersions(withoutCaller))
	}
	return f
}

// warn names those who have used the versions that the job retires.
func (p retirementPlan) warn(e *cli.Env, j job, dryRun bool) {
	retired := advice.Dependants{Items: p.retired}
	switch {
	case j.Finished: // the statement has answered for the earlier callers
	case dryRun && p.long(e):
		impact.WarnOfCallers(e, "these callers used the selected versions before the idle time", p.retired, advice.Callers)
		impact.SayFindings(e, retired.Gaps()...)
		e.Say("%s", advice.Unseen)
	default:
		impact.Say(e, retired)
	}
	exported := versionsWhere(p.retired, func(v *vaultpb.VersionDependants) bool { return len(v.GetCopies()) > 0 })
	if len(exported) > 0 {
		e.Say("warning: no change here reaches the exported copies of %s", advice.SomeVersions(exported))
	}
	if !j.Finished {
		p.warnOfRemainders(e, j)
		return
	}
	impact.WarnOfCallers(e, "these callers used versions after they were finished, so the data lifetime may be too short",
		p.retired, advice.Outlived)
	sayAll(e, advice.HowToSignOff(p.old))
}

// warnOfRemainders names the unfinished versions among the old ones, whether the job skips or retires them.
func (p retirementPlan) warnOfRemainders(e *cli.Env, j job) {
	doubtful := versionsWhere(p.retired, func(v *vaultpb.VersionDependants) bool {
		return j.Destroy && !v.GetFinish().GetFinished() && v.GetRemainder().GetRewraps() > v.GetRemainder().GetWrites()
	})
	if len(doubtful) > 0 {
		e.Say("warning: the record of %s has more rewraps than writes, so the counts cannot show whether data remains",
			advice.SomeVersions(doubtful))
	}
	forced := versionsWhere(p.retired, func(v *vaultpb.VersionDependants) bool { return advice.Unfinished(v, j.Destroy) != "" })
	impact.WarnOfCallers(e, "--include-unfinished selects versions that these callers may still need", forced, advice.Unmoved)
	skipped := versionsWhere(p.old, func(v *vaultpb.VersionDependants) bool { return j.unfinished(v) != "" })
	if len(skipped) == 0 {
		return
	}
	heading := "skipping " + plain.Count(len(skipped), "idle version") + " that these callers may still need"
	impact.WarnOfCallers(e, heading, skipped, advice.Unmoved)
	e.Say("have them rewrap their data, or sign with the new version; if the callers confirm that they need nothing, " +
		"use conclave key sign-off, or add --include-unfinished")
}

func versionsWhere(all []*vaultpb.VersionDependants, is func(*vaultpb.VersionDependants) bool) []*vaultpb.VersionDependants {
	return slices.DeleteFunc(slices.Clone(all), func(v *vaultpb.VersionDependants) bool { return !is(v) })
}

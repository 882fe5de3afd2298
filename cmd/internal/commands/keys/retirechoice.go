package keys

import (
	"slices"
	"time"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// stay is why bulk retire leaves a version alone. The zero value means that it does not.
type stay struct {
	reason  string   // without names, counts or dates, so that many versions share it
	detail  string   // for this version
	callers []string // whom to ask
	until   time.Time
}

// obstacles returns those of a version's obstacles that count for the job.
func (j job) obstacles(v *vaultpb.VersionDependants) []string {
	return slices.DeleteFunc(slices.Clone(v.GetObstacles()), func(name string) bool {
		switch dependence.Obstacle(name) {
		case dependence.Gap: // a statement does not rest on the record of uses
			return j.Finished || j.AcceptGaps
		case dependence.New:
			return j.Finished
		case dependence.Used:
			return j.Finished && j.IdleFor == 0
		default:
			return false
		}
	})
}

// unfinished says why the job leaves a version that it would otherwise retire as idle, or returns "".
func (j job) unfinished(v *vaultpb.VersionDependants) string {
	if j.Unfinished || len(j.retirement(v)) == 0 || len(j.obstacles(v)) > 0 {
		return ""
	}
	return advice.Unfinished(v, j.Destroy)
}

// stays decides on one old version of a key in the given class. k may be nil if the key cannot hold funds.
func (j job) stays(v *vaultpb.VersionDependants, k *vaultpb.Key, class *vaultpb.Class, now time.Time) stay {
	switch obstacles := j.obstacles(v); {
	case v.GetFinish().GetKeptFor() != "":
		return stay{
			reason: "kept, because " + advice.KeepCause(v.GetFinish().GetKeptFor()), detail: advice.Kept(v.GetFinish()),
			callers: advice.Unmoved(v),
		}
	case slices.Contains(obstacles, string(dependence.Retiring)):
		return waitingForFolder(v)
	case advice.StrandsFunds(k, v.GetVersion()) != "":
		const reason = "its address may hold funds; move them, and use conclave key deactivate with --version and --funds-moved"
		return stay{reason: reason, detail: reason}
	case j.Finished && !v.GetFinish().GetFinished():
		s := stay{reason: "not finished", detail: advice.FinishText(v.GetFinish()), callers: advice.Unmoved(v)}
		if at := v.GetFinish().GetAt(); at != nil {
			s.reason = "its data lifetime has not ended"
			s.until = at.AsTime()
		} else if v.GetFinish().GetWithdrawnAt() != nil {
			s.reason = "its sign-off was withdrawn"
		}
		return s
	case len(obstacles) > 0:
		return obstructed(v, obstacles, now.Add(-j.IdleFor))
	case j.Destroy && v.GetNeedsOverride():
		return protected(v, class.GetProtectInUse().AsDuration(), now)
	case j.unfinished(v) != "":
		return stay{reason: "stored data or a signer may need it", detail: j.unfinished(v), callers: advice.Unmoved(v)}
	}
	return stay{}
}

// waitingForFolder leaves a version to the dates that the approvers of its folder's retirement have agreed to.
func waitingForFolder(v *vaultpb.VersionDependants) stay {
	reason := advice.Obstacles(v, []string{string(dependence.Retiring)}, time.Time{})
	at := v.GetFate().GetDestroyAt()
	if at == nil {
		return stay{reason: reason, detail: reason}
	}
	return stay{reason: reason, detail: reason + ", which destroys it on " + plain.Date(at.AsTime()), until: at.AsTime()}
}

func obstructed(v *vaultpb.VersionDependants, obstacles []string, idleSince time.Time) stay {
	has := func(o dependence.Obstacle) bool { return slices.Contains(obstacles, string(o)) }
	var remedy string
	switch {
	case v.GetHeldBy() != "" || has(dependence.CloudCopy):
		remedy = "; no date ends that, so retire it with conclave key deactivate and key destroy, each with --version"
	case has(dependence.Gap):
		remedy = "; --accept-gaps ignores the gap"
	}
	s := stay{
		reason: advice.Obstacles(&vaultpb.VersionDependants{Gaps: v.GetGaps()}, obstacles, idleSince) + remedy,
		detail: advice.Obstacles(v, obstacles, idleSince) + remedy,
	}
	if has(dependence.Used) {
		s.callers = advice.CallersSince(v, idleSince)
	}
	if has(dependence.Certificates) && len(obstacles) == 1 && v.GetCertificatesExpireAt() != nil {
		s.until = v.GetCertificatesExpireAt().AsTime()
	}
	return s
}

func protected(v *vaultpb.VersionDependants, period time.Duration, now time.Time) stay {
	const reason = "its class protects it as in use"
	until := advice.LastCall(v).Add(period)
	if !until.After(now) {
		why := reason + ", until the record of uses covers " + plain.Duration(period)
		return stay{reason: why, detail: why}
	}
	return stay{
		reason: reason, detail: reason + " until " + plain.Date(until),
		callers: advice.CallersSince(v, now.Add(-period)), until: until,
	}
}

package uses

import (
	"cmp"
	"context"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
	"github.com/conclave-vault/conclave/vault/policy"
)

// namedInReport is how many versions a RetirementReport names as examples, in each of its short lists.
const namedInReport = 5

// RetirementReport says what the retirement of a folder would destroy, or is still going to destroy. For a cancellation, it only lists
// the versions that are left held, as skipped ones.
type RetirementReport struct {
	Versions, Keys uint64
	// StopsFrom is when the first of the versions stops working. They are destroyed from DestroyFrom to DestroyUntil.
	StopsFrom, DestroyFrom, DestroyUntil fsm.Time
	Undated                              uint64
	UnseenWrites                         uint64           // see fsm.Key.ShowsWrites
	RecentlyUsed                         []RetiredVersion // the latest first

	Skips   []RetirementSkips // sorted by cause
	Skipped []RetiredVersion  // one page, sorted by key
	Next    fsm.KeyName       // the key after which the next page begins; empty on the last page
}

// RetirementSkips counts the versions that a retirement skips for one cause.
type RetirementSkips struct {
	Cause    fsm.FateCause
	Versions uint64
	First    []RetiredVersion
}

// RetiredVersion names a version in a RetirementReport. At is its last use, or the time that belongs to the cause.
type RetiredVersion struct {
	Key     fsm.KeyName
	Version fsm.Version
	Cause   fsm.FateCause
	At      fsm.Time
}

// reportQuery says for whom a report is.
type reportQuery struct {
	reader   policy.Principal
	planned  bool // the retirement has not begun
	approves bool // the reader sees another person's open request, which reveals the keys that it would destroy
	after    fsm.KeyName
}

// report goes through the keys of a retirement's folder. It serves the dry run, the approvers and the result, so that they agree.
//
// It names only keys that the reader may see. Only approvers get a count that includes the keys which they may not read, and
// which the requester may not destroy.
func (q reportQuery) report(ctx context.Context, s *fsm.State, r fsm.Retirement, now fsm.Time) (*RetirementReport, error) {
	out, permits, looked := &RetirementReport{}, policy.RetirementPermits(s, r), 0
	for k := range s.Walk(r.Walk("")) {
		if looked++; looked%control.MaxPage == 0 && ctx.Err() != nil {
			return nil, ctx.Err()
		}
		covered, skipped := q.selectVersions(s, r, k, now, permits)
		if len(covered)+len(skipped) == 0 {
			continue
		}
		readable := policy.Authorize(s, q.reader, fsm.ReadKey, fsm.Resource{Key: k}) == nil
		if len(covered) > 0 {
			out.addCovered(s, k, covered, s.Schedule().FatesAfterRetirement(r, k, covered, now), readable || q.approves)
		}
		if readable {
			out.addToPage(k.Name, skipped, q.after)
		}
		if readable || q.approves || permits(k) {
			out.countSkipped(k.Name, skipped, readable)
		}
	}
	slices.SortFunc(out.Skips, func(a, b RetirementSkips) int { return cmp.Compare(a.Cause, b.Cause) })
	return out, nil
}

// selectVersions adds two things to fsm.Schedule.RetirementCovers: the caller's rights, and what an ended retirement has really signed off.
func (q reportQuery) selectVersions(
	s *fsm.State, r fsm.Retirement, k *fsm.Key, now fsm.Time, permits func(*fsm.Key) bool,
) (covered []fsm.Version, skipped []fsm.Skipped) {
	if r.Cancels {
		return nil, heldSince(k, r.Since)
	}
	candidates, skipped := s.Schedule().RetirementCovers(r, k, now)
	permitted := len(candidates) > 0 && permits(k)
	for _, n := range candidates {
		switch v := k.VersionRecord(n); {
		case v.RetiresWithFolder() && v.SignOff.Retirement == r.Index, q.planned && permitted:
			covered = append(covered, n)
		case permitted:
			skipped = append(skipped, fsm.Skipped{Version: n, Cause: dependence.Unreached})
		default:
			skipped = append(skipped, fsm.Skipped{Version: n, Cause: fsm.SkippedDenied})
		}
	}
	slices.SortFunc(skipped, func(a, b fsm.Skipped) int { return cmp.Compare(a.Version, b.Version) })
	return covered, skipped
}

// heldSince returns the versions that have lost their sign-off since a time, and whose destruction now waits for an officer.
func heldSince(k *fsm.Key, since fsm.Time) (held []fsm.Skipped) {
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.State == fsm.StateDestroyScheduled && v.DestroyAt.IsZero() && v.SignOff != nil && !v.SignOff.WithdrawnAt.Before(since) {
			held = append(held, fsm.Skipped{Version: v.Version, Cause: fsm.BecauseUnfinished, At: v.SignOff.WithdrawnAt})
		}
	}
	return held
}

func (out *RetirementReport) addCovered(s *fsm.State, k *fsm.Key, covered []fsm.Version, fates []fsm.Fate, named bool) {
	out.Keys++
	for _, n := range covered {
		out.Versions++
		if !k.ShowsWrites(k.VersionRecord(n)) {
			out.UnseenWrites++
		}
		if f := fates[n-1]; f.DestroyAt.IsZero() {
			out.Undated++
		} else {
			out.StopsFrom = min(cmp.Or(out.StopsFrom, f.StopsAt), f.StopsAt)
			out.DestroyFrom = min(cmp.Or(out.DestroyFrom, f.DestroyAt), f.DestroyAt)
			out.DestroyUntil = max(out.DestroyUntil, f.DestroyAt)
		}
		if use, _ := s.Ledger().Record(k.ID).Version(n); named && !use.LastUsed.IsZero() {
			out.RecentlyUsed = append(out.RecentlyUsed, RetiredVersion{Key: k.Name, Version: n, At: use.LastUsed})
			slices.SortStableFunc(out.RecentlyUsed, func(a, b RetiredVersion) int { return cmp.Compare(b.At, a.At) })
			out.RecentlyUsed = out.RecentlyUsed[:min(len(out.RecentlyUsed), namedInReport)]
		}
	}
}

func (out *RetirementReport) countSkipped(key fsm.KeyName, skipped []fsm.Skipped, named bool) {
	for _, skip := range skipped {
		i := slices.IndexFunc(out.Skips, func(group RetirementSkips) bool { return group.Cause == skip.Cause })
		if i < 0 {
			i, out.Skips = len(out.Skips), append(out.Skips, RetirementSkips{Cause: skip.Cause})
		}
		group := &out.Skips[i]
		if group.Versions++; named && len(group.First) < namedInReport {
			group.First = append(group.First, RetiredVersion{key, skip.Version, skip.Cause, skip.At})
		}
	}
}

// addToPage lists a key's skipped versions, if the key belongs to the page. A page ends between two keys.
func (out *RetirementReport) addToPage(key fsm.KeyName, skipped []fsm.Skipped, after fsm.KeyName) {
	switch {
	case key <= after || len(skipped) == 0:
	case len(out.Skipped) >= maxDependantLines:
		out.Next = out.Skipped[len(out.Skipped)-1].Key
	default:
		for _, skip := range skipped {
			out.Skipped = append(out.Skipped, RetiredVersion{key, skip.Version, skip.Cause, skip.At})
		}
	}
}

package uses

import (
	"context"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/policy"
)

// SignedOff is the result of a sign-off, or of its dry run.
type SignedOff struct {
	Key      fsm.Key
	Index    uint64
	Versions []fsm.Version // that the statement covers
	Needs    fsm.Needs     // of a dry run

	Skipped      []fsm.Skipped
	Stopped      bool       // at the last skipped version, because Apply would not skip it
	Destructions []fsm.Loss // of covered versions, by their class

	// OtherCount is how many others have called those versions. Others names them, if the caller may see names.
	OtherCount int
	Others     []fsm.Actor
	Incomplete bool // the record may lack callers
}

// SignOff states that nobody needs a key's old versions. The statement is made for all of their callers, so the result names them.
func (ds *Dependants) SignOff(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.SignOff, dry bool) (SignedOff, error) {
	s, err := ds.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err == nil {
		s, err = ds.withLatestUses(ctx, s, c, cmd, dry)
	}
	if err != nil {
		return SignedOff{}, err
	}
	var out SignedOff
	if k := s.KeyRecord(cmd.Name); k != nil && cmd.Version == 0 {
		cmd.Grant = policy.SignOffGrant(s, c, k)
		if first, stops := rangeStop(s, c, k, cmd.Below); stops {
			cmd.Below = first.Version
			out.Skipped = []fsm.Skipped{first}
			out.Stopped = true
		}
	}
	if dry {
		s, out.Needs, err = ds.trySignOff(ctx, s, c, cmd)
		out.Key, _ = s.Key(cmd.Name)
	} else {
		out.Key, out.Index, err = ds.keys.Order(ctx, c, id, cmd.Name, cmd)
		s = ds.plane.State()
	}
	if err != nil {
		return SignedOff{}, err
	}
	out.addVersions(s, cmd, ds.plane.Clock.Stamp(ctx))
	out.addCallers(s, c.ID, ds.callers(ctx, []fsm.KeyID{out.Key.ID}))
	if !SeesCallers(s, c, &out.Key) {
		out.Others = nil
	}
	if dry { // the key as it is, and not as it would be
		s = ds.plane.State()
		out.Key, _ = s.Key(cmd.Name)
		out.Index = s.Applied()
	}
	return out, nil
}

// rangeStop returns the version before which a range must end.
func rangeStop(s *fsm.State, c policy.Principal, k *fsm.Key, below fsm.Version) (first fsm.Skipped, stops bool) {
	if below > k.Primary { // Apply refuses the range, and stopping it would hide the mistake
		return fsm.Skipped{}, false
	}
	// Below fsm.KeptLevel there is no sign-off by name, so an officer's range must be able to overrule evidence.
	if first, stops = s.Schedule().FirstDisputed(k, below); stops {
		return first, policy.ReliesOnSignOff(s, c, k)
	}
	return s.Schedule().FirstHeld(k, below)
}

// withLatestUses returns a state that has the nodes' unreported uses of the key, if this node decides what the sign-off covers.
// Otherwise the leader collects them.
func (ds *Dependants) withLatestUses(
	ctx context.Context, s *fsm.State, c policy.Principal, cmd fsm.SignOff, dry bool,
) (*fsm.State, error) {
	leaderDecides := !dry && s.FeatureLevel() >= fsm.KeptLevel
	if leaderDecides || policy.Authorize(s, c, fsm.ActionSignOff, s.Concerned(cmd)) != nil {
		return s, nil
	}
	_ = ds.plane.CollectUses(ctx, cmd) // the later report of a missing node withdraws the sign-off
	return ds.plane.Current(ctx)
}

// trySignOff returns the state that the command would leave, or s with an error.
func (ds *Dependants) trySignOff(ctx context.Context, s *fsm.State, c policy.Principal, cmd fsm.SignOff) (*fsm.State, fsm.Needs, error) {
	if err := policy.Authorize(s, c, fsm.ActionSignOff, s.Concerned(cmd)); err != nil {
		return s, fsm.Needs{}, err
	}
	then, needs, err := ds.plane.Try(ctx, s, c, cmd)
	if err != nil {
		return s, fsm.Needs{}, err
	}
	return then, needs, nil
}

// addVersions records the covered and skipped versions and their planned destructions, given the state after the command.
func (out *SignedOff) addVersions(s *fsm.State, cmd fsm.SignOff, now fsm.Time) {
	covered, skipped := s.Schedule().Covers(&out.Key, cmd)
	out.Versions = covered
	out.Skipped = append(skipped, out.Skipped...)
	dates := s.Schedule().AutoDestructions(&out.Key, now)
	for _, n := range covered {
		if at, planned := dates[n]; planned {
			out.Destructions = append(out.Destructions, fsm.Loss{Key: out.Key.Name, Version: n, Kind: fsm.DueDestroy, At: at})
		}
	}
}

func (out *SignedOff) addCallers(s *fsm.State, signer fsm.Actor, record UseRecord) {
	for _, n := range out.Versions {
		d := dependantsOf(s, &out.Key, out.Key.VersionRecord(n), record)
		for _, caller := range d.Callers {
			if caller.Who != signer {
				out.Others = append(out.Others, caller.Who)
			}
		}
		if d.Overflow.Count > 0 || slices.ContainsFunc(d.Gaps, func(g UseGap) bool { return !g.Brief() }) {
			out.Incomplete = true
		}
	}
	slices.Sort(out.Others)
	out.Others = slices.Compact(out.Others)
	out.OtherCount = len(out.Others)
	if out.OtherCount > usage.MaxLines {
		out.Others = out.Others[:usage.MaxLines]
	}
}

// SeesCallers reports whether a reader may learn who has used a key. A holder of sign-off may, because they sign
// off on behalf of those callers.
func SeesCallers(s *fsm.State, reader policy.Principal, k *fsm.Key) bool {
	return policy.Authorize(s, reader, fsm.ReadUses, fsm.Resource{}) == nil ||
		policy.Authorize(s, reader, fsm.ReadGrants, fsm.Resource{Name: k.Name, Key: k}) == nil ||
		usesReader{s, reader}.sees(fsm.Resource{Key: k}) ||
		policy.SignOffGrant(s, reader, k) != ""
}

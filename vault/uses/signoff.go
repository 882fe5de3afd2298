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
	Versions []fsm.Version // the versions that the sign-off covers
	Needs    fsm.Needs     // what the sign-off would need; set only by a dry run

	Skipped []fsm.Skipped
	// Fates has the fate of each of the key's versions after the sign-off, in the order of Key.Versions.
	Fates []fsm.Fate

	// OtherCount is how many identities, apart from the signer, have used the signed-off versions. Others names them, if the
	// signer may see callers' names.
	OtherCount int
	Others     []fsm.Actor
	Incomplete bool // some callers may be missing, because the usage records are incomplete
}

// SignOff records the caller's statement that nobody needs a key's old versions any more. The caller thereby speaks for everyone who has
// used those versions, so the result names the other users.
func (ds *Dependants) SignOff(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.SignOff, dry bool) (SignedOff, error) {
	s, err := ds.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err == nil {
		s, err = ds.stateWithLatestUses(ctx, s, c, cmd, dry)
	}
	if err != nil {
		return SignedOff{}, err
	}
	var out SignedOff
	if k := s.KeyRecord(cmd.Name); k != nil && cmd.Version == 0 {
		cmd.Grant = policy.SignOffGrant(s, c, k)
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
	if !CanSeeCallers(s, c, &out.Key) {
		out.Others = nil
	}
	if dry { // return the key as it is now, without the effect of the dry run
		s = ds.plane.State()
		out.Key, _ = s.Key(cmd.Name)
		out.Index = s.Applied()
	}
	return out, nil
}

// stateWithLatestUses makes the nodes report their latest uses of the key, and returns a state that includes them. It does so only in a
// dry run, in which this node decides which versions the sign-off covers. Otherwise the leader collects the uses, and s is returned
// unchanged.
func (ds *Dependants) stateWithLatestUses(
	ctx context.Context, s *fsm.State, c policy.Principal, cmd fsm.SignOff, dry bool,
) (*fsm.State, error) {
	if !dry || policy.Authorize(s, c, fsm.ActionSignOff, s.Concerned(cmd)) != nil {
		return s, nil
	}
	// A node that does not answer is ignored. If it reports a use later, that report withdraws the sign-off.
	_ = ds.plane.CollectUses(ctx, cmd)
	return ds.plane.Current(ctx)
}

// trySignOff makes a dry run of a sign-off, and returns the resulting state. On an error it returns s unchanged.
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

// addVersions fills in which versions the sign-off covered, which it skipped, and when the covered versions will be destroyed. s must be
// the state after the sign-off.
func (out *SignedOff) addVersions(s *fsm.State, cmd fsm.SignOff, now fsm.Time) {
	out.Versions, out.Skipped = s.Schedule().Covers(&out.Key, cmd)
	out.Fates = s.Schedule().Fates(&out.Key, max(now, s.Time()))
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

// CanSeeCallers reports whether a reader may learn who has used a key. This includes a reader with a sign-off grant, because they sign off
// on behalf of the key's callers.
func CanSeeCallers(s *fsm.State, reader policy.Principal, k *fsm.Key) bool {
	return policy.Authorize(s, reader, fsm.ReadUses, fsm.Resource{}) == nil ||
		policy.Authorize(s, reader, fsm.ReadGrants, fsm.Resource{Name: k.Name, Key: k}) == nil ||
		usesReader{s, reader}.canSee(fsm.Resource{Key: k}) ||
		policy.SignOffGrant(s, reader, k) != ""
}

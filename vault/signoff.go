package vault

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

	// OtherCount is how many others have called those versions. Others names them, if the caller may see names.
	OtherCount int
	Others     []fsm.Actor
	Incomplete bool // the record may lack callers
}

// SignOff states that nobody needs a key's old versions. The statement is made for all of their callers, so the result names them.
func (ds *Dependants) SignOff(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.SignOff, dry bool) (SignedOff, error) {
	s, err := ds.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err != nil {
		return SignedOff{}, err
	}
	cmd.Grant = policy.SignOffGrant(s, c, s.KeyRecord(cmd.Name))
	var out SignedOff
	if dry {
		out, err = ds.trySignOff(ctx, s, c, cmd)
	} else {
		out.Key, out.Index, err = ds.keys.Order(ctx, c, id, cmd.Name, cmd)
	}
	if err != nil {
		return SignedOff{}, err
	}
	out.addCallers(s, c.ID, cmd.Below, ds.callers(ctx, []fsm.KeyID{out.Key.ID}))
	if !seesCallers(s, c, &out.Key) {
		out.Others = nil
	}
	return out, nil
}

func (ds *Dependants) trySignOff(ctx context.Context, s *fsm.State, c policy.Principal, cmd fsm.SignOff) (SignedOff, error) {
	if err := policy.Authorize(s, c, fsm.ActionSignOff, s.Concerned(cmd)); err != nil {
		return SignedOff{}, err
	}
	_, needs, err := try(ctx, ds.plane, s, c, cmd)
	k, _ := s.Key(cmd.Name)
	return SignedOff{Key: k, Index: s.Applied(), Needs: needs}, err
}

func (out *SignedOff) addCallers(s *fsm.State, signer fsm.Actor, below fsm.Version, record UseRecord) {
	for _, v := range out.Key.Versions {
		if v.Version >= below || v.State >= fsm.StateDestroying {
			continue
		}
		out.Versions = append(out.Versions, v.Version)
		d := dependantsOf(s, &out.Key, &v, record)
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

// seesCallers reports whether a reader may learn who has used a key. A holder of sign-off must know for whom they speak.
func seesCallers(s *fsm.State, reader policy.Principal, k *fsm.Key) bool {
	return policy.Authorize(s, reader, fsm.ReadUses, fsm.Resource{}) == nil ||
		policy.Authorize(s, reader, fsm.ReadGrants, fsm.Resource{Name: k.Name, Key: k}) == nil ||
		usesReader{s, reader}.sees(fsm.Resource{Key: k}) ||
		policy.SignOffGrant(s, reader, k) != ""
}

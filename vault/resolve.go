package vault

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Resolved describes a key to a protocol front end. The front end needs it to use the key, and to explain a
// refusal in its protocol's terms.
type Resolved struct {
	Key *fsm.Key
	// Enabled reports that the primary version is active, and that nothing else prevents its use.
	Enabled bool
	// Supported lists the operations that the key can perform, by the names that grants use. Permitted lists the supported operations for
	// which the caller has the right.
	Supported, Permitted []fsm.Action
	Index                uint64
}

// Resolve finds a key by its name or its id. The caller must have the right to read the key, or to use it in some way. bound is the
// encryption context of the intended use.
func (ks *Keys) Resolve(ctx context.Context, c policy.Principal, name fsm.KeyName, id fsm.KeyID, bound Context) (Resolved, error) {
	policy.Note(ctx, fsm.ReadKey)
	if name != "" && id != "" {
		return Resolved{}, fmt.Errorf("%w: give either the name or the id of a key", control.ErrInvalid)
	}
	nameIn := func(s *fsm.State) fsm.KeyName {
		if k := s.KeyRecordByID(id); k != nil {
			return k.Name
		}
		return name
	}
	if s, local := ks.guard.Local(nameIn(ks.plane.State())); local {
		if r, err := resolve(s, c, nameIn(s), bound); err == nil {
			return r, nil
		}
	}
	// This node's state may be stale. As with a use of a key, a refusal must be based on a current state.
	s, err := ks.plane.Current(ctx)
	if err != nil {
		return Resolved{}, err
	}
	return resolve(s, c, nameIn(s), bound)
}

func resolve(s *fsm.State, c policy.Principal, name fsm.KeyName, bound Context) (Resolved, error) {
	on := s.OfKey(name)
	on.Context = bound
	unreadable := policy.Authorize(s, c, fsm.ReadKey, on)
	k := on.Key
	if k == nil && unreadable != nil {
		return Resolved{}, unreadable
	} else if k == nil {
		return Resolved{}, fmt.Errorf("%w: there is no such key", guard.ErrNotFound)
	}
	primary := k.PrimaryVersion()
	r := Resolved{Key: k, Enabled: primary.State == fsm.StateActive, Index: s.Applied()}
	for _, op := range keyops.OfAlgorithm(k.Algorithm).All {
		p := s.Permit(op, k, primary, "")
		if p.Code == fsm.CodeUnsupported { // the key has another purpose
			continue
		}
		r.Enabled, r.Supported = r.Enabled && p.Allowed, append(r.Supported, op.Granted())
		if policy.Authorize(s, c, op, on) == nil {
			r.Permitted = append(r.Permitted, op.Granted())
		}
	}
	if len(r.Permitted) == 0 && unreadable != nil {
		return Resolved{}, unreadable
	}
	return r, nil
}

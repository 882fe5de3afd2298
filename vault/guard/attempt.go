package guard

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/hsm"
)

// maxCharges bounds how often one operation is charged anew: others may take what was reserved for it, or a limit be changed under it.
const maxCharges = 64

// attempt is one use: checked, charged, done by do, recorded, and checked again. Do tells what kept it from beginning (err) from what came of it (used).
func (g *Guard) attempt(ctx context.Context, req Request, do func(context.Context, Selected) (used, err error)) (Selected, error) {
	for range maxCharges {
		first, c, err := g.admit(ctx, req)
		if err != nil {
			return Selected{}, err
		}
		used, err := do(ctx, first.selected())
		if err != nil || isDead(used) || isFaulty(used) || errors.Is(used, hsm.ErrBusy) || req.misses(used) {
			c.refund() // the HSM did nothing that counts
		}
		if err != nil {
			return Selected{}, err
		}
		// The result was made with this version, whatever is primary by now. "Does not verify" is a result too, and leaves only under the
		// same condition as a signature.
		again := req
		again.Version = first.sel.Version.Version
		if g.addToBatch(ctx, &again, first, c, used) {
			return first.selected(), used
		}
		second, err := g.release(ctx, again, first, c, used)
		switch {
		case err == nil:
			return second.selected(), used
		case !errors.Is(err, errVoid):
			return Selected{}, err
		}
	}
	return Selected{}, fmt.Errorf("%w: the key's usage limit changed during every try; try again", ErrUnavailable)
}

// admit checks and charges. Where the node has too little in hand it gets more and checks again, because that takes time.
func (g *Guard) admit(ctx context.Context, req Request) (verdict, charge, error) {
	for range maxCharges {
		v, err := g.check(req, lease.Lease.Valid)
		if err == nil && v.forwarded() { // a receiver that is known to be down must not cost a use of the budget
			err = g.forward(ctx, v.class.Name, 0)
		}
		if err != nil {
			return v, charge{}, err
		}
		c, short := g.charge(v, req.Bytes)
		if short == nil {
			return v, c, nil
		}
		need := c.amount
		if short.id.version != 0 {
			need = oneOperation
		}
		if err := g.fund(ctx, short, need); err != nil {
			return v, charge{}, err
		}
	}
	return verdict{}, charge{}, fmt.Errorf("%w: other requests took all the uses that this node had reserved of the key's usage limit; try again", ErrUnavailable)
}

// lend runs use with a working copy, cached or unwrapped for it. Err is that of opening, used that of use.
//
// A copy that turns out to be dead, because the device dropped it or because it is of an earlier master session, is replaced by
// another, once and never more: use has then done nothing, and a device that drops every copy does not work.
func (g *Guard) lend(ctx context.Context, sel Selected, use func(context.Context, Key, Selected) error) (used, err error) {
	used, err = g.lendOnce(ctx, sel, use)
	if isDead(used) {
		used, err = g.lendOnce(ctx, sel, use)
	}
	return used, err
}

func (g *Guard) lendOnce(ctx context.Context, sel Selected, use func(context.Context, Key, Selected) error) (used, err error) {
	key, release, err := g.open(ctx, sel)
	if err != nil {
		return nil, err
	}
	defer release()
	used = use(ctx, key, sel)
	if isDead(used) || isFaulty(used) {
		g.cache.discard(cacheID(sel), key)
	}
	if isFaulty(used) {
		used = g.reportFault(sel, used)
	}
	return used, nil
}

// isFaulty reports that a copy or its result has failed a check. The use is not repeated here, because this node's memory or
// device is in doubt.
func isFaulty(used error) bool { return used != nil && errors.Is(used, hsm.ErrIntegrity) }

// isDead reports that a copy did nothing and never will.
func isDead(used error) bool { return errors.Is(used, hsm.ErrHandle) || errors.Is(used, hsm.ErrSealed) }

// open lends a cached working copy, unwrapping it if there is none.
func (g *Guard) open(ctx context.Context, sel Selected) (Key, func(), error) {
	return g.cache.get(ctx, cacheID(sel), func(ctx context.Context) (key Key, err error) {
		err = g.masters.with(ctx, Wrapped(g.cfg.ClusterID(), *sel.Key, *sel.Version), func(k hsm.WrappedKey) (err error) {
			key, err = g.cfg.Keys.port.Open(ctx, k)
			return err
		})
		return key, g.recordUnwrapResult(sel, err)
	})
}

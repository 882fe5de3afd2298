package guard

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/policy"
)

// errVoid: the limit changed while the operation ran, so it must be charged again.
var errVoid = errors.New("the block that it was charged to is void")

// release records a use and decides whether its result may leave. Nothing that can wait may follow the decision. So where the class demands a
// durable record, the record is written first, and if the result is then held back a second record says so. In other classes the decision comes
// first and the record goes into the buffer, which takes no time. If the buffer was full and it did take time, the decision is taken again.
func (g *Guard) release(ctx context.Context, req Request, first verdict, c charge, used error) (verdict, error) {
	e := g.entry(ctx, req, first, used)
	if e.Outcome == 0 { // nothing but an error leaves
		return g.decideLast(ctx, req, first, c)
	}
	durable, forwarded := first.durable(), first.forwarded()
	for appended := false; ; {
		if durable {
			if err := g.cfg.Uses.Settle(ctx, &e); err != nil {
				return verdict{}, g.withhold(ctx, &e, err)
			}
		}
		if forwarded {
			if err := g.forward(ctx, e.Class, e.Sequence+1); err != nil {
				return verdict{}, g.withhold(ctx, &e, err)
			}
		}
		v, err := g.decideLast(ctx, req, first, c)
		if err != nil {
			return verdict{}, g.withhold(ctx, &e, err)
		}
		if v.durable() && !durable || v.forwarded() && !forwarded { // the class was raised meanwhile
			durable, forwarded = true, v.forwarded()
			continue
		}
		if e.Sequence == 0 && !appended { // a use that is only counted gets no number
			e.Index, appended = v.state.Applied(), true
			waited, err := g.cfg.Uses.Append(ctx, &e)
			if err != nil {
				return verdict{}, g.withhold(ctx, &e, err)
			}
			if waited {
				continue
			}
		}
		if t := v.accounts.tally; t != nil && e.Outcome == usage.Done { // a rejected input shows no need for the version
			t.noteUse(v.state, req.Op, req.Caller.ID, first.sel.Key, &v.sel, fsm.TimeOf(e.Time))
		}
		g.leaves(ctx, req, v)
		return v, nil
	}
}

// decideLast is the deciding check, and whether what was charged still covers the use.
func (g *Guard) decideLast(ctx context.Context, req Request, first verdict, c charge) (verdict, error) {
	v, err := g.checkAgain(ctx, req, first)
	if err == nil {
		err = req.checkStillCovered(&v.sel)
	}
	if err == nil && !g.covers(c, v) {
		err = errVoid
	}
	return v, err
}

// entry is the record of a use, stamped before the deciding check. Its outcome is 0 if the HSM did nothing with the key.
func (g *Guard) entry(ctx context.Context, req Request, first verdict, used error) usage.Entry {
	e := g.blank(ctx, req, first.state)
	e.KeyID, e.Version, e.Reason = string(first.sel.Key.ID), uint32(first.sel.Version.Version), usage.CallOf(ctx).Reason(req.Reason)
	e.Key, e.Class = string(first.sel.Key.Name), first.sel.Key.Class
	e.Outcome, e.Count = req.outcome(used), req.count
	e.Single = req.Op == fsm.OpFetch // the client keeps the secret, so a count would not say enough
	return e
}

// misses reports whether the request is a trial of the wrong version.
func (r *Request) misses(used error) bool { return r.Trial && errors.Is(used, hsm.ErrVerify) }

func (r *Request) outcome(used error) usage.Outcome {
	switch {
	case used == nil:
		return usage.Done
	case errors.Is(used, hsm.ErrVerify) && !r.Trial: // an answer, too
		return usage.NotVerified
	}
	return 0
}

// CountPublic notes in the usage summary that a caller got a result from the public key of a version that Inspect has selected.
func (g *Guard) CountPublic(ctx context.Context, caller policy.Principal, op fsm.Action, sel Selected) {
	g.notePublicKeyUse(op, caller.ID, sel)
	g.cfg.Uses.CountPublic(usage.Entry{
		Time: g.cfg.Uses.Now(), KeyID: string(sel.Key.ID), Version: uint32(sel.Version.Version), Action: string(op),
		Principal: string(caller.ID), Address: usage.CallOf(ctx).Address,
	})
}

// blank is a record of who asks for what, and from where.
func (g *Guard) blank(ctx context.Context, req Request, s *fsm.State) usage.Entry {
	call, factors := usage.CallOf(ctx), strings.ReplaceAll(string(req.Caller.Factors), "\n", ",")
	if req.Caller.SecondFactor(s) {
		factors += "," + policy.FactorSecond
	}
	return usage.Entry{
		Time: g.cfg.Uses.Now(), Index: s.Applied(), Action: string(req.Op), Bytes: req.Bytes,
		Principal: string(req.Caller.ID), Credential: req.Caller.Shown(), Factors: factors,
		Door: call.Door, Address: call.Address, RequestID: call.RequestID,
	}
}

// refused records that a use was refused to somebody, if that is what an error says: his rights, the key's state, its class or its budget are in the way.
func (g *Guard) refused(ctx context.Context, req Request, err error) {
	if err == nil {
		return
	}
	var budget interface{ Outcome() fsm.Code }
	spent := errors.As(err, &budget) && budget.Outcome() == fsm.CodeBudget
	if !spent && !Forbids(err) && !denies(err) && !errors.Is(err, ErrNotForwarded) {
		return
	}
	policy.NoteKey(ctx, req.Name, req.Version)
	s := g.cfg.State()
	e := g.blank(ctx, req, s)
	e.KeyID, e.Version, e.Reason = string(req.Name), uint32(req.Version), usage.CallOf(ctx).Reason(err.Error())
	if k := s.KeyRecord(req.Name); k != nil {
		e.KeyID, e.Key, e.Class = string(k.ID), string(k.Name), k.Class
	}
	if errors.Is(err, policy.ErrUnauthenticated) {
		g.cfg.Uses.RefuseStranger(e)
	} else {
		g.cfg.Uses.Refuse(e)
	}
	if recorded := usage.CallOf(ctx).Refused; recorded != nil {
		recorded.Store(true)
	}
}

// withhold records that a result was held back. Nobody waits for this record to be durable: if it is lost, the log says
// that more was given than really was, never less. It is written even if the caller has gone.
func (g *Guard) withhold(ctx context.Context, e *usage.Entry, why error) error {
	w := *e
	w.Outcome, w.Of, w.Sequence = usage.Withheld, e.Sequence, 0
	if _, err := g.cfg.Uses.Append(context.WithoutCancel(ctx), &w); err != nil && !errors.Is(why, err) {
		return errors.Join(why, err)
	}
	return why
}

// durable says that the record of a use must be on the disk before its result leaves; also of a class that is not known.
// An unlock by Tang has no login, so its record is the only trace, and no class may lose it.
func (v verdict) durable() bool {
	return v.class == nil || v.class.UsageLog != fsm.UsageBuffered || v.req.Op == fsm.OpTangRecover
}

// forwarded says that a receiver must have read the record, too. The nodes' own certificates never wait for one: without them nobody could call the cluster.
func (v verdict) forwarded() bool {
	return v.class != nil && v.class.UsageLog == fsm.UsageForwarded && v.req.Op != fsm.OpCertify
}

// forward waits until a receiver has read the usage log below the record end.
func (g *Guard) forward(ctx context.Context, class string, end uint64) error {
	if g.cfg.Forwarded == nil {
		return fmt.Errorf("%w: node %s has none; see: conclave help siem", ErrNotForwarded, g.cfg.Node)
	}
	if err := g.cfg.Forwarded(ctx, class, end); err != nil {
		return fmt.Errorf("%w: node %s: %w; see: conclave status", ErrNotForwarded, g.cfg.Node, err)
	}
	return nil
}

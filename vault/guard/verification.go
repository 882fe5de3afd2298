package guard

import (
	"context"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// checkTrust refuses to verify with a version that an attacker may have, unless the caller gives a reason. A public key may still be tried,
// so that a wrong signature gets the same answer in every state. AcceptSignature then decides about one that matches.
func (r *Request) checkTrust(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion, p fsm.Permission) fsm.Permission {
	if !p.Allowed || (r.Op != fsm.OpVerify && r.Op != fsm.OpVerifyMAC) {
		return p
	}
	switch why := s.Distrust(k, v); {
	case why == "":
	case strings.TrimSpace(r.Reason) != "" || (r.Trial && r.Op == fsm.OpVerify):
		p.Warning = why + ": do not rely on anything it has produced since"
	default:
		return fsm.Permission{
			Code:    fsm.CodeState,
			Message: why + ", so an attacker may have made this; to check an old message, give a reason, which is logged (--reason)",
		}
	}
	return p
}

// AcceptSignature decides whether a signature may be reported as valid. tried is the version whose public key it matches, as Inspect has
// selected it for a trial. If the caller gives a reason, the usage log has it on disk before the answer leaves.
func (g *Guard) AcceptSignature(ctx context.Context, req Request, tried Selected) (Selected, error) {
	req.Version, req.Trial = tried.Version.Version, false
	sel, err := tried, error(nil)
	switch {
	case strings.TrimSpace(req.Reason) != "":
		return g.acceptWithReason(ctx, req, tried)
	case tried.Warning != "": // without a warning, the trial was permitted like any other use
		sel, err = g.Inspect(ctx, req)
	}
	if err == nil {
		g.CountPublic(ctx, req.Caller, req.Op, sel)
	}
	return sel, err
}

// acceptWithReason records first and decides afterwards, as release does, because nothing that can wait may follow the decision.
func (g *Guard) acceptWithReason(ctx context.Context, req Request, tried Selected) (Selected, error) {
	s := g.cfg.State()
	e := g.blank(ctx, req, s)
	e.KeyID, e.Key, e.Class, e.Version = string(tried.Key.ID), string(tried.Key.Name), tried.Key.Class, uint32(req.Version)
	e.Outcome, e.Reason = usage.Done, usage.CallOf(ctx).Reason(req.Reason)
	err := g.cfg.Uses.Settle(ctx, &e)
	if class := s.Classes().Record(e.Class); err == nil && class != nil && class.UsageLog == fsm.UsageForwarded {
		err = g.forward(ctx, e.Class, e.Sequence+1)
	}
	var sel Selected
	if err == nil {
		sel, err = g.Inspect(ctx, req)
	}
	if err != nil {
		return Selected{}, g.withhold(ctx, &e, err)
	}
	return sel, nil
}

package advice

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// AwaitsOfficer reports whether a version's destruction has lost its date, so that nothing happens until somebody decides.
func AwaitsOfficer(state string, dated bool) bool {
	return fsm.StateNamed(state) == fsm.StateDestroyScheduled && !dated
}

func needsOfficer(s *vaultpb.KeyStep) bool { return fsm.Wait(s.GetWaitsFor()) == fsm.WaitOfficer }

// SignedOffWhileScheduled reports whether a version's sign-off is later than the order to destroy it. Such a sign-off answers
// whatever took the date from that destruction.
func SignedOffWhileScheduled(v *vaultpb.KeyVersion) bool {
	f := v.GetFinish()
	return f.GetWithdrawnAt() == nil && timeOf(f.GetSignedOffAt()).After(timeOf(v.GetChangedAt()))
}

// HeldDestructions says, for each version that awaits an officer, why it does and what they can do.
func HeldDestructions(k *vaultpb.Key) (all []string) {
	for _, v := range k.GetVersions() {
		if !AwaitsOfficer(v.GetState(), v.GetDestroyAt() != nil) {
			continue
		}
		target := suggest.Args("%s --version %d", k.GetName(), v.GetVersion())
		cancel := suggest.Command("conclave key cancel-destroy %s", target)
		if v.GetDestructionHeldFor() != "" {
			all = append(all, quote.Line(fmt.Sprintf("the destruction of version %d waits, because %s (%s); cancel it (%s), or, %s",
				v.GetVersion(), HoldCause(v), suggest.Command("conclave key dependants %s", target), cancel, orderAgain(v, target))))
			continue
		}
		cause := "a restore or a recovery"
		if SignedOffWhileScheduled(v) {
			cause = "a hold or a restore"
		}
		if len(k.GetSteps()) > 0 && !slices.ContainsFunc(k.GetSteps(), needsOfficer) {
			again := "its class will schedule it again"
			if v.GetFate().GetWithFolder() {
				again = "the retirement of its folder will schedule it again"
			} else if v.GetFinish().GetStatement() == "" {
				again += " only after a new sign-off"
			}
			all = append(all, fmt.Sprintf("%s interrupted the destruction of version %d, and %s; to keep the version, run: %s",
				cause, v.GetVersion(), again, cancel))
			continue
		}
		all = append(all, fmt.Sprintf("the destruction of version %d waits, because %s removed its date; cancel it (%s), or start a new "+
			"waiting period (%s)", v.GetVersion(), cause, cancel, suggest.Command("conclave key destroy %s", target)))
	}
	return all
}

// HoldCause says why a version's destruction is held. It names the caller if the reply does.
func HoldCause(v *vaultpb.KeyVersion) string {
	caller := "a caller"
	if named := v.GetFate().GetHeldByCaller(); named != "" {
		caller = actorName(named)
	}
	cause := fsm.FateCause(v.GetDestructionHeldFor())
	if kept := fsm.FateCause(v.GetFinish().GetKeptFor()); cause == fsm.BecauseUnfinished && kept.IsClientCall() {
		cause = kept // the call has withdrawn the sign-off on which the destruction depended
	}
	switch {
	case cause == fsm.BecauseAsked:
		return caller + " asked for it"
	case cause == fsm.BecauseUsed:
		return caller + " used it"
	case cause == fsm.BecauseHandedOut:
		return "its clients keep the secret, and may still need it"
	case cause == fsm.BecauseUnrecorded:
		return "the record of its uses has a gap"
	case fsm.FateCause(v.GetFinish().GetKeptFor()) == fsm.BecauseOrdered:
		return "someone has kept it"
	case fsm.FateCause(v.GetFinish().GetWithdrawnFor()) == fsm.BecauseRecalled:
		return "the retirement of its folder was cancelled"
	}
	return "the version ceased to be finished, or was kept"
}

// orderAgain says how a held destruction can go ahead. It names the override, which gives up the hold, only if the class
// may refuse anything else.
func orderAgain(v *vaultpb.KeyVersion, target suggest.Part) string {
	text := "if no data needs it, start a new waiting period"
	if until := v.GetFate().GetProtectedUntil(); until != nil {
		text += " from " + plain.Date(until.AsTime())
	}
	text += " (" + suggest.Command("conclave key destroy %s --unneeded", target) + ")"
	if v.GetFate().GetProtectedUntil() == nil && fsm.FateCause(v.GetDestructionHeldFor()) != fsm.BecauseHandedOut {
		return text
	}
	return text + "; to erase it whatever callers do, run: " +
		suggest.Command("conclave key destroy %s --override-in-use --reason WHY", target)
}

package advice

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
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
		if fsm.FateCause(v.GetDestructionHeldFor()) == fsm.BecauseUnfinished {
			all = append(all, fmt.Sprintf("the destruction of version %d waits, because the version ceased to be finished, or was kept (%s); "+
				"cancel it (%s), and retire the version again when it is finished", v.GetVersion(),
				suggest.Command("conclave key dependants %s", target), suggest.Command("conclave key cancel-destroy %s", target)))
			continue
		}
		cause := "a restore or a recovery"
		if SignedOffWhileScheduled(v) {
			cause = "a hold or a restore"
		}
		if len(k.GetSteps()) > 0 && !slices.ContainsFunc(k.GetSteps(), needsOfficer) {
			again := "its class will schedule it again"
			if v.GetFinish().GetStatement() == "" {
				again += " only after a new sign-off"
			}
			all = append(all, fmt.Sprintf("%s interrupted the destruction of version %d, and %s; to keep the version, run: %s",
				cause, v.GetVersion(), again, suggest.Command("conclave key cancel-destroy %s", target)))
			continue
		}
		why, override := cause+" removed its date", suggest.Part(nil)
		if v.GetDestructionHeldFor() != "" {
			why = "it is in use (" + suggest.Command("conclave key dependants %s", target) + ")"
			override = suggest.Args("--override-in-use --reason WHY")
		}
		all = append(all, fmt.Sprintf("the destruction of version %d waits, because %s; cancel it (%s), or start a new "+
			"waiting period (%s)", v.GetVersion(), why, suggest.Command("conclave key cancel-destroy %s", target),
			suggest.Command("conclave key destroy %s %s", target, override)))
	}
	return all
}

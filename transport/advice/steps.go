package advice

import (
	"cmp"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var stepTexts = map[string]string{
	fsm.DueRotate.String():        "replace",
	fsm.DueActivate.String():      "switch to",
	fsm.DueProcessingEnd.String(): "end the recipient period of",
	fsm.DueRetire.String():        "schedule the destruction of",
}

var waitTexts = map[fsm.Wait]string{
	fsm.WaitPublication: "relying parties to fetch it",
	fsm.WaitExpiry:      "its last certificate to expire",
	fsm.WaitCertificate: "a certificate for the next version (conclave ca create)",
	fsm.WaitIdle:        "its protection as in use to end",
	fsm.WaitRotation:    "the next version to take over",
	fsm.WaitRelease:     "the key's suspension, lockdown or hold to end",
	fsm.WaitSignOff:     "a sign-off, because its data may need it",
	fsm.WaitOfficer:     "an officer",
}

// Standing says in one line what happens to a key next, what that waits for, and until when. It is "" if nothing is planned.
func Standing(k *vaultpb.Key) string {
	if len(k.GetSteps()) == 0 {
		return ""
	}
	s := k.GetSteps()[0]
	act := cmp.Or(stepTexts[s.GetStep()], s.GetStep())
	if k.GetRollsOver() && s.GetStep() == fsm.DueRotate.String() {
		act = "publish the successor of"
	}
	if s.GetStep() == fsm.DueActivate.String() && s.GetVersion() <= k.GetPrimaryVersion() {
		act = s.GetStep()
	}
	line := fmt.Sprintf("%s version %d", act, s.GetVersion())
	date := plain.Date(s.GetUntil().AsTime())
	wait := "; it waits for " + cmp.Or(waitTexts[fsm.Wait(s.GetWaitsFor())], s.GetWaitsFor())
	switch {
	case s.GetStep() == fsm.DueRenew.String() && s.GetStuck():
		line += "; conclave ca show says what prevents it"
	case s.GetUntil() == nil:
		line += wait
	case s.GetStuck():
		line += ", which was due on " + date + " (conclave help stuck-steps)"
	case fsm.Wait(s.GetWaitsFor()) == fsm.WaitDate:
		line += " on " + date
	default:
		line += wait + ", until " + date
	}
	if s.GetStuck() {
		line = "STUCK: " + line
	}
	return quote.Line(line)
}

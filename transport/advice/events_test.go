package advice_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

func TestAnEventHasItsFactsAndARemedyThatFitsThem(t *testing.T) {
	eve := string(fsm.ActorOf("c", fsm.RoleUser, "eve"))
	for _, c := range []struct {
		kind       fsm.MisuseKind
		event      *vaultpb.AlertEvent
		who, cause string
		remedy     alert.Remedy
	}{
		{fsm.WalletRefused, &vaultpb.AlertEvent{Actor: eve, Key: "k", Cause: "no"}, "eve", "no", alert.SuspendKey},
		{fsm.WalletRefused, &vaultpb.AlertEvent{Actor: eve}, "eve", "sentence", alert.RevokeCaller},
		{fsm.DestructionTried, &vaultpb.AlertEvent{Folded: true}, "too many identities to list", "sentence", alert.ReadRefusals},
		{fsm.CompromisedTried, &vaultpb.AlertEvent{Key: "k"}, "a caller without a valid credential", "sentence", alert.AnalyseIncident},
		{"of-a-later-release", &vaultpb.AlertEvent{Actor: eve}, "eve", "sentence", alert.ReadRefusals},
	} {
		got := advice.EventOf(&vaultpb.Alert{Name: string(c.kind), What: "sentence", Event: c.event})
		if got.Who != c.who || got.Cause != c.cause || got.Remedy != c.remedy || string(got.Key) != c.event.GetKey() {
			t.Errorf("%s %v: %+v", c.kind, c.event, got)
		}
	}
	if got := advice.EventOf(&vaultpb.Alert{Name: alert.NodeGone}); got != nil {
		t.Errorf("a condition is the event %+v", got)
	}
}

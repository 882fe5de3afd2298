package integrations

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAnOfficersDestructionShowsOverAClients(t *testing.T) {
	for state, want := range map[fsm.KeyState]string{
		fsm.StateActive:               "destroyed by client",
		fsm.StateCompromised:          "destroyed by client",
		fsm.StateDestroyScheduled:     "destroy-scheduled",
		fsm.StateDestroying:           "destroying",
		fsm.StateDestroyed:            "destroyed",
		fsm.StateDestroyedCompromised: "destroyed-compromised",
	} {
		k := &vaultpb.Key{
			State: state.String(), Versions: []*vaultpb.KeyVersion{{}}, Object: &vaultpb.Object{DestroyedAt: &timestamppb.Timestamp{Seconds: 1}},
		}
		if got := objectRow(k).Get("state"); got != want {
			t.Errorf("an object whose key is %s is listed as %q, want %q", state, got, want)
		}
	}
}

package seal

import (
	"bytes"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

func TestTheMailboxIsBounded(t *testing.T) {
	var m mailbox
	ticket := bytes.Repeat([]byte{1}, ceremony.CodeSize)
	expect := func(tickets [][]byte, want string, valid bool) {
		t.Helper()
		offers, err := m.collect(t.Context(), tickets)
		got := ""
		for _, o := range offers {
			got += o.Card
		}
		if err != nil || got != want {
			t.Errorf("collected %q (%v), want %q", got, err, want)
		}
		for _, card := range []string{"a", "a", "b", "c"} {
			if m.put(ceremony.Offer{Ticket: ticket, Card: card}) != valid {
				t.Errorf("the ticket should be valid: %t", valid)
			}
		}
	}
	expect(nil, "", false)
	expect([][]byte{ticket}, "", true)
	expect([][]byte{ticket}, "ab", true)
	expect(nil, "", false)
	if _, err := m.collect(t.Context(), slices.Repeat([][]byte{ticket}, fsm.MaxCustodians+1)); err == nil {
		t.Error("more tickets than custodians are accepted")
	}
}

package pgpcert_test

import (
	"crypto/rsa"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/pgpcert"
)

func TestOnlyTheUserIDCanBeChosen(t *testing.T) {
	public := &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(0xabcd), 2032), E: 65537}
	created := time.Unix(1_700_000_000, 0)
	for id, want := range map[string]bool{
		"x": true, "Zoë <zoe@example.com>": true, strings.Repeat("x", pgpcert.MaxUserID): true,
		"": false, "a\nb": false, "a\x00": false, "\xff": false, strings.Repeat("x", pgpcert.MaxUserID+1): false,
	} {
		if got := pgpcert.IsMessage(pgpcert.Message(public, created, id), public, created); got != want {
			t.Errorf("the user ID %q: %v", id, got)
		}
	}

	message := pgpcert.Message(public, created, "x")
	for i := range message {
		changed := slices.Clone(message)
		changed[i] ^= 0x80 // in the user ID, this gives invalid UTF-8
		extended := slices.Insert(slices.Clone(message), i+1, 'y')
		for what, bad := range map[string][]byte{"changed": changed, "cut": message[:i], "extended": extended} {
			if pgpcert.IsMessage(bad, public, created) {
				t.Errorf("a message that is %s at byte %d is accepted", what, i)
			}
		}
	}
	other := &rsa.PublicKey{N: public.N, E: 3}
	if pgpcert.IsMessage(message, other, created) || pgpcert.IsMessage(message, public, created.Add(time.Second)) {
		t.Error("the message of another key is accepted")
	}
}

package vault_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// bill records the trials of a call, and answers each with refusal.
type bill struct {
	trials  []policy.Trial
	refusal error
}

func (b *bill) PayForTrial(_ context.Context, t policy.Trial) error {
	b.trials = append(b.trials, t)
	return b.refusal
}

func TestASearchPaysForEachFurtherVersion(t *testing.T) {
	w := start(t)
	n, data := w.Node("n1"), []byte("message")
	for _, c := range []struct {
		algorithm hsm.Algorithm
		paid      int // for three versions; what is cheap is tried again after catching up
		bytes     int
		miss      func(context.Context, fsm.KeyName, fsm.Version) error
	}{
		{hsm.RSA2048OAEP, 2, 0, func(ctx context.Context, name fsm.KeyName, v fsm.Version) error {
			_, err := n.Crypto.Decrypt(ctx, w.Admin, name, vault.Ciphertext{Bytes: make([]byte, 256), Version: v})
			if errors.Is(err, control.ErrNotVerified) {
				return nil
			}
			return err
		}},
		{hsm.HMACSHA256, 4, len(data), func(ctx context.Context, name fsm.KeyName, v fsm.Version) error {
			_, _, err := n.Crypto.VerifyMAC(ctx, w.Admin, name, v, data, make([]byte, 32), "")
			return err
		}},
		{hsm.Ed25519, 4, len(data), func(ctx context.Context, name fsm.KeyName, v fsm.Version) error {
			_, _, err := n.Crypto.Verify(ctx, w.Admin, name, v, hsm.SignInput{Message: data}, make([]byte, 64))
			return err
		}},
	} {
		name := fsm.KeyName(c.algorithm)
		w.create(n, name, c.algorithm)
		for range 2 {
			_, _, err := n.Keys.Rotate(t.Context(), w.Admin, vaulttest.Request(), name, time.Time{}, false)
			w.must(err)
		}
		miss := func(b *bill, v fsm.Version) error {
			return c.miss(context.WithValue(t.Context(), policy.PayerKey{}, b), name, v)
		}
		named, searched, refused := &bill{}, &bill{}, &bill{refusal: errors.New("the share is used up")}
		if err := miss(named, 2); err != nil || len(named.trials) != 0 {
			t.Errorf("%s: a named version paid for %v: %v", name, named.trials, err)
		}
		w.must(miss(searched, 0))
		paid := 0
		for _, trial := range searched.trials {
			if trial.Algorithm == string(c.algorithm) && trial.Bytes == c.bytes {
				paid++
			}
		}
		if paid != c.paid {
			t.Errorf("%s: the search paid for %v, want %d trials", name, searched.trials, c.paid)
		}
		if err := miss(refused, 0); !errors.Is(err, refused.refusal) || len(refused.trials) != 1 {
			t.Errorf("%s: a refused search went on to %v: %v", name, refused.trials, err)
		}
	}
}

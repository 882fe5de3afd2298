package hsmtest

import (
	"bytes"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
)

// testStorage rolls the storage key of a sealed token twice. What the ended epoch wrapped never opens again.
func testStorage(t *testing.T, open Factory) {
	token, _ := open(t)
	ctx, key := t.Context(), bytes.Repeat([]byte{7}, hsm.DataKeySize)
	holds := func(want ...uint32) {
		t.Helper()
		if got, err := token.Storage().StorageEpochs(ctx); err != nil || !slices.Equal(got, want) {
			t.Fatalf("epochs %v, %v; want %v", got, err, want)
		}
	}
	refused := func(what string, epoch uint32, wrapped []byte, want error) {
		t.Helper()
		_, err := token.Storage().UnwrapDataKey(ctx, epoch, wrapped)
		is(t, what, err, want)
	}
	for epoch := uint32(1); epoch <= 2; epoch++ {
		holds(epoch)
		wrapped, err := token.Storage().WrapDataKey(ctx, epoch, key)
		if err != nil || len(wrapped) != hsm.WrappedDataKeySize || bytes.Contains(wrapped, key[:8]) {
			t.Fatalf("wrapped: %x, %v", wrapped, err)
		}
		if again, err := token.Storage().WrapDataKey(ctx, epoch, key); err != nil || bytes.Equal(again[:12], wrapped[:12]) {
			t.Errorf("the same nonce twice, or %v", err)
		}
		_, err = token.Storage().WrapDataKey(ctx, epoch, key[1:])
		is(t, "a short data key", err, hsm.ErrInput)
		_, err = token.Storage().WrapDataKey(ctx, epoch+1, key)
		is(t, "wrapping under an epoch that has not begun", err, hsm.ErrInput)
		is(t, "ending the only epoch", token.Storage().EndStorageEpoch(ctx, epoch), hsm.ErrInput)
		is(t, "beginning the same epoch", token.Storage().BeginStorageEpoch(ctx, epoch), hsm.ErrInput)
		is(t, "leaving an epoch out", token.Storage().BeginStorageEpoch(ctx, epoch+2), hsm.ErrInput)

		is(t, "beginning the next epoch", token.Storage().BeginStorageEpoch(ctx, epoch+1), nil)
		holds(epoch, epoch+1)
		is(t, "a third epoch", token.Storage().BeginStorageEpoch(ctx, epoch+2), hsm.ErrInput)
		is(t, "ending the newer epoch", token.Storage().EndStorageEpoch(ctx, epoch+1), hsm.ErrInput)
		is(t, "ending an epoch that is long gone", token.Storage().EndStorageEpoch(ctx, epoch-1), nil)
		got, err := token.Storage().UnwrapDataKey(ctx, epoch, wrapped)
		is(t, "unwrapping under the older epoch", equals(t, "unwrapped", got, key, err), nil)
		refused("under the newer epoch", epoch+1, wrapped, hsm.ErrVerify)
		refused("cut", epoch, wrapped[:20], hsm.ErrVerify)
		changed := bytes.Clone(wrapped)
		changed[20] ^= 1
		refused("changed", epoch, changed, hsm.ErrVerify)

		is(t, "ending the older epoch", token.Storage().EndStorageEpoch(ctx, epoch), nil)
		is(t, "ending it again", token.Storage().EndStorageEpoch(ctx, epoch), nil)
		refused("under the ended epoch", epoch, wrapped, hsm.ErrInput)
		refused("under the one that is left", epoch+1, wrapped, hsm.ErrVerify)
	}
	holds(3)
}

// RunStorage runs what a token owes that is closed at each step of a roll. open opens the same token each time.
func RunStorage(t *testing.T, open func() (hsm.Token, error)) {
	ctx, key := t.Context(), bytes.Repeat([]byte{7}, hsm.DataKeySize)
	wrapped := map[uint32][]byte{}
	for _, step := range []struct {
		holds []uint32
		then  func(hsm.Token) error
	}{
		{[]uint32{1}, func(token hsm.Token) error { return token.Storage().BeginStorageEpoch(ctx, 2) }},
		{[]uint32{1, 2}, func(token hsm.Token) error { return token.Storage().EndStorageEpoch(ctx, 1) }},
		{[]uint32{2}, func(hsm.Token) error { return nil }},
	} {
		token, err := open()
		if err != nil {
			t.Fatalf("opening with epochs %v: %v", step.holds, err)
		}
		if got, err := token.Storage().StorageEpochs(ctx); err != nil || !slices.Equal(got, step.holds) {
			t.Errorf("epochs %v, %v; want %v", got, err, step.holds)
		}
		for _, epoch := range step.holds {
			if wrapped[epoch] == nil {
				wrapped[epoch], err = token.Storage().WrapDataKey(ctx, epoch, key)
				is(t, "wrapping", err, nil)
			}
			got, err := token.Storage().UnwrapDataKey(ctx, epoch, wrapped[epoch])
			is(t, "unwrapping", equals(t, "unwrapped", got, key, err), nil)
		}
		is(t, "the next step", step.then(token), nil)
		is(t, "closing", token.Close(), nil)
		_, err = token.Storage().StorageEpochs(ctx)
		is(t, "a closed token", err, hsm.ErrClosed)
	}
}

package hsmtest

import (
	"bytes"
	"sync"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
)

func deriveFromSeed(t *testing.T, token hsm.Token, label string) []byte {
	t.Helper()
	derived, err := token.FromSeed(label)
	if err != nil || len(derived) != 32 {
		t.Errorf("deriving %q from the seed: %d bytes, %v", label, len(derived), err)
	}
	return derived
}

func wantSeedOriginal(t *testing.T, token hsm.Token, want bool) {
	t.Helper()
	if original, err := token.SeedIsOriginal(); err != nil || original != want {
		t.Errorf("the seed is original: %v, %v; want %v", original, err, want)
	}
}

// testSeed checks that a sealed token has no seed until MakeSeed is called, and that concurrent callers get the same seed.
func testSeed(t *testing.T, open Factory) {
	var ofOther []byte
	for _, original := range []bool{false, true} {
		token, _ := open(t)
		_, err := token.FromSeed("a")
		is(t, "deriving from a new token", err, hsm.ErrNoSeed)
		_, err = token.SeedIsOriginal()
		is(t, "asking a new token", err, hsm.ErrNoSeed)

		var seen [4][]byte
		var callers sync.WaitGroup
		for i := range seen {
			callers.Go(func() {
				is(t, "making the seed", token.MakeSeed(original), nil)
				seen[i] = deriveFromSeed(t, token, "a")
			})
		}
		callers.Wait()
		is(t, "making it again", token.MakeSeed(!original), nil)
		wantSeedOriginal(t, token, original)
		derived := deriveFromSeed(t, token, "a")
		for _, one := range seen {
			if !bytes.Equal(one, derived) {
				t.Error("the seed was replaced")
			}
		}
		if bytes.Equal(derived, deriveFromSeed(t, token, "b")) || bytes.Equal(derived, ofOther) {
			t.Error("two labels or two tokens derive the same bytes")
		}
		ofOther = derived
	}
}

// RunSeed checks that a token's seed survives a restart and every other change to the token. The function open must open the same token
// each time.
func RunSeed(t *testing.T, open func() (hsm.Token, error)) {
	ctx := t.Context()
	var want []byte
	for i, step := range []func(hsm.Token) error{
		func(token hsm.Token) error { return token.MakeSeed(true) },
		func(token hsm.Token) error { return token.Storage().BeginStorageEpoch(ctx, 2) },
		func(token hsm.Token) error {
			return token.ImportMaster(ctx, master(t, 1), &hsm.Persistence{ClusterID: clusterID, Generation: 1, UnsealedAt: 1})
		},
		func(token hsm.Token) error { return token.Storage().EndStorageEpoch(ctx, 1) },
		func(token hsm.Token) error { return token.Seal(ctx, true) },
		func(token hsm.Token) error { return token.MakeSeed(false) },
	} {
		token, err := open()
		if err != nil {
			t.Fatalf("opening before step %d: %v", i, err)
		}
		is(t, "the step", step(token), nil)
		wantSeedOriginal(t, token, true)
		if got := deriveFromSeed(t, token, "a"); want == nil {
			want = got
		} else if !bytes.Equal(got, want) {
			t.Errorf("step %d changed the seed", i)
		}
		is(t, "closing", token.Close(), nil)
		_, err = token.FromSeed("a")
		is(t, "a closed token", err, hsm.ErrClosed)
	}
}

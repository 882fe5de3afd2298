// Package seed provides the seed from which every fault campaign and property test draws its operations. The seed comes from the flag
// -seed, or else from the variable CONCLAVE_SEED, and defaults to 1. Only tests and the chaos campaign import this package.
//
// A seed fixes what a test decides: its operations, their arguments, its faults and its pauses. For a test without goroutines, that is
// the whole run. A seed does not fix the scheduling of goroutines and processes, Raft's election timers, the order of maps, key material
// or ids. A cluster therefore meets the same faults in the same order, but perhaps with another leader, and you may need -count to
// see a failure again.
package seed

import (
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

const variable = "CONCLAVE_SEED"

// ErrInvalid means that the flag or the variable is not a valid seed. Zero is refused because rapid would then choose a random seed.
var ErrInvalid = errors.New("a seed is a whole number from 1")

var given = flag.String("seed", "", "the `number` that chooses operations and faults (default $"+variable+", or 1)")

// Value returns the seed. Call it after the flags are parsed.
func Value() (uint64, error) {
	text := *given
	if text == "" {
		// The variable is read here and not at start-up, because go test's cache notices only the variables that are read while tests run.
		text = os.Getenv(variable)
	}
	if text == "" {
		return 1, nil
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil || seed == 0 {
		return 0, fmt.Errorf("%w, not %q", ErrInvalid, text)
	}
	return seed, nil
}

// Of returns the seed for a test. If the test later fails, the seed is logged together with a command that repeats the run.
func Of(t testing.TB) uint64 {
	t.Helper()
	seed, err := Value()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		short := ""
		if testing.Short() {
			short = " -short"
		}
		t.Logf("the seed was %d; repeat it in this package with: go test%s -run '^%s$' -seed %d", seed, short, t.Name(), seed)
	})
	return seed
}

// Stream returns a random number generator that depends only on the seed and the name. Give each participant in a test its own name, so
// that the numbers that one participant draws do not change what the others draw.
func Stream(seed uint64, name string) *rand.Rand {
	sum := fnv.New64a()
	_, _ = sum.Write([]byte(name)) // writing to a hash never fails
	return rand.New(rand.NewPCG(seed, sum.Sum64()))
}

// Rand returns a generator for a test that needs only one. Its output does not depend on which other tests run.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return Stream(Of(t), t.Name())
}

// Package property runs rapid's property tests from the seed of package seed. Left alone, rapid draws a new seed for every run, and
// writes failing inputs into the source tree.
package property

import (
	"errors"
	"flag"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/internal/seed"
)

// configure sets rapid's flags once, because parallel tests read them. It reports whether rapid uses our seed. An explicit -rapid.seed
// takes precedence, because rapid prints such a seed to start at the failing case.
var configure = sync.OnceValues(func() (ours bool, err error) {
	ours = true
	flag.Visit(func(f *flag.Flag) { ours = ours && f.Name != "rapid.seed" })
	if ours {
		var value uint64
		value, err = seed.Value()
		err = errors.Join(err, flag.Set("rapid.seed", strconv.FormatUint(value, 10)))
	}
	return ours, errors.Join(err, flag.Set("rapid.nofailfile", "true"))
})

// Check is rapid.Check with the seed.
func Check(t *testing.T, holds func(*rapid.T)) {
	t.Helper()
	ours, err := configure()
	if err != nil {
		t.Fatal(err)
	}
	if ours {
		seed.Of(t)
	}
	rapid.Check(t, holds)
}

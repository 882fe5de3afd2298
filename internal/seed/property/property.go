// Package property runs property tests with the library rapid, and makes rapid use the seed from package seed. By default, rapid would draw
// a new seed for every run, and write failing inputs into the source tree.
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

// configure sets rapid's flags, and reports whether rapid will use the seed from package seed. It runs only once, because parallel tests
// read the flags. If the user has passed -rapid.seed, that seed is kept, because rapid prints this flag as the way to rerun a failing case.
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

// Check calls rapid.Check, with rapid's seed taken from package seed.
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

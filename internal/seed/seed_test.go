package seed_test

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/seed"
)

func choose(t *testing.T, byFlag, byVariable string) {
	t.Helper()
	t.Setenv("CONCLAVE_SEED", byVariable)
	set := func(value string) {
		if err := flag.Set("seed", value); err != nil {
			t.Fatal(err)
		}
	}
	before := flag.Lookup("seed").Value.String()
	t.Cleanup(func() { set(before) })
	set(byFlag)
}

func TestTheFlagComesBeforeTheVariable(t *testing.T) {
	for _, c := range []struct {
		flag, variable string
		want           uint64 // 0: refused
	}{{"", "", 1}, {"", "7", 7}, {"9", "7", 9}, {"0", "7", 0}, {"", "0", 0}, {"-1", "", 0}, {"", "seven", 0}} {
		choose(t, c.flag, c.variable)
		if got, err := seed.Value(); got != c.want || errors.Is(err, seed.ErrInvalid) != (c.want == 0) {
			t.Errorf("flag %q, variable %q: %d, %v", c.flag, c.variable, got, err)
		}
	}
}

// observed is a test whose outcome is given, and whose log is kept.
type observed struct {
	testing.TB
	failed bool
	log    strings.Builder
}

func (o *observed) Failed() bool { return o.failed }

func (o *observed) Logf(format string, args ...any) { fmt.Fprintf(&o.log, format, args...) } // any: as in testing.TB

func TestOnlyAFailurePrintsTheSeed(t *testing.T) {
	choose(t, "", "7")
	for name, failed := range map[string]bool{"passes": false, "fails": true} {
		o := &observed{failed: failed}
		t.Run(name, func(t *testing.T) {
			o.TB = t
			seed.Of(o)
		})
		if strings.HasSuffix(o.log.String(), "-run '^"+t.Name()+"/"+name+"$' -seed 7") != failed {
			t.Errorf("a test that %s prints %q", name, &o.log)
		}
	}
}

func TestAStreamDependsOnSeedAndName(t *testing.T) {
	first := seed.Stream(1, "a").Uint64()
	if seed.Stream(1, "a").Uint64() != first || seed.Stream(2, "a").Uint64() == first || seed.Stream(1, "b").Uint64() == first {
		t.Error("equal streams differ, or different streams are equal")
	}
}

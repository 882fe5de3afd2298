package property_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/internal/seed/property"
)

func TestEveryRunDrawsTheSame(t *testing.T) {
	run := func() (drawn []uint64) {
		property.Check(t, func(t *rapid.T) { drawn = append(drawn, rapid.Uint64().Draw(t, "n")) })
		return drawn
	}
	if first, second := run(), run(); len(first) == 0 || !slices.Equal(first, second) {
		t.Errorf("one run drew %v, and the next %v", first, second)
	}
}

package impact

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// WarnOfSchedule says whom a key's scheduled rotations hurt. The key may be nil.
func WarnOfSchedule(e *cli.Env, k *vaultpb.Key) {
	if harm := advice.ScheduleHarm(k); harm != "" {
		e.Say("warning: %s", harm)
	}
}

// Rotations has the names of keys by the harm that rotating them does.
type Rotations map[string][]string

// Add notes a key that is rotated. See advice.RotationHarm.
func (r Rotations) Add(k *vaultpb.Key, ahead bool) {
	if harm := advice.RotationHarm(k, ahead); harm != "" {
		r[harm] = append(r[harm], k.GetName())
	}
}

// Warn says each harm once.
func (r Rotations) Warn(e *cli.Env) {
	for _, harm := range slices.Sorted(maps.Keys(r)) {
		e.Say("warning: for %s, %s", someNames(r[harm]), harm)
	}
}

func someNames(all []string) string {
	const shown = 5
	if len(all) <= shown {
		return strings.Join(all, ", ")
	}
	return strings.Join(all[:shown], ", ") + " and " + Amount(len(all)-shown, "other", "others")
}

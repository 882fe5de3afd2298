package impact

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// WarnOfSchedule says whom a key's scheduled rotations hurt. The key may be nil.
func WarnOfSchedule(e *cli.Env, k *vaultpb.Key) {
	if harm := advice.ScheduleHarm(k); harm != "" {
		e.Say("warning: %s", harm)
	}
}

// WarnOfNewKey is WarnOfSchedule for a key that was just created or imported, apart from the risk to an address that the node's reply
// has. A pre-active key does not show its class's dates yet.
func WarnOfNewKey(ctx context.Context, e *cli.Env, c *client.Client, k *vaultpb.Key) {
	if advice.AddressRisk(k) == "" && !WarnOfAddresses(ctx, e, c, k.GetClass(), k) {
		WarnOfSchedule(e, k)
	}
}

// WarnOfAddresses says which of the keys would lose an address that may hold funds in a class. It reports whether it warned.
func WarnOfAddresses(ctx context.Context, e *cli.Env, c *client.Client, class string, keys ...*vaultpb.Key) bool {
	if !slices.ContainsFunc(keys, advice.MayHoldFunds) {
		return false
	}
	reply, err := c.GetClass(ctx, &vaultpb.GetClassRequest{Name: class})
	WarnIfRefused(e, err, "whether class "+class+" ends an address that may hold funds")
	risks := advice.AddressRisksIn(reply.GetClass(), keys...)
	for _, risk := range risks {
		e.Say("warning: %s", risk)
	}
	return len(risks) > 0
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

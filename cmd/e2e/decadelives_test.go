package e2e_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// These are the periods of the packaged class "expiring", which the decade's own classes repeat.
	dataLifetime = 90 * oneDay
	retirement   = (90 + 30) * oneDay // auto_destroy and min_destroy_wait
	// A withdrawal, a scheduling, a destruction and an erasure can each be one step late.
	stepsLate = 4 * longestStep
)

// decadeKey is what a key's application knows of its versions. The cluster's own opinion of them plays no part.
type decadeKey struct {
	name         string
	rotatesEvery time.Duration // zero: never
	// keptAfterRestore is how long it takes until a restored cluster knows again that a version is finished.
	keptAfterRestore time.Duration
	// firstEndsAs is the state in which the last round must have found version 1, if that matters.
	firstEndsAs string
	needed      uint32 // a version that has data although it was signed off; zero: none

	primary      uint32
	primarySince time.Time
	finished     map[uint32]time.Time
	destroyed    int
}

func (d *decade) follow(name string, rotatesEvery time.Duration) *decadeKey {
	k := &decadeKey{name: name, rotatesEvery: rotatesEvery, keptAfterRestore: dataLifetime, finished: map[uint32]time.Time{}}
	d.lives = append(d.lives, k)
	return k
}

// answered notes the version that served a call for the primary one.
func (k *decadeKey) answered(version uint32, now time.Time) error {
	const outage = 31 * oneDay
	if version != k.primary {
		k.primary = version
		k.primarySince = now
	}
	if k.rotatesEvery != 0 && now.Sub(k.primarySince) > k.rotatesEvery+outage+stepsLate {
		return fmt.Errorf("%w: version %d is primary since %s", notRotated, version, k.primarySince)
	}
	return nil
}

// finishReplaced notes when the versions that have just been replaced are no longer needed.
func (k *decadeKey) finishReplaced(at time.Time) {
	for version := k.primary - 1; version > 0 && k.finished[version].IsZero(); version-- {
		k.finished[version] = at
	}
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// inspectVersions finds the finished versions that should be gone. Applications find those that went too early.
func (d *decade) inspectVersions() {
	observer := d.connect("admin")
	defer func() { _ = observer.Close() }()
	versions := 0
	destroyed := 0
	for _, k := range d.lives {
		reply, err := observer.GetKey(d.t.Context(), &vaultpb.GetKeyRequest{Name: k.name})
		d.desk.must(err)
		k.destroyed = 0
		for _, v := range reply.GetKey().GetVersions() {
			at, finished := k.finished[v.GetVersion()]
			// A restarted node counts the reads that it had not reported as writes, which starts a data lifetime again.
			deadline := latest(at, d.restartedAt.Add(dataLifetime), d.restoredAt.Add(k.keptAfterRestore)).Add(retirement + stepsLate)
			switch {
			case v.GetState() == "destroyed":
				k.destroyed++
			case finished && v.GetVersion() != k.needed && d.clock.Now().After(deadline):
				d.tally.outcome(k.name, fmt.Errorf("%w: since %s: %v; %v", notDestroyed, at, v, reply.GetKey().GetSteps()))
			}
		}
		if state := reply.GetKey().GetVersions()[0].GetState(); d.over && k.firstEndsAs != "" && state != k.firstEndsAs {
			d.tally.outcome(k.name, fmt.Errorf("%w: version 1 is %s, not %s", wrongState, state, k.firstEndsAs))
		}
		versions += len(reply.GetKey().GetVersions())
		destroyed += k.destroyed
	}
	d.tally.log(fmt.Sprintf("round %d: %d versions, of which %d are destroyed", d.round, versions, destroyed))
}

// requireWholeLives fails a run that was too short to test destruction.
func (d *decade) requireWholeLives() {
	for _, k := range d.lives {
		if len(k.finished) > 0 && k.destroyed == 0 {
			d.tally.outcome(k.name, fmt.Errorf("%w: none in the whole run", notDestroyed))
		}
	}
}

package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// The periods of the guide's classes.
const (
	rotationPeriod    = 90 * oneDay
	autoDestroyPeriod = 90 * oneDay
	destructionWait   = 30 * oneDay

	// disruptionDelay is the most that disruptions delay a step.
	disruptionDelay   = 10 * oneDay
	longestRetirement = autoDestroyPeriod + destructionWait + disruptionDelay
)

// lifeModel is the oracle for the life of keys. It knows what the applications did, and which version answered them. From
// the cluster it reads only whether a version is destroyed, or scheduled for that.
type lifeModel struct {
	t     *testing.T
	begun time.Time
	keys  []*keyLife

	disruptedAt time.Time // the end of the latest disruption
	restartedAt time.Time // the latest restore or clock confirmation
	restoredAt  time.Time
}

type keyLife struct {
	name     string
	kept     bool // nothing ever finishes its versions
	versions []*versionLife
	primary  uint32
}

type versionLife struct {
	keyVersion
	firstUsed time.Time
	// Once it is replaced, the version is finished no earlier than finishedAt, and no later than finishedBy. They differ
	// where the cluster knows less than the model. They are zero while nothing finishes the version.
	finishedAt, finishedBy time.Time
	scheduled, destroyed   bool
}

func (m *lifeModel) day() int { return int(time.Since(m.begun) / oneDay) }

func (m *lifeModel) failf(format string, args ...any) { // any: as in fmt
	m.t.Helper()
	m.t.Fatalf("day %d: %s", m.day(), fmt.Sprintf(format, args...))
}

func (m *lifeModel) add(name string) *keyLife {
	k := &keyLife{name: name}
	m.keys = append(m.keys, k)
	return k
}

// answered notes the version that served a call for the primary one. A restore can bring an earlier one back.
func (k *keyLife) answered(n uint32) *versionLife {
	for len(k.versions) < int(n) {
		next := keyVersion{k.name, uint32(len(k.versions) + 1)}
		k.versions = append(k.versions, &versionLife{keyVersion: next, firstUsed: time.Now()})
	}
	k.primary = n
	return k.current()
}

func (k *keyLife) current() *versionLife    { return k.versions[k.primary-1] }
func (k *keyLife) replaced() []*versionLife { return k.versions[:k.primary-1] }

func latestOf(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

func (v *versionLife) neededUntil(t time.Time) {
	v.finishedAt = latestOf(v.finishedAt, t)
	v.mayBeKeptUntil(t)
}

func (v *versionLife) mayBeKeptUntil(t time.Time) { v.finishedBy = latestOf(v.finishedBy, t) }

func (v *versionLife) stateIn(s *fsm.State) fsm.KeyState {
	return s.KeyRecord(fsm.KeyName(v.key)).VersionRecord(fsm.Version(v.version)).State
}

func (m *lifeModel) check(s *fsm.State) {
	for _, k := range m.keys {
		longest := rotationPeriod + 2*stepLag
		if m.disruptedAt.After(k.current().firstUsed) {
			longest += disruptionDelay
		}
		if age := time.Since(k.current().firstUsed); age > longest {
			m.failf("not rotated: %s has been in use for %s", k.current(), age)
		}
		for _, v := range k.replaced() {
			m.checkRetirement(v, v.stateIn(s))
		}
	}
}

func (m *lifeModel) checkRetirement(v *versionLife, state fsm.KeyState) {
	finished := !v.finishedAt.IsZero()
	mayGo := finished && time.Since(latestOf(v.finishedAt, m.restartedAt)) >= autoDestroyPeriod
	if state.Doomed() && !v.scheduled && !mayGo {
		m.failf("harm: %s is %s, and has not been finished for the period of auto_destroy", v, state)
	}
	if state >= fsm.StateDestroying && !v.destroyed && time.Since(m.restoredAt) < autoDestroyPeriod {
		m.failf("harm: %s was destroyed within the period of auto_destroy after a restore", v)
	}
	v.scheduled = state.Doomed()
	v.destroyed = state >= fsm.StateDestroying
	if finished && !v.destroyed && time.Since(latestOf(v.finishedBy, m.restartedAt)) > longestRetirement {
		m.failf("left behind: %s has been finished for %s, and is still %s", v, time.Since(v.finishedBy), state)
	}
}

// requireCoverage fails a run in which a key did not go through its whole life several times, or rotated too often.
func (m *lifeModel) requireCoverage() {
	const several = 3
	for _, k := range m.keys {
		destroyed := len(slices.DeleteFunc(slices.Clone(k.versions), func(v *versionLife) bool { return !v.destroyed }))
		m.t.Logf("%s: %d of %d versions destroyed", k.name, destroyed, len(k.versions))
		if destroyed < several && !k.kept {
			m.t.Errorf("%s does not test the promise: too few versions were destroyed", k.name)
		}
		if periods := int(time.Since(m.begun) / rotationPeriod); len(k.replaced()) > periods {
			m.t.Errorf("%s was rotated more than %d times", k.name, periods)
		}
	}
}

package node

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// dataModel is the oracle for stored data. It decides what is finished from what the applications and the officer did. From
// the cluster it reads only whether a version is destroyed, or has a date for that.
type dataModel struct {
	t        *testing.T
	versions []*modelVersion
	// adopted is set once the company uses sign-offs and data lifetimes.
	adopted bool
	// recordedSince is the latest restore, at which data lifetimes start again. It is zero before the first.
	recordedSince time.Time
}

type modelVersion struct {
	keyVersion
	expires               bool
	replacedAt, lastWrite time.Time
	signedOffAt           time.Time // zero: no sign-off stands
	keptAt                time.Time // when it was seen to be needed against a statement; zero: never
	due                   bool      // a retirement had to take it
	destroyed             bool      // while it was finished
}

func newDataModel(t *testing.T) *dataModel { return &dataModel{t: t} }

// of returns the versions of a store's key, the oldest first.
func (m *dataModel) of(s *dataStore) []*modelVersion {
	return slices.DeleteFunc(slices.Clone(m.versions), func(v *modelVersion) bool { return v.key != s.name })
}

func (m *dataModel) primary(s *dataStore) uint32 { return uint32(len(m.of(s))) }

func (m *dataModel) addVersion(s *dataStore) {
	if earlier := m.of(s); len(earlier) > 0 {
		earlier[len(earlier)-1].replacedAt = time.Now()
	}
	m.versions = append(m.versions, &modelVersion{keyVersion: keyVersion{s.name, m.primary(s) + 1}, expires: s.expires})
}

// called notes a use or a rightful attempt.
func (m *dataModel) called(s *dataStore, version uint32) {
	v := m.of(s)[version-1]
	v.due = false
	v.withdraw()
}

// withdraw keeps a version that is signed off.
func (v *modelVersion) withdraw() {
	if !v.signedOffAt.IsZero() {
		v.signedOffAt = time.Time{}
		v.keptAt = time.Now()
	}
}

func (m *dataModel) hasSignOff(s *dataStore) bool {
	return slices.ContainsFunc(m.of(s), func(v *modelVersion) bool { return !v.signedOffAt.IsZero() })
}

func (m *dataModel) wrote(s *dataStore, version uint32) {
	m.called(s, version)
	m.of(s)[version-1].lastWrite = time.Now()
}

func (m *dataModel) signOff(s *dataStore) {
	for _, v := range m.of(s) {
		if !v.replacedAt.IsZero() && v.signedOffAt.IsZero() && v.keptAt.IsZero() {
			v.signedOffAt = time.Now()
		}
	}
}

func (m *dataModel) withdraw(s *dataStore) {
	for _, v := range m.of(s) {
		v.withdraw()
	}
}

// lostEvidence notes a restore without the events after the given time.
func (m *dataModel) lostEvidence(after time.Time) {
	for _, v := range m.versions {
		if v.keptAt.After(after) {
			v.keptAt = time.Time{}
		}
	}
}

// restored notes a restore, which keeps only the sign-offs up to the given time.
func (m *dataModel) restored(keptUntil time.Time) {
	m.recordedSince = time.Now()
	for _, v := range m.versions {
		if v.signedOffAt.After(keptUntil) {
			v.signedOffAt = time.Time{}
		}
	}
}

// finished reports whether a statement covers the version. A data lifetime counts from the latest of the version's
// replacement and the given times.
func (v *modelVersion) finished(starts ...time.Time) bool {
	start := slices.MaxFunc(append(starts, v.replacedAt), time.Time.Compare)
	expired := v.expires && !v.replacedAt.IsZero() && time.Since(start) > dataLifetime
	return v.keptAt.IsZero() && (expired || !v.signedOffAt.IsZero())
}

func (v *modelVersion) in(s *fsm.State) *fsm.KeyVersion {
	return s.KeyRecord(fsm.KeyName(v.key)).VersionRecord(fsm.Version(v.version))
}

func (v *modelVersion) doomedIn(s *fsm.State) bool {
	return v.in(s).State >= fsm.StateDestroying || !v.in(s).DestroyAt.IsZero()
}

// checkKept fails on harm: a version is destroyed, or will be, although no statement covers it.
func (m *dataModel) checkKept(s *fsm.State) {
	m.t.Helper()
	for _, v := range m.versions {
		if v.destroyed || !v.doomedIn(s) {
			continue
		}
		if !m.adopted || !v.finished(v.lastWrite) {
			m.t.Fatalf("harm: %s is %s, and is not finished; it was last written %s ago",
				v.keyVersion, v.in(s).State, time.Since(v.lastWrite))
		}
		v.destroyed = v.in(s).State >= fsm.StateDestroying
	}
}

// checkScheduled fails if a retirement left a finished version. The cluster counts a data lifetime from when its record
// begins, if that is after the last write.
func (m *dataModel) checkScheduled(s *fsm.State, output string) {
	m.t.Helper()
	for _, v := range m.versions {
		v.due = m.adopted && v.finished(v.lastWrite, m.recordedSince)
		if v.due && !v.doomedIn(s) {
			m.t.Fatalf("left behind: %s is finished, and is still %s:\n%s", v.keyVersion, v.in(s).State, output)
		}
	}
}

// checkDestroyed follows checkKept, when the waiting period of the latest retirement has passed.
func (m *dataModel) checkDestroyed(s *fsm.State) {
	m.t.Helper()
	for _, v := range m.versions {
		if v.due && !v.destroyed {
			m.t.Fatalf("left behind: %s is finished, and was never destroyed: it is %s", v.keyVersion, v.in(s).State)
		}
	}
}

// requireCoverage fails a run in which a store did not test what it is there for.
func (m *dataModel) requireCoverage(s *dataStore) {
	all := m.of(s)
	destroyed := len(slices.DeleteFunc(m.of(s), func(v *modelVersion) bool { return !v.destroyed }))
	m.t.Logf("%s: %d items, %d of %d versions destroyed", s.name, len(s.items), destroyed, len(all))
	if len(all) < 2 || all[0].lastWrite.IsZero() || all[0].destroyed != s.finishes {
		m.t.Errorf("%s does not test the promise: its first version must have data, be replaced, and be destroyed: %t",
			s.name, s.finishes)
	}
}

package misuse

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// A caller who has the right, and is refused because of a version's state, depends on that version. That is reported apart from the
// record of misuse, which may be folded or acknowledged. A node keeps at most one item for each version.

// wantedVersion reports whether the caller had the right, and meant the versions that were refused. Rights are checked before states.
func (c Call) wantedVersion() bool {
	return !c.Searched && (errors.Is(c.Err, guard.ErrKeyState) || hasCode(c.Err, fsm.CodeState))
}

// noteAsked adds such a caller to the usage summary, and has the attempt reported to the ledger.
func (m *Monitor) noteAsked(s *fsm.State, c Call) {
	searched := c.Searched && !denied(c.Err)
	if !c.Action.Deed().Uses() || (!searched && !c.wantedVersion()) {
		return
	}
	k := s.KeyRecord(c.Key)
	if k == nil {
		return
	}
	versions := c.Versions
	if len(versions) == 0 {
		versions = []fsm.Version{0}
	}
	now, _ := m.plane.Clock.Known()
	for _, n := range slices.Compact(slices.Sorted(slices.Values(versions))) {
		v := k.VersionRecord(cmp.Or(n, k.Primary))
		if v == nil || !stopped(s, k, v) {
			continue
		}
		if searched && !k.SearchCounts(v) {
			continue
		}
		m.uses.CountPublic(usage.Entry{
			Time: m.uses.Now(), KeyID: string(k.ID), Version: uint32(v.Version), Action: string(dependence.Asked),
			Principal: string(c.Caller.ID), Address: c.Address,
		})
		refusal := fsm.Refusal{Caller: c.Caller.ID, Searched: c.Searched}
		if report, send := s.Schedule().BuildRefusalReport(refusal, k, v, fsm.TimeOf(now)); send && !c.verifies() {
			m.queueAsked(report)
		}
	}
}

// verifies reports whether the call needs only a public key to verify with. Anyone can keep a copy of that, so the call shows no
// need for the version.
func (c Call) verifies() bool { return c.Action == fsm.OpVerify }

// stopped reports whether a version that may have data is suspended, held or has ended.
func stopped(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion) bool {
	if v.State == fsm.StateActive {
		cluster := s.Cluster()
		return cluster.Lockdown(k) != nil || cluster.Hold.Holds(k)
	}
	return v.State > fsm.StateActive && v.State < fsm.StateDestroying
}

// ReportAsked returns nil when every attempt so far that the ledger must hear of is committed.
func (m *Monitor) ReportAsked(ctx context.Context) error {
	select {
	case m.reporting <- struct{}{}:
		defer func() { <-m.reporting }()
	case <-ctx.Done():
		return ctx.Err()
	}
	m.mu.Lock()
	all := slices.Collect(maps.Values(m.asked))
	clear(m.asked) // an attempt from now on needs its own report, because this one may already be applied
	m.mu.Unlock()
	for len(all) > 0 {
		batch := all[:min(len(all), fsm.MaxReportedMisuses)]
		if err := m.plane.Tell(ctx, fsm.RecordUse{Node: m.plane.Node, Versions: batch}); err != nil {
			m.queueAsked(all...)
			return err
		}
		all = all[len(batch):]
	}
	return nil
}

// versionID names a version of a key.
type versionID struct {
	key     fsm.KeyID
	version fsm.Version
}

// queueAsked joins attempts with those that wait. Any caller who asked will do as the evidence, so it keeps the one that it has.
func (m *Monitor) queueAsked(versions ...fsm.UsedVersion) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range versions {
		id := versionID{v.Key, v.Version}
		waiting := m.asked[id]
		v.Asked = v.Asked || waiting.Asked
		v.Searched = v.Searched || waiting.Searched
		v.By = cmp.Or(waiting.By, v.By)
		m.asked[id] = v
	}
	m.awaken()
}

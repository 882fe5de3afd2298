package misuse

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// A caller who asks for a protected version holds its destruction. That is reported apart from the record of misuse, which may be
// folded or acknowledged. A node keeps at most one item for each version that is scheduled for destruction.

// wantedVersion reports whether the caller had the right, and meant the versions that were refused. Rights are checked before states.
func (c Call) wantedVersion() bool {
	return !c.Searched && (errors.Is(c.Err, guard.ErrKeyState) || hasCode(c.Err, fsm.CodeState))
}

// noteAsked remembers an attempt that holds a destruction. Once that is held, attempts are reported as rarely as uses are.
func (m *Monitor) noteAsked(s *fsm.State, seen fsm.Misuse) {
	k := s.KeyRecord(seen.Key)
	v := k.VersionRecord(seen.Version)
	use, _ := s.Ledger().Record(k.ID).Version(seen.Version)
	if known := v.DestroyAt.IsZero() && seen.Last.Before(use.LastAsked.Add(fsm.LastUseWithin)); known || !s.Protects(k, v) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked[fsm.UsedVersion{Key: k.ID, Version: v.Version, Asked: true}] = true
}

// ReportAsked returns nil when every attempt so far that holds a destruction is committed.
func (m *Monitor) ReportAsked(ctx context.Context) error {
	m.mu.Lock()
	all := slices.Collect(maps.Keys(m.asked))
	m.mu.Unlock()
	for batch := range slices.Chunk(all, fsm.MaxReportedMisuses) {
		if err := m.plane.Tell(ctx, fsm.RecordUse{Node: m.plane.Node, Versions: batch}); err != nil {
			return err
		}
		m.mu.Lock()
		for _, v := range batch {
			delete(m.asked, v)
		}
		m.mu.Unlock()
	}
	return nil
}

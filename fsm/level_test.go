package fsm_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// levels is every member's word that it understands a level.
func (s *stage) levels(understands uint32) []fsm.NodeLevel {
	var all []fsm.NodeLevel
	for _, n := range s.m.State().Nodes() {
		all = append(all, fsm.NodeLevel{Node: n.ID, Understands: understands})
	}
	return all
}

func TestTheLevelRisesByOneWhenEveryNodeUnderstands(t *testing.T) {
	s := cluster(t, true)
	for what, c := range map[string]struct {
		command fsm.RaiseFeatureLevel
		code    fsm.Code
	}{
		"the same":           {fsm.RaiseFeatureLevel{Level: 1, Nodes: s.levels(2)}, fsm.CodeConflict},
		"two at once":        {fsm.RaiseFeatureLevel{Level: 3, Nodes: s.levels(3)}, fsm.CodeConflict},
		"a node unasked":     {fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(2)[:2]}, fsm.CodeUnsupported},
		"a node left behind": {fsm.RaiseFeatureLevel{Level: 2, Nodes: append(s.levels(2)[:2], fsm.NodeLevel{Node: "n3", Understands: 1})}, fsm.CodeUnsupported},
	} {
		if r, events := s.apply(c.command); r.Code != c.code || len(events) > 0 || s.m.State().FeatureLevel() != 1 {
			t.Errorf("%s: %+v, level %d", what, r, s.m.State().FeatureLevel())
		}
	}
}

func TestALevelThatEveryNodeUnderstandsIsRaisedOnce(t *testing.T) {
	s := cluster(t, true)
	raise := fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(2)}
	r, events := s.apply(raise)
	if r.Code != fsm.CodeOK || len(events) != 1 || restored(t, snapshot(t, s.m.State())).State().FeatureLevel() != 2 {
		t.Fatalf("%+v, %d events, level %d", r, len(events), s.m.State().FeatureLevel())
	}
	if e := events[0]; e.Action != "cluster.level" || e.From != "level 1" || e.To != "level 2" {
		t.Errorf("%+v", e)
	}
	if r, _ := s.apply(raise); r.Code != fsm.CodeConflict {
		t.Errorf("a second raise: %+v", r)
	}
}

// TestALevelTooHighStopsTheNode: the others go on with what this release does not know. Nothing is applied of the entry.
func TestALevelTooHighStopsTheNode(t *testing.T) {
	s := cluster(t, true)
	for level := uint32(2); level <= fsm.FeatureLevel; level++ {
		s.must(fsm.RaiseFeatureLevel{Level: level, Nodes: s.levels(fsm.FeatureLevel)})
	}
	before := s.m.State().Digest()
	tooHigh := uint32(fsm.FeatureLevel + 1)
	raise := encode(t, fsm.Entry{Command: fsm.RaiseFeatureLevel{Level: tooHigh, Nodes: s.levels(tooHigh)}, Actor: alice, RequestID: s.requestID()}.Stamped(s.clock))
	if _, events, err := s.m.Apply(s.index+1, raise); !errors.Is(err, fsm.ErrUnknownEntry) || len(events) > 0 || s.m.State().Digest() != before {
		t.Errorf("%v, %d events", err, len(events))
	}
	first := newStage(t)
	init := first.init(true)
	init.FeatureLevel = tooHigh
	data := encode(t, fsm.Entry{Command: init, Actor: alice, RequestID: first.requestID()}.Stamped(first.clock))
	if _, _, err := first.m.Apply(1, data); !errors.Is(err, fsm.ErrUnknownEntry) {
		t.Errorf("a cluster that begins there: %v", err)
	}
	all := records(t, snapshot(t, s.m.State()))
	all[0] = header(map[int]any{3: fsm.Cluster{FeatureLevel: tooHigh}})
	if err := fsm.New().Restore(bytes.NewReader(sealed(all...))); !errors.Is(err, fsm.ErrSnapshot) || !strings.Contains(err.Error(), "upgrade this node") {
		t.Errorf("a snapshot of it: %v", err)
	}
}

// TestASnapshotNamesTheRecord that is damaged, and does so before the end.
func TestASnapshotNamesTheRecord(t *testing.T) {
	data := snapshot(t, furnished(t).m.State())
	at := bytes.Index(data, []byte("certificate of n2"))
	data[at] ^= 1
	err := fsm.New().Restore(bytes.NewReader(data[:at+200]))
	if !errors.Is(err, fsm.ErrSnapshot) || !strings.Contains(err.Error(), "record 2: its checksum is wrong") {
		t.Error(err)
	}
}

// TestTheDigestIsOfTheStateAlone: whatever was remembered on the way, and whoever asked before, it is that of a machine that was just
// restored.
func TestTheDigestIsOfTheStateAlone(t *testing.T) {
	s := furnished(t)
	older := s.m.State()
	for i, name := range []string{"a", "z", "m", "k2"} {
		s.must(fsm.CreateKey{ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: "ed25519", Material: material(1)})
		if i%2 == 0 {
			s.m.State().Digest()
		}
		s.must(fsm.ChangeKey{Name: fsm.KeyName(name), Action: fsm.ActionSuspend, Reason: "drill"})
		now := s.m.State()
		if fresh := restored(t, snapshot(t, now)).State().Digest(); now.Digest() != fresh {
			t.Fatalf("after %s: %x, a fresh machine has %x", name, now.Digest(), fresh)
		}
	}
	if fresh := restored(t, snapshot(t, older)).State().Digest(); older.Digest() != fresh {
		t.Errorf("an older state: %x, a fresh machine has %x", older.Digest(), fresh)
	}
}

package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// withExportableKey returns a cluster at level 2, and an export of its key.
func withExportableKey(t *testing.T) (*stage, fsm.ExportKey) {
	s, m := clusterAtLevel2(t), material(1)
	m.Exportable = true
	export := fsm.ExportKey{Name: "e", ID: fsm.KeyID(uuid("e")), Version: 1, Form: "f", Recipient: [32]byte{1}}
	s.must(fsm.CreateKey{ID: export.ID, Name: "e", Algorithm: "ed25519", Material: m})
	return s, export
}

func exportedTo(c fsm.ExportKey, cloud fsm.Cloud, destination string, recipient byte) fsm.ExportKey {
	c.Cloud, c.Destination, c.Recipient = cloud, destination, [32]byte{recipient}
	return c
}

func TestCopiesNeedLevel3(t *testing.T) {
	s, export := withExportableKey(t)
	s.must(export)
	if r, _ := s.apply(exportedTo(export, fsm.CloudAWS, "a", 1)); r.Code != fsm.CodeUnsupported || s.key("e").Copies != nil {
		t.Errorf("%+v, with the copies %+v", r, s.key("e").Copies)
	}
}

func TestAKeyHasTheLatestCopyInEachPlace(t *testing.T) {
	s, export := withExportableKey(t)
	s.raiseTo(3)
	for _, c := range []fsm.ExportKey{
		exportedTo(export, fsm.CloudAWS, "a", 1), export, exportedTo(export, "", "", 2), exportedTo(export, fsm.CloudAWS, "b", 1), export,
	} {
		s.must(c)
	}
	before := s.key("e").Copies
	kept := slices.Clone(before)
	if _, events := s.apply(exportedTo(export, fsm.CloudAWS, "a", 3)); !strings.HasSuffix(events[0].Detail, " cloud=aws destination=a") {
		t.Errorf("%+v", events)
	}
	var got []string
	for _, c := range s.key("e").Copies {
		got = append(got, fmt.Sprintf("%s:%s:%d", c.Cloud, c.Destination, c.Recipient[0]))
	}
	if !slices.Equal(got, []string{"::2", "aws:b:1", "::1", "aws:a:3"}) || !slices.Equal(before, kept) {
		t.Errorf("the copies are %v, and an earlier state has %+v", got, before)
	}
	for i := range fsm.MaxCopies {
		s.must(exportedTo(export, fsm.CloudGoogle, fmt.Sprint(i), 1))
	}
	if all := s.key("e").Copies; len(all) != fsm.MaxCopies || all[0].Destination != "0" {
		t.Errorf("%d copies, from %+v", len(all), all[0])
	}
}

func TestADestinationIsACloudAndOneWord(t *testing.T) {
	s, export := withExportableKey(t)
	s.raiseTo(3)
	for _, c := range [][2]string{
		{"", "a"}, {"gcp", "a"}, {"aws", ""}, {"aws", "a form=b"}, {"aws", "a\n"}, {"aws", strings.Repeat("a", 321)},
	} {
		if r, _ := s.apply(exportedTo(export, fsm.Cloud(c[0]), c[1], 1)); r.Code != fsm.CodeInvalid {
			t.Errorf("%q: %+v", c, r)
		}
	}
}

func TestCopiesOutliveTheKey(t *testing.T) {
	s, export := withExportableKey(t)
	s.raiseTo(3)
	s.must(exportedTo(export, fsm.CloudAzure, "kid", 1))
	s.must(fsm.ChangeKey{Name: "e", Action: fsm.ActionDeactivate, Reason: "end of life"})
	s.must(fsm.ChangeKey{Name: "e", Action: fsm.ActionDestroy})
	s.clock = s.clock.Add(7 * 24 * time.Hour)
	s.must(fsm.ExecuteDue{Due: s.dueOf("e", fsm.DueDestroy)})
	for _, n := range s.m.State().Nodes() {
		s.must(fsm.RecordErasure{Node: n.ID, Erasure: fsm.ErasureState, Erased: []fsm.ErasedVersion{{Key: export.ID, Version: 1}}})
	}
	if k := s.key("e"); !k.Destroyed() || len(k.Copies) != 1 || k.Copies[0].Destination != "kid" {
		t.Errorf("%+v", k)
	}
}

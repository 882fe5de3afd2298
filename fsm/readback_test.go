package fsm_test

import (
	"io"
	"os"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// BenchmarkSnapshotReadBack compares a snapshot that is read back with one that is not. Every key has been used, because the records of
// uses are decoded and those of keys are not. It has 10,000 keys, or a million with CONCLAVE_LONG=1.
func BenchmarkSnapshotReadBack(b *testing.B) {
	fsm.WithoutAudit(b)
	const algorithm, perEntry = "aes-256-gcm", 4096
	keys := 10_000
	if os.Getenv("CONCLAVE_LONG") == "1" {
		keys = 1_000_000
	}
	s := cluster(b, true)
	s.fill(b, algorithm, 40, 0, 0, keys)
	s.clock = s.clock.Add(2 * fsm.RequestHorizon)
	var used []fsm.UsedVersion
	for k := range s.m.State().Walk(fsm.KeyWalk{}) {
		used = append(used, fsm.UsedVersion{Key: k.ID, Version: 1, At: s.clock})
	}
	for some := range slices.Chunk(used, perEntry) {
		s.must(fsm.RecordUse{Node: "n1", Versions: some})
	}
	s.log = nil
	state, before := s.m.State(), heap()
	write := func(with func(io.Writer) error) float64 {
		return worked(func() {
			if err := with(io.Discard); err != nil {
				b.Fatal(err)
			}
		}).all.Seconds()
	}
	var plain, readBack float64
	for b.Loop() {
		plain += write(state.WriteSnapshot)
		readBack += write(state.WriteLoadableSnapshot)
	}
	b.ReportMetric(readBack/float64(b.N), "cpu-s/snapshot")
	b.ReportMetric(readBack/plain, "x-plain")
	b.ReportMetric((heap()-before)/(1<<20), "MiB-kept")
	if state.CountKeys().Living != keys {
		b.Fatalf("the state has %+v", state.CountKeys())
	}
}

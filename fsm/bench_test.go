package fsm_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// creates encodes n creations of keys with names of a usual length, spread over actors so that no limit of requests is met.
func creates(b *testing.B, s *stage, n int) [][]byte {
	b.Helper()
	all := make([][]byte, n)
	for i := range all {
		name := fmt.Sprintf("payments/region-%02d/key-%08d", i%20, i)
		m := material(1)
		m.Blob, m.PublicKey = make([]byte, 160), make([]byte, 91)
		all[i] = encode(b, fsm.Entry{
			Command: fsm.CreateKey{ID: fsm.KeyID(s.requestID()), Name: fsm.KeyName(name), Algorithm: "ecdsa-p256", Material: m},
			Actor:   fsm.Actor(fmt.Sprintf("spiffe://demo/administrator/a%d", i/5000)), RequestID: s.requestID(),
		}.Stamped(s.clock))
	}
	return all
}

// BenchmarkApply measures creations of keys by the size of the batch that is published at once. ns/op is per apply.
func BenchmarkApply(b *testing.B) {
	for _, batch := range []int{1, 64} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			s := cluster(b, true)
			entries := creates(b, s, b.N)
			b.ReportAllocs()
			b.ResetTimer()
			for i, data := range entries {
				s.index++
				if r, _, err := s.m.Apply(s.index, data); err != nil || r.Code != fsm.CodeOK {
					b.Fatal(r, err)
				}
				if i%batch == batch-1 {
					s.m.Publish()
				}
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "creates/s")
		})
	}
}

// BenchmarkRehearse measures the leader's preview of a creation, and of a command that scans the catalog.
func BenchmarkRehearse(b *testing.B) {
	fsm.WithoutAudit(b)
	for _, keys := range []int{5_000, 25_000} {
		s := cluster(b, true)
		for _, data := range creates(b, s, keys) {
			s.index++
			if r, _, err := s.m.Apply(s.index, data); err != nil || r.Code != fsm.CodeOK {
				b.Fatal(r, err)
			}
		}
		state := s.m.Publish()
		for _, c := range []fsm.Command{
			fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Material: material(1)},
			fsm.StartLockdown{Selector: fsm.Selector{Class: "standard"}, Reason: "a drill"},
		} {
			e := fsm.Entry{Command: c, Actor: alice, RequestID: s.requestID(), Time: s.clock}
			if r, _ := state.Preview(e); r.Code != fsm.CodeOK {
				b.Fatal(r)
			}
			b.Run(fmt.Sprintf("%s/keys=%d", fsm.ActionOf(c), keys), func(b *testing.B) {
				for b.Loop() {
					s.m.Publish().Rehearse(e) // the first of a batch, which has no copy to share
				}
			})
		}
	}
}

// BenchmarkDigest measures the digest of a catalog of ten thousand keys.
func BenchmarkDigest(b *testing.B) {
	s := cluster(b, true)
	for _, data := range creates(b, s, 10_000) {
		s.index++
		if r, _, err := s.m.Apply(s.index, data); err != nil || r.Code != fsm.CodeOK {
			b.Fatal(r, err)
		}
	}
	b.ResetTimer()
	for range b.N {
		s.m.Publish().Digest()
	}
}

// permitting returns a call that asks for a use as the guard does, with a copy of the key on its stack.
func permitting(t testing.TB, op fsm.Action) func() {
	t.Helper()
	s := cluster(t, false)
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Material: material(1)})
	state, key := s.m.Publish(), s.key("k")
	return func() {
		k := key
		if p := state.Permit(op, &k, k.Versions[0], ""); !p.Allowed {
			t.Fatal(p.Message)
		}
	}
}

func TestPermitAllocatesNothing(t *testing.T) {
	for _, op := range []fsm.Action{fsm.OpSign, fsm.OpVerify, fsm.OpDecrypt} {
		if n := testing.AllocsPerRun(10, permitting(t, op)); n != 0 {
			t.Errorf("%s: %v allocations", op, n)
		}
	}
}

// BenchmarkPermit measures the decision that precedes and follows every signature.
func BenchmarkPermit(b *testing.B) {
	permit := permitting(b, fsm.OpSign)
	b.ReportAllocs()
	for b.Loop() {
		permit()
	}
}

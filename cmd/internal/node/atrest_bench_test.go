package node

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// BenchmarkSealedWrites is what sealing adds to a node's time on the disk for a write: raft's log on real files, sealed and with a checksum only, in turns. The sealed
// side also does the sealing of two events for the journal, as for a new key. A whole write has the network, the HSM and the state machine besides, so its ratio is lower.
func BenchmarkSealedWrites(b *testing.B) {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	for _, batch := range []int{1, 8, 64} {
		b.Run(fmt.Sprint("batch=", batch), func(b *testing.B) {
			dir := b.TempDir()
			t, err := soft.Create(filepath.Join(dir, "token"), pin, cheap)
			must(err)
			defer t.Close()
			rest, err := datadir.OpenKeys(t, members.Seed{})
			must(err)
			var stores [2]*store.Store
			for i, sealer := range []store.Sealer{store.Checksum{}, rest.Ring} {
				file, err := store.OpenBolt(filepath.Join(dir, fmt.Sprint(i)))
				must(err)
				defer file.Close()
				stores[i] = store.New(file, file, sealer, nil, store.NewFault(nil))
			}
			entry := make([]byte, 600)
			event := fsm.Event{Action: "key.create", Actor: fsm.ActorOf(string(request()), fsm.RoleUser, "ada"), Subject: "key/payments/eu", SubjectID: string(request()), RequestID: request(), Detail: "algorithm=ed25519 class=standard"}.Encode()
			var took [2][]time.Duration
			for round := 0; b.Loop(); round++ {
				logs := make([]*raft.Log, batch)
				for i := range logs {
					logs[i] = &raft.Log{Index: uint64(round*batch + i + 1), Term: 1, Data: entry}
				}
				for _, side := range []int{round % 2, 1 - round%2} {
					began := time.Now()
					must(stores[side].StoreLogs(logs))
					if side == 1 {
						sealEvents(rest.Logs, event, 2*batch)
					}
					took[side] = append(took[side], time.Since(began))
				}
			}
			plain, sealed := slices.Sorted(slices.Values(took[0]))[len(took[0])/2], slices.Sorted(slices.Values(took[1]))[len(took[1])/2]
			b.ReportMetric(float64(plain.Microseconds()), "µs-unsealed")
			b.ReportMetric(float64(sealed)/float64(plain), "sealed/unsealed")
		})
	}
}

// sealEvents is the work that the journal does for one write, beyond what it would do in clear.
func sealEvents(key *datakey.Key, event []byte, count int) {
	_, _ = fsm.DecodeEvent(event) // for the stamp
	for i := range uint64(count) {
		hash := sha256.Sum256(key.Seal(nil, event, event[:35]))
		key.Mask(i, key.Mask(i, hash))
	}
}

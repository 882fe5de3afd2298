package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// keysEach is how many keys one identity creates, below its limit on writes.
const keysEach = 2000

// manyKeys fills the cluster with keys, and compares encryptions with all of them to those with one.
func (m *measurement) manyKeys(ctx context.Context, report *ClusterReport) error {
	m.say("creating %d keys", m.keys)
	names := make([]string, m.keys)
	for i := range names {
		names[i] = "bench/many/" + strconv.Itoa(i)
	}
	if err := m.createAll(ctx, names); err != nil {
		return err
	}
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	nodes, err := m.cluster.Processes()
	if err != nil {
		return err
	}
	var turn atomic.Int64
	message := make([]byte, size)
	row := func(name string, keys []string, compare comparison) *load {
		return &load{name: name, processes: nodes, compare: compare, call: func(ctx context.Context, i int) error {
			_, err := m.uses[i].Encrypt(ctx, &vaultpb.EncryptRequest{Name: keys[turn.Add(1)%int64(len(keys))], Plaintext: message})
			return err
		}}
	}
	one := row(fmt.Sprintf("encrypt with 1 of %d keys", m.keys), names[:1], comparison{})
	loads := []*load{one, row(fmt.Sprintf("encrypt spread over %d keys", m.keys), names, cpuBeside(one.name))}
	most := watchMemory(ctx, nodes)
	for err == nil && turn.Load() < int64(m.keys) { // every key has been used before it counts
		err = m.turn(ctx, loads[1], m.each/rounds)
	}
	if err == nil {
		_, err = m.measure(ctx, loads)
	}
	if report.Keys, report.Resident = m.keys, most()/(1<<20); err == nil {
		report.Operations = append(report.Operations, costs(loads)...)
	}
	return err
}

func (m *measurement) createAll(ctx context.Context, names []string) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConnections)
	for from := 0; from < len(names); from += keysEach {
		g.Go(func() error {
			c, err := m.cluster.Administrator(ctx, "bench-many-"+strconv.Itoa(from), m.leader)
			if err != nil {
				return err
			}
			defer func() { _ = c.Close() }()
			for _, name := range names[from:min(from+keysEach, len(names))] {
				if _, err := c.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: string(uses[0])}); err != nil {
					return fmt.Errorf("creating %s: %w", name, err)
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// watchMemory samples the resident memory of processes until most is called, which returns the highest that any of them had, in bytes.
func watchMemory(ctx context.Context, processes []int) (most func() float64) {
	ctx, stop := context.WithCancel(ctx)
	result := make(chan float64)
	go func() {
		var highest float64
		for more := true; more; more = sleep(ctx, 100*time.Millisecond) == nil {
			for _, pid := range processes {
				highest = max(highest, residentOf(strconv.Itoa(pid)))
			}
		}
		result <- highest
	}()
	return func() float64 { stop(); return <-result }
}

package bench

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// streamCallers is how many goroutines share one SDK client, which therefore uses a stream.
const streamCallers = 256

// streamLoads repeat two of the unary rows through one client.
func (m *measurement) streamLoads(_ context.Context, unary []*load) (all []*load, _ error) {
	for name, compare := range map[string]comparison{
		"encrypt " + string(hsm.AES256GCM): cpuBeside(echoed), "sign " + string(hsm.Ed25519): besidePrimitive,
	} {
		l := *unary[slices.IndexFunc(unary, func(l *load) bool { return l.name == name })]
		call := l.call
		l.name, l.callers, l.compare = name+" on a stream", streamCallers, compare
		l.call = func(ctx context.Context, _ int) error { return call(ctx, 0) }
		all = append(all, &l)
	}
	slices.SortFunc(all, func(a, b *load) int { return strings.Compare(a.name, b.name) })
	return all, nil
}

// shareLoads asks how much of a node's capacity one identity gets for an expensive algorithm.
func (m *measurement) shareLoads(ctx context.Context, _ []*load) ([]*load, error) {
	const name = "bench/" + string(hsm.RSA2048)
	if _, err := m.writes[0].CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: string(hsm.RSA2048)}); err != nil {
		return nil, err
	}
	node, err := m.processAt(m.serves.GetAddr())
	capacity := pipeline.DefaultCapacity * float64(runtime.GOMAXPROCS(0))
	return []*load{{
		name: "sign " + string(hsm.RSA2048) + " by one identity", processes: []int{node},
		call: func(ctx context.Context, _ int) error {
			_, err := m.uses[0].Sign(ctx, &vaultpb.SignRequest{Name: name, Data: make([]byte, size)})
			return err
		},
		compare: comparison{fill: func(c *Cost, l *load, _ Cost) {
			c.Floor, c.Beside, c.Ratio = capacity, "the node's capacity, cores", l.share()/capacity
		}},
	}}, err
}

// processAt is the pid of the node with an API address.
func (m *measurement) processAt(address string) (int, error) {
	all, err := m.cluster.Processes()
	if err != nil {
		return 0, err
	}
	at := slices.Index(m.cluster.Addresses(), address)
	if at < 0 {
		return 0, fmt.Errorf("no node of the cluster has the address %s", address)
	}
	return all[at], nil
}

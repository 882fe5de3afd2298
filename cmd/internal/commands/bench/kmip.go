package bench

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	kmipFolder = "kmip/bench"
	kmipMinor  = 4
	// fewObjects is the size of the folder with which the larger one is compared.
	fewObjects = 1000
)

// kmipClient is one client, with its connections to the node that serves the key operations.
type kmipClient struct {
	*measurement
	conns []*kmipclient.Conn
	ids   []string // of its objects, by their numbers
	next  atomic.Int64
}

func (m *measurement) kmipClient(ctx context.Context) (*kmipClient, error) {
	config, err := m.cluster.User(ctx, "bench-kmip")
	if err != nil {
		return nil, err
	}
	grant := &vaultpb.Grant{Who: "bench-kmip", Actions: []string{string(fsm.OpFetch)}, Path: kmipFolder}
	if _, err := m.writes[0].ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}}); err != nil {
		return nil, err
	}
	k := &kmipClient{measurement: m}
	for range m.connections {
		conn, err := kmipclient.Dial(ctx, m.cluster.KMIPAddress(m.serves.GetAddr()), config)
		if err != nil {
			return nil, err
		}
		end := func() { _ = conn.Close() }
		k.conns, m.closers = append(k.conns, conn), append(m.closers, end)
		context.AfterFunc(ctx, end) // ends a call that waits
	}
	return k, nil
}

// kmipLoads compares a Get with an encryption.
func (m *measurement) kmipLoads(ctx context.Context, rows []*load) ([]*load, error) {
	k, err := m.kmipClient(ctx)
	if err != nil {
		return nil, err
	}
	if err := k.fill(ctx, 1); err != nil {
		return nil, err
	}
	encrypt, id := rows[1], ttlv.Text(ttlv.TagUniqueIdentifier, k.ids[0])
	get := func(_ context.Context, i int) error {
		_, err := k.conns[i].Call(kmipMinor, ttlv.OpGet, id)
		return err
	}
	return []*load{{name: "kmip get", processes: encrypt.processes, compare: cpuBeside(encrypt.name), call: get}}, nil
}

func objectName(number int) string { return fmt.Sprintf("key-%d", number) }

// fill creates objects until there are n.
func (k *kmipClient) fill(ctx context.Context, n int) error {
	var taken atomic.Int64
	taken.Store(int64(len(k.ids)))
	k.ids = append(k.ids, make([]string, n-len(k.ids))...)
	g, ctx := errgroup.WithContext(ctx)
	for _, c := range k.writes {
		g.Go(func() error {
			for number := int(taken.Add(1)) - 1; number < n; number = int(taken.Add(1)) - 1 {
				reply, err := c.CreateObject(ctx, &vaultpb.CreateObjectRequest{
					Folder:     kmipFolder,
					Content:    &vaultpb.ObjectContent{Type: ttlv.ObjectSymmetricKey, Algorithm: ttlv.AlgorithmAES, Bits: 256},
					Attributes: []*vaultpb.ObjectAttribute{{Name: fsm.AttributeName, Type: uint32(ttlv.TypeText), Value: []byte(objectName(number))}},
				})
				if err != nil {
					return fmt.Errorf("creating KMIP objects: %w", err)
				}
				k.ids[number] = reply.GetKey().GetId()
			}
			return nil
		})
	}
	return g.Wait()
}

// locate asks for the objects in turn, and checks the answer.
func (k *kmipClient) locate(_ context.Context, i int) error {
	const stride = 7919 // a prime, so that neighbours are not asked for together
	number := int(k.next.Add(stride) % int64(len(k.ids)))
	found, err := k.conns[i].Call(kmipMinor, ttlv.OpLocate, ttlv.Attribute(fsm.AttributeName, ttlv.Name(objectName(number), ttlv.NameText)))
	if err == nil && found.Find(ttlv.TagUniqueIdentifier).Text() != k.ids[number] {
		return fmt.Errorf("the object %s was not found", objectName(number))
	}
	return err
}

// kmipLocates measures Locate by name among few objects, and then among many.
func (m *measurement) kmipLocates(ctx context.Context, report *ClusterReport) error {
	k, err := m.kmipClient(ctx)
	if err != nil {
		return err
	}
	nodes, err := m.cluster.Processes()
	if err != nil {
		return err
	}
	var rows []*load
	for _, n := range slices.Compact([]int{min(fewObjects, m.objects), m.objects}) {
		m.say("creating %d KMIP objects", n)
		if err := k.fill(ctx, n); err != nil {
			return err
		}
		l := &load{name: fmt.Sprintf("kmip locate among %d", n), processes: nodes, call: k.locate}
		if len(rows) > 0 {
			l.compare = cpuBeside(rows[0].name)
		}
		if _, err := m.measure(ctx, []*load{l}); err != nil {
			return err
		}
		rows = append(rows, l)
	}
	report.Operations = append(report.Operations, costs(rows)...)
	return nil
}

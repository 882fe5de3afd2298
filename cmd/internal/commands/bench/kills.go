package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// downTime keeps a killed leader away until the others have elected one.
	downTime = 2 * time.Second
	// aroundKill is how long a client works before the kill, and again after its writes have resumed.
	aroundKill = 200 * time.Millisecond
	// killTime bounds one kill, with the return of the node.
	killTime = time.Minute
)

// leaderKills returns ClusterReport.Pauses.
func (m *measurement) leaderKills(ctx context.Context) (pauses []float64, _ error) {
	for i := range m.kills {
		m.say("killing the leader, %d of %d", i+1, m.kills)
		pause, err := m.leaderKill(ctx, i)
		if err != nil {
			return nil, fmt.Errorf("leader kill %d: %w", i+1, err)
		}
		pauses = append(pauses, micros(pause)/1000)
	}
	return pauses, nil
}

// leaderKill kills the leader while one client, which calls it first, signs and creates keys without a break.
func (m *measurement) leaderKill(ctx context.Context, round int) (longest time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, killTime)
	defer cancel()
	cfg, err := m.cluster.AdministratorConfig(ctx, fmt.Sprintf("bench-kill-%d", round), m.cluster.Addresses()...)
	if err != nil {
		return 0, err
	}
	leader, err := settledLeader(ctx, cfg)
	if err != nil {
		return 0, err
	}
	pid, err := m.processAt(leader)
	if err != nil {
		return 0, err
	}
	cfg.Addresses = slices.Concat([]string{leader}, slices.DeleteFunc(cfg.Addresses, func(a string) bool { return a == leader }))
	c, err := client.New(cfg)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	create := func() error {
		name := fmt.Sprintf("bench/made/%d", m.created.Add(1))
		_, err := c.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: string(uses[0])})
		return err
	}
	var over atomic.Bool
	var g errgroup.Group
	g.Go(func() (err error) {
		for !over.Load() && err == nil {
			err = create()
		}
		return err
	})
	g.Go(func() (err error) {
		for last := time.Now(); !over.Load() && err == nil; last = time.Now() {
			_, err = c.Sign(ctx, &vaultpb.SignRequest{Name: "bench/" + string(hsm.Ed25519), Data: make([]byte, size)})
			longest = max(longest, time.Since(last))
		}
		return err
	})
	err = errors.Join(sleep(ctx, aroundKill), system.Kill(pid), sleep(ctx, aroundKill), create(), sleep(ctx, aroundKill))
	over.Store(true)
	err = errors.Join(err, g.Wait())
	return longest, err
}

// settledLeader returns the leader's address once every node serves.
func settledLeader(ctx context.Context, cfg client.Config) (string, error) {
	c, err := client.New(cfg)
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close() }()
	for {
		status, err := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
		nodes := status.GetNodes()
		leader := slices.IndexFunc(nodes, func(n *vaultpb.NodeStatus) bool { return n.GetId() == status.GetLeader() })
		unready := func(n *vaultpb.NodeStatus) bool { return !n.GetLease() || n.GetSealed() || n.GetRestartTrouble() != "" }
		if leader >= 0 && !slices.ContainsFunc(nodes, unready) {
			return nodes[leader].GetAddr(), nil
		}
		if ended := sleep(ctx, 100*time.Millisecond); ended != nil {
			return "", errors.Join(fmt.Errorf("waiting for every node to serve: %w", ended), err)
		}
	}
}

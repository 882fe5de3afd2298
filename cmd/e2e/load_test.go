package e2e_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// BenchmarkFlood has one user ask one node for 512 RSA-4096 signatures at a time. It reports how long a suspension through another node takes, and somebody else's signature
// on the flooded node, before and during that. No node may lose its lease.
func BenchmarkFlood(b *testing.B) {
	c := dev(b)
	c.admin.dir = b.TempDir()
	c.admin.ok(b, "client-cert", "issue", "--role", "user", "--name", "greedy")
	greedy := c.admin.with("CONCLAVE_CERT", c.admin.dir+"/greedy.crt").with("CONCLAVE_KEY", c.admin.dir+"/greedy.key")
	c.admin.ok(b, "key", "create", "dear", "--algorithm", "rsa-4096", "--label", "users=greedy")
	c.admin.ok(b, "key", "create", "drill", "--algorithm", "ed25519")
	flooded := c.follower(b)
	there, elsewhere := c.sdk(b, c.admin, flooded.api), c.sdk(b, c.admin, c.leader(b).api)
	change := func(action vaultpb.KeyAction) func() error {
		return func() error {
			_, err := elsewhere.ChangeKey(b.Context(), &vaultpb.ChangeKeyRequest{Name: "drill", Action: action, Reason: "a drill"})
			return err
		}
	}
	steps := []func() error{
		change(vaultpb.KeyAction_KEY_ACTION_SUSPEND), change(vaultpb.KeyAction_KEY_ACTION_RESUME),
		func() error {
			_, err := there.Sign(b.Context(), &vaultpb.SignRequest{Name: "drill", Data: []byte("x")})
			return err
		},
		func() error {
			s, err := elsewhere.Status(b.Context(), &vaultpb.StatusRequest{})
			if slices.ContainsFunc(s.GetNodes(), func(n *vaultpb.NodeStatus) bool { return !n.GetLease() }) {
				return fmt.Errorf("a node has no lease: %v", s)
			}
			return err
		},
	}
	measure := func(when string) {
		took, tick := make([][]float64, len(steps)), time.Tick(100*time.Millisecond)
		for range 100 {
			<-tick
			for i, step := range steps {
				begun := time.Now()
				if err := step(); err != nil {
					b.Fatal(err)
				}
				took[i] = append(took[i], time.Since(begun).Seconds()*1000)
			}
		}
		for name, all := range map[string][]float64{"suspend": took[0], "sign": took[2]} {
			slices.Sort(all)
			b.ReportMetric(all[len(all)/2], "ms/"+name+"-"+when)
			b.ReportMetric(all[len(all)-1], "ms/slowest-"+name+"-"+when)
		}
	}
	measure("quiet")
	ctx, end := context.WithCancel(b.Context())
	var flood sync.WaitGroup
	defer flood.Wait()
	defer end()
	for range 4 {
		api := c.sdk(b, greedy, flooded.api)
		for range 128 {
			flood.Go(func() {
				for ctx.Err() == nil {
					_, _ = api.Sign(ctx, &vaultpb.SignRequest{Name: "dear", Data: []byte("x")})
				}
			})
		}
	}
	measure("flooded")
}

// BenchmarkMigration makes 50,000 keys as one administrator, as fast as it can. None may be refused.
func BenchmarkMigration(b *testing.B) {
	const keys = 50_000
	c := dev(b)
	api := c.sdk(b, c.admin, c.addresses()...)
	g, ctx := errgroup.WithContext(b.Context())
	g.SetLimit(64)
	b.ResetTimer()
	for i := range keys {
		g.Go(func() error {
			_, err := api.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: fmt.Sprint("moved/", i), Algorithm: "aes-256-gcm"})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(keys/b.Elapsed().Seconds(), "keys/s")
}

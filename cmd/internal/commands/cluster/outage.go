package cluster

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

const (
	// healthAfter is how long the status may take before the nodes' health is checked beside it. Most take far less.
	healthAfter = time.Second
	// healthPatience bounds those checks. If they show an outage, the status, which says more, is awaited as long again.
	healthPatience = 3 * time.Second
)

// statusOrOutage returns the status, and also answers if the only nodes that respond have restarted without a quorum. Such a node may have
// no state, so it cannot authenticate a caller. It tells anyone whether it uses keys, and the reply then has just that alert.
func statusOrOutage(ctx context.Context, e *cli.Env, c *client.Client) (*vaultpb.StatusReply, error) {
	cfg, err := e.Config()
	if err != nil {
		return nil, err
	}
	timeout := cmp.Or(cfg.Timeout, client.DefaultTimeout) // the checks must end within it
	cfg.Timeout, cfg.Discover, cfg.Token, cfg.Logger = min(healthPatience, timeout/2), false, 0, nil
	asking, stop := context.WithCancel(ctx)
	defer stop()
	outage := sync.OnceValue(func() string { return outageAt(ctx, cfg) })
	defer time.AfterFunc(min(healthAfter, timeout/4), func() {
		if outage() != "" {
			time.AfterFunc(healthPatience, stop)
		}
	}).Stop()
	reply, err := c.Status(asking, &vaultpb.StatusRequest{SkipDigests: true})
	unanswered := asking.Err() != nil || kind.Of(err) == kind.Unavailable || kind.Of(err) == kind.Deadline
	if err == nil || !unanswered || errors.Is(ctx.Err(), context.Canceled) || outage() == "" {
		return reply, err
	}
	r := alert.Alert{Name: alert.NoNodeServes}.Rule()
	return &vaultpb.StatusReply{Alerts: []*vaultpb.Alert{{
		Name: r.Name, Severity: r.Severity, Why: r.Why, What: outage() + ", and none can list its alerts without a quorum",
		Next: "on a node's machine: conclave health --config FILE --service serving",
	}}}, nil
}

// outageAt describes the outage if some of the addresses respond and none serves. Otherwise it returns "".
func outageAt(ctx context.Context, cfg client.Config) string {
	standings := make([]string, len(cfg.Addresses))
	var calls sync.WaitGroup
	for i, address := range cfg.Addresses {
		calls.Go(func() { standings[i] = standingAt(ctx, cfg, address) })
	}
	calls.Wait()
	nodes := map[string][]string{}
	for i, standing := range standings {
		nodes[standing] = append(nodes[standing], cfg.Addresses[i])
	}
	if len(nodes["serving"]) > 0 || len(nodes["unreachable"]) == len(standings) {
		return ""
	}
	return alert.Outage(nodes)
}

func standingAt(ctx context.Context, cfg client.Config, address string) string {
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	cfg.Addresses = []string{address}
	c, err := client.New(cfg)
	if err != nil {
		return "unreachable"
	}
	defer func() { _ = c.Close() }() // nothing was written
	for _, step := range [][2]string{{"conclave.unsealed", "sealed"}, {"conclave.serving", "no lease"}} {
		reply, err := healthpb.NewHealthClient(c).Check(ctx, &healthpb.HealthCheckRequest{Service: step[0]})
		if err != nil {
			return "unreachable"
		}
		if reply.GetStatus() != healthpb.HealthCheckResponse_SERVING {
			return step[1]
		}
	}
	return "serving"
}

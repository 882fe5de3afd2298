package client

import (
	"context"
	"math"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// periodsFor returns how many periods an attempt may take. args is that of Invoke. A batch has one for each item. An import key has all
// the time of its call, because a device may search for the primes of an RSA key for many seconds. So has an import, which may wait
// for such a search, and whose import key would be spent by an attempt that is given up.
func periodsFor(method string, args any) int {
	if method == vaultpb.Keys_CreateImportKey_FullMethodName || method == vaultpb.Keys_ImportKey_FullMethodName {
		return math.MaxInt
	}
	batch, _ := args.(*vaultpb.BatchRequest)
	return len(batch.GetItems())
}

// patience bounds an attempt by one period. Some requests can take far longer on a healthy node, and the next node would only begin them
// again. So they get further periods, as long as the node says in each that it serves.
func (e *endpoint) patience(ctx context.Context, period time.Duration, periods int) (context.Context, context.CancelFunc) {
	if periods <= 1 {
		return context.WithTimeout(ctx, period)
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for range periods {
			if !e.servesDuring(ctx, period) {
				return
			}
		}
	}()
	return ctx, cancel
}

// servesDuring takes the whole period, and asks the node at about its middle.
func (e *endpoint) servesDuring(ctx context.Context, period time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, period)
	defer cancel()
	if !wait(ctx, max(period/2, time.Millisecond)) {
		return false
	}
	answer, _ := healthpb.NewHealthClient(e.conn).Check(ctx, &healthpb.HealthCheckRequest{Service: serving}) // nil does not serve
	<-ctx.Done()
	return answer.GetStatus() == healthpb.HealthCheckResponse_SERVING
}

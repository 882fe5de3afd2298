package client

import (
	"context"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// itemsIn is the number of items of a batch; 0 for another request. args is that of Invoke.
func itemsIn(args any) int {
	batch, _ := args.(*vaultpb.BatchRequest)
	return len(batch.GetItems())
}

// patience bounds an attempt by one period. A batch can take far longer on a healthy node, and the next node would only begin it again.
// So it gets up to one period for each item, as long as the node says in each that it serves.
func (e *endpoint) patience(ctx context.Context, period time.Duration, items int) (context.Context, context.CancelFunc) {
	if items <= 1 {
		return context.WithTimeout(ctx, period)
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for range items {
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

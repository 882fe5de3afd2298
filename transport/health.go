package transport

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/hsm"
)

// Services of a node's health, in the standard protocol grpc.health.v1.
const (
	// HealthNode: the process is up and its consensus turns. A sealed node is healthy, for it replicates and votes; so is one that
	// is cut off, which no restart would help.
	HealthNode = ""
	// HealthUnsealed: custodians have unsealed it. It may lack the lease.
	HealthUnsealed = "conclave.unsealed"
	// HealthServing: it is unsealed and holds a serving lease, so it uses keys.
	HealthServing = "conclave.serving"
)

var healthServices = []string{HealthNode, HealthUnsealed, HealthServing}

// aliveTimeout: the consensus loop answers in microseconds, and whoever asks wants to know it quickly.
const aliveTimeout = time.Second

// Health answers how a node does: to anybody at the port for clients, and to its own user on its machine.
type Health struct {
	healthpb.UnimplementedHealthServer
	// Alive asks the consensus.
	Alive func(context.Context) error
	// Ready says why keys cannot be used.
	Ready func() error
	// Sealed reports a seal that Ready does not name, because the node is drained as well. nil: there is no such seal.
	Sealed func() bool
	Logger *slog.Logger
}

// Check answers for one service. NOT_FOUND for one that does not exist, as the protocol demands.
func (h *Health) Check(ctx context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	var well bool
	switch req.GetService() {
	case HealthNode:
		well = h.turns(ctx)
	case HealthUnsealed:
		well = !errors.Is(h.Ready(), hsm.ErrSealed) && (h.Sealed == nil || !h.Sealed())
	case HealthServing:
		well = h.Ready() == nil
	default:
		return nil, status.Errorf(codes.NotFound, "unknown service %q; there are: %q", req.GetService(), healthServices)
	}
	if well {
		return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}, nil
	}
	return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}, nil
}

// List answers for all services at once.
func (h *Health) List(ctx context.Context, _ *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	all := map[string]*healthpb.HealthCheckResponse{}
	for _, s := range healthServices {
		answer, err := h.Check(ctx, &healthpb.HealthCheckRequest{Service: s})
		if err != nil {
			return nil, err
		}
		all[s] = answer
	}
	return &healthpb.HealthListResponse{Statuses: all}, nil
}

func (h *Health) turns(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	err := h.Alive(ctx)
	if err != nil {
		h.Logger.Warn("the consensus does not answer", "err", err)
	}
	return err == nil
}

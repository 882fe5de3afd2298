package node

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/transport"
)

// wellness is what a process says of itself, all services at once.
func (w *world) wellness(p *process) map[string]bool {
	w.t.Helper()
	reply, err := p.answers().List(w.ctx(), &healthpb.HealthListRequest{})
	w.must(err)
	well := map[string]bool{}
	for service, s := range reply.GetStatuses() {
		well[service] = s.GetStatus() == healthpb.HealthCheckResponse_SERVING
	}
	return well
}

// TestHealthOfALife follows a node through its states: nobody may take a sealed or a cut off node for a dead one, nor for one that
// uses keys.
func TestHealthOfALife(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		becomes := func(p *process, what string, want map[string]bool) {
			t.Helper()
			var got map[string]bool
			w.within(15*time.Second, string(p.id)+" is "+what, func() bool {
				got = w.wellness(p)
				return cmp.Equal(got, want)
			})
		}
		sealed := map[string]bool{transport.HealthNode: true, transport.HealthUnsealed: false, transport.HealthServing: false}
		serving := map[string]bool{transport.HealthNode: true, transport.HealthUnsealed: true, transport.HealthServing: true}
		alone := map[string]bool{transport.HealthNode: true, transport.HealthUnsealed: true, transport.HealthServing: false}
		first := w.form(3)
		for _, p := range w.live() {
			becomes(p, "sealed", sealed)
		}
		w.genesis(first)
		w.unseal(w.ids()...)
		for _, p := range w.live() {
			becomes(p, "serving", serving)
		}
		for _, p := range []*process{w.leader(), w.followers()[0]} {
			w.isolate(p.id)
			becomes(p, "cut off", alone)
			w.rejoin(p.id)
			becomes(p, "back", serving)
		}
	})
}

// TestHealthSpeaksTheStandardProtocol: NOT_FOUND for what it does not know, so that any probe of that protocol can tell.
func TestHealthSpeaksTheStandardProtocol(t *testing.T) {
	t.Parallel()
	if _, err := new(transport.Health).Check(t.Context(), &healthpb.HealthCheckRequest{Service: "other"}); status.Code(err) != codes.NotFound {
		t.Error(err)
	}
}

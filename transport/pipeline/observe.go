package pipeline

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/metrics"
	"github.com/conclave-vault/conclave/transport/traces"
	"github.com/conclave-vault/conclave/vault/policy"
)

// observer counts every call that comes through the door, and traces some.
type observer struct {
	registry *prometheus.Registry
	calls    *metrics.Calls
	tracer   *traces.Tracer // nil: tracing is off
	known    func(policy.Principal) error
	start    time.Time // time.Since reads one clock, time.Now two
}

func newObserver(cfg Config, api inside, port *refusal.Log) observer {
	registry := cfg.Metrics
	counter := func(name, help string, read func() uint64) {
		registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(read()) }))
	}
	counter("conclave_port_refusals_total", "Connections and calls that the client port rejected because of a failed handshake or a limit.",
		port.Total)
	if cfg.Tracer != nil {
		counter("conclave_spans_dropped_total", "Spans that did not reach the collector.", cfg.Tracer.Dropped)
	}
	o := observer{registry, metrics.NewCalls(registry), cfg.Tracer, cfg.Vault.Control.Known, time.Now()}
	for name, m := range api.methods {
		o.calls.Add(name, m.unary != nil) // a stream lasts as long as its reader likes
	}
	return o
}

// observation is a call under way.
type observation struct {
	began time.Duration
	span  *traces.Span
	asked *policy.Asked // nil: the call was refused at once
}

// begin traces only the API's methods, and only for callers whom the cluster knows: a stranger writes nothing to the collector.
func (o *observer) begin(ctx context.Context, r *request) (context.Context, observation) {
	seen := observation{began: time.Since(o.start)}
	if o.tracer == nil || !o.calls.Has(r.method) {
		return ctx, seen
	}
	if who, err := r.visitor.principal(); err == nil && o.known(who) == nil {
		ctx, seen.span = o.tracer.Start(ctx, r.method[1:], metadata.ValueFromIncomingContext(ctx, traces.Header))
	}
	return ctx, seen
}

func (o *observer) end(seen observation, r *request, err error) {
	outcome, action := kind.Of(err), ""
	if seen.asked != nil {
		action = string(seen.asked.Action())
	}
	o.calls.Count(r.method, action, outcome, time.Since(o.start)-seen.began)
	if seen.span != nil {
		id, _ := r.name()
		failed := err != nil && outcome.HTTP() >= http.StatusInternalServerError // to OpenTelemetry a caller's mistake is no error of the server
		seen.span.End(failed, "rpc.method", r.method[1:], "conclave.action", action, "conclave.protocol", r.visitor.door, "conclave.request_id", id, "conclave.refusal", string(outcome))
	}
}

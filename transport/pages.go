package transport

import (
	"context"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/console"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/metrics"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/rest"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// pages answers what belongs to no protocol: how this node is doing, and where everything else is.
func (s *Server) pages() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", http.RedirectHandler(console.Prefix, http.StatusSeeOther))
	mux.Handle("GET /health", s.page(s.health))
	mux.Handle("GET /health/{service}", s.page(s.health))
	mux.Handle("GET /healthz", s.page(s.healthz))
	mux.Handle("GET /metrics", s.page(s.scrape))
	mux.Handle("/", s.page(func(r *http.Request) (http.Handler, error) {
		return nil, kind.New(kind.NotFound, "there is no "+r.URL.EscapedPath()+"; the console is at /console/; the API is under /api/v1/, "+
			"and GET /api/openapi.json describes it; Vault's is under /v1/; GET /health, /healthz and /metrics say how the node does", nil)
	}))
	return mux
}

func isHealthCheck(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/health") }

// page runs prepare in the pipeline, and then the handler that it returned.
func (s *Server) page(prepare func(*http.Request) (http.Handler, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var reply http.Handler
		err := s.pipeline.Page(r, func(ctx context.Context) (err error) {
			reply, err = prepare(r.WithContext(ctx))
			return err
		})
		if err != nil {
			rest.Refuse(w, err)
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		reply.ServeHTTP(w, r)
	}
}

// health answers load balancers and supervisors: 200 if the node, or what a service needs of it, does well, else 503.
func (s *Server) health(r *http.Request) (http.Handler, error) {
	service := r.PathValue("service")
	if service != "" {
		service = "conclave." + service
	}
	checked, err := s.checks.Check(r.Context(), &healthpb.HealthCheckRequest{Service: service})
	if err != nil {
		return nil, err
	}
	code := http.StatusOK
	if checked.GetStatus() != healthpb.HealthCheckResponse_SERVING {
		code = http.StatusServiceUnavailable
	}
	body := map[string]string{"node": s.cfg.Node, "status": strings.ToLower(checked.GetStatus().String())}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { rest.Reply(w, code, body) }), nil
}

// healthz is /health/serving under the name that load balancers expect.
func (s *Server) healthz(r *http.Request) (http.Handler, error) {
	r.SetPathValue("service", "serving")
	return s.health(r)
}

// scrape answers Prometheus from this node's memory, sealed or not, with a quorum or without.
func (s *Server) scrape(r *http.Request) (http.Handler, error) {
	who, err := pipeline.Caller(r.Context())
	if err == nil {
		err = s.cfg.Vault.Control.AuthorizeHere(r.Context(), who, fsm.ReadMetrics)
	}
	if err != nil {
		return nil, err
	}
	events := prometheus.NewRegistry() // they differ by caller
	events.MustRegister(metrics.Gauges(func(p metrics.Scrape) {
		critical, warning := s.cfg.Vault.Misuse.Tallies(who)
		p.Events(alert.Critical, critical.Open, critical.Raised.Time())
		p.Events(alert.Warning, warning.Open, warning.Raised.Time())
	}))
	families, err := prometheus.Gatherers{s.cfg.Metrics, events}.Gather() // inside the pipeline, which logs an error and hides its text
	gathered := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return families, nil })
	return promhttp.HandlerFor(gathered, promhttp.HandlerOpts{DisableCompression: true}), err
}

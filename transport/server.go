package transport

import (
	"cmp"
	"context"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/console"
	"github.com/conclave-vault/conclave/transport/ethereum"
	"github.com/conclave-vault/conclave/transport/kmip"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/publish"
	"github.com/conclave-vault/conclave/transport/rest"
	"github.com/conclave-vault/conclave/transport/tang"
	"github.com/conclave-vault/conclave/transport/transit"
)

// Server serves the public API by every protocol.
type Server struct {
	cfg      pipeline.Config
	checks   *Health
	pipeline *pipeline.Pipeline
}

// New makes a server; it starts nothing. /metrics shows cfg.Metrics, which may be nil if the node has no numbers of its own.
func New(cfg pipeline.Config, health *Health) *Server {
	cfg.Metrics = cmp.Or(cfg.Metrics, prometheus.NewRegistry())
	p := pipeline.New(cfg, api.New(cfg.Node, cfg.Vault), health)
	s := &Server{cfg: cfg, checks: health, pipeline: p}
	ready := func(context.Context) error { return p.Explain(health.Ready()) }
	certificate := func(ctx context.Context) string { return pipeline.CredentialOf(ctx).Certificate }
	web := console.New(p.Client(), console.Node{Secret: cfg.Vault.Members.Secret, Reset: s.factorReset, Certificate: certificate})
	caller := func(ctx context.Context) string { return string(pipeline.CredentialOf(ctx).Holder) }
	callers := &transit.CallerLog{Logger: cfg.Logger, Caller: caller}
	p.Accept(p.HTTP(
		pipeline.Route{Prefix: rest.Prefix, Handler: rest.New(p.Client()), Refuse: rest.Refuse},
		pipeline.Route{
			Prefix: transit.Prefix, Handler: transit.New(p.Client(), ready, callers), Refuse: transit.Refuse,
			Authorization: transit.Authorization, Probe: transit.Probe, Fragile: transit.Fragile, LargerBody: transit.LargerBody,
		},
		pipeline.Route{Prefix: ethereum.Prefix, Handler: ethereum.New(p.Client()), Refuse: ethereum.Refuse},
		pipeline.Route{Prefix: publish.Prefix, Handler: publish.New(p.Client()), Refuse: rest.Refuse, Public: true},
		pipeline.Route{Prefix: console.Prefix, Handler: web, Refuse: web.Refuse, Authorization: web.Authorization, Linkable: true},
		aws.XKS(p, cfg.Vault.Control.State, s.fleet), aws.KMS(p, cfg.Vault.Control.State), tang.Route(p),
		pipeline.Route{Prefix: "/", Handler: s.pages(), Refuse: rest.Refuse, Probe: isHealthCheck},
	))
	if cfg.TangListener != nil {
		p.Accept(p.PlainHTTP(cfg.TangListener, tang.New(p)))
	}
	return s
}

// ServeKMIP adds KMIP at a port of its own, which the server closes when it ends. Call it before Run.
func (s *Server) ServeKMIP(l net.Listener) {
	s.pipeline.Accept(kmip.Protocol(s.pipeline, l, func() error {
		if s.cfg.Vault.Crypto.ServesAvailable() { // after the loss of the quorum, no other host could serve those keys either
			return nil
		}
		return s.checks.Ready()
	}))
}

// Run serves until ctx ends, then lets calls under way finish for a moment.
func (s *Server) Run(ctx context.Context) error { return s.pipeline.Serve(ctx) }

// Refused counts the requests that were refused for the caller's identity or rights, or for a key's state or budget.
func (s *Server) Refused() uint64 { return s.pipeline.Refused() }

// factorReset is console.Node.Reset. A reset is a restriction, so a node that serves has heard of it.
func (s *Server) factorReset(ctx context.Context, since uint64) bool {
	now, who := s.cfg.Vault.Control.State(), pipeline.CredentialOf(ctx).Holder
	f := now.Factors().Of(who)
	return who != "" && now.Applied() >= since && (f == nil || f.Since != since)
}

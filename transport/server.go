package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/conclave-vault/conclave/cluster/refusal"
	"github.com/conclave-vault/conclave/transport/traces"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
)

// Config of a Server; every field is needed unless it says otherwise.
type Config struct {
	Node     string
	Vault    *vault.Vault
	Listener net.Listener
	TLS      *tls.Config
	Health   *Health
	Logger   *slog.Logger
	// Capacity is how many cores' worth of work clients get, together; 0: three quarters of the machine's.
	Capacity float64
	// Metrics is what /metrics shows. The server adds its own numbers; nil: it shows only those.
	Metrics *prometheus.Registry
	// Tracer gets the spans of calls, and whoever opened it closes it; nil: tracing is off.
	Tracer *traces.Tracer
	// Unary and Stream stand around every call, outside of all that the server does. None in service; tests make a node misbehave with them.
	Unary  []grpc.UnaryServerInterceptor
	Stream []grpc.StreamServerInterceptor
}

// Server serves the public API.
type Server struct {
	cfg      Config
	rpc      *grpc.Server
	web      *http.Server
	webPort  *webPort
	inFlight *inFlight
	rates    *rates
	door     *door
	refusals *refusal.Log // of connections
}

// answering is who answers the calls of a service.
type answering struct {
	node  string
	vault *vault.Vault
}

// The services of the API.
type (
	keysServer struct {
		vaultpb.UnimplementedKeysServer
		answering
	}
	classesServer struct {
		vaultpb.UnimplementedClassesServer
		answering
	}
	cryptoServer struct {
		vaultpb.UnimplementedCryptoServer
		answering
	}
	clusterServer struct {
		vaultpb.UnimplementedClusterServer
		answering
	}
	accessServer struct {
		vaultpb.UnimplementedAccessServer
		answering
	}
	approvalsServer struct {
		vaultpb.UnimplementedApprovalsServer
		answering
	}
	loginsServer struct {
		vaultpb.UnimplementedLoginsServer
		answering
	}
	issuersServer struct {
		vaultpb.UnimplementedIssuersServer
		answering
	}
	logServer struct {
		vaultpb.UnimplementedLogServer
		answering
	}
	ceremoniesServer struct {
		vaultpb.UnimplementedCeremoniesServer
		answering
	}
)

// Refused counts the requests that were refused for the caller's identity or rights, or for a key's state or budget.
func (s *Server) Refused() uint64 { return s.door.refused.Load() }

// New makes a server; it starts nothing.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg}
	s.door = &door{
		node: cfg.Node, awaitIndex: cfg.Vault.Control.AwaitIndex, current: cfg.Vault.Control.Current, known: cfg.Vault.Control.Known,
		record: cfg.Vault.Uses.Log(), log: cfg.Logger, denials: refusal.NewRequests(cfg.Logger, "api"), bind: cfg.Vault.Members.Bind,
	}
	s.refusals = refusal.New(cfg.Logger, "api")
	s.refusals.Also = func(remote net.Addr, purpose string, err error) {
		if !errors.Is(err, errHungUp) {
			s.door.record.RefuseConnection("api", remote, purpose, err)
		}
	}
	s.inFlight = newInFlight(cfg.Node, s.refusals, cfg.Vault.Control.Known)
	s.rates = newRates(cfg.Node, cmp.Or(cfg.Capacity, defaultCapacity*float64(runtime.GOMAXPROCS(0))), cfg.Vault.Control.State, cfg.Vault.Control.Known)
	s.webPort = newWebPort(cfg.Listener.Addr())
	s.rpc = grpc.NewServer(
		grpc.ForceServerCodecV2(codec{encoding.GetCodecV2(proto.Name), newBacklog(maxUnsent)}),
		grpc.Creds(newGreeter(cfg.TLS, s.refusals.Refused, s.webPort, cfg.Vault.Control.State, cfg.Vault.Control.Clock.Known)),
		grpc.MaxRecvMsgSize(maxRequest), grpc.MaxSendMsgSize(maxReply), grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes), grpc.StaticStreamWindowSize(window), grpc.StaticConnWindowSize(window),
		grpc.InTapHandle(s.tap), grpc.NumStreamWorkers(streamWorkers),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout, Time: probeTime, Timeout: probeTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 10 * time.Second, PermitWithoutStream: true}),
		grpc.ChainUnaryInterceptor(address), grpc.ChainUnaryInterceptor(cfg.Unary...), grpc.ChainUnaryInterceptor(s.unary),
		grpc.ChainStreamInterceptor(cfg.Stream...), grpc.ChainStreamInterceptor(s.stream),
		// Stop returns when no call runs any more: the token that calls use is closed after it.
		grpc.WaitForHandlers(true),
	)
	healthpb.RegisterHealthServer(s.rpc, cfg.Health)
	node := answering{cfg.Node, cfg.Vault}
	within := inside{s, make(map[string]insideMethod)}
	for service, answers := range map[*grpc.ServiceDesc]any{
		&vaultpb.Keys_ServiceDesc: keysServer{answering: node}, &vaultpb.Classes_ServiceDesc: classesServer{answering: node},
		&vaultpb.Crypto_ServiceDesc: cryptoServer{answering: node}, &vaultpb.Cluster_ServiceDesc: clusterServer{answering: node},
		&vaultpb.Access_ServiceDesc: accessServer{answering: node}, &vaultpb.Approvals_ServiceDesc: approvalsServer{answering: node}, &vaultpb.Logins_ServiceDesc: loginsServer{answering: node},
		&vaultpb.Issuers_ServiceDesc: issuersServer{answering: node}, &vaultpb.Log_ServiceDesc: logServer{answering: node}, &vaultpb.Ceremonies_ServiceDesc: ceremoniesServer{answering: node},
	} {
		s.rpc.RegisterService(service, answers)
		within.add(service, answers)
	}
	s.door.observer = newObserver(cfg, within, s.refusals)
	s.web = s.newWeb(within)
	return s
}

// Run serves until ctx ends, then lets calls under way finish for a moment.
func (s *Server) Run(ctx context.Context) error {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		<-ctx.Done()
		patience, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		hard := context.AfterFunc(patience, s.rpc.Stop)
		defer hard()
		s.rpc.GracefulStop()
		if s.web.Shutdown(patience) != nil {
			_ = s.web.Close()
		}
	}()
	defer s.refusals.Close()
	defer s.door.denials.Close()
	p := newPort(s.cfg.Listener, s.refusals, s.cfg.Vault.Control.Known, s.inFlight.busy)
	following := make(chan struct{})
	go func() {
		defer close(following)
		for at, err := s.cfg.Vault.Control.NextRestriction(ctx, 0); err == nil; at, err = s.cfg.Vault.Control.NextRestriction(ctx, at) {
			p.expel()
		}
	}()
	web := make(chan error, 1)
	go func() { web <- s.web.Serve(s.webPort) }()
	err := s.rpc.Serve(p)
	if ctx.Err() == nil {
		return fmt.Errorf("serving clients: %w", err)
	}
	<-stopped
	<-following
	<-web
	return nil
}

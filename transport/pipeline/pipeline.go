package pipeline

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/conclave-vault/conclave/internal/descriptors"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/traces"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Config of a Pipeline; every field is needed unless it says otherwise.
type Config struct {
	Node     string
	Vault    *vault.Vault
	Listener net.Listener
	// Certificate returns the node's present certificate. It is called for each connection.
	Certificate func() *tls.Certificate
	Logger      *slog.Logger
	// AllowTLS12 also accepts clients that cannot use TLS 1.3. Optional.
	AllowTLS12 bool
	// HostCertificates are shown instead of Certificate to clients that ask for their host names. Optional.
	HostCertificates HostCertificates
	// TangListener is a port for Tang over plain HTTP. Optional.
	TangListener net.Listener
	// Capacity is how many cores' worth of work clients get, together; 0: three quarters of the machine's.
	Capacity float64
	// Memory bounds clients' large requests, unread replies and streams together, in bytes; 0: 256 MiB.
	Memory int
	// Descriptors is the process's limit, which reduces the number of connections if it is low. Optional.
	Descriptors descriptors.Limit
	// Metrics gets the pipeline's numbers.
	Metrics *prometheus.Registry
	// Tracer gets the spans of calls, and whoever opened it closes it; nil: tracing is off.
	Tracer *traces.Tracer
	// Unary and Stream stand around every gRPC call, outside of all that the pipeline does. Only tests set them, to make a node misbehave.
	Unary  []grpc.UnaryServerInterceptor
	Stream []grpc.StreamServerInterceptor
}

// Pipeline is what every request passes, whichever protocol it comes by.
type Pipeline struct {
	cfg       Config
	api       API
	health    healthpb.HealthServer
	protocols []Protocol
	within    inside
	inFlight  *inFlight
	rates     *rates
	memory    *memory
	door      *door
	refusals  *refusal.Log // of connections

	stopping context.Context // ends when Serve begins to stop
	stop     context.CancelFunc
}

// New makes a pipeline; it starts nothing. It panics if an RPC has no row in api.Methods.
func New(cfg Config, api API, health healthpb.HealthServer) *Pipeline {
	s, control := &Pipeline{cfg: cfg, api: api, health: health}, cfg.Vault.Control
	s.door = &door{
		node: cfg.Node, methods: maps.Clone(healthMethods), awaitIndex: control.AwaitIndex, awaitEither: control.AwaitIndexOr,
		applied: control.Applied, current: control.Current, known: control.Known,
		record: cfg.Vault.Uses.Log(), log: cfg.Logger, denials: refusal.NewRequests(cfg.Logger, "api"), bind: cfg.Vault.Members.Bind,
		misuse: cfg.Vault.Misuse, calls: cfg.Vault.Calls, state: control.State,
	}
	maps.Copy(s.door.methods, reflectionMethods)
	maps.Copy(s.door.methods, api.Methods)
	s.refusals = refusal.New(cfg.Logger, "api")
	s.refusals.Also = func(remote net.Addr, purpose string, err error) {
		if !errors.Is(err, errHungUp) && !errors.Is(err, errNotReady) { // neither says anything against the peer
			s.door.record.RefuseConnection(refusal.PortOf(remote, "api"), remote, purpose, err)
		}
	}
	var callers policy.Identified // each limit asks about every call
	known := func(p policy.Principal) error { return callers.Identify(control.State(), p) }
	s.inFlight = newInFlight(cfg.Node, s.refusals, known)
	s.rates = newRates(cfg.Node, cmp.Or(cfg.Capacity, DefaultCapacity*float64(runtime.GOMAXPROCS(0))), control.State, known)
	s.door.rates = s.rates
	s.memory = newMemory(cfg.Node, cmp.Or(cfg.Memory, defaultMemory), control.Known)
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.within = inside{s, make(map[string]insideMethod)}
	api.Register(s.within, s.within)
	for name := range s.within.methods {
		m, ok := api.Methods[name]
		if !ok {
			panic("pipeline: the table of methods has no row for " + name)
		}
		m.undated = requestHasNoDate(name)
		s.door.methods[name] = m
	}
	s.door.observer = newObserver(cfg, s.within, s.refusals)
	return s
}

// Client returns a connection to the API of this node, for a protocol to use inside Run.
func (s *Pipeline) Client() grpc.ClientConnInterface { return s.within }

// Explain turns an error of the layers below into one of package kind, which a caller may read.
func (s *Pipeline) Explain(err error) error { return s.door.explain(err) }

// Refused counts the requests that were refused for the caller's identity or rights, or for a key's state or budget.
func (s *Pipeline) Refused() uint64 { return s.door.refused.Load() }

// Serve serves gRPC and the accepted protocols until ctx ends, then lets calls under way finish for a moment.
func (s *Pipeline) Serve(ctx context.Context) error {
	defer s.refusals.Close()
	defer s.door.denials.Close()
	control := s.cfg.Vault.Control
	p := newPort(s.cfg.Listener, s.cfg.Descriptors, s.refusals, control.Known, s.inFlight.busy)
	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error {
		for at, err := control.NextRestriction(ctx, 0); err == nil; at, err = control.NextRestriction(ctx, at) {
			p.expel()
		}
		return nil
	})
	var alpn []string
	others := map[string]*handover{}
	for _, protocol := range s.protocols {
		l := newHandover(protocol.Name, cmp.Or(protocol.Listener, s.cfg.Listener).Addr())
		for _, name := range protocol.ALPN {
			if others[name] = l; name != "" {
				alpn = append(alpn, name)
			}
		}
		if protocol.plain {
			all.Go(func() error { return p.acceptPlain(ctx, protocol.Listener, l, control.Clock.Known) })
		} else if protocol.Listener != nil {
			own := s.greeter(nil, map[string]*handover{"": l})
			own.config.DynamicRecordSizingDisabled = true // some clients take one TLS record for one message
			all.Go(func() error { return own.greetAt(ctx, p, protocol) })
		}
		all.Go(func() error {
			defer l.close()
			return protocol.Serve(ctx, l)
		})
	}
	// gRPC comes last, because browsers and curl offer HTTP/2 too.
	rpc := s.newGRPC(s.greeter(append(alpn, protocolGRPC), others))
	all.Go(func() error {
		if err := rpc.Serve(p); ctx.Err() == nil {
			return err
		}
		return nil
	})
	all.Go(func() error {
		<-ctx.Done()
		s.stop()
		defer time.AfterFunc(StopTimeout, rpc.Stop).Stop()
		rpc.GracefulStop()
		return nil
	})
	if err := all.Wait(); err != nil {
		return fmt.Errorf("serving clients: %w", err)
	}
	return nil
}

func (s *Pipeline) greeter(alpn []string, others map[string]*handover) greeter {
	config, control := serverTLS(s.cfg.Certificate, alpn), s.cfg.Vault.Control
	if s.cfg.AllowTLS12 {
		allowTLS12(config)
	}
	s.cfg.HostCertificates.addToConfig(config)
	return greeter{credentials.NewTLS(config), config, s.refusals.Refused, others, control.State, clock(control.Clock.Known).cached()}
}

// newGRPC makes grpc-go's own server: behind net/http a call would cost more than twice as much.
func (s *Pipeline) newGRPC(g greeter) *grpc.Server {
	rpc := grpc.NewServer(
		grpc.ForceServerCodecV2(codec{encoding.GetCodecV2(proto.Name), s.memory}),
		grpc.Creds(g),
		grpc.MaxRecvMsgSize(maxRequest), grpc.MaxSendMsgSize(MaxReply), grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes), grpc.StaticStreamWindowSize(window), grpc.StaticConnWindowSize(window),
		grpc.InTapHandle(s.tap), grpc.NumStreamWorkers(streamWorkers),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout, Time: probeTime, Timeout: probeTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 10 * time.Second, PermitWithoutStream: true}),
		s.unaryInterceptors(),
		grpc.ChainStreamInterceptor(s.cfg.Stream...), grpc.ChainStreamInterceptor(s.stream),
		// Stop returns when no call runs any more: the token that calls use is closed after it.
		grpc.WaitForHandlers(true),
	)
	healthpb.RegisterHealthServer(rpc, s.health)
	reflection.Register(rpc)
	s.api.Register(rpc, s.within)
	return rpc
}

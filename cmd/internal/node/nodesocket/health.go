package nodesocket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/transport"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/guard"
)

// Limits of the health socket. Whoever asks is on this machine and wants to know it quickly; two PINs fit into a message.
const (
	maxHealthMessage  = 4 << 10
	maxHealthStreams  = 16
	healthIdleTimeout = 10 * time.Second
)

// Server is the socket by which a node answers its own user on this machine: how it does, and to an order to change its token's PIN.
type Server struct {
	listener net.Listener
	rpc      *grpc.Server
	Disk     *space.Disk     // may be nil
	Words    func() []string // see HealthReport
	Logs     func() string   // the same
	Host     func() string   // the same
	Level    func() string   // the same; it may be nil
}

// Headers beside every answer, for which the protocol for health has no place: the fingerprint of the node's keys, and what is wrong with its disk.
const fingerprintHeader, diskHeader = "conclave-fingerprint", "conclave-disk"

// wordsHeader has HealthReport.Words.
const wordsHeader = "conclave-words"

// logsHeader has HealthReport.Logs. It is binary, because it may quote a path.
const logsHeader = "conclave-logs-bin"

// hostHeader has HealthReport.Host.
const hostHeader = "conclave-host-bin"

// levelHeader has HealthReport.Level.
const levelHeader = "conclave-level"

// whyHeader carries the reason of a no.
const whyHeader = "conclave-why"

// New makes the server; it starts nothing. why explains that there is no leader, and is empty if there is one.
func New(l net.Listener, answers *transport.Health, fingerprint string, why func(context.Context) string) *Server {
	h := &Server{listener: l, Words: func() []string { return nil }, Logs: func() string { return "" }}
	h.Host = func() string { return "" }
	h.rpc = grpc.NewServer(
		grpc.UnaryInterceptor(func(ctx context.Context, q any, _ *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
			header := metadata.Pairs(fingerprintHeader, fingerprint, diskHeader, h.Disk.Report().Trouble(), logsHeader, h.Logs())
			header.Set(wordsHeader, h.Words()...)
			header.Set(hostHeader, h.Host())
			if h.Level != nil {
				header.Set(levelHeader, h.Level())
			}
			reply, err := answer(ctx, q)
			if checked, ok := reply.(*healthpb.HealthCheckResponse); ok && checked.GetStatus() != healthpb.HealthCheckResponse_SERVING {
				header.Set(whyHeader, cmp.Or(unable(answers.Ready()), why(ctx)))
			}
			return reply, errors.Join(err, grpc.SetHeader(ctx, header))
		}),
		grpc.MaxRecvMsgSize(maxHealthMessage), grpc.MaxConcurrentStreams(maxHealthStreams), grpc.ConnectionTimeout(healthIdleTimeout),
		grpc.WaitForHandlers(true), // they ask the consensus, which ends after this server
	)
	healthpb.RegisterHealthServer(h.rpc, answers)
	return h
}

// unable is why a node uses no keys whoever leads: it is a witness, or was drained.
func unable(ready error) string {
	if why, found := strings.CutPrefix(fmt.Sprint(ready), guard.ErrNoLease.Error()+": "); found {
		return why
	}
	return ""
}

// Run serves until ctx ends.
func (h *Server) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, h.rpc.Stop)
	defer stop()
	err := h.rpc.Serve(h.listener)
	if ctx.Err() != nil {
		h.rpc.Stop() // Serve returns early; this waits for handlers
		return nil
	}
	return fmt.Errorf("serving health: %w", err)
}

// maxSocketPath is what sockaddr_un of Linux holds, without the zero at its end.
const maxSocketPath = 107

// Listen makes the socket, for its owner alone. What a process that was killed has left there goes first: the lock on the
// token says that no other one lives in this data directory.
func Listen(dataDir string) (*net.UnixListener, error) {
	path := filepath.Join(dataDir, datadir.HealthFile)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("the health socket of an earlier process: %w", err)
	}
	var l *net.UnixListener
	err := withSocket(dataDir, func(addr *net.UnixAddr) (err error) {
		l, err = net.ListenUnix("unix", addr)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("the health socket %s: %w", path, err)
	}
	l.SetUnlinkOnClose(false) // by a name that may not be its name any more; the node removes it itself
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("the health socket: %w", err), l.Close())
	}
	return l, nil
}

// dialHealth connects to the socket of a running node.
func dialHealth(ctx context.Context, dataDir string) (conn net.Conn, err error) {
	err = withSocket(dataDir, func(addr *net.UnixAddr) (err error) {
		conn, err = (&net.Dialer{}).DialContext(ctx, "unix", addr.Name)
		return err
	})
	return conn, err
}

// connectHealth makes a client of a running node's socket. It fails at once if nobody listens.
func connectHealth(ctx context.Context, dataDir string) (*grpc.ClientConn, error) {
	conn, err := dialHealth(ctx, dataDir)
	if err != nil {
		return nil, err
	}
	client, err := grpc.NewClient("passthrough:///"+datadir.HealthFile, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(), grpc.WithIdleTimeout(0),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return conn, nil }))
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	client.Connect() // so that the connection is gRPC's to close
	return client, nil
}

// withSocket gives use an address of the socket. A path that is too long for the kernel goes through a descriptor of its folder,
// so that a data directory may lie as deep as it likes.
func withSocket(dataDir string, use func(*net.UnixAddr) error) error {
	path := filepath.Join(dataDir, datadir.HealthFile)
	if len(path) <= maxSocketPath {
		return use(&net.UnixAddr{Net: "unix", Name: path})
	}
	dir, err := system.OpenPath(dataDir)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	err = use(&net.UnixAddr{Net: "unix", Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), datadir.HealthFile)})
	if err != nil {
		return fmt.Errorf("%s is longer than the limit of %d bytes for a socket path, so it is reached through /proc: %w",
			path, maxSocketPath, err)
	}
	return nil
}

// healthTimeout bounds the whole question: a node that needs longer is not well.
const healthTimeout = 3 * time.Second

// healthQuestions are what --service takes, and the services that must be well, in the order in which they explain a no.
var healthQuestions = map[string][]string{
	"node":     {transport.HealthNode},
	"unsealed": {transport.HealthNode, transport.HealthUnsealed},
	"serving":  {transport.HealthNode, transport.HealthUnsealed, transport.HealthServing},
}

// HealthReport is what `conclave health` prints when all is well.
type HealthReport struct {
	Node    string `json:"node"`
	Service string `json:"service"`
	Status  string `json:"status"`
	// Fingerprint is of the node's keys, as its own process has them: custodians compare it before they sign a roster with the node.
	Fingerprint string `json:"fingerprint"`
	// KeyWords are the fingerprint as verification words.
	KeyWords string `json:"key_words,omitempty"`
	// Words are those of each open ceremony that deals shares, or else of the roster in force. A node says only words that stand for its own keys.
	Words []string `json:"words,omitempty"`
	// Trouble is why the node uses no keys now; empty: it does.
	Trouble string `json:"trouble"`
	// Disk says that the disk of its data directory is nearly full, or will be soon; empty: neither.
	Disk string `json:"disk"`
	// Logs says that its usage log is full or will be soon, or that its archive is behind.
	Logs string `json:"logs,omitempty"`
	// Host says that its HSM keeps failing, or that its program or a library was replaced after it started.
	Host string `json:"host,omitempty"`
	// Level says that the cluster's feature level is too low to serve applications. The node still counts as serving, because a load
	// balancer must lead administrators to it.
	Level string `json:"level,omitempty"`
}

// healthMeanings say what SERVING means for each value of --service.
var healthMeanings = map[string]string{
	"node":     "the process is up; to ask whether it uses keys, add --service serving",
	"unsealed": "the node is unsealed; to ask whether it uses keys, use --service serving",
	"serving":  "the node uses keys",
}

// ForPeople says which service the status is about, because a sealed node is SERVING as a process.
func (r HealthReport) ForPeople() any { // any: cli.Env.Print looks for this signature
	meaning := healthMeanings[r.Service]
	if r.Service == "serving" && r.Level != "" {
		meaning = "the node answers administrators, but no application"
	}
	r.Status = fmt.Sprintf("%s for service %q: %s", r.Status, r.Service, meaning)
	return r
}

// CheckService refuses a name that AskHealth does not know.
func CheckService(service string) error {
	if _, known := healthQuestions[service]; !known {
		there := strings.Join(slices.Sorted(maps.Keys(healthQuestions)), ", ")
		return kind.New(kind.InvalidArgument, fmt.Sprintf("unknown service %q; there are: %s", service, there), nil)
	}
	return nil
}

// AskHealth asks the running node whether a service is well, and fails if it is not.
func AskHealth(ctx context.Context, cfg config.Config, service string) (HealthReport, error) {
	if err := CheckService(service); err != nil {
		return HealthReport{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	said, err := askHealth(ctx, cfg, healthQuestions[service])
	if err != nil {
		return HealthReport{}, err
	}
	trouble := ""
	if _, err := askHealth(ctx, cfg, healthQuestions["serving"]); err != nil {
		trouble = err.Error()
	}
	keyWords := ""
	if f, ok := fsm.ParseFingerprint(strings.Join(said.Get(fingerprintHeader), "")); ok {
		keyWords = ceremony.Words(f, " ")
	}
	return HealthReport{
		KeyWords: keyWords, Trouble: trouble, Words: said.Get(wordsHeader), Logs: strings.Join(said.Get(logsHeader), ""),
		Node: cfg.Node, Service: service, Status: healthpb.HealthCheckResponse_SERVING.String(),
		Host:        strings.Join(said.Get(hostHeader), ""),
		Fingerprint: strings.Join(said.Get(fingerprintHeader), ""), Disk: strings.Join(said.Get(diskHeader), ""),
		Level: strings.Join(said.Get(levelHeader), ""),
	}, nil
}

// askHealth says which of the services is the first that is not well; nil if all are. said is what came beside the answer.
func askHealth(ctx context.Context, cfg config.Config, services []string) (said metadata.MD, err error) {
	client, err := connectHealth(ctx, cfg.DataDir)
	if err != nil {
		if other := datadir.Check(cfg.DataDir); other != nil { // only now: a running node of another release may well answer
			return nil, kind.New(kind.Unavailable, fmt.Sprintf("node %s does not answer: %v", cfg.Node, other), nil)
		}
		return nil, kind.New(kind.Unavailable, fmt.Sprintf("node %s does not run here: %v", cfg.Node, err),
			map[string]string{kind.MetaTry: "conclave server --config FILE   (or wait until it has started, and joined)"})
	}
	defer client.Close()
	for _, s := range services {
		reply, err := healthpb.NewHealthClient(client).Check(ctx, &healthpb.HealthCheckRequest{Service: s}, grpc.Header(&said))
		if err != nil {
			return nil, kind.New(kind.Unavailable, fmt.Sprintf("node %s does not answer: %v", cfg.Node, kind.Received(err)), nil)
		}
		if reply.GetStatus() != healthpb.HealthCheckResponse_SERVING {
			return nil, unwell(cfg.Node, s, strings.Join(said.Get(whyHeader), ""))
		}
	}
	return said, nil
}

func unwell(node, service, why string) error {
	if why != "" {
		why = "; " + why
	}
	switch service {
	case transport.HealthUnsealed:
		return kind.New(kind.Sealed, "node "+node+" is sealed"+why, nil)
	case transport.HealthServing:
		return kind.New(kind.Unavailable, "node "+node+" holds no serving lease: "+cmp.Or(strings.TrimPrefix(why, "; "), "it does not reach the cluster's leader"), nil)
	}
	return kind.New(kind.Unavailable, "node "+node+" is up, but Raft is not responding; its log says why", nil)
}

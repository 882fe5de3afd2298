package bench

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/conclave-vault/conclave/cluster/store"
)

// The floor is what no vault on these libraries can be faster than: a gRPC server that answers with what it got, and three raft nodes whose state
// machine does nothing. It is a process of its own, so that what it uses can be told from what the caller uses.

const (
	floorNodes   = 3
	floorTimeout = 30 * time.Second
	floorWindow  = 2 << 20 // fixed, as the node's and its clients': else each call has a ping
	echoMethod   = "/conclave.bench.Floor/Echo"
	appendMethod = "/conclave.bench.Floor/Append"
)

// floorReady is the line by which the process tells where it serves.
type floorReady struct {
	Address     string `json:"address"`
	Certificate []byte `json:"certificate"` // DER
}

func floorCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use: "floor", Short: "Run the baseline servers for the cluster benchmark until stdin is closed", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return serveFloor(dir, cmd.InOrStdin(), cmd.OutOrStdout()) },
	}
	cmd.Flags().StringVar(&dir, "dir", "", "an empty directory for the Raft logs")
	_ = cmd.MarkFlagRequired("dir")
	return cmd
}

func serveFloor(dir string, lifeline io.Reader, out io.Writer) error {
	leader, stop, err := bareRaft(dir)
	if err != nil {
		return err
	}
	defer stop()
	cert, err := selfSigned()
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := grpc.NewServer(grpc.NumStreamWorkers(64), grpc.StaticStreamWindowSize(floorWindow), grpc.StaticConnWindowSize(floorWindow),
		grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAnyClientCert, MinVersion: tls.VersionTLS13})))
	server.RegisterService(&grpc.ServiceDesc{ServiceName: "conclave.bench.Floor", HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{
		method("Echo", func([]byte) error { return nil }),
		method("Append", func(entry []byte) error { return leader.Apply(entry, floorTimeout).Error() }),
	}}, nil)
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	if err := json.NewEncoder(out).Encode(floorReady{listener.Addr().String(), cert.Certificate[0]}); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, lifeline)
	server.Stop()
	return errors.Join(err, <-served)
}

func method(name string, do func([]byte) error) grpc.MethodDesc {
	return grpc.MethodDesc{MethodName: name, Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var in wrapperspb.BytesValue
		if err := decode(&in); err != nil {
			return nil, err
		}
		if err := do(in.GetValue()); err != nil {
			return nil, status.Error(codes.Unavailable, err.Error())
		}
		return &in, nil
	}}
}

// bareRaft runs three nodes on disks and connections of their own, and returns the one that leads.
func bareRaft(dir string) (leader *raft.Raft, stop func(), err error) {
	var (
		voters     raft.Configuration
		transports []*raft.NetworkTransport
		nodes      []*raft.Raft
		closers    []io.Closer
	)
	stop = func() {
		for _, n := range nodes {
			_ = n.Shutdown().Error() // its folder is about to be deleted
		}
		for _, c := range closers {
			_ = c.Close()
		}
	}
	defer func() {
		if err != nil {
			stop()
		}
	}()
	for i := range floorNodes {
		t, err := raft.NewTCPTransport("127.0.0.1:0", nil, floorNodes, floorTimeout, io.Discard)
		if err != nil {
			return nil, nil, err
		}
		closers, transports = append(closers, t), append(transports, t)
		voters.Servers = append(voters.Servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Address: t.LocalAddr()})
	}
	for i, t := range transports {
		cfg := raft.DefaultConfig()
		cfg.LocalID, cfg.LogOutput, cfg.NoLegacyTelemetry = voters.Servers[i].ID, io.Discard, true
		logs, err := store.OpenBolt(filepath.Join(dir, fmt.Sprintf("%d.db", i)))
		if err != nil {
			return nil, nil, err
		}
		closers = append(closers, logs)
		snapshots := raft.NewDiscardSnapshotStore()
		if err := raft.BootstrapCluster(cfg, logs, logs, snapshots, t, voters); err != nil {
			return nil, nil, err
		}
		n, err := raft.NewRaft(cfg, nothing{}, logs, logs, snapshots, t)
		if err != nil {
			return nil, nil, err
		}
		nodes = append(nodes, n)
	}
	for end := time.Now().Add(floorTimeout); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for _, n := range nodes {
			if n.State() == raft.Leader {
				return n, stop, nil
			}
		}
	}
	return nil, nil, errors.New("the baseline Raft cluster elected no leader")
}

// nothing is a state machine that does nothing.
type nothing struct{}

func (nothing) Apply(*raft.Log) any                 { return nil }
func (nothing) Snapshot() (raft.FSMSnapshot, error) { return nothing{}, nil }
func (nothing) Restore(r io.ReadCloser) error       { return r.Close() }
func (nothing) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (nothing) Release()                            {}

func selfSigned() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// floor is the running process, seen from the one that measures.
type floor struct {
	cmd      *exec.Cmd
	lifeline io.Closer
	ready    floorReady
	own      tls.Certificate
}

func startFloor(dir string) (*floor, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	own, err := selfSigned()
	if err != nil {
		return nil, err
	}
	f := &floor{cmd: exec.Command(self, "bench", "floor", "--dir", dir), own: own}
	var errs bytes.Buffer
	f.cmd.Stderr = &errs
	if f.lifeline, err = f.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := f.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := f.cmd.Start(); err != nil {
		return nil, err
	}
	if err := json.NewDecoder(out).Decode(&f.ready); err != nil {
		return nil, fmt.Errorf("the baseline server did not start: %w: %s", errors.Join(err, f.stop()), errs.String())
	}
	return f, nil
}

func (f *floor) stop() error {
	return errors.Join(f.lifeline.Close(), f.cmd.Wait())
}

func (f *floor) connect() (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+f.ready.Address, grpc.WithStaticStreamWindowSize(floorWindow), grpc.WithStaticConnWindowSize(floorWindow), grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{f.own}, MinVersion: tls.VersionTLS13,
		InsecureSkipVerify: true, // by name and chain; it is this very certificate instead
		VerifyConnection: func(s tls.ConnectionState) error {
			if !bytes.Equal(s.PeerCertificates[0].Raw, f.ready.Certificate) {
				return errors.New("another server answers")
			}
			return nil
		},
	})))
}

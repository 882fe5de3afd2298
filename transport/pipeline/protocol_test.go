package pipeline_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/health"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// lines is the smallest protocol. A request is "KEY" or "KEY TOKEN", and the answer is OK or the kind of an error.
type lines struct {
	pipeline *pipeline.Pipeline
	signed   func(key string) // runs between the signature and its release
}

func (p lines) serve(ctx context.Context, l net.Listener) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var conns sync.WaitGroup
	defer conns.Wait()
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		conns.Go(func() { p.answer(pipeline.ConnContext(ctx, conn), conn) })
	}
	return nil
}

func (p lines) answer(ctx context.Context, conn net.Conn) {
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	for requests := bufio.NewScanner(conn); requests.Scan(); {
		request := pipeline.Request{Name: "sign"}
		key, token, hasToken := strings.Cut(requests.Text(), " ")
		if hasToken {
			request.Authorization = []string{"Bearer " + token}
		}
		err := p.pipeline.Run(ctx, request, func(ctx context.Context) error {
			_, err := vaultpb.NewCryptoClient(p.pipeline.Client()).Sign(ctx, &vaultpb.SignRequest{Name: key, Data: []byte("m")})
			if err == nil {
				p.signed(key)
				_, err = pipeline.Release(ctx, conn, []byte("OK\n"))
			}
			return err
		})
		if err != nil {
			_, _ = fmt.Fprintln(conn, kind.Of(err))
		}
	}
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// dialLines serves the protocol at a port of its own or by ALPN, and connects to it as the administrator.
func dialLines(t *testing.T, c *transporttest.Cluster, ownPort bool, signed func(key string)) (ask func(line string) (string, error)) {
	t.Helper()
	node, l := c.Node("n1"), listen(t)
	p := pipeline.New(pipeline.Config{
		Node: "n1", Vault: node.Vault, Listener: l, Certificate: func() *tls.Certificate { return &node.Certificate },
		Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(),
	}, api.New("n1", node.Vault), health.NewServer())
	protocol := pipeline.Protocol{Name: "lines", ALPN: []string{"lines"}, Serve: lines{p, signed}.serve}
	if ownPort {
		l = listen(t)
		protocol.ALPN, protocol.Listener = nil, l
	}
	p.Accept(protocol)
	ended := make(chan error, 1)
	go func() { ended <- p.Serve(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{c.AdminCertificate}, NextProtos: protocol.ALPN}
	conn, err := (&tls.Dialer{Config: config}).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	answers := bufio.NewReader(conn)
	return func(line string) (string, error) {
		if _, err := fmt.Fprintln(conn, line); err != nil {
			return "", err
		}
		answer, err := answers.ReadString('\n')
		return strings.TrimSpace(answer), err
	}
}

func TestANewProtocolGetsTheWholePipeline(t *testing.T) {
	for name, ownPort := range map[string]bool{"by ALPN": false, "at its own port": true} {
		t.Run(name, func(t *testing.T) {
			c := transporttest.Start(t, "n1")
			admin := c.Client(nil)
			for _, key := range []string{"k", "late"} {
				if _, err := admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: key, Algorithm: "ed25519"}); err != nil {
					t.Fatal(err)
				}
			}
			ask := dialLines(t, c, ownPort, func(key string) {
				if key == "late" {
					c.Propose(fsm.ChangeKey{Name: "late", Action: fsm.ActionSuspend, Reason: "stolen"})
				}
			})
			// A bad token counts for its request alone. The others outnumber the node's slots, so each must give its slot back.
			if got, err := ask("k cvt_wrong"); got != string(kind.Unauthenticated) {
				t.Errorf("with a bad token: %q, %v", got, err)
			}
			for i := range 1100 {
				if got, err := ask("k"); got != "OK" {
					t.Fatalf("request %d: %q, %v", i, got, err)
				}
			}
			if got, err := ask("late"); !errors.Is(err, io.EOF) {
				t.Errorf("a signature left after its key was suspended: %q, %v", got, err)
			}
			awaitRecord(t, admin, "lines")
		})
	}
}

// awaitRecord waits until the usage log has a signature that was asked for by the protocol.
func awaitRecord(t *testing.T, log *client.Client, protocol string) {
	t.Helper()
	query := &vaultpb.ListUsesRequest{Actions: []string{string(fsm.OpSign)}, Outcomes: []string{"done"}, PageSize: 1}
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		uses, err := log.ListUses(t.Context(), query)
		if err != nil {
			t.Fatal(err)
		}
		if len(uses.GetItems()) > 0 && uses.GetItems()[0].GetDoor() == protocol {
			return
		}
	}
	t.Errorf("the usage log has no signature by %s", protocol)
}

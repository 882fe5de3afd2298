package client_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func withKeys(t *testing.T, api *client.Client, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := api.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "aes-256-gcm"}); err != nil {
			t.Fatal(err)
		}
	}
}

// crowd has many callers encrypt and decrypt texts of their own. A node's unary calls wait until it has seen a stream, so that enough
// calls are under way for one. onStream answers the streams.
func crowd(t *testing.T, onStream grpc.StreamServerInterceptor) (unary, streams int32) {
	t.Helper()
	c := transporttest.Start(t, "n1")
	api := c.Client(nil)
	withKeys(t, api, "k")
	var calls, opened atomic.Int32
	seen := make(chan struct{})
	see := sync.OnceFunc(func() { close(seen) })
	c.Server("n1").Intercept(func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		calls.Add(1)
		select {
		case <-seen:
		case <-ctx.Done():
		}
		return handle(ctx, r)
	})
	c.Server("n1").InterceptStreams(func(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		opened.Add(1)
		see()
		return onStream(srv, s, info, handle)
	})
	var callers errgroup.Group
	for i := range 16 {
		callers.Go(func() error {
			for j := range 10 {
				text := fmt.Sprint(i, j)
				sealed, err := api.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Plaintext: []byte(text)})
				if err != nil {
					return err
				}
				opened, err := api.Decrypt(t.Context(), &vaultpb.DecryptRequest{Name: "k", Ciphertext: sealed.GetCiphertext()})
				if err != nil || string(opened.GetPlaintext()) != text {
					return fmt.Errorf("%q came back as %q, %v", text, opened.GetPlaintext(), err)
				}
			}
			_, err := api.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "absent"})
			if kind.Of(err) != kind.NotFound || kind.Metadata(err)[kind.MetaNode] != "n1" {
				return fmt.Errorf("an absent key: %v with %v", err, kind.Metadata(err))
			}
			return nil
		})
	}
	if err := callers.Wait(); err != nil {
		t.Fatal(err)
	}
	return calls.Load(), opened.Load()
}

func TestConcurrentCallsShareAStream(t *testing.T) {
	unary, streams := crowd(t, func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		return handle(srv, s)
	})
	if unary > 100 || streams == 0 {
		t.Errorf("%d unary calls and %d streams for 336 operations", unary, streams)
	}
}

func TestWithoutAStreamTheCallsAreUnary(t *testing.T) {
	for name, end := range map[string]error{
		"a proxy without the route": status.Error(codes.Unimplemented, "unknown method"),
		"a full node":               kind.New(kind.Limit, "no memory", nil),
	} {
		unary, streams := crowd(t, func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error { return end })
		if unary != 336 || streams != 1 {
			t.Errorf("%s: %d unary calls and %d streams for 336 operations", name, unary, streams)
		}
	}
}

func TestWhatABrokenStreamTookIsSentAgain(t *testing.T) {
	unary, _ := crowd(t, func(_ any, s grpc.ServerStream, _ *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
		_ = s.RecvMsg(&vaultpb.BatchRequest{})
		return status.Error(codes.Unavailable, "gone")
	})
	if unary != 336 {
		t.Errorf("%d unary calls for 336 operations", unary)
	}
}

func TestACallThatTheNodeLacksSaysToUpgradeNodesFirst(t *testing.T) {
	c := transporttest.Start(t, "n1")
	api := c.Client(nil)
	err := api.Invoke(t.Context(), "/conclave.vault.v1.Keys/OfALaterRelease", &vaultpb.GetKeyRequest{}, &vaultpb.GetKeyRequest{})
	for _, want := range []string{"the node lacks the call Keys.OfALaterRelease", "unknown method", "upgrade nodes before clients"} {
		if kind.Of(err) != kind.Unsupported || !strings.Contains(err.Error(), want) {
			t.Errorf("a missing call gives %v, want %q", err, want)
		}
	}

	const refusal = "no HSM has this algorithm"
	c.Server("n1").Intercept(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return nil, kind.New(kind.Unsupported, refusal, nil)
	})
	if _, err := api.GetKey(t.Context(), &vaultpb.GetKeyRequest{Name: "k"}); kind.Of(err) != kind.Unsupported || err.Error() != refusal {
		t.Errorf("the refusal of a call that the node has gives %v", err)
	}
}

func TestALongBatchStaysWithANodeThatServes(t *testing.T) {
	checkStaysWithANodeThatServes(t, func(api *client.Client) (string, error) {
		item := vaultpb.NewItem(&vaultpb.EncryptRequest{Name: "k"})
		reply, err := api.Batch(t.Context(), &vaultpb.BatchRequest{Items: []*vaultpb.Item{item, item, item}})
		if err != nil {
			return "", err
		}
		return reply.GetItems()[0].GetEncrypt().GetNode(), nil
	})
}

func TestASlowImportKeyStaysWithANodeThatServes(t *testing.T) {
	checkStaysWithANodeThatServes(t, func(api *client.Client) (string, error) {
		request := &vaultpb.CreateImportKeyRequest{Name: "imported", Algorithm: "aes-256-gcm", Form: "ecdh"}
		reply, err := api.CreateImportKey(t.Context(), request)
		return reply.GetNode(), err
	})
}

func TestASlowImportStaysWithANodeThatServes(t *testing.T) {
	checkStaysWithANodeThatServes(t, func(api *client.Client) (string, error) {
		_, err := api.ImportKey(t.Context(), &vaultpb.ImportKeyRequest{
			Key: &vaultpb.CreateKeyRequest{Name: "imported", Algorithm: "aes-256-gcm"}, ImportKey: "n1/absent", Wrapped: []byte{1},
		})
		switch { // only the refusal shows which node has answered
		case kind.Of(err) != kind.NotFound:
			return "", err
		case strings.Contains(err.Error(), "node n1, which holds"):
			return "n2", nil
		}
		return "n1", nil
	})
}

// checkStaysWithANodeThatServes has the first node take longer than one attempt. call returns the node that has answered.
func checkStaysWithANodeThatServes(t *testing.T, call func(*client.Client) (string, error)) {
	t.Helper()
	if testing.Short() {
		t.Skip("it waits for attempts to time out")
	}
	for name, c := range map[string]struct {
		answers bool
		want    string
	}{"a busy node": {true, "n1"}, "a stopped node": {false, "n2"}} {
		cluster := transporttest.Start(t, "n1", "n2")
		withKeys(t, cluster.Client(nil), "k")
		api := cluster.Client(func(cfg *client.Config) { cfg.AttemptTimeout, cfg.KeepOrder = 2*time.Second, true })
		var checks atomic.Int32
		finished := make(chan struct{})
		cluster.Server("n1").Intercept(func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if _, check := r.(*healthpb.HealthCheckRequest); check && c.answers {
				if checks.Add(1) == 2 { // the first period is over
					close(finished)
				}
				return handle(ctx, r)
			}
			select {
			case <-finished:
				return handle(ctx, r)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
		if node, err := call(api); err != nil || node != c.want {
			t.Errorf("%s: the answer is of node %q, want %s: %v", name, node, c.want, err)
		}
	}
}

// A leader can acknowledge a write and die before a follower knows that the write is committed.
func TestANodeThatLacksAWriteServesTheOtherKeys(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2", "n3")
	api := c.Client(func(cfg *client.Config) { cfg.Addresses = c.Addresses()[:2] })
	withKeys(t, api, "used")
	rotated := "rotated"
	for client.SameSlot("used", rotated) {
		rotated += "x"
	}
	withKeys(t, api, rotated)
	c.Freeze("n2")
	withKeys(t, api, "created")
	ctx, stop := context.WithCancel(t.Context())
	pending := make(chan error, 1)
	go func() { // it waits for n2
		_, err := c.Client(nil).RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: rotated})
		pending <- err
	}()
	for version := uint32(1); version == 1; {
		reply, err := api.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: rotated})
		if version = reply.GetVersion(); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	t.Log("the rotation ends with:", <-pending)
	c.Server("n1").Stop()
	if reply, err := api.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "used"}); err != nil || reply.GetNode() != "n2" {
		t.Errorf("a key that the lost writes do not concern: %v, %v", reply, err)
	}
	for _, name := range []string{rotated, "created"} {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		reply, err := api.Encrypt(ctx, &vaultpb.EncryptRequest{Name: name})
		if cancel(); kind.Of(err) != kind.Unavailable && kind.Of(err) != kind.Deadline {
			t.Errorf("%s, by a node that has not heard of its change: %v, %v", name, reply, err)
		}
	}
}

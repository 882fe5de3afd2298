package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestFailoverKeepsToTheGivenOrder(t *testing.T) {
	home := found(t)
	n1, n2, n3 := serve(t, home, signs("n1")), serve(t, home, signs("n2")), serve(t, home, signs("n3"))
	c := connect(home, nil, n1.Addr, n2.Addr, n3.Addr)
	var got []string
	ask := func() { got = append(got, signer(t, c)) }

	ask() // the first
	n1.become(says(nil, kind.New(kind.Unavailable, "no lease", nil)))
	ask() // the next
	n1.become(signs("n1"))
	ask() // sticky
	n2.Stop()
	ask() // back to order: the first, not the third
	n1.Stop()
	ask()
	if diff := cmp.Diff([]string{"n1", "n2", "n2", "n1", "n3"}, got); diff != "" {
		t.Errorf("nodes (-want +got):\n%s", diff)
	}
}

func TestEveryAttemptCarriesTheSameRequestID(t *testing.T) {
	home := found(t)
	n1 := serve(t, home, says(nil, kind.New(kind.Unavailable, "no quorum", nil)))
	n2 := serve(t, home, says(nil, kind.New(kind.BarrierPending, "committed at 7, pending on n3", nil)))
	n3 := serve(t, home, says(nil, kind.New(kind.Sealed, "sealed", nil)))
	n3.become(func(_ context.Context, req proto.Message) (proto.Message, error) {
		if len(n1.received()) < 3 {
			return nil, kind.New(kind.Sealed, "sealed", nil)
		}
		return &vaultpb.KeyReply{Index: 9}, nil
	})
	c := connect(home, nil, n1.Addr, n2.Addr, n3.Addr)
	for _, chosen := range []string{"", "0190a5a0-0000-7000-8000-000000000001"} {
		req := &vaultpb.CreateKeyRequest{Name: "k", RequestId: chosen}
		before := len(n1.received())
		if _, err := c.CreateKey(t.Context(), req); err != nil {
			t.Fatalf("CreateKey: %v", err)
		}
		if req.GetRequestId() != chosen {
			t.Errorf("the caller's message was changed to %q", req.GetRequestId())
		}
		first := n1.received()[before].(*vaultpb.CreateKeyRequest).GetRequestId()
		if id, err := uuid.Parse(first); err != nil || id.Version() != 7 || chosen != "" && first != chosen {
			t.Errorf("request id %q (chosen %q) is not the UUIDv7 expected: %v", first, chosen, err)
		}
		for _, m := range append(n1.received()[before:], n2.received()[len(n2.received())-1], n3.received()[len(n3.received())-1]) {
			if got := m.(*vaultpb.CreateKeyRequest).GetRequestId(); got != first {
				t.Errorf("an attempt carried %q, the first %q", got, first)
			}
		}
		c.Close()
		c = connect(home, nil, n1.Addr, n2.Addr, n3.Addr)
	}
	if len(n1.received()) < 4 {
		t.Errorf("n1 was asked %d times: no second round took place", len(n1.received()))
	}
}

func TestARefusalThatEveryNodeWouldRepeatIsNotRetried(t *testing.T) {
	home := found(t)
	n1, n2 := serve(t, home, nil), serve(t, home, signs("n2"))
	final := map[kind.Kind]bool{}
	for _, k := range kind.All() {
		switch k {
		case kind.Unavailable, kind.Sealed, kind.Uninitialised, kind.BarrierPending, kind.Deadline:
		default:
			final[k] = true
		}
	}
	for k := range final {
		n1.become(says(nil, kind.New(k, "no", map[string]string{"node": "n1"})))
		c := connect(home, nil, n1.Addr, n2.Addr)
		before := len(n1.received())
		_, err := c.Sign(t.Context(), &vaultpb.SignRequest{Name: "k"})
		if kind.Of(err) != k || err.Error() != "no" || kind.Metadata(err)["node"] != "n1" {
			t.Errorf("%s arrived as %s: %v", k, kind.Of(err), err)
		}
		if n := len(n1.received()) - before; n != 1 {
			t.Errorf("%s: n1 was asked %d times", k, n)
		}
	}
	if n := len(n2.received()); n != 0 {
		t.Errorf("n2 was asked %d times", n)
	}
}

func TestOnlyAShortWaitForTheLimitOnWritesIsRetried(t *testing.T) {
	home := found(t)
	n1, n2 := serve(t, home, nil), serve(t, home, signs("n2"))
	for seconds, retried := range map[string]bool{"5": true, "6": false} {
		n1.become(says(nil, kind.New(kind.Limit, "wait", map[string]string{kind.MetaRetryAfter: seconds, kind.MetaCause: kind.CauseWriteLimit})))
		_, err := connect(home, nil, n1.Addr, n2.Addr).Sign(t.Context(), &vaultpb.SignRequest{Name: "k"})
		if (err == nil) != retried || !retried && kind.Metadata(err)[kind.MetaRetryAfter] != seconds {
			t.Errorf("a wait of %s seconds: %v", seconds, err)
		}
	}
}

func TestASealedClusterAnswersAtOnce(t *testing.T) {
	home := found(t)
	sealed := says(nil, kind.New(kind.Sealed, "the node is sealed", map[string]string{kind.MetaTry: "conclave unseal"}))
	n1, n2 := serve(t, home, sealed), serve(t, home, sealed)
	c := connect(home, nil, n1.Addr, n2.Addr)
	_, err := c.Sign(t.Context(), &vaultpb.SignRequest{Name: "k"})
	if kind.Of(err) != kind.Sealed || kind.Metadata(err)[kind.MetaTry] != "conclave unseal" {
		t.Errorf("%s, %v: %v", kind.Of(err), kind.Metadata(err), err)
	}
	if want := "every node is sealed"; err.Error() != want {
		t.Errorf("message %q, want %q", err, want)
	}
	if len(n1.received()) != 1 || len(n2.received()) != 1 {
		t.Errorf("asked %d and %d times, once each is enough", len(n1.received()), len(n2.received()))
	}
}

func TestTheMostInformativeKindIsReported(t *testing.T) {
	home := found(t)
	pending := kind.New(kind.BarrierPending, "committed at 7, pending on n3", map[string]string{kind.MetaPending: "n3"})
	for _, c := range []struct {
		name   string
		first  error
		second error
		want   kind.Kind
	}{
		{"pending over unavailable", kind.New(kind.Unavailable, "no quorum", nil), pending, kind.BarrierPending},
		{"pending over sealed", pending, kind.New(kind.Sealed, "sealed", nil), kind.BarrierPending},
		{"sealed over unavailable", kind.New(kind.Unavailable, "no quorum", nil), kind.New(kind.Sealed, "sealed", nil), kind.Sealed},
		{"uninitialised over unavailable", kind.New(kind.Uninitialised, "no cluster", nil), kind.New(kind.Unavailable, "no quorum", nil), kind.Uninitialised},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel() // it asks both again until its time is over
			n1, n2 := serve(t, home, says(nil, c.first)), serve(t, home, says(nil, c.second))
			api := connect(home, nil, n1.Addr, n2.Addr)
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := api.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: "k"})
			if kind.Of(err) != c.want {
				t.Errorf("%s: %v", kind.Of(err), err)
			}
			sent := n1.received()[0].(*vaultpb.ChangeKeyRequest).GetRequestId()
			if got := kind.Metadata(err)[client.MetaRequestID]; got != sent {
				t.Errorf("the error names request %q, sent was %q", got, sent)
			}
		})
	}
}

func TestUnreachableNodesAreNamed(t *testing.T) {
	home := found(t)
	a, b := closed, closedToo
	c := connect(home, func(cfg *client.Config) { cfg.Timeout = time.Second }, a, b)
	_, err := c.Status(t.Context(), &vaultpb.StatusRequest{})
	if kind.ExitCode(err) != kind.ExitUnavailable || !strings.Contains(err.Error(), a) || !strings.Contains(err.Error(), b) ||
		!strings.Contains(err.Error(), "connection refused") {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
}

// TestACancelledCall is known by the context's error, and keeps the id under which a write can be repeated. A nil request is an empty one.
func TestACancelledCall(t *testing.T) {
	home := found(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n1 := serve(t, home, func(call context.Context, _ proto.Message) (proto.Message, error) {
		cancel()
		<-call.Done()
		return nil, call.Err()
	})
	_, err := connect(home, nil, n1.Addr).CreateKey(ctx, nil)
	if !errors.Is(err, context.Canceled) || kind.Metadata(err)[client.MetaRequestID] == "" || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("%v, with %v", err, kind.Metadata(err))
	}
}

func TestANodeThatComesBackIsFound(t *testing.T) {
	home := found(t)
	n1 := serve(t, home, signs("n1"))
	c := connect(home, nil, n1.Addr)
	signer(t, c)
	n1.Stop()
	back := make(chan error, 1)
	go func() {
		_, err := c.Sign(t.Context(), &vaultpb.SignRequest{Name: "k"})
		back <- err
	}()
	serveAs(home, listen(t, n1.Addr), home.Node("n1").Certificate, signs("n1"))
	if err := <-back; err != nil {
		t.Errorf("Sign: %v", err)
	}
}

func TestASilentNodeIsPassedOver(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel() // it waits
	home := found(t)
	silent := func(ctx context.Context, _ proto.Message) (proto.Message, error) { <-ctx.Done(); return nil, ctx.Err() }
	n1, n2 := serve(t, home, silent), serve(t, home, signs("n2"))
	c := connect(home, func(cfg *client.Config) { cfg.AttemptTimeout = 200 * time.Millisecond }, n1.Addr, n2.Addr)
	if got := signer(t, c); got != "n2" {
		t.Errorf("signed by %s", got)
	}
	alone := connect(home, nil, n1.Addr)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if _, err := alone.Sign(ctx, &vaultpb.SignRequest{Name: "k"}); kind.Of(err) != kind.Deadline {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
}

// On slow disks, a commit takes longer than one attempt on every node.
func TestASlowWriteGetsLongerAttempts(t *testing.T) {
	t.Parallel() // it waits
	const period = 100 * time.Millisecond
	home := found(t)
	slow := func(ctx context.Context, _ proto.Message) (proto.Message, error) {
		if deadline, _ := ctx.Deadline(); time.Until(deadline) <= period {
			<-ctx.Done()
			return nil, kind.New(kind.Unavailable, "not committed yet", nil)
		}
		return &vaultpb.KeyReply{}, nil
	}
	n1, n2 := serve(t, home, slow), serve(t, home, slow)
	c := connect(home, func(cfg *client.Config) { cfg.AttemptTimeout = period }, n1.Addr, n2.Addr)
	if _, err := c.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "k"}); err != nil {
		t.Error(err)
	}
}

func TestDiscoveryIsOptIn(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel() // it waits
	home := transporttest.Serve(t, vaulttest.Found(t, "n1", "n2"))
	first := home.Server("n1")
	plain := connect(home, func(cfg *client.Config) { cfg.Timeout = 3 * time.Second }, first.Addr)
	finds := connect(home, func(cfg *client.Config) { cfg.Discover = true }, first.Addr)
	ask := func(c *client.Client) (string, error) {
		reply, err := c.Status(t.Context(), &vaultpb.StatusRequest{})
		return reply.GetNode(), err
	}
	for _, c := range []*client.Client{plain, finds} {
		if node, err := ask(c); node != "n1" {
			t.Errorf("node %q answers, %v", node, err)
		}
	}
	first.Stop()
	if node, err := ask(finds); node != "n2" {
		t.Errorf("node %q answers, %v", node, err)
	}
	if node, err := ask(plain); kind.Of(err) != kind.Unavailable {
		t.Errorf("without discovery: node %q answers, %v", node, err)
	}
}

package pipeline

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// TestAResultByHTTPThatIsForbiddenByNow is not written, however late its writer comes; and a door that forgot to give results a way out gets none.
func TestAResultByHTTPThatIsForbiddenByNow(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	n := c.Node("n1")
	for _, name := range []fsm.KeyName{"k", "other"} {
		if _, _, err := n.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: name, Algorithm: hsm.Ed25519}); err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	cfg := Config{Node: "n1", Vault: n.Vault, Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}
	within := New(cfg, signing(n.Vault), nil).Client()
	departing := func(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, *http.Request) {
		r = r.WithContext(context.WithValue(r.Context(), departureKey{}, &departure{}))
		return releasing{ResponseWriter: w, request: r}, r
	}
	var ended error
	admin := &visitor{
		who: c.Admin, until: time.Now().Add(time.Hour), clock: func() (time.Time, bool) { return time.Now(), true }, remote: l.Addr(),
		exit: newExit(sureClock(), func(why error) { ended = why }),
	}
	ctx := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: admin})
	sign := func(ctx context.Context) error {
		return within.Invoke(ctx, vaultpb.Crypto_Sign_FullMethodName, &vaultpb.SignRequest{Name: "k", Data: []byte("m")}, &vaultpb.SignReply{})
	}
	if err := sign(ctx); kind.Of(err) != kind.Internal {
		t.Errorf("without a way out: %v", err)
	}
	recorder := httptest.NewRecorder()
	w, r := departing(recorder, httptest.NewRequestWithContext(ctx, "POST", "/", nil))
	if err := sign(r.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(w, "one"); err != nil {
		t.Errorf("a result in time: %v", err)
	}
	batch, q := departing(recorder, httptest.NewRequestWithContext(ctx, "POST", "/", nil))
	if err := errors.Join(sign(q.Context()), within.Invoke(q.Context(), vaultpb.Crypto_Sign_FullMethodName, &vaultpb.SignRequest{Name: "other", Data: []byte("m")}, &vaultpb.SignReply{})); err != nil {
		t.Fatal(err)
	}
	if _, _, err := n.Keys.Order(t.Context(), c.Admin, vaulttest.Request(), "k", fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "stolen"}); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(batch, "both"); !errors.Is(err, errWithdrawn) {
		t.Errorf("a batch whose first result is forbidden: %v", err)
	}
	if _, err := io.WriteString(w, "two"); !errors.Is(err, errWithdrawn) || !errors.Is(ended, errWithdrawn) || recorder.Body.String() != "one" {
		t.Errorf("after the key's suspension: %v, the connection ended by %v, and %q was written", err, ended, recorder.Body)
	}
}

// signing is an API with one RPC. Package api imports this one, so tests inside it cannot use the real API.
func signing(v *vault.Vault) API {
	service := vaultpb.Crypto_ServiceDesc
	service.Streams = nil
	service.Methods = slices.DeleteFunc(slices.Clone(service.Methods), func(m grpc.MethodDesc) bool { return m.MethodName != "Sign" })
	return API{
		Methods: map[string]Method{vaultpb.Crypto_Sign_FullMethodName: {Cost: KeyUse}},
		Register: func(r grpc.ServiceRegistrar, _ grpc.ClientConnInterface) {
			r.RegisterService(&service, signer{vault: v})
		},
	}
}

type signer struct {
	vaultpb.UnimplementedCryptoServer
	vault *vault.Vault
}

func (s signer) Sign(ctx context.Context, r *vaultpb.SignRequest) (*vaultpb.SignReply, error) {
	who, err := Caller(ctx)
	if err != nil {
		return nil, err
	}
	signed, err := s.vault.Crypto.Sign(ctx, who, fsm.KeyName(r.GetName()), 0, hsm.SignInput{Message: r.GetData()})
	return &vaultpb.SignReply{Signature: signed.Bytes}, err
}

package nodesocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// A running node has its token open, so it gives its log key itself: over the same socket as a change of the PIN, and only for the PIN.
const logKeyService, logKeyMethod = "conclave.node.Logs", "Key"

// AskLogKey asks the node if it runs, and else its token.
func AskLogKey(ctx context.Context, cfg config.Config) (_ *logkey.Secret, err error) {
	conn, err := connectHealth(ctx, cfg.DataDir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		t, err := token.Open(cfg, slog.New(slog.DiscardHandler))
		if err != nil {
			return nil, err
		}
		secret, err := logSecret(cfg.DataDir, t)
		return secret, errors.Join(err, t.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("reaching the running node: %w; run this as the user who runs the node", err)
	}
	defer conn.Close()
	pin, err := cfg.HSM.PIN.Read()
	if err != nil {
		return nil, err
	}
	defer clear(pin)
	ctx, cancel := context.WithTimeout(ctx, pinTimeout)
	defer cancel()
	var key wrapperspb.BytesValue
	if err := kind.Received(conn.Invoke(ctx, "/"+logKeyService+"/"+logKeyMethod, wrapperspb.Bytes(pin), &key)); err != nil {
		return nil, fmt.Errorf("the running node: %w", err)
	}
	return logkey.From(key.Value)
}

func logSecret(dir string, t hsm.Token) (*logkey.Secret, error) {
	seed, err := datadir.RecordedSeed(dir, t)
	if err != nil {
		return nil, err
	}
	return datadir.LogSecret(t, seed)
}

// ServeLogKey gives the log key to whoever knows the PIN of t.
func (h *Server) ServeLogKey(dir string, t hsm.Token, log *slog.Logger) {
	give := func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var pin wrapperspb.BytesValue
		if err := decode(&pin); err != nil {
			return nil, err
		}
		defer clear(pin.Value)
		err := t.ChangePIN(ctx, pin.Value, pin.Value) // only checks it
		if errors.Is(err, hsm.ErrPIN) || errors.Is(err, hsm.ErrInput) {
			return nil, kind.New(kind.Denied, hsm.ErrPIN.Error(), nil)
		}
		var secret *logkey.Secret
		if err == nil {
			secret, err = logSecret(dir, t)
		}
		if err != nil {
			return nil, kind.New(kind.Unavailable, err.Error(), nil)
		}
		defer secret.Wipe()
		log.Warn("the key of this node's logs was given to somebody on this machine who knows the PIN")
		return wrapperspb.Bytes(secret.Marshal()), nil
	}
	h.rpc.RegisterService(&grpc.ServiceDesc{
		ServiceName: logKeyService, HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{{MethodName: logKeyMethod, Handler: give}},
	}, nil)
}

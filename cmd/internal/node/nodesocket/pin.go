package nodesocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/fxamacker/cbor/v2"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// A running node has its token open, so a change of the token's PIN goes through it: over the socket by which it says how it does, which only its
// own user can reach. That user has to know the PIN all the same: he may be somebody who took over his process.

const (
	pinService = "conclave.node.Token"
	pinMethod  = "ChangePIN"
	// pinTimeout is far above what the costliest derivation takes, thrice.
	pinTimeout = 2 * time.Minute
)

// pinChange is what the method takes, as CBOR in a BytesValue.
type pinChange struct{ Old, Next []byte }

// ServePIN lets the PIN of t be changed over the socket.
func (h *Server) ServePIN(t token.PINChanger, log *slog.Logger) {
	change := func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var request wrapperspb.BytesValue
		if err := decode(&request); err != nil {
			return nil, err
		}
		defer clear(request.Value)
		var c pinChange
		if err := cbor.Unmarshal(request.Value, &c); err != nil {
			return nil, kind.New(kind.InvalidArgument, "the request is malformed", nil)
		}
		defer clear(c.Old)
		defer clear(c.Next)
		err := t.ChangePIN(ctx, c.Old, c.Next)
		debug.FreeOSMemory() // as after the start
		switch {
		case errors.Is(err, hsm.ErrPIN):
			return nil, kind.New(kind.Denied, err.Error(), nil)
		case errors.Is(err, hsm.ErrInput):
			return nil, kind.New(kind.InvalidArgument, err.Error(), nil)
		case err != nil:
			log.Error("changing the PIN of the token", "err", err)
			return nil, kind.New(kind.Unavailable, err.Error(), nil)
		}
		if string(c.Old) != string(c.Next) {
			log.Info("the token has another PIN")
		}
		return &emptypb.Empty{}, nil
	}
	h.rpc.RegisterService(&grpc.ServiceDesc{
		ServiceName: pinService, HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{{MethodName: pinMethod, Handler: change}},
	}, nil)
}

// runningToken is the token of a node that runs on this machine.
type runningToken struct{ conn *grpc.ClientConn }

// Running connects to the node of a configuration; it returns nil if that node does not run. The function closes the connection.
func Running(ctx context.Context, cfg config.Config) (token.PINChanger, func() error, error) {
	conn, err := connectHealth(ctx, cfg.DataDir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, func() error { return nil }, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("reaching the running node: %w; run this as the user who runs the node", err)
	}
	return runningToken{conn}, conn.Close, nil
}

// ChangePIN implements token.PINChanger.
func (r runningToken) ChangePIN(ctx context.Context, old, next []byte) error {
	ctx, cancel := context.WithTimeout(ctx, pinTimeout)
	defer cancel()
	request, err := cbor.Marshal(pinChange{old, next})
	if err != nil {
		return err
	}
	defer clear(request)
	err = kind.Received(r.conn.Invoke(ctx, "/"+pinService+"/"+pinMethod, wrapperspb.Bytes(request), new(emptypb.Empty)))
	switch kind.Of(err) {
	case "":
		return nil
	case kind.Denied:
		return refusedPIN{err, hsm.ErrPIN}
	case kind.InvalidArgument:
		return refusedPIN{err, hsm.ErrInput}
	}
	return fmt.Errorf("the running node: %w", err)
}

// refusedPIN is an error of the node's token as it was there.
type refusedPIN struct {
	error
	is error
}

func (r refusedPIN) Unwrap() error { return r.is }

package nodesocket

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"runtime/debug"
	"syscall"

	"github.com/fxamacker/cbor/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// The running node seals its own keystore, to the device in the configuration with which it started. That configuration has therefore
// opened the old keystore and will open the new one, wherever a crash falls. It also proves that the service can reach the device, and
// keeps callers from naming a library for the node to load.
const keystoreService, keystoreMethod = "conclave.node.Keystore", "Seal"

// sealRequest is the method's argument, as CBOR in a BytesValue. The reply is the token's new model name.
type sealRequest struct {
	PIN     []byte
	Devices [sha256.Size]byte // devicesDigest of the caller's configuration
}

func devicesDigest(cfg config.Config) [sha256.Size]byte {
	text, _ := json.Marshal([]config.SealingDevice{cfg.HSM.Soft.SealedBy, cfg.HSM.Soft.PreviouslySealedBy}) // strings always encode
	return sha256.Sum256(text)
}

// SealKeystore has the running node seal its keystore to the configured device, and returns the token's new model name.
func SealKeystore(ctx context.Context, cfg config.Config) (model string, err error) {
	conn, err := connectHealth(ctx, cfg.DataDir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return "", kind.New(kind.Unavailable, "the node is not running; start it with this configuration, then run this command again", nil)
	}
	if err != nil {
		return "", fmt.Errorf("reaching the running node: %w; run this as the user who runs the node", err)
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	pin, err := cfg.HSM.PIN.Read()
	if err != nil {
		return "", err
	}
	defer clear(pin)
	request, err := cbor.Marshal(sealRequest{PIN: pin, Devices: devicesDigest(cfg)})
	if err != nil {
		return "", err
	}
	defer clear(request)
	ctx, cancel := context.WithTimeout(ctx, pinTimeout)
	defer cancel()
	var reply wrapperspb.StringValue
	err = conn.Invoke(ctx, "/"+keystoreService+"/"+keystoreMethod, wrapperspb.Bytes(request), &reply)
	if kind.Of(err) == kind.Unavailable && len(status.Convert(err).Details()) == 0 { // the node's own errors have details
		return "", fmt.Errorf("the connection to the node was lost: %w; if the node has stopped, restart it with the same configuration, "+
			"then run this command again", kind.Received(err))
	}
	if err != nil {
		return "", fmt.Errorf("the running node: %w", kind.Received(err))
	}
	return reply.Value, nil
}

// ServeKeystore lets a caller who knows the PIN have the keystore of t sealed to the device in cfg.
func (h *Server) ServeKeystore(cfg config.Config, t token.Token, state func() *fsm.State, log *slog.Logger) {
	// any: the signature is gRPC's.
	seal := func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var request wrapperspb.BytesValue
		if err := decode(&request); err != nil {
			return nil, err
		}
		defer clear(request.Value)
		var q sealRequest
		if err := cbor.Unmarshal(request.Value, &q); err != nil {
			return nil, kind.New(kind.InvalidArgument, "the request is malformed", nil)
		}
		defer clear(q.PIN)
		if q.Devices != devicesDigest(cfg) {
			return nil, kind.New(kind.InvalidArgument,
				"it was started with different devices in hsm.soft; restart it with this configuration, then run this command again", nil)
		}
		s := state()
		if !s.Initialised() {
			return nil, kind.New(kind.Unavailable, "it has not loaded the cluster's state yet; try again when the cluster has a leader", nil)
		}
		if err := members.AllowsSealedKeystore(s); err != nil {
			return nil, kind.New(kind.InvalidArgument, err.Error(), nil)
		}
		err := token.SealKeystore(ctx, cfg, t, q.PIN)
		debug.FreeOSMemory() // the memory that Argon2 used
		switch {
		case errors.Is(err, hsm.ErrPIN):
			return nil, kind.New(kind.Denied, err.Error(), nil)
		case errors.Is(err, hsm.ErrInput):
			return nil, kind.New(kind.InvalidArgument, err.Error(), nil)
		case err != nil:
			return nil, kind.New(kind.Unavailable, err.Error(), nil)
		}
		log.Info("the keystore was sealed to a device", "model", t.Info().Model)
		return wrapperspb.String(t.Info().Model), nil
	}
	h.rpc.RegisterService(&grpc.ServiceDesc{
		ServiceName: keystoreService, HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{{MethodName: keystoreMethod, Handler: seal}},
	}, nil)
}

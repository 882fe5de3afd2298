package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/conclave-vault/conclave/cluster/datakey"
	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/logkey"
	"github.com/conclave-vault/conclave/cmd/internal/token"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/ceremony"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// A running node has its token open, so it gives its log key itself: over the same socket as a change of the PIN, and only for the PIN.
const logKeyService, logKeyMethod = "conclave.node.Logs", "Key"

// LogKeyCommand is `conclave log-key`.
func LogKeyCommand() *cobra.Command {
	var file, out string
	cmd := &cobra.Command{
		Use:   "log-key --config node.yaml --out FILE",
		Short: "Save the key that opens a node's logs away from the node",
		Long: `A node's usage log and lifecycle log are encrypted. Save their key for whoever reads archives of them (conclave usage list --data-dir DIR --log-key FILE). It stays the
same for the life of the node's token, and opens no key of the vault. Keep the file away from the node's disk.

Run this on the node's machine, as the user who runs the node. It needs the token's PIN. The node may be running.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			if err := wholefile.Vacant(out); err != nil {
				return err
			}
			secret, err := askLogKey(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			defer secret.Wipe()
			return secret.Save(out)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the key")
	_ = cmd.MarkFlagRequired("config")
	_ = cmd.MarkFlagRequired("out")
	return cmd
}

// askLogKey asks the node if it runs, and else its token.
func askLogKey(ctx context.Context, cfg config.Config) (_ *logkey.Secret, err error) {
	conn, err := connectHealth(ctx, cfg.DataDir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
		t, err := token.Open(cfg, slog.New(slog.DiscardHandler))
		if err != nil {
			return nil, err
		}
		secret, err := logkey.Of(t.Exchange())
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

// serveLogKey gives the log key to whoever knows the PIN of t.
func (h *health) serveLogKey(t hsm.Token, log *slog.Logger) {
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
			secret, err = logkey.Of(t.Exchange())
		}
		if err != nil {
			return nil, kind.New(kind.Unavailable, err.Error(), nil)
		}
		log.Warn("the key of this node's logs was given to somebody on this machine who knows the PIN")
		return wrapperspb.Bytes(secret.Bytes[:]), nil
	}
	h.rpc.RegisterService(&grpc.ServiceDesc{
		ServiceName: logKeyService, HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{{MethodName: logKeyMethod, Handler: give}},
	}, nil)
}

// logKeyFlags are those of conclave restore for the logs of nodes that are gone.
type logKeyFlags struct {
	files    []string
	of, out  string
	deposits logkey.Deposits
}

func (f *logKeyFlags) register(cmd *cobra.Command) {
	listflag.LinesVar(cmd.Flags(), &f.files, "log-key",
		"`file` with the log key of a data directory in --log; without it the custodians' answers open that log (repeatable)")
	cmd.Flags().StringVar(&f.of, "log-key-of", "", "with --rehearse and --answer: the `folder` usage or log of a node whose token is lost; only its file "+logkey.DepositFile+" is read")
	cmd.Flags().StringVar(&f.out, "log-key-out", "", "new `file` for the log key of that node")
	cmd.MarkFlagsRequiredTogether("log-key-of", "log-key-out")
}

// load reads the keys that were given. What can be wrong with the other flags is found now: a rehearsal's answers are good only once.
func (f *logKeyFlags) load(rehearses bool) (keys []*datakey.Key, err error) {
	for _, file := range f.files {
		secret, err := logkey.Load(file)
		if err != nil {
			return nil, err
		}
		keys = append(keys, secret.Key())
		secret.Wipe()
	}
	if f.of == "" {
		return keys, nil
	}
	if !rehearses {
		return nil, kind.New(kind.InvalidArgument, "--log-key-of needs --rehearse and the custodians' answers", nil)
	}
	if f.deposits, err = logkey.ReadDeposits(f.of); err != nil {
		return nil, fmt.Errorf("--log-key-of: %w", err)
	}
	return keys, wholefile.Vacant(f.out)
}

// save writes the log key that was asked for, if any.
func (f *logKeyFlags) save(with *ceremony.BackupIdentity) error {
	if f.of == "" {
		return nil
	}
	secret, err := f.deposits.Open(with)
	if err != nil {
		return fmt.Errorf("--log-key-of %s: %w", f.of, err)
	}
	defer secret.Wipe()
	return secret.Save(f.out)
}

package node

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/harden"
	"github.com/conclave-vault/conclave/cmd/internal/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// ServerCommand is `conclave server`.
func ServerCommand(version string) *cobra.Command {
	var file, joinToken string
	var lifeline int
	var wait bool
	cmd := &cobra.Command{
		Use:   "server --config node.yaml",
		Short: "Run a node",
		Long: "Run a node until SIGINT or SIGTERM; SIGHUP changes nothing. It starts sealed (unless the configuration says seal: persistent): it replicates, votes and logs,\n" +
			"and serves keys once custodians have unsealed it with: conclave ceremony unseal",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadOwn(file)
			for _, warning := range config.Warnings(file) {
				cmd.PrintErrf("warning: %s: %s\n", file, warning)
			}
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			if lifeline > 0 {
				ctx, stop = followLifeline(ctx, lifeline)
				defer stop()
			}
			signal.Ignore(syscall.SIGPIPE) // when the reader of the log is gone, the node stays
			stderr := cli.Unfiltered(cmd.ErrOrStderr()) // the log escapes values itself
			out := newLogWriter(stderr, newLogger(cfg.Log, stderr))
			defer out.flush()
			log := newLogger(cfg.Log, out)
			defer outliveTerminal(log)()
			if err := harden.Process(); err != nil {
				log.Warn("the memory of this process is less protected than it should be", "err", err)
			}
			cfg.Join.TokenFile = cmp.Or(joinToken, cfg.Join.TokenFile)
			if wait && !awaitCluster(ctx, cfg, log) {
				return nil
			}
			return Run(ctx, cfg, version, log)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().BoolVar(&wait, "wait", false, "a node without a cluster waits until conclave init has run, or until its join token is there")
	cmd.Flags().StringVar(&joinToken, "join-token-file", "", "`file` with the join token, instead of join.token_file")
	cmd.Flags().IntVar(&lifeline, "lifeline-fd", 0, "stop when this inherited file descriptor closes")
	_ = cmd.Flags().MarkHidden("lifeline-fd")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}

// outliveTerminal keeps SIGHUP, which a closed terminal, systemctl reload and logrotate send, from ending the node: it would come back
// sealed. There is nothing to read or open anew: the log goes to stderr, and the configuration is read at the start.
func outliveTerminal(log *slog.Logger) (stop func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range hangups {
			log.Info("SIGHUP: the node runs on; a restart, after which it must be unsealed, reads its configuration anew")
		}
	}()
	return func() {
		signal.Stop(hangups)
		close(hangups)
		<-done
	}
}

// followLifeline ends the context when the other end of an inherited pipe is gone, however its owner died.
func followLifeline(ctx context.Context, fd int) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	f := os.NewFile(uintptr(fd), "lifeline")
	if f == nil {
		cancel()
		return ctx, cancel
	}
	go func() { // ends with the process: a read of a pipe is what it waits for
		_, _ = io.Copy(io.Discard, f)
		cancel()
	}()
	return ctx, cancel
}

func newLogger(cfg config.Log, w io.Writer) *slog.Logger {
	levels := map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError}
	opts := &slog.HandlerOptions{Level: levels[cfg.Level]}
	if cfg.Format == "text" {
		return slog.New(slog.NewTextHandler(w, opts))
	}
	return slog.New(slog.NewJSONHandler(w, opts))
}

// InitCommand is `conclave init`.
func InitCommand() *cobra.Command {
	var file, admin, out string
	var life time.Duration
	var dev, again bool
	cmd := &cobra.Command{
		Use:   "init --config node.yaml --out DIR",
		Short: "Found a cluster on its first node",
		Long: "Found a cluster: make this node's token, an authority by which clients know the nodes until the cluster has a master, the gossip key,\n" +
			"and the first administrator's certificate, which is written to DIR. Then run: conclave server --config node.yaml\n" +
			"If the file of hsm.pin is not there it is made, with a random PIN.\n\n" +
			"If that certificate ended before there was a master key, stop the node; --again makes another one, which is valid when the node has started. Later\n" +
			"custodians make administrators: conclave ceremony appoint",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadOwn(file)
			for _, warning := range config.Warnings(file) {
				cmd.PrintErrf("warning: %s: %s\n", file, warning)
			}
			if err != nil {
				return err
			}
			if out == "-" {
				return initToStream(cmd, cfg, dev, again, admin, life)
			}
			done, do := "The cluster is founded", func() (Credentials, error) { return Found(cfg, dev, admin, life, out) }
			if again {
				done, do = "The cluster takes the new certificate when this node starts", func() (Credentials, error) { return FoundAgain(cfg, admin, life, out) }
			}
			files, err := do()
			if files.MadePIN {
				fmt.Fprintln(cmd.ErrOrStderr(), token.MadePIN(cfg))
			}
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "%s. The administrator's certificate ends on %s; before that: conclave pki renew\n"+
				"Start the first node:\n  conclave server --config %s\nand talk to it:\n", done, files.Until.Format(time.RFC3339), file)
			fmt.Fprint(cmd.OutOrStdout(), cli.Exports(cfg.API.Advertise, files.CA, files.Certificate, files.Key))
			return nil
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&out, "out", "", "folder for the administrator's key and certificates (made if missing, 0700); -: a tar archive on stdout")
	cmd.Flags().StringVar(&admin, "admin", "admin", "name of the first administrator")
	cmd.Flags().DurationVar(&life, "ttl", 90*24*time.Hour, "life of the administrator's certificate")
	cmd.Flags().BoolVar(&again, "again", false, "while there is no master key: only make another administrator's certificate for the cluster that this node has founded")
	cmd.Flags().BoolVar(&dev, "dev", false, "mark the cluster as one for demonstration, for ever")
	for _, f := range []string{"config", "out"} {
		_ = cmd.MarkFlagRequired(f)
	}
	return cmd
}

// Credentials are the files that a client needs, and when the certificate ends. MadePIN: the file with the PIN of the node's token was made too.
type Credentials struct {
	CA, Certificate, Key string
	Until                time.Time
	MadePIN              bool
}

// Found founds a cluster and writes the first administrator's files to dir. Nothing is overwritten, and a refusal leaves no file
// of the administrator's behind.
func Found(cfg config.Config, dev bool, admin string, life time.Duration, dir string) (files Credentials, err error) {
	if err := mayFound(cfg); err != nil {
		return Credentials{}, err
	}
	made := false
	files, err = employ(admin, dir, func(key crypto.PublicKey, deliver func(*x509.Certificate, []byte) error) (err error) {
		if made, err = token.MakePIN(cfg); err != nil {
			return err
		}
		return Init(cfg, dev, admin, key, life, deliver)
	})
	files.MadePIN = made
	return files, err
}

// FoundAgain writes another administrator's files to dir, before the genesis.
func FoundAgain(cfg config.Config, admin string, life time.Duration, dir string) (Credentials, error) {
	return employ(admin, dir, func(key crypto.PublicKey, deliver func(*x509.Certificate, []byte) error) error {
		return Reissue(cfg, admin, key, life, deliver)
	})
}

// employ makes an administrator's key, and writes what certify delivers beside it.
func employ(admin, dir string, certify func(crypto.PublicKey, func(*x509.Certificate, []byte) error) error) (Credentials, error) {
	if err := fsm.ValidPersonName(admin); err != nil { // it becomes a file's name
		return Credentials{}, err
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return Credentials{}, err
	}
	files := Credentials{CA: filepath.Join(dir, "ca.crt"), Certificate: filepath.Join(dir, admin+".crt"), Key: filepath.Join(dir, admin+".key")}
	if err := errors.Join(os.MkdirAll(dir, 0o700), files.absent()); err != nil {
		return files, err
	}
	key, err := newKey(files.Key)
	if err != nil {
		return files, err
	}
	err = certify(key, func(cert *x509.Certificate, ca []byte) error {
		files.Until = cert.NotAfter
		return errors.Join(writeNew(files.Certificate, "CERTIFICATE", cert.Raw, 0o644), writeNew(files.CA, "CERTIFICATE", ca, 0o644))
	})
	if err != nil {
		return files, errors.Join(err, files.remove())
	}
	return files, nil
}

func (c Credentials) all() []string { return []string{c.Key, c.Certificate, c.CA} }

// absent: what is there is of another cluster, or of a founding that was interrupted.
func (c Credentials) absent() error {
	for _, path := range c.all() {
		if err := wholefile.Vacant(path); err != nil {
			return fmt.Errorf("%w; nothing was overwritten: remove it if it is of a founding that failed, or give another folder", err)
		}
	}
	return nil
}

// remove takes back what belongs to no cluster. absent has said that nothing else can be meant.
func (c Credentials) remove() error {
	var errs []error
	for _, path := range c.all() {
		errs = append(errs, wholefile.Remove(path))
	}
	return errors.Join(errs...)
}

// newKey makes the administrator's key, in a file of its own.
func newKey(path string) (crypto.PublicKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	defer clear(der)
	return key.Public(), writeNew(path, "PRIVATE KEY", der, 0o600)
}

func writeNew(path, kind string, der []byte, mode os.FileMode) error {
	text := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	defer clear(text)
	if err := wholefile.Create(path, text, mode); err != nil {
		return fmt.Errorf("%w; nothing was overwritten", err)
	}
	return nil
}

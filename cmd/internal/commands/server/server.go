package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/harden"
	"github.com/conclave-vault/conclave/cmd/internal/heap"
	"github.com/conclave-vault/conclave/cmd/internal/node"
	"github.com/conclave-vault/conclave/cmd/internal/token"
)

// Command is `conclave server`.
func Command(version string) *cobra.Command {
	var file, joinToken string
	var lifeline int
	var wait bool
	cmd := &cobra.Command{
		Use:   "server --config node.yaml",
		Short: "Run a node",
		Long: "Run a node until it receives SIGINT or SIGTERM. SIGHUP is ignored. The node starts sealed, unless it is configured with " +
			"seal: persistent. A sealed node replicates, votes and logs. It serves keys once it is unsealed: after a restart " +
			"usually by another node, and otherwise by custodians with: conclave ceremony unseal",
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
			signal.Ignore(syscall.SIGPIPE)              // when the reader of the log is gone, the node stays
			stderr := cli.Unfiltered(cmd.ErrOrStderr()) // the log escapes values itself
			out := newLogWriter(stderr, newLogger(cfg.Log, stderr))
			defer out.flush()
			log := newLogger(cfg.Log, out)
			defer outliveTerminal(log)()
			heap.Pace()
			if err := harden.Process(); err != nil {
				log.Warn("the memory of this process is less protected than it should be", "err", err)
			}
			cfg.Join.TokenFile = cmp.Or(joinToken, cfg.Join.TokenFile)
			if wait && !awaitCluster(ctx, cfg, log) {
				return nil
			}
			return node.Run(ctx, cfg, version, log)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().BoolVar(&wait, "wait", false,
		"if the node has no cluster yet, wait until conclave init has run or a join token is available")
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
			log.Info("SIGHUP: ignored; to reload the configuration, restart the node and unseal it")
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
		Short: "Initialise a cluster on its first node",
		Long: "Initialise a cluster. This creates the node's HSM token, a temporary CA that certifies the nodes until the cluster has a " +
			"master key, the gossip key, and the first administrator's certificate, which is written to DIR. If the file named in hsm.pin " +
			"does not exist, it is created with a random PIN. Then run: conclave server --config node.yaml\n\n" +
			"If the administrator's certificate expires before the cluster has a master key, stop the node and use --again to issue a new " +
			"one. It becomes valid when the node starts. Once there is a master key, custodians appoint administrators with: " +
			"conclave ceremony appoint",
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
			done, do := "The cluster is initialised", func() (node.Credentials, error) { return node.Found(cfg, dev, admin, life, out) }
			if again {
				done, do = "The cluster accepts the new certificate when this node starts",
					func() (node.Credentials, error) { return node.FoundAgain(cfg, admin, life, out) }
			}
			files, err := do()
			if files.MadePIN {
				fmt.Fprintln(cmd.ErrOrStderr(), token.MadePIN(cfg))
			}
			if err != nil {
				return err
			}
			_, _ = fmt.Fprintf(cmd.ErrOrStderr(),
				"%s. The administrator's certificate expires on %s; renew it before then with: conclave pki renew\nStart the first node:\n  "+
					"conclave server --config %s\nand talk to it:\n", done, files.Until.Format(time.RFC3339), file)
			fmt.Fprint(cmd.OutOrStdout(), cli.Exports(cfg.API.Advertise, files.CA, files.Certificate, files.Key))
			return nil
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&out, "out", "",
		"directory for the administrator's key and certificates (created with mode 0700 if missing), or - for a tar archive on stdout")
	cmd.Flags().StringVar(&admin, "admin", "admin", "name of the first administrator")
	cmd.Flags().DurationVar(&life, "ttl", 90*24*time.Hour, "lifetime of the administrator's certificate")
	cmd.Flags().BoolVar(&again, "again", false,
		"only issue a new administrator certificate for the cluster that this node initialised; works until there is a master key")
	cmd.Flags().BoolVar(&dev, "dev", false, "permanently mark the cluster as a demonstration cluster")
	for _, f := range []string{"config", "out"} {
		_ = cmd.MarkFlagRequired(f)
	}
	return cmd
}

package server

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/doctor"
	"github.com/conclave-vault/conclave/cmd/internal/node"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/transport/advice"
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
			"usually by another node, and otherwise by custodians with: conclave unseal\n\n" +
			"If " + pauseVariable + " names a file that exists, the node starts only once that file is removed.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := loadOwn(cmd, file)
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
			logTo := newLogger
			if isJournal(stderr) {
				logTo = newJournalLogger
			}
			out := newLogWriter(stderr, logTo(cfg.Log, stderr))
			defer out.flush()
			log := logTo(cfg.Log, out)
			defer outliveTerminal(log)()
			paceHeap()
			if err := harden.Process(); err != nil {
				log.Warn("the memory of this process is less protected than it should be", "err", err)
			}
			if cfg.HSM.Type == config.PKCS11Type && !cfg.Witness && advice.ReadsMaster(cfg.SealMode()) {
				log.Warn("with seal: peers, an attacker who controls this node can copy every key, despite its HSM device; " +
					"choose ceremony or persistent: conclave help device-boundary")
			}
			cfg.Join.TokenFile = cmp.Or(joinToken, cfg.Join.TokenFile)
			if wait || datadir.GivenToGroup(cfg.DataDir) { // outside a pod, a group that can read is the operator's choice
				undoFSGroup(cfg.DataDir, log)
			}
			if !awaitResume(ctx, log) || (wait && !awaitCluster(ctx, cfg, log)) {
				return nil
			}
			return node.Run(ctx, cfg, version, doctor.SelfCheck(cfg), log)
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

// loadOwn is config.LoadOwn, and prints the file's warnings.
func loadOwn(cmd *cobra.Command, file string) (config.Config, error) {
	for _, warning := range config.Warnings(file) {
		if stderr := cli.Unfiltered(cmd.ErrOrStderr()); isJournal(stderr) {
			_, _ = io.WriteString(stderr, priorityPrefix(slog.LevelWarn))
		}
		cmd.PrintErrf("warning: %s: %s\n", file, warning)
	}
	return config.LoadOwn(file)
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

func newJournalLogger(cfg config.Log, w io.Writer) *slog.Logger {
	out := &priorityWriter{to: w}
	return slog.New(priorityHandler{newLogger(cfg, out).Handler(), out})
}

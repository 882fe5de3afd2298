package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Command is `conclave backup`.
func Command(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "backup", Short: "Back up the cluster to a file that only its custodians can open"}
	cmd.AddCommand(saveCommand(env), verifyCommand(env))
	return cmd
}

// standardStream is stdout in the place of a file.
const standardStream = "-"

func saveCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "save FILE", Args: cobra.ExactArgs(1),
		Short: "Save all keys, names and the lifecycle log to a new file (- for stdout)",
		Long: `Save a consistent snapshot of the cluster: keys, names, permissions, rosters and the lifecycle log. The backup does not
block other requests. Any node can write it, even a sealed one.

The command prefers a node that reaches the leader. If none does, it saves a node's own state, which may be old, and exits with 6.

Opening FILE requires a threshold of custodians. The file is written atomically and then verified. An existing file is never
overwritten. If FILE is -, the backup goes to stdout so that another program can store it. Check the stored copy with conclave
backup verify.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == standardStream {
				return saveToPipe(cmd, env)
			}
			if err := vacant(args[0]); err != nil {
				return err
			}
			last, err := save(cmd, env, args[0])
			if err != nil {
				return err
			}
			if info, err := os.Stat(args[0]); err == nil && !info.Mode().IsRegular() {
				return checkCurrent(last) // a device or a pipe gives nothing back
			}
			return verifySaved(env, args[0])
		},
	}
}

// vacant looks before gigabytes come for nothing.
func vacant(path string) error {
	switch err := wholefile.Vacant(path); {
	case errors.Is(err, os.ErrExist):
		return kind.New(kind.InvalidArgument, path+" exists already and is not overwritten", map[string]string{kind.MetaTry: "another name, or move the file away"})
	case err != nil:
		return kind.New(kind.InvalidArgument, err.Error(), nil)
	}
	return nil
}

func saveToPipe(cmd *cobra.Command, env *cli.Env) error {
	if f, ok := cmd.OutOrStdout().(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return kind.New(kind.InvalidArgument, "a backup cannot be written to a terminal", map[string]string{kind.MetaTry: "conclave " +
			"backup save FILE   (or use - and pipe it to a program)"})
	}
	last, err := save(cmd, env, standardStream)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(env.Stderr(), "saved the cluster as of index %d\n", last.GetIndex())
	return checkCurrent(last)
}

// checkCurrent fails for a backup that may be old, so that a job does not count it as the day's backup.
func checkCurrent(last *vaultpb.SaveBackupReply) error {
	if last.GetWithoutLeader() {
		return client.ErrBackupWithoutLeader
	}
	return nil
}

func save(cmd *cobra.Command, env *cli.Env, path string) (*vaultpb.SaveBackupReply, error) {
	c, err := env.Client()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return store(cmd, env, c, path)
}

// store writes a backup to a new file or to stdout. Only when that has succeeded does the cluster learn that its wallets are in one.
func store(cmd *cobra.Command, env *cli.Env, c *client.Client, path string) (last *vaultpb.SaveBackupReply, err error) {
	fetch := func(w io.Writer) (err error) {
		last, err = c.FetchBackup(cmd.Context(), &counted{Writer: w, tell: progress(env.Stderr())})
		return err
	}
	if path == standardStream {
		err = fetch(cmd.OutOrStdout())
	} else {
		err = env.Create(path, fetch)
	}
	if err != nil || !last.GetNewWallets() {
		return last, err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), confirmTime)
	defer cancel()
	if _, err := c.ConfirmWalletBackup(ctx, &vaultpb.ConfirmWalletBackupRequest{BackupIndex: last.GetIndex()}); err != nil {
		env.Say("warning: the backup is saved, but the cluster could not record that, so its new wallets go on warning: %v", err)
	}
	return last, nil
}

// confirmTime bounds the wait for a cluster that may have no quorum.
const confirmTime = 10 * time.Second

// counted tells now and then how much went through.
type counted struct {
	io.Writer
	tell func(bytes int64)
	n    int64
	told time.Time
}

// tellEvery is often enough to see that it goes on.
const tellEvery = 2 * time.Second

func (c *counted) Write(b []byte) (int, error) {
	n, err := c.Writer.Write(b)
	c.n += int64(n)
	if now := time.Now(); c.told.IsZero() {
		c.told = now
	} else if now.Sub(c.told) >= tellEvery {
		c.told = now
		c.tell(c.n)
	}
	return n, err
}

// progress is for people at a terminal; a log file or a script is spared.
func progress(stderr io.Writer) func(int64) {
	f, ok := cli.Unfiltered(stderr).(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return func(int64) {}
	}
	return func(bytes int64) { fmt.Fprintf(stderr, "%d MiB so far\n", bytes>>20) }
}

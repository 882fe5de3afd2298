package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/custody"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

func verifyCommand(env *cli.Env) *cobra.Command {
	var identity custody.IdentityFlag
	cmd := &cobra.Command{
		Use: "verify FILE...", Args: cobra.MinimumNArgs(1),
		Short: "Verify a backup offline and show who can open it; exit code 9 on failure",
		Long: `Verify that a backup is complete and has not changed since the node wrote it. The command needs only the file. It also shows
which custodians can open the backup, and how many of them are needed.

The files next to it that end in ".increment" and ".restrictions" are checked too, as a restore would check them. The command fails
if one is damaged or belongs to another backup, or if they show that keys are missing. If FILE is -, the backup is read from
stdin and checked alone.

To choose a backup for a restore, pass several files, or directories. The command checks them all, and shows the one that reaches
furthest with its increment, which need not be the newest. A backup that fails is left out, and the exit code is then 9. In a
directory, backups are recognised by their content, whatever their suffix.

Anyone can create a valid backup of their own cluster. To check that this backup belongs to your cluster and that your share opens
it, pass your identity file. You can also compare genesis_roster with the output of "conclave custodian show".`,
		RunE: func(cmd *cobra.Command, args []string) error {
			who, err := identity.Open(env)
			if err != nil {
				return err
			}
			if who != nil {
				defer who.Wipe()
			}
			if info, err := os.Stat(args[0]); len(args) > 1 || (err == nil && info.IsDir()) {
				return verifyFurthest(cmd.Context(), env, args, who)
			}
			return verify(cmd.Context(), env, args[0], who)
		},
	}
	identity.Register(cmd, "a custodian's identity `file`, to check that the backup belongs to their cluster")
	return cmd
}

// view is a backup as it is printed.
type view struct {
	File       string    `json:"file"`
	Bytes      int64     `json:"bytes"`
	Cluster    string    `json:"cluster"`
	Index      uint64    `json:"index"`
	Time       time.Time `json:"time"`
	Written    time.Time `json:"written"`
	Node       string    `json:"node"`
	InRoster   bool      `json:"node_in_roster"`
	Alone      bool      `json:"without_leader"`
	Software   string    `json:"software"`
	Events     uint64    `json:"events"`
	First      uint64    `json:"first_leaf,omitempty"` // earlier events are in archives
	Since      uint64    `json:"restrictions_since,omitempty"`
	Increment  bool      `json:"increment,omitempty"` // it has the changes since a backup with that many events
	Algorithms []string  `json:"algorithms"`
	Needed     uint32    `json:"custodians_needed"`
	Custodians []string  `json:"custodians"`
	Genesis    string    `json:"genesis_roster"`
	Identity   string    `json:"identity,omitempty"`
	Files      []string  `json:"files,omitempty"` // that were checked, and belong together
	// KeysMissing is whether those files show that there are newer keys which they lack.
	KeysMissing bool `json:"keys_missing,omitempty"`
}

func verify(ctx context.Context, env *cli.Env, path string, who *custodian.Holder) error {
	source := path
	if info, err := os.Stat(path); path == standardStream || err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		if source, err = spooled(ctx, env, path); err != nil {
			return err
		}
		defer func() { _ = os.Remove(source) }() // it is encrypted, and in the temporary directory
	}
	v, m, err := describe(source, who)
	if err != nil && source != path {
		return kind.New(kind.Of(err), strings.ReplaceAll(err.Error(), source, "the input"), nil)
	}
	if err != nil {
		return err
	}
	v.File, v.Files = path, []string{path}
	base := autobackup.BackupOf(path)
	_, absent := os.Stat(base)
	switch {
	case source == path && absent == nil && (m.Since == 0 || base != path || strings.HasSuffix(path, ".backup")):
		if err := v.checkCompanions(env, base); err != nil {
			return err
		}
	case m.Since > 0:
		env.Say("warning: this file is not a backup, and cannot be restored by itself. Put it next to its backup, and verify that")
	case source != path:
		env.Say("only this file was checked. To check a scheduled backup with its increment and restrictions, save them next to each other")
	}
	if v.Alone {
		env.Say("warning: node %s reached no leader when it wrote this backup. Changes made on other nodes in the meantime are missing, "+
			"including revocations. If possible, save another backup from a node that reaches the leader", v.Node)
	}
	if err := v.print(env, m); err != nil || !v.KeysMissing {
		return err
	}
	return errKeysMissing(base)
}

func errKeysMissing(path string) error {
	return kind.New(kind.NotVerified, fmt.Sprintf("keys were made after %s and any increment next to it, so a restore would lose them", path),
		map[string]string{kind.MetaTry: "fetch the newest increment or a newer backup; a running node writes one within a minute"})
}

// verifySaved checks a backup that was just saved. It has no companions, so any file with such a name is in a restore's way.
func verifySaved(env *cli.Env, path string) error {
	v, m, err := describe(path, nil)
	if err != nil {
		return err
	}
	for _, other := range []string{autobackup.Increment(path), autobackup.Restrictions(path)} {
		if _, err := os.Stat(other); err == nil {
			env.Say("warning: %s does not belong to this backup, but a restore would read it: move it away", other)
		}
	}
	if err := v.print(env, m); err != nil || !v.Alone {
		return err
	}
	return client.ErrBackupWithoutLeader
}

// spooled copies a stream to a temporary file, because a backup is read from its end.
func spooled(ctx context.Context, env *cli.Env, path string) (string, error) {
	in, err := cli.OpenInput(ctx, env, path)
	if err != nil {
		return "", err
	}
	defer in.Close()
	f, err := os.CreateTemp("", "conclave-verify-*")
	if err != nil {
		return "", err
	}
	_, err = io.Copy(f, in)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

// describe verifies one file.
func describe(path string, who *custodian.Holder) (v view, m backup.Manifest, err error) {
	f, err := backup.Open(path)
	if errors.Is(err, backup.ErrBackup) {
		return v, m, kind.New(kind.NotVerified, err.Error(), nil)
	}
	if err != nil {
		return v, m, err
	}
	defer func() { _ = f.Close() }() // it was only read
	info, err := os.Stat(path)
	if err != nil {
		return v, m, err
	}
	m = f.Manifest()
	if !m.InRoster() {
		return v, m, kind.New(kind.NotVerified, fmt.Sprintf("node %s, which wrote %s, is not in the custodians' roster: anybody could "+
			"have made it, and it cannot be restored", m.Node, path), nil)
	}
	v = view{
		File: path, Bytes: info.Size(), Cluster: m.Cluster, Index: m.Index, Time: m.Time, Written: m.Written, Node: string(m.Node),
		InRoster: true, Alone: m.Alone, Software: m.Software, Events: m.Log.Size, First: m.First, Since: m.Since, Increment: m.IsIncrement(),
		Algorithms: m.Algorithms, Needed: m.Roster().Threshold, Genesis: fmt.Sprintf("%x", fsm.RosterHash(m.Rosters[0])),
	}
	for _, c := range m.Roster().Custodians {
		v.Custodians = append(v.Custodians, string(c.Name))
	}
	if who != nil {
		if v.Identity, err = opens(m, who); err != nil {
			return v, m, kind.New(kind.NotVerified, err.Error(), nil)
		}
	}
	return v, m, nil
}

// checkCompanions checks the files that a restore of a backup would read, and names them.
func (v *view) checkCompanions(env *cli.Env, base string) error {
	say := narrate.To(env.Stderr())
	c, err := recovery.Inspect(base, func(e recovery.Event) {
		if _, missing := e.(recovery.KeysMissing); missing {
			v.KeysMissing = true
		}
		say(e)
	})
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return err
	}
	if err != nil {
		return kind.New(kind.NotVerified, err.Error(), nil)
	}
	v.Files = []string{base}
	if c.Increment == "" {
		env.Say("there is no increment next to it, so it has the keys up to %s", plain.Stamp(c.Keys))
	} else {
		v.Files = append(v.Files, c.Increment)
	}
	if c.Restrictions == "" {
		env.Say("there is no restrictions file next to it, so it has the revocations up to %s", plain.Stamp(c.Revocations))
	} else {
		v.Files = append(v.Files, c.Restrictions)
		env.Say("with %s it has the revocations up to %s", c.Restrictions, plain.Stamp(c.Revocations))
	}
	return nil
}

func (v *view) print(env *cli.Env, m backup.Manifest) error {
	say := func(format string, args ...any) { _, _ = fmt.Fprintf(env.Stderr(), format+"\n", args...) } // any: as fmt takes them
	say("whole and unchanged; it takes %d of these custodians to open it: %s", v.Needed, strings.Join(v.Custodians, ", "))
	if err := m.Restorable(); err != nil {
		say("warning: this program cannot restore it: %v", err)
	}
	return env.Print(*v)
}

// opens says whether a custodian's share is one of those that open a backup of their cluster. It is an error if the backup is of
// another cluster.
func opens(m backup.Manifest, who *custodian.Holder) (string, error) {
	if err := who.CheckRoot(m.Cluster, m.Rosters); err != nil {
		return "", fmt.Errorf("custodian %s cannot vouch for this backup, which may still be valid: %w", who.Name(), err)
	}
	if err := who.VerifyShare(m.Roster(), m.Master.Commitments, int(m.Master.Threshold)); err != nil {
		return "", fmt.Errorf("custodian %s has no share for it: %w", who.Name(), err)
	}
	return fmt.Sprintf("the share of %s opens it, with %d more", who.Name(), m.Master.Threshold-1), nil
}

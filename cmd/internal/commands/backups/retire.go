package backups

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// RetireCommand is `conclave ceremony retire-master`, the end of a rotation. It stands here because its work is the backup.
func RetireCommand(env *cli.Env) *cobra.Command {
	var file string
	var noWait bool
	cmd := &cobra.Command{
		Use: "retire-master --backup FILE", Args: cobra.NoArgs,
		Short: "After rotate-master, save a backup and erase the former master key on every node",
		Long: `Wait until every key is rewrapped, then save a backup to FILE and verify it. If FILE exists, it is only verified. Every node
then erases the former master key and everything wrapped under it, and confirms this with a receipt.

Older backups open only with the old shares. An administrator or an operator can run this command, and no custodian is needed. If it
is interrupted, run it again.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := env.Client()
			if err != nil {
				return err
			}
			defer c.Close()
			s, err := await(cmd.Context(), env, c, func(step fsm.Step) bool { return noWait || !step.Wraps() })
			if err != nil {
				return err
			}
			if step := fsm.Step(s.GetRotation().GetStep()); step.Wraps() {
				return kind.New(kind.Ceremony, "not yet: "+advice.RotationStep(s.GetRotation()), map[string]string{kind.MetaTry: "conclave status"})
			} else if step == fsm.StepBackup {
				if err := retire(cmd, env, c, s, file); err != nil {
					return err
				}
			}
			if s, err = await(cmd.Context(), env, c, func(step fsm.Step) bool { return noWait || step == fsm.StepDone }); err != nil {
				return err
			}
			return env.PrintText(s.GetRotation(), retired(s.GetRotation()))
		},
	}
	cmd.Flags().StringVar(&file, "backup", "", "`file` for the new backup, or one that was saved after the last key was rewrapped")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "do not wait for the rewrapping or for the receipts")
	_ = cmd.MarkFlagRequired("backup")
	return cmd
}

// await says how far the rotation is, until it is at a step.
func await(ctx context.Context, env *cli.Env, c *client.Client, reached func(fsm.Step) bool) (*vaultpb.StatusReply, error) {
	const pause = 500 * time.Millisecond
	for told := ""; ; {
		s, err := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
		switch {
		case err != nil:
			return nil, err
		case s.GetRotation() == nil:
			return nil, kind.New(kind.Ceremony, "there is no former master", map[string]string{kind.MetaTry: "have the custodians rotate the " +
				"master key first: conclave help rotate-master"})
		case reached(fsm.Step(s.GetRotation().GetStep())):
			return s, nil
		}
		if now := strings.Join(advice.RotationWarnings(s), "\n"); now != told {
			fmt.Fprintln(env.Stderr(), now)
			told = now
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, fmt.Errorf("the rotation continues in the cluster; run this command again: %w", ctx.Err())
		}
	}
}

// retire gives the order, with a backup that is whole and opens with the new shares.
func retire(cmd *cobra.Command, env *cli.Env, c *client.Client, s *vaultpb.StatusReply, file string) error {
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
		if _, err := store(cmd, env, c, file); err != nil {
			return err
		}
	}
	f, err := backup.Open(file)
	if err != nil {
		return kind.New(kind.NotVerified, "nothing was erased: "+err.Error(), nil)
	}
	defer f.Close()
	m, sum := f.Manifest(), f.Sum()
	if m.Cluster != s.GetCluster() || m.Epoch != s.GetEpoch() || m.Master.Generation != s.GetMasterGeneration() || m.Since > 0 || !m.InRoster() {
		return kind.New(kind.NotVerified, fmt.Sprintf("nothing was erased: %s is not a complete backup of this cluster under master "+
			"generation %d, written by a node in the roster", file, s.GetMasterGeneration()),
			map[string]string{kind.MetaTry: "the name of a file that does not exist yet"})
	}
	fmt.Fprintf(env.Stderr(), "%s is whole and unchanged, and opens with the new shares\n", file)
	_, err = c.RetireMaster(cmd.Context(), &vaultpb.RetireMasterRequest{Generation: s.GetRotation().GetFormerGeneration(), BackupSha256: sum[:], BackupIndex: m.Index})
	return err
}

func retired(r *vaultpb.Rotation) string {
	const next = "\nNext, rehearse a restore of the new backup (conclave help rotate-master).\n" +
		"Then each custodian drops the old share: conclave ceremony forget --identity FILE\n"
	if r.GetStep() != string(fsm.StepDone) {
		return advice.RotationStep(r) + "\n" + next
	}
	text := fmt.Sprintf("Master generation %d is destroyed. Receipts: %s.\n", r.GetFormerGeneration(), strings.Join(r.GetReceipts(), ", "))
	if len(r.GetExcept()) > 0 {
		text += fmt.Sprintf("No receipt of %s, which left: wipe their disks and tokens.\n", strings.Join(r.GetExcept(), ", "))
	}
	if note := advice.FirstPostQuantum(r); note != "" {
		text += "\n" + note + "\n"
	}
	return text + next
}

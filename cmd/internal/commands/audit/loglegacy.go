package audit

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

// withRelease adds the release to the result for a file of release f15aee9.
func withRelease(o cli.Object, former bool) cli.Object {
	if !former {
		return o
	}
	return append(o, cli.Object{{Name: "release", Value: proof.FormerCommit}}...)
}

// formerError is a failure to verify a file of release f15aee9.
type formerError struct{ error }

func (f formerError) Error() string {
	return fmt.Sprintf("%v (a file of release %s)", f.error, proof.FormerRelease)
}
func (f formerError) Unwrap() error { return f.error }

// refuseFormerJournal names the release of a lifecycle log that the commands for archives cannot read.
func refuseFormerJournal(dir string) error {
	if !legacy.IsJournal(dir) {
		return nil
	}
	return cli.BadArgument(fmt.Sprintf("release %s wrote the lifecycle log in %s, and it stored no checkpoint there to verify it against; "+
		"migrate the cluster, which keeps every event, or export the log with that release and run: conclave log verify FILE",
		proof.FormerRelease, dir), "conclave help migrate")
}

// precedesMigration reports whether a checkpoint claims to be of the cluster before it was migrated. It only selects how the checkpoint is
// verified, so a node that lies gains nothing, and a failure to ask counts as no.
func precedesMigration(ctx context.Context, c *client.Client, note string, now proof.Checkpoint) bool {
	claimed, err := proof.Claimed(note)
	if err != nil || claimed.Cluster != now.Cluster {
		return false
	}
	query := &vaultpb.ListEventsRequest{Subject: "cluster", Actions: []string{string(fsm.ActionMigrate)}}
	for page, err := range client.Pages(ctx, c.ListEvents, query, func(q *vaultpb.ListEventsRequest, token string) { q.PageToken = token }) {
		if events := page.GetItems(); err != nil || len(events) > 0 {
			return err == nil && claimed.Size <= events[0].GetLeaf()
		}
	}
	return false
}

// continuesByExport verifies that the log of a checkpoint continues an earlier one, by verifying an export as it arrives. It serves
// where a consistency proof is not enough: the tree of release f15aee9 has different leaves, and only the log has former nodes' keys.
func continuesByExport(
	e *cli.Env, cmd *cobra.Command, c *client.Client, now *vaultpb.CheckpointReply, from string, trust proof.Trust,
) error {
	r, w := io.Pipe()
	exported := make(chan error, 1)
	go func() {
		err := writeExport(cmd, c, now, w)
		exported <- errors.Join(err, w.Close())
	}()
	trust.Former = legacy.EventLayout()
	report, err := proof.Verify(r, from, trust)
	err = errors.Join(err, r.Close())
	if cause := <-exported; cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
		return cause
	}
	if err == nil && report.FormerFrom {
		e.Say("the earlier checkpoint is of release %s; the migrated log begins with its %d events", proof.FormerRelease, report.From)
	}
	return err
}

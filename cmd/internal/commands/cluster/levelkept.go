package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/audit"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// printRaise prints the reply to a raise, and names the versions that the raise to fsm.KeptLevel has kept. The state records those
// withdrawals as a person's decisions, so no alert names them.
func printRaise(ctx context.Context, e *cli.Env, c *client.Client, reply *vaultpb.RaiseFeatureLevelReply) error {
	if reply.GetFeatureLevel() < fsm.KeptLevel {
		return e.Print(reply)
	}
	withdrawals, err := withdrawalsOfRaise(ctx, e, c)
	if err != nil {
		// The level is raised, so a failure would mislead a script. An operator may raise the level, but may not read the log.
		e.Say("warning: the log could not be searched for versions that the raise to level %d has kept: %v", fsm.KeptLevel, err)
		e.Say("to list them, have an administrator run: %s", suggest.Command("conclave level raise %d", fsm.KeptLevel))
		return e.Print(reply)
	}
	withdrawals = stillKept(ctx, c, withdrawals)
	if len(withdrawals) > 0 {
		e.Say("the raise to level %d has withdrawn the sign-offs of these versions, which were seen to be needed before:", fsm.KeptLevel)
	}
	versions := []any{} // any, because --field follows only such a list
	for _, w := range withdrawals {
		e.Say("  %s version %d", keyNameOf(w), w.GetVersion())
		versions = append(versions, cli.Object{{Name: "name", Value: keyNameOf(w)}, {Name: "version", Value: w.GetVersion()}})
	}
	if len(withdrawals) > 0 {
		e.Say("they are kept, and no class destroys them; see who needs each version with: conclave key dependants KEY --version N")
		e.Say("when no data needs it, run: conclave key sign-off KEY --version N")
	}
	if !e.Structured() {
		return e.Print(reply)
	}
	return e.Print(cli.Message(reply.ProtoReflect()).With("kept_versions", versions))
}

// withdrawalsOfRaise returns, oldest first, the withdrawals that belong to the raise and are the latest for their versions.
// It reads the log, so that it also finds the withdrawals of an earlier or interrupted raise.
func withdrawalsOfRaise(ctx context.Context, e *cli.Env, c *client.Client) ([]*vaultpb.Event, error) {
	type keyVersion struct {
		keyID   string
		version uint32
	}
	versionOf := func(w *vaultpb.Event) keyVersion { return keyVersion{w.GetSubjectId(), w.GetVersion()} }
	var found []*vaultpb.Event
	latest := map[keyVersion]uint64{}
	query := &vaultpb.ListEventsRequest{Actions: []string{string(fsm.ActionWithdrawSignOff)}, PageSize: cli.MaxPage}
	next := func(q *vaultpb.ListEventsRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, audit.SayingFloor(e, c.ListEvents), query, next) {
		if err != nil {
			return nil, err
		}
		for _, w := range page.GetItems() {
			latest[versionOf(w)] = w.GetLeaf()
			if w.GetReason() == fsm.NeededBefore {
				found = append(found, w)
			}
		}
	}
	return slices.DeleteFunc(found, func(w *vaultpb.Event) bool { return latest[versionOf(w)] != w.GetLeaf() }), nil
}

// stillKept drops the withdrawals whose versions have been signed off or destroyed since.
func stillKept(ctx context.Context, c *client.Client, withdrawals []*vaultpb.Event) []*vaultpb.Event {
	return slices.DeleteFunc(withdrawals, func(w *vaultpb.Event) bool {
		reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: keyNameOf(w)})
		if err != nil {
			return kind.Of(err) == kind.NotFound // after any other error, dropping the version could hide that it is kept
		}
		kept := func(v *vaultpb.KeyVersion) bool {
			return v.GetVersion() == w.GetVersion() && v.GetFinish().GetKeptFor() != ""
		}
		return reply.GetKey().GetId() != w.GetSubjectId() || !slices.ContainsFunc(reply.GetKey().GetVersions(), kept)
	})
}

func keyNameOf(event *vaultpb.Event) string { return strings.TrimPrefix(event.GetSubject(), "key/") }

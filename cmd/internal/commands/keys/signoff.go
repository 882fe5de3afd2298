package keys

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const callersIncomplete = "warning: the record of uses has gaps, so there may be callers that it does not name"

func keySignOff(e *cli.Env) *cobra.Command {
	req := &vaultpb.SignOffRequest{}
	var withdraw bool
	var version uint32
	c := keyArg(e, "sign-off", "State that no data needs a key's old versions, or withdraw that statement", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		if withdraw {
			reply, err := c.WithdrawSignOff(cmd.Context(), &vaultpb.WithdrawSignOffRequest{
				RequestId: e.Flags.RequestID, Name: name, Version: version, Reason: req.GetReason(),
			})
			for _, held := range advice.HeldDestructions(reply.GetKey()) {
				e.Say("%s", held)
			}
			return e.Show(reply, explainLevel(cmd.Context(), c, "a sign-off", err))
		}
		if req.GetBelow() == 0 {
			return cli.BadArgument("--below must name the version that was primary when the re-encryption began",
				suggest.Command("conclave key show %s", name))
		}
		req.Name = name
		req.RequestId = e.Flags.RequestID
		return signOff(cmd.Context(), e, c, req)
	})
	c.Long = "State that nobody needs the versions of a key below a given one. They are then finished, and " +
		"conclave bulk retire --finished takes them. A sign-off itself stops no use.\n\n" +
		"You speak for every caller of those versions. Sign off only after every store has been re-encrypted, and every " +
		"earlier backup has expired. A later use of a version withdraws its sign-off.\n\n" +
		"It needs feature level 5, and the right sign-off or the right and approvals to destroy the key."
	c.Example = "  conclave key sign-off orders --below 3 --reason re-encrypted\n" +
		"  conclave key sign-off orders --withdraw --version 1"
	f := c.Flags()
	f.Uint32Var(&req.Below, "below", 0, "the `version` that was primary when the re-encryption began")
	f.StringVar(&req.Reason, "reason", "", "reason to record in the log")
	f.BoolVar(&req.DryRun, "dry-run", false, "change nothing; show the versions and their other callers")
	f.BoolVar(&withdraw, "withdraw", false, "withdraw sign-offs, and hold any destruction that depends on them")
	versionFlag(e, c, &version, "with --withdraw, only this version (default: all)")
	c.MarkFlagsMutuallyExclusive("below", "withdraw")
	c.MarkFlagsMutuallyExclusive("below", "version")
	c.MarkFlagsMutuallyExclusive("dry-run", "withdraw")
	return c
}

func signOff(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.SignOffRequest) error {
	// A new sign-off replaces the record of a withdrawal, so the key is read first. The sign-off reports any error.
	before, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()})
	for _, v := range before.GetKey().GetVersions() {
		withdrawal := advice.Withdrawal(v.GetFinish())
		if withdrawal != "" && v.GetVersion() < req.GetBelow() && !fsm.StateNamed(v.GetState()).Destroyed() {
			e.Say("warning: version %d may still be needed: %s; see %s", v.GetVersion(), withdrawal,
				suggest.Command("conclave key dependants %s --version %d", req.GetName(), v.GetVersion()))
		}
	}
	reply, err := c.SignOff(ctx, req)
	if err != nil {
		return explainLevel(ctx, c, "a sign-off", err)
	}
	if others := otherCallers(reply); len(others) > 0 {
		e.Say("warning: the sign-off also speaks for these callers: %s", strings.Join(others, ", "))
	}
	if reply.GetCallersIncomplete() {
		e.Say(callersIncomplete)
	}
	if e.Structured() {
		err = e.Print(reply)
	} else {
		err = e.WriteText(cli.PrintableLines(req.GetName() + ": " + signOffDetail(req, reply)))
	}
	if err == nil && len(reply.GetNeeds()) > 0 {
		return kind.New(kind.NeedsApproval, "the sign-off would need approval", nil)
	}
	return err
}

func signOffDetail(req *vaultpb.SignOffRequest, reply *vaultpb.SignOffReply) string {
	switch {
	case len(reply.GetVersions()) == 0:
		return fmt.Sprintf("it has no version below %d to sign off", req.GetBelow())
	case req.GetDryRun():
		return advice.VersionRanges(reply.GetVersions()) + " would be signed off"
	}
	return advice.VersionRanges(reply.GetVersions()) + " signed off"
}

// otherCallers names those for whom a sign-off speaks, apart from its author.
func otherCallers(reply *vaultpb.SignOffReply) (names []string) {
	for _, principal := range reply.GetOtherCallers() {
		names = append(names, string(fsm.WhoOf(fsm.Actor(principal))))
	}
	if more := int(reply.GetOtherCallerCount()) - len(names); more > 0 {
		names = append(names, plain.Count(more, "unnamed caller"))
	}
	return names
}

// explainLevel replaces the error of a node that does not know a method or an action of feature level 5. To such a
// node, an unknown action is one for which nobody has the right.
func explainLevel(ctx context.Context, c *client.Client, what string, err error) error {
	if k := kind.Of(err); k == kind.Unsupported || k == kind.InvalidArgument || k == kind.Denied {
		return cmp.Or(checkFinishedLevel(ctx, c, what), err)
	}
	return err
}

// checkFinishedLevel fails if the cluster is known to be below feature level 5. It only explains: the cluster decides.
func checkFinishedLevel(ctx context.Context, c *client.Client, what string) error {
	status, _ := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	level := status.GetFeatureLevel()
	if level == 0 || level >= fsm.FinishedLevel {
		return nil
	}
	why := fmt.Sprintf("%s needs release 0.6 on every node and feature level %d, and the cluster is at level %d",
		what, fsm.FinishedLevel, level)
	return kind.New(kind.Unsupported, why, map[string]string{kind.MetaTry: "conclave level show"})
}

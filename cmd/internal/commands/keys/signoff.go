package keys

import (
	"context"
	"fmt"
	"slices"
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
	c := keyArg(e, "sign-off", "State that no data needs a key's old versions, or withdraw that statement", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		if withdraw {
			reply, err := c.WithdrawSignOff(cmd.Context(), &vaultpb.WithdrawSignOffRequest{
				RequestId: e.Flags.RequestID, Name: name, Version: req.GetVersion(), Reason: req.GetReason(),
			})
			for _, held := range advice.HeldDestructions(reply.GetKey()) {
				e.Say("%s", held)
			}
			return e.Show(reply, err)
		}
		if req.GetBelow() == 0 && req.GetVersion() == 0 {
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
		"--below needs the right sign-off, or the right and approvals to destroy the key. It skips and names the " +
		"versions that were seen to be needed, and still exits with 0.\n\n" +
		"--version signs off one version, even if it is kept. It needs the right and approvals to destroy the key.\n\n" +
		"--withdraw keeps the versions, and holds their destructions. With --version, the version need not be signed off. It is refused " +
		"if nothing can hold the destruction, as for a compromised version or after an override. Use conclave key cancel-destroy then."
	c.Example = "  conclave key sign-off orders --below 3 --reason re-encrypted\n" +
		"  conclave key sign-off orders --version 1 --reason \"the archive is deleted\"\n" +
		"  conclave key sign-off orders --withdraw --version 1"
	f := c.Flags()
	f.Uint32Var(&req.Below, "below", 0, "the `version` that was primary when the re-encryption began")
	f.StringVar(&req.Reason, "reason", "", "reason to record in the log")
	f.BoolVar(&req.DryRun, "dry-run", false, "change nothing; show the versions and their other callers")
	f.BoolVar(&withdraw, "withdraw", false,
		"keep versions: withdraw their sign-offs, and hold their destructions")
	versionFlag(e, c, &req.Version, "sign off only this version; with --withdraw, only this version (default: all)")
	c.MarkFlagsMutuallyExclusive("below", "withdraw")
	c.MarkFlagsMutuallyExclusive("below", "version")
	c.MarkFlagsMutuallyExclusive("dry-run", "withdraw")
	return c
}

func signOff(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.SignOffRequest) error {
	// A new sign-off replaces the record of a withdrawal, so the key is read first. The sign-off reports any error.
	before, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()})
	reply, err := c.SignOff(ctx, req)
	warnOfObjections(e, req, before.GetKey(), reply)
	if err != nil {
		return err
	}
	if others := otherCallers(reply); len(others) > 0 {
		e.Say("warning: the sign-off also speaks for these callers: %s", strings.Join(others, ", "))
	}
	if reply.GetCallersIncomplete() {
		e.Say(callersIncomplete)
	}
	if req.GetVersion() != 0 && !req.GetDryRun() {
		for _, held := range advice.HeldDestructions(reply.GetKey()) {
			e.Say("%s", held)
		}
	}
	if err := showSignOff(e, req, reply); err != nil || len(reply.GetNeeds()) == 0 {
		return err
	}
	return kind.New(kind.NeedsApproval, "the sign-off would need approval", nil)
}

// warnOfObjections names the versions that a sign-off covers although they may be needed. reply is nil if the sign-off has failed
// or waits for approval.
func warnOfObjections(e *cli.Env, req *vaultpb.SignOffRequest, before *vaultpb.Key, reply *vaultpb.SignOffReply) {
	for _, v := range before.GetVersions() {
		n := v.GetVersion()
		covered := slices.Contains(reply.GetVersions(), n)
		if reply == nil {
			covered = n == req.GetVersion() || (n < req.GetBelow() && v.GetFinish().GetKeptFor() == "")
		}
		if objection := advice.Objection(v.GetFinish()); covered && objection != "" && !fsm.StateNamed(v.GetState()).Destroyed() {
			e.Say("warning: version %d may still be needed: %s; see %s", n, objection,
				suggest.Command("conclave key dependants %s --version %d", req.GetName(), n))
		}
	}
}

func showSignOff(e *cli.Env, req *vaultpb.SignOffRequest, reply *vaultpb.SignOffReply) error {
	skipped := []any{} // any: as cli.Object holds lists
	for _, s := range reply.GetSkipped() {
		next := advice.AfterSkip(req.GetName(), s)
		e.Say("warning: version %d is skipped, because %s (%s); %s", s.GetVersion(), advice.KeepCause(s.GetCause()),
			plain.Date(s.GetAt().AsTime()), next)
		skipped = append(skipped, cli.Message(s.ProtoReflect()).With("next_step", next))
	}
	if e.Structured() {
		return e.Print(cli.Message(reply.ProtoReflect()).Set("skipped", skipped))
	}
	var text strings.Builder
	for _, clause := range signOffOutcome(req, reply) {
		text.WriteString(req.GetName() + ": " + clause + "\n")
	}
	return e.WriteText(cli.PrintableLines(text.String()))
}

// signOffOutcome says what was signed off, what was left out, and when that leads to a destruction.
func signOffOutcome(req *vaultpb.SignOffRequest, reply *vaultpb.SignOffReply) []string {
	var clauses []string
	switch versions := reply.GetVersions(); {
	case len(versions) > 0 && req.GetDryRun():
		clauses = append(clauses, advice.VersionRanges(versions)+" would be signed off")
	case len(versions) > 0:
		clauses = append(clauses, advice.VersionRanges(versions)+" signed off")
	case len(reply.GetSkipped()) == 0:
		clauses = append(clauses, fmt.Sprintf("it has no version below %d to sign off", req.GetBelow()))
	}
	return slices.Concat(clauses, advice.Skips(reply), advice.Destructions(reply, req.GetDryRun()))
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

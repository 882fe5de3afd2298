package keys

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// folderOrder is the form of bulk sign-off that sends one command for a whole folder. The cluster goes through the keys, so it is no job.
type folderOrder struct {
	env         *cli.Env
	destroyFrom string
	withdraw    bool

	// These are the values of the flags that it shares with the job.
	query          *vaultpb.ListKeysRequest
	replacedBefore *string
	reason         *string
	dryRun         *bool
}

// addTo gives bulk sign-off the flags of this form, and runs it in place of the job if one of them is set.
func (o *folderOrder) addTo(c *cobra.Command) {
	c.Long = "State that no data needs the old versions of the selected keys. A sign-off itself stops no use, and each key needs its own " +
		"approvals.\n\n" +
		"With --destroy-from, it retires a folder with one decision: the cluster signs off the old versions of the folder's encryption " +
		"keys, and later deactivates and destroys them. That needs the right and the approvals to destroy, once. A call to a version " +
		"cancels its retirement, and --withdraw cancels it for the folder. See conclave help key-life."
	c.Example = "  conclave bulk sign-off --prefix shop/ --replaced-before 2030-01-31 --destroy-from 2030-06-01 --dry-run\n" +
		"  conclave bulk sign-off --prefix shop/ --withdraw"
	c.Flags().Var(cli.Instant{Into: &o.destroyFrom}, "destroy-from",
		"also destroy the versions in the folder of --prefix, from this `time` on: a date, RFC 3339, or a duration from now")
	c.Flags().BoolVar(&o.withdraw, "withdraw", false, "cancel what --destroy-from has ordered or requested for the folder of --prefix")
	c.MarkFlagsMutuallyExclusive("destroy-from", "withdraw")

	checkJob, runJob := c.PreRunE, c.RunE
	chosen := func() bool { return o.withdraw || o.destroyFrom != "" }
	c.PreRunE = func(cmd *cobra.Command, args []string) error {
		if chosen() {
			return o.checkFlags(cmd)
		}
		return checkJob(cmd, args)
	}
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if !chosen() {
			return runJob(cmd, args)
		}
		return o.env.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if o.withdraw {
				return o.cancel(cmd.Context(), c)
			}
			return o.retire(cmd.Context(), c)
		})(cmd, args)
	}
}

// checkFlags refuses what the one command cannot express. Ignoring a filter would destroy more than was asked for.
func (o *folderOrder) checkFlags(cmd *cobra.Command) error {
	form, unusable := "--destroy-from", []string{"all", "label", "class", "state", "below", "results", "parallel"}
	if o.withdraw {
		form, unusable = "--withdraw", append(unusable, "algorithm", "replaced-before", "dry-run")
	}
	for _, name := range unusable {
		if cmd.Flags().Changed(name) {
			return cli.BadArgument(fmt.Sprintf("%s is one command for a whole folder, so it cannot take --%s", form, name), "")
		}
	}
	if prefix := o.query.GetPrefix(); !strings.HasSuffix(prefix, "/") || prefix == "/" {
		return cli.BadArgument(form+" needs --prefix with a folder, which ends in a slash, such as payments/", "")
	}
	if err := listflag.NotEmpty(cmd.Flags(), "algorithm"); err != nil {
		return cli.BadArgument(err.Error(), "")
	}
	if !o.withdraw && *o.replacedBefore == "" {
		return cli.BadArgument("--destroy-from needs --replaced-before, with the time at which the re-encryption began", "")
	}
	return nil
}

func (o *folderOrder) request(now time.Time) (*vaultpb.RetireVersionsRequest, error) {
	cutOff, err := cli.ParseSince("replaced-before", *o.replacedBefore, now)
	if err != nil {
		return nil, err
	}
	from, err := cli.ParseSince("destroy-from", o.destroyFrom, now)
	if ahead, relative := cli.ParseSpan(o.destroyFrom); relative == nil {
		from = timestamppb.New(now.Add(ahead))
	}
	return &vaultpb.RetireVersionsRequest{
		RequestId: o.env.Flags.RequestID, Folder: o.query.GetPrefix(), ReplacedBefore: cutOff, DestroyFrom: from,
		Algorithms: o.query.GetAlgorithms(), Reason: *o.reason,
	}, err
}

func (o *folderOrder) retire(ctx context.Context, c *client.Client) error {
	e := o.env
	req, err := o.request(time.Now())
	if err != nil {
		return err
	}
	plan, err := impact.PreviewRetirement(ctx, e, c, req)
	if err != nil {
		return err
	}
	if plan.GetReport().GetVersions() == 0 { // the command would still open a request
		if err := o.checkFolderHasKeys(ctx, c); err != nil {
			return err
		}
		e.Say("no version in %s that was replaced before %s is left to retire, so nothing was done",
			req.GetFolder(), plain.Date(req.GetReplacedBefore().AsTime()))
		return e.PrintText(plan, impact.RetirementText(e, plan))
	}
	if *o.dryRun {
		if len(plan.GetNeeds()) > 0 {
			e.Say("the command would need approval, in one request")
		}
		e.Say("nothing was changed")
		return e.PrintText(plan, impact.RetirementText(e, plan))
	}
	if len(plan.GetNeeds()) > 0 || !e.Flags.Yes {
		sayAll(e, strings.Split(strings.TrimSpace(impact.RetirementText(e, plan)), "\n"))
	}
	question := fmt.Sprintf("Old versions to destroy in %s: %s.", req.GetFolder(), plain.Number(plan.GetReport().GetVersions()))
	if err := e.Decide(ctx, question); err != nil {
		return err
	}
	begun, err := c.RetireVersions(ctx, req)
	if err != nil {
		return withoutAdviceToRepeat(err)
	}
	result, err := impact.AwaitRetirement(ctx, e, c, &vaultpb.GetRetirementRequest{Id: begun.GetId()})
	if err != nil {
		return err
	}
	e.Say("%s signed off; to cancel the retirement, run: %s", plain.Count(int(result.GetChangedVersions()), "version"),
		suggest.Command("conclave bulk sign-off --prefix %s --withdraw", req.GetFolder()))
	if err := e.PrintText(result, impact.RetirementText(e, result)); err != nil {
		return err
	}
	return impact.CheckNotStopped(result)
}

// withoutAdviceToRepeat changes the hint of a command that waits for approval. A repeated command would have other times, if they are
// relative.
func withoutAdviceToRepeat(err error) error {
	metadata := maps.Clone(kind.Metadata(err))
	id := metadata[kind.MetaRequest]
	if id == "" {
		return err
	}
	metadata[kind.MetaTry] = fmt.Sprintf("ask an approver to run: %s; then run: %s",
		suggest.Command("conclave request approve %s", id), suggest.Command("conclave request wait %s", id))
	return kind.New(kind.Of(err), kind.Received(err).Error(), metadata)
}

// checkFolderHasKeys tells a mistyped folder from one in which there is nothing to do.
func (o *folderOrder) checkFolderHasKeys(ctx context.Context, c *client.Client) error {
	page, err := c.ListKeys(ctx, &vaultpb.ListKeysRequest{Prefix: o.query.GetPrefix(), PageSize: 1})
	if err != nil || len(page.GetItems()) > 0 || page.GetNextPageToken() != "" {
		return err
	}
	impact.Reach{Env: o.env, Client: c}.NearKeys(ctx, strings.TrimSuffix(o.query.GetPrefix(), "/"))
	return kind.New(kind.NotFound, "no key matches, so nothing was done", nil)
}

// cancel asks no question, because it only keeps data.
func (o *folderOrder) cancel(ctx context.Context, c *client.Client) error {
	e, folder := o.env, o.query.GetPrefix()
	begun, err := c.CancelRetirement(ctx, &vaultpb.CancelRetirementRequest{RequestId: e.Flags.RequestID, Folder: folder, Reason: *o.reason})
	if err != nil {
		return err
	}
	result, err := impact.AwaitRetirement(ctx, e, c, &vaultpb.GetRetirementRequest{Id: begun.GetId()})
	if err != nil {
		return err
	}
	var lines []string
	if n := result.GetChangedVersions(); n > 0 {
		lines = append(lines, "cancelled the retirement of "+plain.Count(int(n), "version")+" in "+folder)
	}
	if n := begun.GetStoppedRetirements(); n > 0 {
		lines = append(lines, "stopped "+plain.Count(int(n), "retirement")+" that had not reached every key")
	}
	if n := begun.GetClosedRequests(); n > 0 {
		lines = append(lines, "closed "+plain.Count(int(n), "request")+" to retire keys in "+folder)
	}
	if len(lines) == 0 {
		if err := o.checkFolderHasKeys(ctx, c); err != nil {
			return err
		}
		lines = append(lines, "there was no retirement to cancel in "+folder)
	}
	warnOfHeldVersions(e, result.GetReport())
	answer := cli.Message(result.ProtoReflect()).
		With("closed_requests", begun.GetClosedRequests()).With("stopped_retirements", begun.GetStoppedRetirements())
	return e.PrintText(answer, cli.PrintableLines(strings.Join(lines, "\n")))
}

// warnOfHeldVersions names the versions that a cancellation has saved, but could not make usable again.
func warnOfHeldVersions(e *cli.Env, report *vaultpb.RetirementReport) {
	for _, held := range report.GetSkips() {
		e.Say("warning: the destruction of %s is only held; to make a held version usable again, run: %s",
			plain.Count(int(held.GetVersions()), "version"), suggest.Command("conclave key cancel-destroy NAME --version N"))
		sayAll(e, advice.RetirementSkips(report, e.Look().Wide)[1:])
	}
}

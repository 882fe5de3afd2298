package impact

import (
	"context"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// PreviewRetirement makes the dry run of a folder's retirement.
func PreviewRetirement(
	ctx context.Context, e *cli.Env, c *client.Client, q *vaultpb.RetireVersionsRequest,
) (*vaultpb.RetirementReply, error) {
	page := func(token string) (*vaultpb.RetirementReply, error) {
		return c.RetireVersions(ctx, &vaultpb.RetireVersionsRequest{
			Folder: q.GetFolder(), ReplacedBefore: q.GetReplacedBefore(), DestroyFrom: q.GetDestroyFrom(), Algorithms: q.GetAlgorithms(),
			Reason: q.GetReason(), DryRun: true, PageToken: token,
		})
	}
	first, err := page("")
	if err != nil {
		return nil, err
	}
	return first, addSkipped(e, first, page)
}

// AwaitRetirement waits for the result of a folder's retirement, or of its cancellation.
func AwaitRetirement(
	ctx context.Context, e *cli.Env, c *client.Client, q *vaultpb.GetRetirementRequest,
) (*vaultpb.RetirementReply, error) {
	first, err := c.AwaitRetirement(ctx, q)
	if err != nil {
		return nil, err
	}
	return first, addSkipped(e, first, func(token string) (*vaultpb.RetirementReply, error) {
		return c.GetRetirement(ctx, &vaultpb.GetRetirementRequest{Id: q.GetId(), ApprovalRequest: q.GetApprovalRequest(), PageToken: token})
	})
}

// addSkipped adds the later pages of skipped versions, if the output lists them all.
func addSkipped(e *cli.Env, reply *vaultpb.RetirementReply, page func(token string) (*vaultpb.RetirementReply, error)) error {
	for reply.GetNextPageToken() != "" && (e.Structured() || e.Look().Wide) {
		next, err := page(reply.GetNextPageToken())
		if err != nil {
			return err
		}
		reply.Report.Skipped = append(reply.Report.Skipped, next.GetReport().GetSkipped()...)
		reply.NextPageToken = next.GetNextPageToken()
	}
	return nil
}

// RetirementText words a reply of PreviewRetirement or AwaitRetirement.
func RetirementText(e *cli.Env, reply *vaultpb.RetirementReply) string {
	return cli.PrintableLines(advice.RetirementText(reply.GetReport(), e.Look().Wide))
}

// CheckNotStopped returns an error if a retirement has ended before it reached every key.
func CheckNotStopped(reply *vaultpb.RetirementReply) error {
	if reply.GetState() != fsm.RetirementStopped {
		return nil
	}
	return kind.New(kind.Conflict, "a cancellation or a restore stopped the retirement before it reached every key",
		map[string]string{kind.MetaTry: "conclave log list   (shows who stopped it)"})
}

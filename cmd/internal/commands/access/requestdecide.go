package access

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// decision is what an approver says about requests.
type decision struct {
	e       *cli.Env
	approve bool
	reason  string
	digest  *string // nil: the request need not be for a signature
}

func requestReject(e *cli.Env) *cobra.Command {
	v := decision{e: e}
	c := &cobra.Command{
		Use: "reject ID", Short: "Reject a request (one approver is enough), or withdraw your own",
		Args: cobra.ExactArgs(1), ValidArgsFunction: e.Completing(cli.FirstArgument(requestIDs)),
	}
	cli.WhyFlag(c, &v.reason, false)
	return AsApprover(e, c, func(cmd *cobra.Command, c *client.Client, args []string) error {
		reply, err := v.sign(cmd.Context(), c, args[0])
		return showRequest(cmd.Context(), e, c, reply, err)
	})
}

func requestApprove(e *cli.Env) *cobra.Command {
	v := decision{e: e, approve: true}
	var digest string
	var waiting bool
	c := &cobra.Command{
		Use: "approve [ID...]", Short: "Approve requests by signing them with your certificate's key or as a custodian",
		Long: `Approve the requests that you name, or review all that wait for you with --waiting. Each request is shown, confirmed and
signed by itself, and a custodian opens their identity file only once.

If you do not answer yes to one of several requests, it is skipped and goes on waiting. If one fails, the others are still shown, and
the exit code is that of the first failure. With several IDs or --waiting, JSON output has the approved requests in items.`,
		Example: `  conclave request approve --waiting
  conclave request approve ID --digest "$(sha256sum <SHA256SUMS)"`,
		ValidArgsFunction: e.Completing(requestIDs),
	}
	c.Flags().StringVar(&digest, "digest", "",
		"approve only if the request is to sign this `hex` digest, which you computed yourself; otherwise exit with code 9")
	c.Flags().BoolVar(&waiting, "waiting", false, "review each request that waits for your approval; needs a terminal")
	e.AsksFirst(c)
	cli.WhyFlag(c, &v.reason, false)
	AsApprover(e, c, func(cmd *cobra.Command, c *client.Client, ids []string) error {
		ctx := cmd.Context()
		if len(ids) == 1 {
			reply, err := v.sign(ctx, c, ids[0])
			return showRequest(ctx, e, c, reply, err)
		}
		if waiting {
			var err error
			if ids, err = waitingForCaller(ctx, c); err != nil {
				return err
			}
		}
		return v.signEach(ctx, c, ids)
	})
	run := c.RunE
	c.RunE = func(cmd *cobra.Command, ids []string) error { // these checks come before the question for a passphrase
		if cmd.Flags().Changed("digest") {
			v.digest = &digest
		}
		switch {
		case waiting == (len(ids) > 0):
			return cli.BadArgument("give either the IDs of requests or --waiting", "conclave request approve --waiting")
		case v.digest != nil && len(ids) != 1:
			return cli.BadArgument("--digest needs the ID of exactly one request", "conclave request list")
		case waiting && (e.Flags.Yes || !e.Person()): // anyone can open a request a moment earlier
			return cli.BadArgument("--waiting asks you about each request, so it needs a terminal and does not take --yes; "+
				"in a script, give the IDs", "conclave request list")
		}
		return run(cmd, ids)
	}
	return c
}

// waitingForCaller returns the IDs of the requests that the caller's approval would bring closer to a quorum, the oldest first.
func waitingForCaller(ctx context.Context, c *client.Client) (ids []string, _ error) {
	self, err := c.GetSelf(ctx, &vaultpb.GetSelfRequest{})
	if err != nil {
		return nil, err
	}
	next := func(q *vaultpb.ListRequestsRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListRequests, &vaultpb.ListRequestsRequest{}, next) {
		if err != nil {
			return nil, err
		}
		for _, r := range page.GetItems() {
			asked := func(q *vaultpb.Quorum) bool { return slices.Contains(q.GetCan(), self.GetWho()) }
			if r.GetState() == "waiting" && slices.ContainsFunc(r.GetQuorums(), asked) {
				ids = append(ids, r.GetId())
			}
		}
	}
	return ids, nil
}

// signEach goes on after a failure, because a request can be withdrawn or expire while the approver reads an earlier one.
func (v decision) signEach(ctx context.Context, c *client.Client, ids []string) error {
	approved := &vaultpb.ListRequestsReply{}
	var failed error
	for i, id := range ids {
		v.e.Say("request %d of %d", i+1, len(ids))
		reply, err := v.sign(ctx, c, id)
		switch {
		case err == nil:
			approved.Items = append(approved.Items, reply.GetRequest())
			approved.Index = reply.GetIndex()
			v.e.Say("you approved request %s; its state is: %s", id, reply.GetRequest().GetState())
		case ctx.Err() != nil, errors.Is(err, terminal.ErrInterrupted):
			return err
		case errors.Is(err, cli.ErrNotConfirmed):
			v.e.Say("skipped; to close it, run: %s", suggest.Command("conclave request reject %s", id))
		default:
			v.e.Say("request %s failed: %v", id, err)
			failed = cmp.Or(failed, err)
		}
	}
	if failed != nil && len(approved.GetItems()) == 0 {
		return failed
	}
	summary := fmt.Sprintf("Requests that you approved: %d of %d.\n", len(approved.GetItems()), len(ids))
	if len(ids) == 0 {
		summary = "No request waits for your approval.\n"
	}
	return cmp.Or(failed, v.e.PrintText(approved, summary))
}

// sign shows one request, asks before an approval, and signs exactly the bytes that it showed.
func (v decision) sign(ctx context.Context, c *client.Client, id string) (*vaultpb.RequestReply, error) {
	reply, err := c.GetRequest(ctx, &vaultpb.GetRequestRequest{Id: id})
	if err != nil {
		return nil, err
	}
	r := reply.GetRequest()
	if r.GetId() != id {
		return nil, kind.New(kind.NotVerified,
			"the node returned a different request from the one you asked for: sign nothing, and tell an administrator", nil)
	}
	words, err := inWords(ctx, v.e, c, r, v.approve && !v.e.Flags.Yes && v.e.Person())
	if err == nil && v.digest != nil {
		err = signs(r, *v.digest)
		words += "It is for the digest that you gave.\n"
	}
	if err == nil && v.approve {
		err = v.e.Confirm(ctx, words+"Your signature will approve this request.")
	}
	if err != nil {
		return nil, err
	}
	return c.Decide(ctx, r, v.approve, v.reason)
}

// signs checks that a request is for a signature of a digest, by the bytes that approvers sign. What sha256sum prints after a digest is left out.
func signs(r *vaultpb.ChangeRequest, digest string) error {
	digest, _, _ = strings.Cut(digest, " ")
	want, err := hex.DecodeString(digest)
	if err != nil || !slices.Contains(cli.DigestSizes, len(want)) { // also an empty one: the command that was to compute it has failed
		return cli.BadArgument("--digest needs 64, 96 or 128 hexadecimal digits; nothing was approved", "")
	}
	command, _ := fsm.DecodeCommand(r.GetCommand())
	switch use, _ := command.(fsm.UseKey); {
	case use.Operation != fsm.OpSign:
		return kind.New(kind.NotVerified, fmt.Sprintf("request %s is not for a signature; nothing was approved", r.GetId()),
			map[string]string{kind.MetaTry: suggest.Command("conclave request show %s", r.GetId())})
	case !bytes.Equal(want, use.Digest) && !bytes.Equal(want, use.SHA256):
		return kind.New(kind.NotVerified, fmt.Sprintf("request %s is for the digest %x%x, and yours is %x: the file, the time or the program differs; nothing was approved", r.GetId(), use.Digest, use.SHA256, want),
			map[string]string{kind.MetaTry: suggest.Command("conclave request reject %s", r.GetId())})
	}
	return nil
}

package cluster

import (
	"context"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// acknowledge closes events one by one, and stops at the first that is refused.
func acknowledge(ctx context.Context, e *cli.Env, c *client.Client, ids []string) error {
	if len(ids) == 0 || len(ids) > 1 && e.Flags.RequestID != "" {
		return cli.BadArgument("--acknowledge needs the id of an event, and only one with --request-id", "conclave alerts")
	}
	var index uint64
	for _, id := range ids {
		reply, err := c.AcknowledgeAlert(ctx, &vaultpb.AcknowledgeAlertRequest{RequestId: e.Flags.RequestID, Id: id})
		if err != nil {
			return err
		}
		index = reply.GetIndex()
		e.Say("acknowledged event %s", quote.Line(id))
	}
	return e.PrintText(cli.Message((&vaultpb.OrderReply{Index: index}).ProtoReflect()), "")
}

// acknowledgeLine is the last line of an event; empty for any other alert.
func acknowledgeLine(a *vaultpb.Alert) string {
	if a.GetEvent() == nil {
		return ""
	}
	return "  then: " + suggest.Command("conclave alerts --acknowledge %s", suggest.List(quote.Line(a.GetEvent().GetId()))) +
		"\n"
}

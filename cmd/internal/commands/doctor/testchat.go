package doctor

import (
	"context"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/webhook"
)

// testChats sends a test message to each chat webhook. Other receivers get none, because they store what they get as audit records.
func (c *checkup) testChats(ctx context.Context) (all []Result) {
	for _, w := range c.cfg.Webhooks {
		if w.Format == config.FormatChat {
			all = append(all, c.testChat(ctx, w))
		}
	}
	if len(all) == 0 {
		return []Result{fail("test message", "no webhook has the format chat", "add one, or omit --test-chat; see: conclave help alerts")}
	}
	return all
}

// testChat never reports OK, because only a person can see that the message has arrived.
func (c *checkup) testChat(ctx context.Context, w config.Webhook) Result {
	name := "test message " + w.Name
	sink := w.Sink()
	defer sink.Close()
	if err := sink.Deliver(ctx, []feed.Record{{Action: webhook.TestAction, Node: c.cfg.Node, Time: c.now()}}); err != nil {
		return fail(name, err.Error(), "correct this, and restart the node if you change its settings; see: conclave help alerts")
	}
	result := absent(name, "the service accepted it")
	result.Advice = "confirm that the chat shows the message from " + c.cfg.Node + ", because some services accept a message and drop it"
	return result
}

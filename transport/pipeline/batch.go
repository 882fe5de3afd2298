package pipeline

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// payEvery is how much work a batch does between two payments to the rate limiter. Each payment also checks the credential again.
const payEvery = 200 * time.Microsecond

// batch is a Batch call under way.
type batch struct {
	*items
	held guard.Batch
	call *call // the call of the item that is running
	owed time.Duration

	// The latest run of successful items with one method, for the metrics.
	method, action string
	count          int
	since          time.Time
}

// RunBatch runs the items of a batch in order, inside the call that carries them.
func RunBatch(ctx context.Context, r *vaultpb.BatchRequest, handle ItemHandler) (*vaultpb.BatchReply, error) {
	in, err := itemsOf(ctx, handle)
	if err == nil {
		err = checkItems(r)
	}
	if err != nil {
		return nil, err
	}
	b := &batch{items: in, since: time.Now()}
	b.call = &call{Context: ctx, visitor: in.outer.visitor, use: in.outer.use, batch: &b.held}
	b.call.use.Refused = &b.call.refused
	defer b.held.Release(b.call) // the uses of a batch that fails are recorded too
	replies := make([]*vaultpb.ItemReply, len(r.GetItems()))
	for i, item := range r.GetItems() {
		b.held.Item = i
		if replies[i], err = b.run(item); kind.EndsBatch(err) {
			return nil, err
		}
	}
	b.observe("", "")
	if err := b.pay(); err != nil {
		return nil, err
	}
	for _, i := range b.held.Release(b.call) {
		if replies[i], err = b.runApart(r.GetItems()[i]); kind.EndsBatch(err) {
			return nil, err
		}
	}
	in.outer.released = append(in.outer.released, b.call.released...)
	return replyOf(replies), nil
}

// run answers one item. The result may be sent only if b.held.Release does not withhold it.
func (b *batch) run(item *vaultpb.Item) (*vaultpb.ItemReply, error) {
	method, message := item.Call()
	subject := subjectOf(message)
	if message == nil || item.GetRequestId() != "" || item.GetMinIndex() != 0 || warrant.LooksLikeToken(subject) {
		return b.runApart(item)
	}
	c, d := b.call, b.pipeline.door
	c.asked = policy.Asked{}
	c.refused.Store(false)
	reply, err := b.chargeAndHandle(message, b.cost(item, message, batchedCost))
	r := request{method: method, subject: subject, visitor: c.visitor}
	if d.observeMisuse(c, &r, err); err != nil {
		b.owed += callCost // a refusal asks the leader
		err = d.explain(err)
		d.conclude(c, &r, err)
		d.observer.calls.Count(method, string(c.asked.Action()), kind.Of(err), 0)
		return vaultpb.FailedItem(item.GetId(), err), err
	}
	b.observe(method, string(c.asked.Action()))
	b.count++
	return item.Answer(reply), nil
}

// chargeAndHandle charges the caller for an item, and runs it. The cost of cheap items accumulates, and is paid for several items at a
// time.
func (b *batch) chargeAndHandle(message proto.Message, cost time.Duration) (proto.Message, error) {
	if cost >= dearCost {
		done, err := b.pipeline.rates.chargeFor(b.call, b.client, KeyUse, cost)
		if err != nil {
			return nil, err
		}
		defer done()
	} else {
		b.owed += cost
	}
	if b.owed >= payEvery || cost >= dearCost || b.call.who == nil {
		if err := b.pay(); err != nil {
			return nil, err
		}
	}
	return b.handle(b.call, message)
}

// pay waits until the rate limiter admits the work that is owed, and then checks the caller's credential again.
func (b *batch) pay() error {
	if err := b.call.Err(); err != nil {
		return err
	}
	if err := b.pipeline.rates.pay(b.call, b.client.name, b.owed); err != nil {
		return err
	}
	b.held.Pause()
	who, err := b.call.visitor.principal()
	b.owed, b.call.who = 0, &who
	return err
}

// runApart runs an item as a request of its own, which shares no checks with the other items.
func (b *batch) runApart(item *vaultpb.Item) (*vaultpb.ItemReply, error) {
	reply, released, err := b.runAsRequest(b.call, item)
	b.call.released = append(b.call.released, released...)
	return reply, err
}

// observe reports the latest run of items to the metrics as calls of their method, unless the next item continues that run.
func (b *batch) observe(method, action string) {
	if method == b.method && action == b.action {
		return
	}
	if b.count > 0 {
		now := time.Now()
		b.pipeline.door.observer.calls.CountDone(b.method, b.action, b.count, now.Sub(b.since))
		b.since = now
	}
	b.method, b.action, b.count = method, action, 0
}

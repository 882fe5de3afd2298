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

// payEvery is how much estimated processor time a batch may use before it is charged to the client's rate limit. The caller's credential is
// checked again at each charge.
const payEvery = 200 * time.Microsecond

// batch holds the state of one Batch call while its items run.
type batch struct {
	*items
	held guard.Batch
	// call is the context of the running item. It is reused from one item to the next.
	call *call
	owed time.Duration

	// The remaining fields describe the latest series of consecutive successful items that had the same method and action. The series is
	// reported to the metrics as a whole.
	method, action string
	count          int
	since          time.Time
}

// RunBatch runs the items of a Batch request in order, and returns their replies. ctx must be the context of that Batch call.
func RunBatch(ctx context.Context, r *vaultpb.BatchRequest, handle ItemHandler) (*vaultpb.BatchReply, error) {
	in, err := newItems(ctx, handle)
	if err == nil {
		err = checkItems(r)
	}
	if err != nil {
		return nil, err
	}
	b := &batch{items: in, since: time.Now()}
	b.call = &call{Context: ctx, visitor: in.outer.visitor, use: in.outer.use, batch: &b.held}
	b.call.use.Refused = &b.call.refused
	// If the batch fails early, the key uses that it has already made must still be recorded.
	defer b.held.Release(b.call)
	replies := make([]*vaultpb.ItemReply, len(r.GetItems()))
	for i, item := range r.GetItems() {
		b.held.Item = i
		if replies[i], err = b.run(item); kind.EndsBatch(err) {
			return nil, err
		}
	}
	b.observe("", "")
	if err := b.chargeRateLimit(); err != nil {
		return nil, err
	}
	for _, i := range b.held.Release(b.call) {
		if replies[i], err = b.runSeparately(r.GetItems()[i]); kind.EndsBatch(err) {
			return nil, err
		}
	}
	in.outer.released = append(in.outer.released, b.call.released...)
	return replyOf(replies), nil
}

// run executes one item and returns its reply. The reply is provisional: it must not be sent if b.held.Release later withholds the item.
func (b *batch) run(item *vaultpb.Item) (*vaultpb.ItemReply, error) {
	method, message := item.Call()
	subject := subjectOf(message)
	if message == nil || item.GetRequestId() != "" || item.GetMinIndex() != 0 || warrant.LooksLikeToken(subject) {
		return b.runSeparately(item)
	}
	c, d := b.call, b.pipeline.door
	c.asked = policy.Asked{}
	c.refused.Store(false)
	reply, err := b.chargeAndHandle(message, b.cost(item, message, batchedCost))
	r := request{method: method, subject: subject, visitor: c.visitor}
	if d.observeMisuse(c, &r, err); err != nil {
		b.owed += callCost // a refusal costs as much as a whole call, because it involves a query to the leader
		err = d.explain(err)
		d.conclude(c, &r, err)
		d.observer.calls.Count(method, string(c.asked.Action()), kind.Of(err), 0)
		return vaultpb.FailedItem(item.GetId(), err), err
	}
	b.observe(method, string(c.asked.Action()))
	b.count++
	return item.Answer(reply), nil
}

// chargeAndHandle charges an item to the caller's rate limit, and runs the item. An expensive item is charged at once. The costs of cheap
// items are added up in b.owed, and charged together.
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
		if err := b.chargeRateLimit(); err != nil {
			return nil, err
		}
	}
	return b.handle(b.call, message)
}

// chargeRateLimit charges the cost that has accumulated in b.owed to the client's rate limit, and waits if the client is over the limit. It
// then checks the caller's credential again.
func (b *batch) chargeRateLimit() error {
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

// runSeparately runs an item as a request of its own, which shares no checks with the other items.
func (b *batch) runSeparately(item *vaultpb.Item) (*vaultpb.ItemReply, error) {
	reply, released, err := b.runAsRequest(b.call, item)
	b.call.released = append(b.call.released, released...)
	return reply, err
}

// observe is given the method and action of the next successful item. If they differ from those of the preceding items, it reports the
// preceding items to the metrics as calls of their method, and starts a new count. Empty arguments report the last items of the batch.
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

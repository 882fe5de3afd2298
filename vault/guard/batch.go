package guard

import (
	"context"
	"errors"
	"slices"

	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Batch lets the uses of one request share their usage records and their deciding checks. Each use is still authorised and
// charged before the HSM is called. But if the request's context has a Batch under BatchKey, the caller must keep back the
// result of Use until Release has decided about it. The zero Batch is ready for use. A Batch is not safe for concurrent use.
type Batch struct {
	// Item is the caller's number for the uses that follow.
	Item int

	groups []*group
	found  map[groupKey]*group

	// last is the group of the latest use, for as long as the next use may rely on that group's first check. key is
	// the working copy of its key, which is opened when first needed.
	last       *group
	key        Key
	releaseKey func()
}

type batchKey struct{}

// BatchKey is the key under which a request's context has its *Batch.
var BatchKey any = batchKey{} // context keys have no type

// groupKey is what uses must have in common to be decided and recorded as one.
type groupKey struct {
	*decision
	limit   *block
	outcome usage.Outcome
}

type group struct {
	groupKey
	guard *Guard
	req   Request // with the bytes and the count of all its uses
	first verdict
	used  error
	items []span
}

// span is a run of items with one use each.
type span struct{ first, count int }

// add counts a use of an item into the group.
func (in *group) add(item int, bytes uint64) {
	in.req.Bytes += bytes
	in.req.count++
	if n := len(in.items) - 1; n >= 0 && in.items[n].first+in.items[n].count == item {
		in.items[n].count++
		return
	}
	in.items = append(in.items, span{item, 1})
}

// errDecideSeparately means that a conditional grant now applies, so a decision about one use says nothing about the other uses.
var errDecideSeparately = errors.New("the uses of the batch must be decided one by one")

// hold keeps a use for Batch.Release, and reports whether it did. It does not if the request has no Batch, or if
// the use cannot share a decision and a record with other uses.
func (g *Guard) hold(ctx context.Context, req *Request, first verdict, c charge, used error) bool {
	b, _ := ctx.Value(BatchKey).(*Batch)
	if b == nil || !first.remembered || first.sel.approval || first.sel.exception || !g.cfg.Uses.Counts() {
		return false
	}
	key := groupKey{first.decision, c.limit, req.outcome(used)}
	if key.outcome == 0 {
		return false
	}
	in := b.found[key]
	if in == nil {
		in = &group{groupKey: key, guard: g, req: *req, first: first, used: used}
		in.req.Bytes = 0
		if b.found == nil {
			b.found = map[groupKey]*group{}
		}
		b.groups, b.found[key] = append(b.groups, in), in
	}
	in.add(b.Item, req.Bytes)
	if in != b.last {
		b.Pause()
	}
	b.last, in.first = in, first
	return true
}

// repeat is a fast path of Use for a request that asks the same question of the same state as the batch's last
// use. It skips the first check and the cache. If done is false, nothing has been charged and there is no result.
func (g *Guard) repeat(ctx context.Context, b *Batch, req *Request, use func(context.Context, Key, Selected) error) (done bool, _ error) {
	first := b.last.first
	if first.state != g.cfg.State() || !first.answers(req.question()) || first.accounts.forgotten() || first.forwarded() {
		return false, nil
	}
	if b.key == nil {
		var err error
		if b.key, b.releaseKey, err = g.open(ctx, first.sel); err != nil {
			return false, nil
		}
	}
	c, short := g.charge(first, req.Bytes)
	if short != nil {
		return false, nil
	}
	policy.Note(ctx, req.Op)
	used := use(ctx, b.key, first.selected())
	if isDead(used) {
		c.refund()
		b.Pause()
		return false, nil
	}
	if isFaulty(used) {
		c.refund()
		g.cache.discard(cacheID(first.sel), b.key)
		b.Pause()
		return true, g.reportFault(first.sel, used)
	}
	if req.misses(used) {
		c.refund()
	}
	if used == nil && b.last.groupKey == (groupKey{first.decision, c.limit, usage.Done}) {
		b.last.add(b.Item, req.Bytes)
		return true, nil
	}
	again := *req
	again.Version = first.sel.Version.Version
	g.hold(ctx, &again, first, c, used) // declines only an error that reveals nothing about the key
	return true, used
}

// Pause makes the next use pass its own first check. Call it regularly, so that a long batch stops when the lease has run out.
func (b *Batch) Pause() {
	if b.key != nil {
		b.releaseKey()
	}
	b.last, b.key, b.releaseKey = nil, nil, nil
}

// Release records the uses that were held, and makes their deciding checks. It returns, in order, the items whose results must not leave
// the node. Those items are recorded as withheld. Run each of them again without a Batch to learn why, or to get a result that may leave.
func (b *Batch) Release(ctx context.Context) (withheld []int) {
	b.Pause()
	groups := b.groups
	*b = Batch{}
	for _, in := range groups {
		if in.req.count == 1 { // a single use has no count
			in.req.count = 0
		}
		if _, err := in.guard.release(ctx, in.req, in.first, charge{limit: in.limit}, in.used); err != nil {
			for _, run := range in.items {
				for i := range run.count {
					withheld = append(withheld, run.first+i)
				}
			}
		}
	}
	slices.Sort(withheld)
	return slices.Compact(withheld)
}

// checkStillCovered returns an error if a result must be withheld because the deciding check has conditions or approvals
// that the result was not made under.
func (r *Request) checkStillCovered(sel *Selected) error {
	if r.count > 1 && sel.conditional {
		return errDecideSeparately
	}
	return r.unapproved(sel)
}

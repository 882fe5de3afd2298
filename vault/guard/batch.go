package guard

import (
	"context"
	"errors"
	"slices"

	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Batch lets many key uses in one request share a usage record, and share the final permission check that follows the HSM call (the
// deciding check). Each use is still authorised and charged before the HSM is called. If the request's context has a Batch under
// BatchKey, the caller must not send out any result of Use until Release has allowed it. The zero Batch is ready for use. A Batch is
// not safe for concurrent use.
type Batch struct {
	// Item is the number of the batch item that the caller is working on. The caller sets it before Use, and Release reports withheld
	// results by these numbers.
	Item int

	groups []*group
	found  map[groupKey]*group

	// last and key speed up a run of identical uses. last is the group to which the previous use was added. While it is set, the next
	// use may skip its permission check before the HSM call, and rely on the group's check. key is the opened key of that group, or nil
	// until it is first needed.
	last       *group
	key        Key
	releaseKey func()
}

type batchKey struct{}

// BatchKey is the context key under which a request stores its *Batch.
var BatchKey any = batchKey{} // a context key is declared as any

// groupKey identifies a group of uses in a batch. Uses with the same groupKey share one final permission check and one usage record.
type groupKey struct {
	*decision
	limit   *block
	outcome usage.Outcome
}

type group struct {
	groupKey
	guard *Guard
	req   Request // its byte count and use count are totals for the whole group
	first verdict
	used  error
	items []span
}

// span is a range of consecutive item numbers. Each item in the range has one use in the group.
type span struct{ first, count int }

// add adds one use, made for the given batch item, to the group's totals.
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

// addToBatch adds a use to the request's Batch, which postpones its final check and its usage record until Batch.Release. It returns false
// if the request has no Batch, or if this use needs a check and a record of its own.
func (g *Guard) addToBatch(ctx context.Context, req *Request, first verdict, c charge, used error) bool {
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

// repeat is the fast path of Use within a batch. It applies if the request needs the same permission as the previous use, and the state has
// not changed since. It then skips the permission check before the HSM call, and the lookup in the key cache. If done is false, nothing has
// been charged and there is no result.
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
	// hold can decline here only if the use failed with an error that reveals nothing about the key, so its result is ignored.
	g.addToBatch(ctx, &again, first, c, used)
	return true, used
}

// Pause ends the fast path, so that the next use is checked in full before the HSM call. Call it regularly, so that a long batch stops once
// the node's lease has expired.
func (b *Batch) Pause() {
	if b.key != nil {
		b.releaseKey()
	}
	b.last, b.key, b.releaseKey = nil, nil, nil
}

// Release ends the batch: it writes the usage records, and makes the final permission checks. It returns the sorted numbers of the items
// whose results must not leave the node, and records those items as withheld. Run each such item again without a Batch, either to learn why
// it was refused or to get a result that may be sent.
func (b *Batch) Release(ctx context.Context) (withheld []int) {
	b.Pause()
	groups := b.groups
	*b = Batch{}
	for _, in := range groups {
		if in.req.count == 1 { // the record of a single use leaves the count at zero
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

// checkStillCovered returns an error if a result must be withheld because the rules changed during the HSM call. That is the case if the
// final permission check, which returned sel, involves conditions or approvals that did not apply when the result was computed.
func (r *Request) checkStillCovered(sel *Selected) error {
	if r.count > 1 && sel.conditional {
		return errDecideSeparately
	}
	return r.unapproved(sel)
}

package guard

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
)

// Exit is told of each result before it leaves the guard. Between the deciding check and the network lie queues and threads, where a result can wait: because the process stood still, or
// because the client does not read. Meanwhile a restriction that forbids the result may have been acknowledged. So whoever writes the bytes asks Released.Again first, and looks at the clock.
type Exit interface{ Leaves(Released) }

type exitKey struct{}

// ExitKey is the key under which a request's context has its Exit. A request without one is not looked after.
var ExitKey any = exitKey{}

// Released is a result that left the guard, as far as its permission goes.
type Released struct {
	guard *Guard
	// The request is kept in two parts, so that the many results of a stream share the large one.
	question    *Request
	particulars particulars
	version     fsm.Version // that made the result, where the question may be about whichever is primary
	index       uint64      // of the state that gave the permission
	rests       lease.Lease
	at          time.Time
}

// atOnce is the longest that a result takes that did not have to wait. Usually it takes some ten microseconds.
const atOnce = 100 * time.Millisecond

// keptInput is the most input that a result keeps in memory while it waits for its reader.
const keptInput = 1 << 10

// leaves tells the request's Exit.
func (g *Guard) leaves(ctx context.Context, req Request, v verdict) {
	if e, ok := ctx.Value(ExitKey).(Exit); ok {
		if in := req.Input; in != nil && req.Bytes > keptInput {
			req.Input = &Input{Context: in.Context, approved: in.approved}
		}
		e.Leaves(Released{g, &v.req, req.particulars(), req.Version, v.state.Applied(), v.rests, time.Now()})
	}
}

// Passes looks after a result that another node released for a caller of this one: it leaves by this one's connection, and no later than this one would let it.
func (g *Guard) Passes(ctx context.Context, req Request) error {
	v, err := g.check(req, lease.Lease.ValidSurely)
	if err == nil {
		g.leaves(ctx, req, v)
	}
	return err
}

// Lease is what the permission rests on beside the state; the zero Lease: on no clock.
func (r *Released) Lease() lease.Lease { return r.rests }

// Again decides once more about a result that has not left yet, and waits for nobody. Most of the time nothing has changed; then it reads no clock.
func (r *Released) Again() error {
	g := r.guard
	serving := g.cfg.Lease() // in the order of check
	if (r.rests == serving || r.rests == g.cfg.Available()) && r.rests != (lease.Lease{}) && g.Fences() == nil && g.cfg.State().Applied() == r.index {
		return nil
	}
	req := r.question.with(r.particulars)
	req.Version = r.version
	v, err := g.check(req, lease.Lease.ValidSurely)
	if err == nil {
		err = req.checkStillCovered(&v.sel)
	}
	if err != nil {
		return err
	}
	if v.sel.mode == fsm.LeaseStrict { // the leader cannot be asked here; but whoever forbids the use waits until this lease has run out
		switch v.rests = serving; {
		case serving.ValidSurely():
		case time.Since(r.at) > atOnce:
			return fmt.Errorf("%w, and the result has waited", ErrNoLease)
		default:
			v.rests = lease.Lease{}
		}
	}
	r.index, r.rests = v.state.Applied(), v.rests
	return nil
}

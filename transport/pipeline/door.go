package pipeline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc/metadata"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/health/misuse"
	"github.com/conclave-vault/conclave/vault/policy"
)

// door is what all calls have in common, whichever protocol they come by: who calls, the log index that is demanded, a panic that ends one call and not
// the node, the table of errors, and the log of what was denied. A protocol (grpc.go, http.go) says what came, and gives the answer its form.
type door struct {
	node       string
	methods    map[string]Method
	awaitIndex func(context.Context, uint64) error
	// awaitEither is control.Plane.AwaitIndexOr, and applied this node's index.
	awaitEither func(ctx context.Context, index, enough uint64) error
	applied     func() uint64
	current     func(context.Context) (*fsm.State, error) // the leader's present state
	known       func(policy.Principal) error              // to this node's own state
	bind        func(ctx context.Context, serial string, certificate []byte) error
	log         *slog.Logger
	denials     *refusal.Log
	record      *usage.Log // of refusals and reads
	observer    observer
	misuse      *misuse.Monitor
	calls       *calendar.Calls
	state       func() *fsm.State // this node's
	rates       *rates
	refused     atomic.Uint64 // see Pipeline.Refused
}

// What a call may carry beside its message: gRPC calls it metadata, HTTP headers. The SDK has the same constants; the proto file documents them.
const (
	// requestIDKey is what the client calls its request, for the usage log.
	requestIDKey = "conclave-request-id"
	// minIndexKey is the consistency token that the client demands.
	minIndexKey = "conclave-min-index"
	// keyIndexKey is a lower one that is enough for a use of a key.
	keyIndexKey = "conclave-key-index"
)

// request is what a protocol knows of a call before the call is answered.
type request struct {
	method    string
	subject   string   // name of the key, class or client that it is about, if it says one; nothing else of a message goes to the log
	message   any      // as gRPC hands it over; nil if there is none yet
	visitor   *visitor // who calls: of the connection, unless the request itself proves somebody, by a token or a login
	requestID []string // values of requestIDKey
	minIndex  []string // values of minIndexKey
	// An item of a batch or a stream has those in itself. Its credential was settled by the outer call, which carries it.
	item  *vaultpb.Item
	outer *call
}

// call is the context in which a request is answered. One value holds all that the door adds, because each would be an allocation of its own.
type call struct {
	context.Context
	visitor *visitor
	rates   *rates // nil: the call that carries this one pays for its searches
	use     usage.Call
	refused atomic.Bool // see usage.Call
	asked   policy.Asked
	batch   *guard.Batch      // nil: each use is decided by itself
	who     *policy.Principal // of a batch, which looks at the credential only now and then; else nil
	holder  *visitor          // of the token in a login's message; else nil
	// For gRPC's writer:
	released []guard.Released
	reply    any // if something was released
}

type callKey struct{}

// Value implements context.Context.
func (c *call) Value(key any) any {
	switch {
	case key == (callKey{}):
		return c
	case key == (policy.AskedKey{}):
		return &c.asked
	case key == usage.CallKey:
		return &c.use
	case key == guard.BatchKey:
		return c.batch
	case key == guard.ExitKey && c.visitor.exit != nil:
		return c
	case key == (policy.PayerKey{}) && c.rates != nil:
		return c
	}
	return c.Context.Value(key)
}

// Caller is the verified identity behind a call.
func Caller(ctx context.Context) (policy.Principal, error) {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		if c.who != nil {
			return *c.who, nil
		}
		return c.visitor.principal()
	}
	return nobody.principal()
}

// answer has do answer a request. The error is one of package kind (a kind, a message for people, metadata), and all that a caller may read.
func (d *door) answer(ctx context.Context, r request, do func(context.Context) error) (err error) {
	ctx, seen := d.observer.begin(ctx, &r)
	defer func() { d.observer.end(seen, &r, err) }()
	c := &call{Context: ctx, visitor: r.visitor, rates: d.rates}
	seen.asked = &c.asked
	defer func() {
		if p := recover(); p != nil {
			d.log.Error("a call panicked", "method", r.method, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = d.failed()
		}
		d.conclude(c, &r, err)
	}()
	err = d.attend(c, &r, do)
	d.observeMisuse(c, &r, err)
	return d.explain(d.blameDamage(r.subject, err))
}

// blameDamage replaces the answer that a key does not exist, or is not the caller's, if this node's record of the key is damaged.
// The client then tries another node. A healthy node does no work here, so that its timing does not tell which keys exist.
func (d *door) blameDamage(subject string, err error) error {
	if err == nil || d.state == nil || d.state().Damage() == nil {
		return err
	}
	if !errors.Is(err, guard.ErrNotFound) && !errors.Is(err, policy.ErrDenied) {
		return err
	}
	if damage := d.state().CheckKey(fsm.KeyName(subject)); damage != nil {
		return fmt.Errorf("node %s: %w; call another node, and see: conclave help state-damaged", d.node, damage)
	}
	return err
}

// attend settles who calls and what they demand, and then calls do. The error is not explained yet.
func (d *door) attend(c *call, r *request, do func(context.Context) error) error {
	ctx := c.Context
	id, err := r.name()
	if err != nil {
		return err
	}
	if warrant.LooksLikeToken(r.subject) { // a refusal would put it into the logs
		return fmt.Errorf("%w: an API token was given in place of a name", control.ErrInvalid)
	}
	if r.outer == nil {
		if err := d.settle(ctx, r.visitor); err != nil {
			return err
		}
	}
	c.use = usage.Call{Door: r.visitor.door, Address: r.visitor.address, RequestID: id, Refused: &c.refused}
	if o := r.visitor.origin; o != nil {
		c.use.RequestID, c.use.Note = o.RequestID, o.Note
	}
	if err = d.caughtUp(c, r); err == nil {
		err = do(c)
	}
	if errors.Is(err, context.Canceled) && ctx.Err() == nil { // something inside was stopped: this node is shutting down
		err = control.ErrUnavailable
	}
	return err
}

// settle completes what is known of a credential that this node's state could not place.
func (d *door) settle(ctx context.Context, v *visitor) error {
	v.settle(ctx, d.current)
	if v.unbound == nil {
		return nil
	}
	if err := d.bind(ctx, v.serial, v.unbound); err != nil {
		return err
	}
	if v.conn != nil { // it was counted among the unauthenticated connections
		v.conn.adopt(v.who)
	}
	return nil
}

// conclude logs and records a request that was denied.
func (d *door) conclude(c *call, r *request, err error) {
	if err == nil || !denials[kind.Of(err)] {
		return
	}
	d.denials.RefusedRequest(refusal.Request{
		Method: r.method, Subject: r.subject, Caller: r.visitor.name, Serial: r.visitor.serial, Remote: r.visitor.remote, Err: err,
	})
	d.recordRefusal(c, *r, err)
	if kind.Of(err) != kind.NeedsApproval { // which is how a request is opened
		d.refused.Add(1)
	}
}

// name is what the client calls the request.
func (r *request) name() (string, error) {
	switch {
	case r.outer == nil:
		return requestName(r.requestID)
	case r.item.GetRequestId() == "":
		return r.outer.use.RequestID, nil
	}
	return requestName([]string{r.item.GetRequestId()})
}

// caughtUp returns when this node has applied the index that a request demands, if it demands one. Strangers are refused first:
// they may not make a node ask its leader.
func (d *door) caughtUp(ctx context.Context, r *request) error {
	index, err := minIndex(r.minIndex)
	if index = max(index, r.item.GetMinIndex()); err == nil && index == 0 {
		return nil
	}
	m := d.methods[r.method]
	if m.Anonymous && !m.probe { // these catch up by themselves
		return nil
	}
	if err == nil {
		_, err = Caller(ctx)
	}
	if err == nil && d.applied != nil && d.applied() >= index {
		return nil
	}
	enough := r.item.GetKeyIndex()
	if err == nil && r.item == nil && m.Cost == KeyUse {
		enough, err = indexIn(keyIndexKey, metadata.ValueFromIncomingContext(ctx, keyIndexKey))
	}
	switch {
	case err != nil:
		return err
	case enough != 0:
		err = d.awaitEither(ctx, index, enough)
	default:
		err = d.awaitIndex(ctx, index)
	}
	if errors.Is(err, control.ErrInvalid) {
		unknown := strconv.FormatUint(index, 10)
		return kind.New(kind.InvalidArgument, err.Error(), map[string]string{kind.MetaNode: d.node, kind.MetaUnknownIndex: unknown})
	}
	return err
}

// minIndex decodes the values of the key: none, or one decimal number. 0 demands nothing.
func minIndex(values []string) (uint64, error) { return indexIn(minIndexKey, values) }

func indexIn(key string, values []string) (uint64, error) {
	if len(values) == 0 {
		return 0, nil
	}
	if len(values) > 1 {
		return 0, fmt.Errorf("%w: %s is given %d times; give it once", control.ErrInvalid, key, len(values))
	}
	index, err := strconv.ParseUint(values[0], 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %s is %.40q; give the index of a reply, a decimal number below 2^64", control.ErrInvalid, key, values[0])
	}
	return index, nil
}

// requestName checks the values of the key: none, or one that can stand in a log.
func requestName(values []string) (string, error) {
	switch {
	case len(values) == 0:
		return "", nil
	case len(values) > 1:
		return "", fmt.Errorf("%w: %s is given %d times; give it once", control.ErrInvalid, requestIDKey, len(values))
	case len(values[0]) > usage.MaxRequestID:
		return "", fmt.Errorf("%w: %s has %d characters; the limit is %d", control.ErrInvalid, requestIDKey, len(values[0]), usage.MaxRequestID)
	}
	for _, c := range []byte(values[0]) {
		if c <= ' ' || c > '~' {
			return "", fmt.Errorf("%w: %s is %.40q; give printable ASCII without spaces", control.ErrInvalid, requestIDKey, values[0])
		}
	}
	return values[0], nil
}

// denials are the kinds of answers to what somebody tried and may not do: who he is, his rights, the key's state, class or budget. The others
// (a mistake in an argument, a sealed node) say nothing against the caller. Each is a line in the node's log.
var denials = map[kind.Kind]bool{kind.Unauthenticated: true, kind.Denied: true, kind.NeedsApproval: true, kind.KeyState: true, kind.Budget: true}

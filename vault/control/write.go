package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/policy"
)

// proposal is what an entry node hands to the leader: an unstamped entry, and on whose behalf.
type proposal struct {
	Entry  []byte            `cbor:"entry"`
	Caller *policy.Principal `cbor:"caller,omitempty"` // nil: the node itself
}

const (
	// retryPause spaces tries while an election is under way; an election takes about a second.
	retryPause = 100 * time.Millisecond
	// replyMargin is kept of a caller's deadline, so that "pending on n3" still reaches it.
	replyMargin = 250 * time.Millisecond
	// maxWrite bounds a write for callers who set no deadline.
	maxWrite = 60 * time.Second
)

// Write proposes a client's command through the leader and returns when its result is acknowledged and visible here. Tries
// that end without an answer are repeated: the request id makes them one. asked is what the client said, which may be the command itself.
func (p *Plane) Write(ctx context.Context, c policy.Principal, id fsm.RequestID, asked any, cmd fsm.Command) (fsm.Result, error) {
	e, err := p.authorizedEntry(ctx, c, id, asked, cmd)
	if err != nil {
		return fsm.Result{}, err
	}
	return p.submit(ctx, &c, e)
}

// CheckWrite returns the refusal that Write would get from the current state, and proposes nothing. It is for a command whose
// preparation has effects of its own. It does not suit a command that needs approval, because only Write opens the request.
func (p *Plane) CheckWrite(ctx context.Context, c policy.Principal, id fsm.RequestID, asked any, cmd fsm.Command) error {
	e, err := p.authorizedEntry(ctx, c, id, asked, cmd)
	if err != nil {
		return err
	}
	s, err := p.Current(ctx)
	if err != nil {
		return err
	}
	r, _, err := p.preview(s, e.Stamped(p.Clock.Stamp(ctx)))
	if err != nil {
		return err
	}
	return Refusal(r)
}

// authorizedEntry returns the unstamped entry for a client's command, if the client may give it and the disk has room.
// The type of asked is any because each RPC has its own, which is only hashed.
func (p *Plane) authorizedEntry(ctx context.Context, c policy.Principal, id fsm.RequestID, asked any, cmd fsm.Command) (fsm.Entry, error) {
	if id == "" {
		return fsm.Entry{}, fmt.Errorf("%w: a write needs a request id (UUIDv7)", ErrInvalid)
	}
	given, before := cmd, p.State()
	cmd = before.Normalise(given)
	deed := fsm.DeedOf(cmd)
	policy.NoteOrder(ctx, deed)
	if !deed.Has(fsm.Signed) { // of those the signature counts, and the leader asks
		if err := p.Authorize(ctx, c, deed.Action, p.State().Concerned(cmd)); err != nil {
			return fsm.Entry{}, err
		}
	}
	if !before.Initialised() { // this node has just started, and knows the cluster's id only now that Authorize has caught up
		cmd = p.State().Normalise(given)
	}
	hash, err := fsm.RequestHash(deed.Action, asked)
	if err != nil { // of all that can be asked, only such times have no text
		return fsm.Entry{}, fmt.Errorf("%w: a time in the request is not between the years 0 and 9999", ErrInvalid)
	}
	e := fsm.Entry{Command: fsm.WithLogValues(cmd), Actor: c.ID, Credential: c.Credential, RequestID: id, RequestHash: hash}
	return e, p.Room.admit(e)
}

// Order is a write of a command that has nothing but what the client said.
func (p *Plane) Order(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.Command) (fsm.Result, error) {
	r, err := p.Write(ctx, c, id, cmd, cmd)
	if err == nil && fsm.DeedOf(cmd).Has(fsm.Restricts) {
		err = p.awaitKey(ctx, cmd)
	}
	return r, err
}

// OrderOnce is Order for a command that this node gives for its caller. The request id is new, so no client can have an earlier answer again.
func (p *Plane) OrderOnce(ctx context.Context, c policy.Principal, cmd fsm.Command) (fsm.Result, error) {
	return p.Order(ctx, c, fsm.RequestID(warrant.NewRequestID(time.Now())), cmd)
}

// Report proposes a command of this node's own, as one request however often it must be sent.
// It waits for this node to apply a refusal too, so that the caller can see in State whether another report was simply faster.
func (p *Plane) Report(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	id := fsm.RequestID(warrant.NewRequestID(time.Now()))
	result, err := p.submit(ctx, nil, fsm.Entry{Command: cmd, Actor: p.actor(), RequestID: id})
	if result.Code != fsm.CodeOK {
		ctx, cancel := bounded(ctx)
		defer cancel()
		_ = p.waitApplied(ctx, result.Index) // the refusal is the answer in any case
	}
	return result, err
}

func (p *Plane) actor() fsm.Actor {
	return fsm.ActorOf(p.ClusterID(), fsm.RoleNode, string(p.Node))
}

func (p *Plane) submit(ctx context.Context, caller *policy.Principal, e fsm.Entry) (fsm.Result, error) {
	ctx, cancel := bounded(ctx)
	defer cancel()
	if err := p.AtLevel(ctx, func(s *fsm.State) fsm.Result { return s.Admits(e.Command) }); err != nil {
		return fsm.Result{}, err // before it is forwarded: a leader of an older release could not say what is wrong with it
	}
	data, err := fsm.EncodeEntry(e)
	if err != nil {
		return fsm.Result{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	payload, err := Encode(proposal{Entry: data, Caller: caller})
	if err != nil {
		return fsm.Result{}, err
	}
	result, err := p.untilAnswered(ctx, payload)
	if err != nil {
		return fsm.Result{}, err
	}
	if err := Refusal(result); err != nil {
		return result, err
	}
	return result, p.waitApplied(ctx, result.Index)
}

// AtLevel returns the refusal of a check of the feature level, such as fsm.State.Admits or fsm.State.Requires. The level only rises, so
// this node's own state is enough for a yes. Before a no, the node catches up, because the level may just have been raised.
func (p *Plane) AtLevel(ctx context.Context, check func(*fsm.State) fsm.Result) error {
	if check(p.State()).Code == fsm.CodeOK {
		return nil
	}
	s, err := p.Current(ctx)
	if err != nil {
		return err
	}
	return Refusal(check(s))
}

// bounded keeps a margin of the caller's deadline for the answer.
func bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	d, ok := ctx.Deadline()
	if !ok {
		return context.WithTimeout(ctx, maxWrite)
	}
	left := time.Until(d)
	return context.WithDeadline(ctx, d.Add(-min(replyMargin, left/10)))
}

func (p *Plane) untilAnswered(ctx context.Context, payload []byte) (fsm.Result, error) {
	for {
		result, err := Open[fsm.Result](func() ([]byte, error) { return p.Proposer.Forward(ctx, kindPropose, payload) })
		if !unanswered(err) {
			return result, err
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return fsm.Result{}, err
		}
	}
}

// unanswered: nobody decided; another try may.
func unanswered(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrNotLeader) || errors.Is(err, ErrOutcomeUnknown)
}

// Tell proposes a command of this node's own that does no harm when it comes twice, such as what is said of uses. It goes without a request id: the
// table of those is for clients, and exact budgets would fill it; and a node whose clock is wrong can tell, too.
func (p *Plane) Tell(ctx context.Context, c fsm.Command) error {
	_, err := p.submit(ctx, nil, fsm.Entry{Command: c, Actor: p.actor()})
	return err
}

package fsm

import (
	"errors"
	"time"
)

// requestKey is a request id and the actor whose it is, in text: a UUIDv7 begins with its time, so the order of keys is the
// order of ages, and the oldest is the first.
type requestKey string

const requestIDLength = 36

func newRequestKey(id RequestID, who Actor) requestKey { return requestKey(string(id) + string(who)) }

func (k requestKey) id() RequestID { return RequestID(k[:requestIDLength]) }
func (k requestKey) actor() Actor  { return Actor(k[requestIDLength:]) }

// request is what is remembered of a successful one. A refused request is not remembered: it changed nothing, and may come
// again with the same id when its cause is mended.
type request struct {
	Key    requestKey `cbor:"1,keyasint,omitempty"`
	Hash   [32]byte   `cbor:"2,keyasint,omitzero"`
	Result Result     `cbor:"3,keyasint,omitzero"`
	Urgent uint64     `cbor:"4,keyasint,omitempty"` // index at which an urgent one was executed; 0 for others
}

// requests are remembered, so that one that comes again has its first answer and is not executed again.
type requests struct {
	ordinary    requestTable                 // within RequestHorizon
	perActor    sorted[Actor, int]           // how many of them are whose
	urgent      sorted[requestKey, *request] // the last MaxUrgentRequests
	urgentOrder sorted[uint64, requestKey]   // of those, by index
}

// copyDerived copies what follows from the two tables, which are copied as every kind is.
func (r *requests) copyDerived() requests {
	return requests{perActor: r.perActor.copy(), urgentOrder: r.urgentOrder.copy()}
}

// urgent reports whether c takes something out of use, or is what gets a cluster out of trouble: an unseal, another administrator's
// certificate, what nodes report. Neither a clock nor a number of writes stands in its way: whatever the time in its request id, it is
// executed, and it has room of its own in the table of requests. Done once more, long after, it does no harm: it restricts again, or is
// refused by what it refers to. A destruction is none of these, because it ends in something that cannot be undone.
func urgent(c Command) bool {
	if c, depends := c.(interface{ urgent() bool }); depends {
		return c.urgent()
	}
	return DeedOf(c).Traits&(Rescues|Reported) != 0
}

// admissibleRequest checks the id. Older than the horizon means that its first result may have been forgotten, so it is
// not executed, unless it is urgent; ahead of the log means that the client's clock, or the leader's, is wrong.
func (x *execution) admissibleRequest() error {
	id := x.entry.RequestID
	if id == "" {
		if x.deed.Has(Reported) || x.alone || IsRepeatable(x.entry.Command) {
			return nil
		}
		return invalid("a client's request needs a request id")
	}
	at, ok := uuidTime(string(id))
	if !ok {
		return invalid("request id %q is not a UUIDv7 in canonical lower-case form", clip(string(id)))
	}
	x.key = newRequestKey(id, x.entry.Actor)
	r, known := x.state.requests.find(x.key)
	quota := MaxRequests
	if x.entry.Actor.Role() == RoleAdministrator {
		quota = MaxAdministratorRequests
	}
	switch {
	case known && r.Hash != x.entry.RequestHash:
		return refuse(CodeRequestReused, "request id %s was used for another request: use a new id", id)
	case known || urgent(x.entry.Command):
		return nil
	case at.Before(x.state.now.Add(-RequestHorizon)):
		return refuse(CodeRequestExpired, "request id %s is older than %s and will not be executed again: check its outcome, then use a new id",
			id, RequestHorizon)
	case at.After(x.state.now.Add(RequestHorizon)):
		return invalid("request id %s is dated more than %s ahead of the cluster's time: "+
			"check the clocks of the client and the nodes (conclave status)", id, RequestHorizon)
	case x.state.requests.of(x.entry.Actor) >= quota:
		return x.withRetryAfter(x.entry.Actor, refuse(CodeLimit, "%d requests from one identity within %s is the limit: wait, or spread them "+
			"over identities; suspending, revoking, draining and sealing still work", quota, RequestHorizon))
	case x.approvesFundProtection():
		return nil
	}
	return x.withRetryAfter("", roomForRequest(x.state.requests.ordinary.Len()))
}

// withRetryAfter adds to a refusal the time until the oldest request of an actor is forgotten, or that of anyone if who is empty.
func (x *execution) withRetryAfter(who Actor, err error) error {
	if r, refused := errors.AsType[*refusal](err); refused && x.state.FeatureLevel() >= retryAfterLevel {
		wait := x.state.requests.ordinary.oldest(who).Add(RequestHorizon).Time().Sub(x.state.now.Time())
		r.retryAfter = uint32(max(wait, 0)/time.Second) + 1
	}
	return err
}

// find what is remembered under an id.
func (r *requests) find(key requestKey) (request, bool) {
	if one, ok := r.urgent.Get(key); ok {
		return *one, true
	}
	return r.ordinary.get(key)
}

// Remembers reports whether somebody's request was executed, so that a repeat gets its first answer.
func (s *State) Remembers(who Actor, id RequestID) bool {
	_, known := s.requests.find(newRequestKey(id, who))
	return known
}

// roomForRequest keeps many identities together from filling the memory of every node.
func roomForRequest(remembered int) error {
	if remembered < MaxAllRequests {
		return nil
	}
	return refuse(CodeLimit, "%d requests within %s is the limit of the cluster: wait", remembered, RequestHorizon)
}

// remembered returns the first result of a repeated request.
func (x *execution) remembered() (Result, bool) {
	if x.entry.RequestID == "" {
		return Result{}, false
	}
	r, ok := x.state.requests.find(x.key)
	if !ok {
		return Result{}, false
	}
	first := r.Result
	first.Repeat = true
	return first, true
}

func (x *execution) remember() {
	if x.entry.RequestID == "" {
		return
	}
	r := &request{Key: x.key, Hash: x.entry.RequestHash, Result: x.result}
	if urgent(x.entry.Command) {
		r.Urgent = x.index
	}
	x.state.requests.add(r)
}

// add keeps the last MaxUrgentRequests of the urgent ones, in the order in which they came: the times in their ids say nothing.
func (r *requests) add(one *request) {
	if one.Urgent == 0 {
		r.ordinary.set(*one)
		r.count(one.Key.actor(), 1)
		return
	}
	r.urgent.Set(one.Key, one)
	r.urgentOrder.Set(one.Urgent, one.Key)
	if r.urgent.Len() > MaxUrgentRequests {
		_, oldest, _ := r.urgentOrder.PopMin()
		r.urgent.Delete(oldest)
	}
}

// of is how many ordinary ones an actor has.
func (r *requests) of(who Actor) int {
	n, _ := r.perActor.Get(who)
	return n
}

func (r *requests) count(who Actor, by int) {
	if n := r.of(who) + by; n > 0 {
		r.perActor.Set(who, n)
	} else {
		r.perActor.Delete(who)
	}
}

// forget evicts what is past the horizon: exactly the ids that admissibleRequest refuses from now on.
func (r *requests) forget(horizon Time) {
	for {
		who, ok := r.ordinary.popBefore(horizon)
		if !ok {
			return
		}
		r.count(who, -1)
	}
}

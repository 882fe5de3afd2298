package fsm

import (
	"bytes"
	"reflect"
	"unique"

	"github.com/tidwall/btree"
)

// requestTable holds the requests that the state remembers in order to detect retries, sorted by requestKey. It is an interface to keep
// compilation fast, as explained at the type sorted.
type requestTable interface {
	get(requestKey) (request, bool)
	set(request) (replaced bool)
	// popBefore removes the oldest request if the timestamp in its id is before the given time. It returns the actor who made the request,
	// and reports whether it removed a request.
	popBefore(Time) (Actor, bool)
	// oldest returns the timestamp in the id of an actor's oldest request, or of anyone's if the actor is empty. It may return an earlier
	// time if many requests of others are older.
	oldest(Actor) Time
	scan(func(request) bool)
	Len() int
	copy() requestTable
}

// packedRequest stores a request in less than half of its usual memory. That matters because a bulk import leaves a request for every key.
type packedRequest struct {
	actor   unique.Handle[Actor]
	keyID   KeyID
	rest    *request // the request's other fields; nil if they are all zero
	index   uint64
	hash    [32]byte
	id      binaryUUID
	version Version
}

func packedKey(key requestKey) *packedRequest {
	return &packedRequest{actor: unique.Make(key.actor()), id: packUUID(string(key.id()))}
}

func (r request) pack() *packedRequest {
	p := packedKey(r.Key)
	p.hash = r.Hash
	p.keyID, p.index, p.version = r.Result.KeyID, r.Result.Index, r.Result.Version
	r.Key, r.Hash, r.Result.KeyID, r.Result.Index, r.Result.Version = "", [32]byte{}, "", 0, 0
	if r != (request{}) {
		rest := r // taking the address of a copy lets r stay on the stack
		p.rest = &rest
	}
	return p
}

func (p *packedRequest) unpack() request {
	r, _ := deref(p.rest, p.rest != nil)
	r.Key, r.Hash = newRequestKey(RequestID(p.id.String()), p.actor.Value()), p.hash
	r.Result.KeyID, r.Result.Index, r.Result.Version = p.keyID, p.index, p.version
	return r
}

// before orders requests by their requestKey. Snapshots and the digest depend on this order.
func (p *packedRequest) before(o *packedRequest) bool {
	order := bytes.Compare(p.id[:], o.id[:])
	return order < 0 || (order == 0 && p.actor.Value() < o.actor.Value())
}

type packedRequests struct{ tree *btree.BTreeG[*packedRequest] }

func newRequestTable() requestTable {
	return packedRequests{btree.NewBTreeGOptions((*packedRequest).before, btree.Options{NoLocks: true})}
}

func (t packedRequests) Len() int           { return t.tree.Len() }
func (t packedRequests) copy() requestTable { return packedRequests{t.tree.Copy()} }

func (t packedRequests) get(key requestKey) (request, bool) {
	// The id may be malformed, because State.Remembers passes on ids that have not been validated.
	if len(key) < requestIDLength || !isUUID(string(key.id())) {
		return request{}, false
	}
	p, found := t.tree.Get(packedKey(key))
	if !found {
		return request{}, false
	}
	return p.unpack(), true
}

func (t packedRequests) set(r request) bool {
	_, replaced := t.tree.Set(r.pack())
	return replaced
}

func (t packedRequests) popBefore(horizon Time) (Actor, bool) {
	p, found := t.tree.Min()
	if !found {
		return "", false
	}
	if at, _ := uuidTime(p.id.String()); !at.Before(horizon) {
		return "", false
	}
	t.tree.Delete(p)
	return p.actor.Value(), true
}

// maxSearched keeps the search for an actor's oldest request below a millisecond, because every replica repeats it for each refusal.
const maxSearched = 20_000

func (t packedRequests) oldest(who Actor) (at Time) {
	var last *packedRequest
	wanted, searched := unique.Make(who), 0
	t.tree.Scan(func(p *packedRequest) bool {
		last, searched = p, searched+1
		return who != "" && p.actor != wanted && searched < maxSearched
	})
	if last != nil {
		at, _ = uuidTime(last.id.String())
	}
	return at
}

func (t packedRequests) scan(yield func(request) bool) {
	t.tree.Scan(func(p *packedRequest) bool { return yield(p.unpack()) })
}

// newOrdinaryRequestsKind returns the row of the table kinds that says how State.requests.ordinary is copied, written and restored.
// Snapshots hold the requests in their unpacked form.
func newOrdinaryRequestsKind(number byte) kind {
	return kind{
		number: number,
		row:    reflect.TypeFor[request](),
		init:   func(s *State) { s.requests.ordinary = newRequestTable() },
		copy:   func(from, to *State) { to.requests.ordinary = from.requests.ordinary.copy() },
		// yield takes a value of type any, because this signature is shared by all kinds of record.
		scan: func(s *State, yield func(any) bool) {
			var row request // reused for every request, because callers do not retain it
			s.requests.ordinary.scan(func(r request) bool {
				row = r
				return yield(&row)
			})
		},
		inOrder: func(s *State) bool {
			return ascends(s.requests.ordinary.scan, func(r request) requestKey { return r.Key })
		},
		read: reading((*restoration).restoreRequest, func(s *restoration, r *request) error {
			if !s.checksOnly && s.state.requests.ordinary.set(*r) {
				return invalid("it appears twice")
			}
			return nil
		}),
	}
}

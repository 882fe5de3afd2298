package fsm

import (
	"bytes"
	"reflect"
	"unique"

	"github.com/tidwall/btree"
)

// requestTable holds requests in the order of their keys. It is an interface for the same reason as sorted.
type requestTable interface {
	get(requestKey) (request, bool)
	set(request) (replaced bool)
	// popBefore removes the first request if its id is dated before the given time, and returns the actor who made it.
	popBefore(Time) (Actor, bool)
	scan(func(request) bool)
	Len() int
	copy() requestTable
}

// packedRequest stores a request in less than half of its usual memory. That matters because a bulk import leaves a request for every key.
type packedRequest struct {
	actor   unique.Handle[Actor]
	keyID   KeyID
	rest    *request // the remaining fields; nil if all are zero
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
		rest := r // so that r stays on the stack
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
	if len(key) < requestIDLength || !isUUID(string(key.id())) { // State.Remembers takes ids that nobody has checked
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

func (t packedRequests) scan(yield func(request) bool) {
	t.tree.Scan(func(p *packedRequest) bool { return yield(p.unpack()) })
}

// ordinaryRequests is the kind of requests.ordinary. Its records are unpacked requests.
func ordinaryRequests(number byte) kind {
	return kind{
		number: number,
		row:    reflect.TypeFor[request](),
		init:   func(s *State) { s.requests.ordinary = newRequestTable() },
		copy:   func(from, to *State) { to.requests.ordinary = from.requests.ordinary.copy() },
		scan: func(s *State, yield func(any) bool) { // any is the type of the rows of a kind
			var row request // callers do not retain a row, so it can be reused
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

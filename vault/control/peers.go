package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// Calls between nodes have a kind. Names are append-only: nodes of two versions talk.
const (
	kindPropose = "propose"
	kindClock   = "clock"
)

// handler answers the questions of one kind. from is the verified name in the caller's certificate.
type handler func(ctx context.Context, from fsm.NodeID, payload []byte) ([]byte, error)

// handle registers the one handler of a kind, before Run. Two parts that take the same name are a defect, and the program does not start.
func (p *Plane) handle(kind string, h handler) {
	if _, taken := p.handlers[kind]; taken {
		panic(fmt.Sprintf("control: two handlers for calls of the kind %q", kind))
	}
	p.handlers[kind] = h
}

// Handle has this node answer questions of a kind that other nodes ask for themselves.
func Handle[Q, A any](p *Plane, kind string, reply func(context.Context, Q) (A, error)) {
	p.handle(kind, func(ctx context.Context, _ fsm.NodeID, payload []byte) ([]byte, error) {
		return Serve(payload, func(q Q) (A, error) { return reply(ctx, q) })
	})
}

// HandleFrom is Handle for answers that depend on which member asks.
func HandleFrom[Q, A any](p *Plane, kind string, reply func(context.Context, fsm.NodeID, Q) (A, error)) {
	p.handle(kind, func(ctx context.Context, from fsm.NodeID, payload []byte) ([]byte, error) {
		return Serve(payload, func(q Q) (A, error) { return reply(ctx, from, q) })
	})
}

// HandleClient is Handle for questions that name a client on whose behalf another node asks.
func HandleClient[Q, A any](p *Plane, kind string, reply func(context.Context, Q) (A, error)) {
	p.handle(kind, func(ctx context.Context, from fsm.NodeID, payload []byte) ([]byte, error) {
		return Serve(payload, func(q Q) (A, error) {
			if err := p.mayVouch(from); err != nil {
				var none A
				return none, err
			}
			return reply(ctx, q)
		})
	})
}

// HandlePeer answers calls of other nodes (and of this one to itself). from is the verified name in the caller's certificate.
func (p *Plane) HandlePeer(ctx context.Context, from fsm.NodeID, kind string, payload []byte) ([]byte, error) {
	h, known := p.handlers[kind]
	if !known {
		return nil, fmt.Errorf("%w: a node of another version asks for %q", ErrInvalid, kind)
	}
	if n, _ := p.State().Node(from); n.RemovedAt != 0 && !slices.Contains(ofLeaving, kind) {
		return Encode(answer{Fault: toFault(fmt.Errorf("%w: node %s is being removed, so the other nodes do not answer it; call "+
			"another node", ErrUnavailable, from))})
	}
	return h(ctx, from, payload)
}

// ofLeaving are the calls that a node still makes after the order to remove it: it gives its last reports, and compares clocks if it leads yet.
var ofLeaving = []string{kindPropose, kindClock}

// Messages between nodes are CBOR, each field with its name. A decoder skips the fields of a newer version, and what it builds is bounded: the transport
// bounds the bytes, and the longest list is that of records.
var (
	encoding = must(cbor.EncOptions{Time: cbor.TimeRFC3339NanoUTC}.EncMode())
	decoding = must(cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden,
		MaxNestedLevels: 16, MaxArrayElements: 1 << 14, MaxMapPairs: 1 << 10,
	}.DecMode())
)

func must[M any](m M, err error) M {
	if err != nil {
		panic(err) // of constant options
	}
	return m
}

// Encode makes a message for another node.
func Encode(message any) ([]byte, error) { return encoding.Marshal(message) }

// answer is how a node answers another: a body or a fault.
type answer struct {
	Body  cbor.RawMessage `cbor:"body,omitempty"`
	Fault *fault          `cbor:"fault,omitempty"`
}

// Serve takes a question apart and puts the answer, or the fault, together.
func Serve[Q, A any](payload []byte, reply func(Q) (A, error)) ([]byte, error) {
	var q Q
	if err := decoding.Unmarshal(payload, &q); err != nil {
		return Encode(answer{Fault: toFault(fmt.Errorf("%w: %w", ErrInvalid, err))})
	}
	a, err := reply(q)
	if err != nil {
		return Encode(answer{Fault: toFault(err)})
	}
	body, err := Encode(a)
	if err != nil {
		return nil, err
	}
	return Encode(answer{Body: body})
}

// Open makes a call and takes its answer apart.
func Open[A any](call func() ([]byte, error)) (A, error) {
	var a A
	raw, err := call()
	if err != nil {
		return a, err
	}
	var envelope answer
	if err := decoding.Unmarshal(raw, &envelope); err != nil {
		return a, fmt.Errorf("another node's answer: %w", err)
	}
	if envelope.Fault != nil {
		return a, envelope.Fault.toError()
	}
	if err := decoding.Unmarshal(envelope.Body, &a); err != nil {
		return a, fmt.Errorf("another node's answer: %w", err)
	}
	return a, nil
}

// Ask asks one node, this one included.
func Ask[A any](ctx context.Context, p *Plane, to fsm.NodeID, kind string, question any) (A, error) {
	payload, err := Encode(question)
	if err != nil {
		var none A
		return none, err
	}
	return Open[A](func() ([]byte, error) {
		if to == p.Node {
			return p.HandlePeer(ctx, to, kind, payload)
		}
		return p.Peers.Call(ctx, to, kind, payload)
	})
}

// AskAll asks all nodes of a state at once, or those that vote while it knows none. So an answer must say itself whose it is.
func AskAll[A any](ctx context.Context, p *Plane, s *fsm.State, query func(context.Context, fsm.Node) A) []A {
	nodes := s.Nodes()
	if len(nodes) == 0 { // until there is a leader a node that has restarted knows who votes, and no more
		for _, id := range p.Proposer.Voters() {
			nodes = append(nodes, fsm.Node{ID: id})
		}
	}
	answers := make([]A, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, p.AskTimeout())
			defer cancel()
			answers[i] = query(ctx, n)
		})
	}
	wg.Wait()
	return answers
}

// AskOthers asks the other nodes, one after another, for what failed here, and waits for each at most that long. It stops at a refusal that every node would give.
func AskOthers[A any](ctx context.Context, p *Plane, each time.Duration, kind string, question any, failed error) (A, error) {
	failures := []error{fmt.Errorf("node %s: %w", p.Node, failed)}
	for _, n := range p.State().Nodes() {
		if n.ID == p.Node || n.DrainedAt != 0 {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, each)
		out, err := Ask[A](asking, p, n.ID, kind, question)
		cancel()
		if err == nil || !TryAnother(err) {
			return out, err
		}
		failures = append(failures, fmt.Errorf("node %s: %w", n.ID, err))
	}
	var none A
	return none, NoNodeCan(failures)
}

// NoNodeCan joins the failures of all nodes. It says "now" only if waiting may help.
func NoNodeCan(failures []error) error {
	if slices.ContainsFunc(failures, func(err error) bool { return !errors.Is(err, hsm.ErrUnsupported) }) {
		return fmt.Errorf("no node of this cluster can do that now: %w", errors.Join(failures...))
	}
	return fmt.Errorf("no HSM of this cluster supports that: %w", errors.Join(failures...))
}

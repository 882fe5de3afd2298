package pipeline

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ItemHandler answers the request of an item as its unary method does.
type ItemHandler func(context.Context, proto.Message) (proto.Message, error)

// items runs the items of a batch or a stream.
type items struct {
	pipeline *Pipeline
	outer    *call // the call that carries the items
	handle   ItemHandler
	who      policy.Principal // the caller when the call began
	client   client           // the client that is charged for the items
}

type pipelineKey struct{}

// itemsOf prepares to run the items of a call. ctx must be the context of a method whose cost is Items.
func itemsOf(ctx context.Context, handle ItemHandler) (*items, error) {
	s, _ := ctx.Value(pipelineKey{}).(*Pipeline)
	outer, _ := ctx.Value(callKey{}).(*call)
	if s == nil || outer == nil {
		return nil, kind.New(kind.Internal, "items must come by a method whose cost is Items", nil)
	}
	who, err := outer.visitor.principal()
	// The credential may have been issued a moment ago through another node, so the state is brought up to date before a refusal.
	if err == nil && s.door.known(who) != nil {
		if _, err = s.door.current(ctx); err == nil {
			err = s.door.known(who)
		}
	}
	return &items{s, outer, handle, who, clientOf(s.door.known, who)}, err
}

func checkItems(r *vaultpb.BatchRequest) error {
	if n := len(r.GetItems()); n == 0 || n > vaultpb.MaxItems {
		return kind.New(kind.InvalidArgument, fmt.Sprintf("the request has %d items; send 1 to %d", n, vaultpb.MaxItems), nil)
	}
	return nil
}

var errNoOperation = kind.New(kind.InvalidArgument, "the item has no operation that this node knows", nil)

// runAsRequest runs an item as a request of its own. The code that writes the reply must check the released results with the guard again.
func (in *items) runAsRequest(ctx context.Context, item *vaultpb.Item) (_ *vaultpb.ItemReply, released []guard.Released, _ error) {
	method, message := item.Call()
	if message == nil {
		return vaultpb.FailedItem(item.GetId(), errNoOperation), nil, errNoOperation
	}
	s, c := in.pipeline, in.outer
	r := request{method: method, subject: subjectOf(message), visitor: c.visitor, item: item, outer: c}
	var reply proto.Message
	err := s.door.answer(ctx, r, func(ctx context.Context) error {
		own := ctx.Value(callKey{}).(*call)
		if size := dataSize(message); size > smallReply {
			free, err := s.memory.hold(c.visitor, size)
			if err != nil {
				return err
			}
			defer free()
		}
		done, err := s.rates.chargeFor(ctx, in.client, KeyUse, in.cost(item, message, streamedCost))
		if err != nil {
			return err
		}
		defer done()
		reply, err = in.handle(ctx, message)
		released = own.released
		return err
	})
	if err != nil {
		return vaultpb.FailedItem(item.GetId(), err), nil, err
	}
	return item.Answer(reply), released, nil
}

func replyOf(items []*vaultpb.ItemReply) *vaultpb.BatchReply {
	reply := &vaultpb.BatchReply{Items: items}
	for _, item := range items {
		if answer, ok := item.Reply().(interface{ GetIndex() uint64 }); ok {
			reply.Index = max(reply.Index, answer.GetIndex())
		}
	}
	return reply
}

// cost estimates the processor time of an item, without the overhead of a separate call.
func (in *items) cost(item *vaultpb.Item, message proto.Message, base time.Duration) time.Duration {
	base += time.Duration(dataSize(message)) * byteCost
	if needsCurveOperation(item) {
		base += curveCost
	} else if item.GetDecrypt() == nil { // RSA encrypts with the public key, which is cheap
		return base
	}
	return base + useCost(in.pipeline.rates.state(), in.who, subjectOf(message))
}

// needsCurveOperation reports whether an item's operation takes at least a multiplication on an elliptic curve, whatever its key.
func needsCurveOperation(item *vaultpb.Item) bool {
	switch item.GetOperation().(type) {
	case *vaultpb.Item_Sign, *vaultpb.Item_Verify, *vaultpb.Item_Agree, *vaultpb.Item_Encapsulate, *vaultpb.Item_Decapsulate:
		return true
	}
	return false
}

// dataSize returns the number of bytes that an item's request passes to the key.
func dataSize(message proto.Message) int {
	switch m := message.(type) {
	case *vaultpb.EncryptRequest:
		return len(m.GetPlaintext()) + len(m.GetBare().GetAssociatedData())
	case *vaultpb.DecryptRequest:
		return len(m.GetCiphertext()) + len(m.GetBare().GetAssociatedData())
	}
	return proto.Size(message)
}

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

// ItemHandler handles the request inside one item of a batch or a stream, in the same way as the corresponding unary method.
type ItemHandler func(context.Context, proto.Message) (proto.Message, error)

// items holds what is needed to run the items of one Batch or Stream call. Each item is one request, such as an encryption.
type items struct {
	pipeline *Pipeline
	outer    *call // the Batch or Stream call that the items arrived in
	handle   ItemHandler
	who      policy.Principal // the caller's identity as it was when that call began
	client   client           // the client whose rate limit the items count against
}

type pipelineKey struct{}

// newItems prepares to run the items of a Batch or Stream call. ctx must be the context of such a call: the method's entry in the method
// table must have the cost Items.
func newItems(ctx context.Context, handle ItemHandler) (*items, error) {
	s, _ := ctx.Value(pipelineKey{}).(*Pipeline)
	outer, _ := ctx.Value(callKey{}).(*call)
	if s == nil || outer == nil {
		return nil, kind.New(kind.Internal, "items must come by a method whose cost is Items", nil)
	}
	who, err := outer.visitor.principal()
	// If this node does not know the credential, another node may have issued it a moment ago. Catch up with the leader and check
	// again before refusing it.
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

// runAsRequest runs one item with all the checks of a separate request. released lists the results that the guard has allowed. The caller
// must have the guard check them again when the reply is written.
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
	} else if item.GetDecrypt() == nil {
		// Only a decryption can cost more, depending on its key. Even with an RSA key, encryption is cheap, because it uses the public key.
		return base
	}
	return base + useCost(in.pipeline.rates.state(), in.who, subjectOf(message))
}

// needsCurveOperation reports whether an item is expensive with any type of key. Such an operation costs at least as much as one
// multiplication on an elliptic curve.
func needsCurveOperation(item *vaultpb.Item) bool {
	switch item.GetOperation().(type) {
	case *vaultpb.Item_Sign, *vaultpb.Item_Verify, *vaultpb.Item_Agree, *vaultpb.Item_Encapsulate, *vaultpb.Item_Decapsulate:
		return true
	}
	return false
}

// dataSize returns how many bytes of data an item's request asks to have processed.
func dataSize(message proto.Message) int {
	switch m := message.(type) {
	case *vaultpb.EncryptRequest:
		return len(m.GetPlaintext()) + len(m.GetBare().GetAssociatedData())
	case *vaultpb.DecryptRequest:
		return len(m.GetCiphertext()) + len(m.GetBare().GetAssociatedData())
	}
	return proto.Size(message)
}

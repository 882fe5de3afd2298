package client

import (
	"context"
	"strconv"
	"strings"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// itemsIn is the number of items of a batch; 0 for another request. args is that of Invoke.
func itemsIn(args any) int {
	batch, _ := args.(*vaultpb.BatchRequest)
	return len(batch.GetItems())
}

// patience bounds an attempt by one period. A batch can take far longer on a healthy node, and the next node would only begin it again.
// So it gets up to one period for each item, as long as the node says in each that it serves.
func (e *endpoint) patience(ctx context.Context, period time.Duration, items int) (context.Context, context.CancelFunc) {
	if items <= 1 {
		return context.WithTimeout(ctx, period)
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for range items {
			if !e.servesDuring(ctx, period) {
				return
			}
		}
	}()
	return ctx, cancel
}

// servesDuring takes the whole period, and asks the node at about its middle.
func (e *endpoint) servesDuring(ctx context.Context, period time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, period)
	defer cancel()
	if !wait(ctx, max(period/2, time.Millisecond)) {
		return false
	}
	answer, _ := healthpb.NewHealthClient(e.conn).Check(ctx, &healthpb.HealthCheckRequest{Service: serving}) // nil does not serve
	<-ctx.Done()
	return answer.GetStatus() == healthpb.HealthCheckResponse_SERVING
}

// singly answers a batch with one call for each item, for a node of a release that has no Batch. lacking is that node's error.
// args and reply are those of Invoke.
func (e *endpoint) singly(ctx context.Context, args, reply any, lacking error) error {
	batch, isBatch := args.(*vaultpb.BatchRequest)
	replies, isReply := reply.(*vaultpb.BatchReply)
	if !isBatch || !isReply || len(batch.GetItems()) == 0 {
		return lacking
	}
	proto.Reset(replies)
	for _, item := range batch.GetItems() {
		answer, err := e.single(ctx, item)
		if kind.EndsBatch(err) {
			return err
		}
		if err != nil {
			replies.Items = append(replies.Items, vaultpb.FailedItem(item.GetId(), err))
			continue
		}
		replies.Items, replies.Index = append(replies.Items, item.Answer(answer)), max(replies.Index, indexOf(answer))
	}
	return nil
}

func (e *endpoint) single(ctx context.Context, item *vaultpb.Item) (proto.Message, error) {
	method, request := item.Call()
	if request == nil {
		return nil, kind.New(kind.InvalidArgument, "the item has no operation", nil)
	}
	if item.GetRequestId() != "" || item.GetMinIndex() != 0 {
		sent := metadata.Join(metadataOf(ctx))
		if item.GetRequestId() != "" {
			sent.Set(requestIDKey, item.GetRequestId())
		}
		var d demand
		if item.GetMinIndex() > demandedIn(sent) {
			d.index = item.GetMinIndex()
			sent.Delete(minIndexKey)
		}
		ctx = d.headers(metadata.NewOutgoingContext(ctx, sent))
	}
	name := protoreflect.Name(method[strings.LastIndexByte(method, '/')+1:])
	output := vaultpb.File_transport_vaultpb_vault_proto.Services().ByName("Crypto").Methods().ByName(name).Output()
	generated, err := protoregistry.GlobalTypes.FindMessageByName(output.FullName())
	if err != nil {
		return nil, err
	}
	reply := generated.New().Interface()
	return reply, e.invoke(ctx, method, request, reply)
}

// demandedIn is the index that metadata demand; 0 if there is none, or if the node will refuse it.
func demandedIn(sent metadata.MD) uint64 {
	index, _ := strconv.ParseUint(strings.Join(sent.Get(minIndexKey), ","), 10, 64)
	return index
}

package client

import (
	"context"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// minIndexKey is the metadata key of a demanded index; the proto file documents it.
	minIndexKey = "conclave-min-index"
	// keyIndexKey is that of the lower index that is enough for a key operation.
	keyIndexKey = "conclave-key-index"
	// requestIDKey is the metadata key of what a caller calls its request; the proto file documents it.
	requestIDKey = "conclave-request-id"
	// indexField is the field of every reply with the index of the state that it reflects.
	indexField protoreflect.Name = "index"
)

// asIs are the methods that show a node as it is. A session demands nothing of them: they are what one calls to find out why a
// node is behind. What the caller demands in so many words (Config.Token, WithToken) they get all the same.
var asIs = map[string]bool{
	vaultpb.Cluster_Status_FullMethodName: true, vaultpb.Log_TreeHeads_FullMethodName: true, vaultpb.Log_ReadRecords_FullMethodName: true,
	vaultpb.Log_GetCheckpoint_FullMethodName: true, vaultpb.Log_ListUses_FullMethodName: true,
}

// Token is the highest index that any reply to this client has carried, and at least Config.Token: given to another process
// (Config.Token) or call (WithToken), what this client has seen is seen there, whatever node answers.
func (c *Client) Token() uint64 { return max(c.seen.Load(), c.cfg.Token) }

// WithRequestID gives calls with the context a name in the usage log of the node that answers: up to 128 printable ASCII characters.
func WithRequestID(ctx context.Context, id string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, requestIDKey, id)
}

type tokenKey struct{}

// WithToken makes calls with the context demand a state that has applied token at least, besides what the client demands itself.
func WithToken(ctx context.Context, token uint64) context.Context {
	return context.WithValue(ctx, tokenKey{}, max(token, tokenOf(ctx)))
}

func tokenOf(ctx context.Context) uint64 {
	token, _ := ctx.Value(tokenKey{}).(uint64)
	return token
}

// demand is the state that a call must be answered from.
type demand struct {
	index uint64
	key   uint64 // the lower index that is enough for a key operation; 0: there is none
}

func (c *Client) demand(ctx context.Context, method string, request any) demand {
	asked := max(c.cfg.Token, tokenOf(ctx))
	if c.cfg.NoSession || asIs[method] {
		return demand{index: asked}
	}
	d := demand{index: max(asked, c.seen.Load())}
	if name, uses := usedKey(request); uses {
		if enough := max(asked, c.byKey.enough(name), 1); enough < d.index {
			d.key = enough
		}
	}
	return d
}

// demanding adds what a call demands to its metadata.
func (c *Client) demanding(ctx context.Context, method string) context.Context {
	return c.demand(ctx, method, nil).headers(ctx)
}

func (d demand) headers(ctx context.Context) context.Context {
	switch {
	case d.key != 0:
		return metadata.AppendToOutgoingContext(ctx, minIndexKey, strconv.FormatUint(d.index, 10), keyIndexKey, strconv.FormatUint(d.key, 10))
	case d.index != 0:
		return metadata.AppendToOutgoingContext(ctx, minIndexKey, strconv.FormatUint(d.index, 10))
	}
	return ctx
}

// saw remembers the index of a reply, or of a write that is committed and not everywhere in force. request may be nil.
func (c *Client) saw(request, reply any, err error) {
	index := uint64(0)
	if kind.Of(err) == kind.BarrierPending {
		index, _ = strconv.ParseUint(kind.Metadata(err)[kind.MetaIndex], 10, 64) // none: nothing to remember
	} else if err == nil {
		index = indexOf(reply)
	}
	if index != 0 {
		c.byKey.saw(request, reply, index) // first, so that no call sees the index without it
		raise(&c.seen, index)
	}
}

func indexOf(reply any) uint64 {
	switch m := reply.(type) {
	case interface{ GetIndex() uint64 }:
		return m.GetIndex()
	case proto.Message: // a dynamic one
		field := m.ProtoReflect().Descriptor().Fields().ByName(indexField)
		if field != nil && field.Kind() == protoreflect.Uint64Kind && !field.IsList() {
			return m.ProtoReflect().Get(field).Uint()
		}
	}
	return 0
}

func raise(highest *atomic.Uint64, to uint64) {
	for old := highest.Load(); old < to && !highest.CompareAndSwap(old, to); old = highest.Load() {
	}
}

// wentBack reports that the cluster lacks an index which only the session demanded, as after a restore. The session begins anew then.
func (c *Client) wentBack(ctx context.Context, err error) bool {
	if err == nil {
		return false
	}
	index, _ := strconv.ParseUint(kind.Metadata(err)[kind.MetaUnknownIndex], 10, 64)
	if index <= max(c.cfg.Token, tokenOf(ctx)) || len(metadataOf(ctx).Get(minIndexKey)) > 0 || ctx.Err() != nil {
		return false
	}
	if c.seen.CompareAndSwap(index, 0) {
		c.byKey.forget()
		c.cfg.Logger.WarnContext(ctx, "the cluster has gone back to an earlier state, as after a restore; changes that this client saw may be lost")
	}
	return true
}

func metadataOf(ctx context.Context) metadata.MD {
	sent, _ := metadata.FromOutgoingContext(ctx)
	return sent
}

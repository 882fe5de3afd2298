package main

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// asker sends one request for signatures, once, under a name for the usage log. It returns one of those that it got.
type asker func(ctx context.Context, id string, request *vaultpb.SignRequest) (*vaultpb.SignReply, error)

// way makes an asker for one signer, and what ends it.
type way func(conn *grpc.ClientConn) (ask asker, end func())

// ways are all by which a node releases signatures.
var ways = []way{unary, batched, streamed}

func unary(conn *grpc.ClientConn) (asker, func()) {
	return func(ctx context.Context, id string, request *vaultpb.SignRequest) (*vaultpb.SignReply, error) {
		return vaultpb.NewCryptoClient(conn).Sign(client.WithRequestID(ctx, id), request)
	}, func() {}
}

// batchItems is the fewest that share a check. Only a pause in the last item tests that check, because after an earlier one the next
// item finds no lease.
const batchItems = 2

func batched(conn *grpc.ClientConn) (asker, func()) { return batchedAfter(conn, nil), func() {} }

// leadKeys are HMAC keys with durable records, which nobody restricts.
var leadKeys = []string{"chaos/lead/1", "chaos/lead/2", "chaos/lead/3", "chaos/lead/4", "chaos/lead/5", "chaos/lead/6"}

// held aims a pause at the check that a batch's items share. A node first computes all items, and then records and checks them key by
// key. The signatures come last, so they are finished and unchecked while the node waits for the disk once for each lead key. That is
// most of the request's time.
func held(conn *grpc.ClientConn) (asker, func()) { return batchedAfter(conn, leadKeys), func() {} }

// batchedAfter asks for signatures in a batch that begins with MACs of some keys.
func batchedAfter(conn *grpc.ClientConn, macKeys []string) asker {
	return func(ctx context.Context, id string, request *vaultpb.SignRequest) (*vaultpb.SignReply, error) {
		batch := &vaultpb.BatchRequest{}
		add := func(request proto.Message) {
			for range batchItems {
				batch.Items = append(batch.Items, vaultpb.NewItem(request))
			}
		}
		for _, key := range macKeys {
			add(&vaultpb.MacRequest{Name: key, Data: request.GetData()})
		}
		add(request)
		reply, err := vaultpb.NewCryptoClient(conn).Batch(client.WithRequestID(ctx, id), batch)
		return anySignature(reply, err)
	}
}

// streamed keeps its stream for as long as it lasts, so most restrictions come after it was opened.
func streamed(conn *grpc.ClientConn) (asker, func()) {
	var stream vaultpb.Crypto_StreamClient
	cancel := func() {}
	return func(ctx context.Context, id string, request *vaultpb.SignRequest) (_ *vaultpb.SignReply, err error) {
		var open context.Context
		if stream == nil {
			open, cancel = context.WithCancel(context.WithoutCancel(ctx))
		}
		deadline, _ := ctx.Deadline()
		defer time.AfterFunc(time.Until(deadline), cancel).Stop()
		if stream == nil {
			stream, err = vaultpb.NewCryptoClient(conn).Stream(open)
		}
		var reply *vaultpb.BatchReply
		if err == nil {
			item := vaultpb.NewItem(request)
			item.RequestId = id
			_ = stream.Send(&vaultpb.BatchRequest{Items: []*vaultpb.Item{item}}) // Recv says why it failed
			reply, err = stream.Recv()
		}
		if err != nil {
			stream = nil
			cancel()
		}
		return anySignature(reply, err)
	}, func() { cancel() }
}

func anySignature(reply *vaultpb.BatchReply, err error) (*vaultpb.SignReply, error) {
	for _, item := range reply.GetItems() {
		if err = item.Err(); err == nil && item.GetSign() != nil {
			return item.GetSign(), nil
		}
	}
	return nil, err
}

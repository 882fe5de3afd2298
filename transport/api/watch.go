package api

import (
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Watch implements vaultpb.LogServer.
func (s logServer) Watch(r *vaultpb.WatchRequest, stream grpc.ServerStreamingServer[vaultpb.WatchReply]) error {
	_, err := as(stream.Context(), func(c policy.Principal) (proto.Message, error) {
		return nil, s.vault.Record.Watch(stream.Context(), c, watchFromPB(r), func(b record.WatchBatch) error { return stream.Send(batchToPB(b)) })
	})
	return err
}

func watchFromPB(r *vaultpb.WatchRequest) record.WatchQuery {
	return record.WatchQuery{
		From: r.GetFromLeaf(), AfterIndex: r.GetAfterIndex(), FromNow: r.GetFromNow(), Subject: r.GetSubject(), Prefix: r.GetPrefix(), Actions: r.GetActions(),
	}
}

func batchToPB(b record.WatchBatch) *vaultpb.WatchReply {
	return &vaultpb.WatchReply{Items: each(b.Events, eventToPB), NextLeaf: b.Next, Index: b.Index, Archived: archivedToPB(b.Archived)}
}

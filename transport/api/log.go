package api

import (
	"context"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/policy"
)

// GetCheckpoint implements vaultpb.LogServer.
func (s logServer) GetCheckpoint(ctx context.Context, r *vaultpb.GetCheckpointRequest) (*vaultpb.CheckpointReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CheckpointReply, error) {
		cp, err := s.vault.Record.SignCheckpoint(ctx, c, r.GetFrom())
		return checkpointToPB(cp), err
	})
}

// ProveEvents implements vaultpb.LogServer.
func (s logServer) ProveEvents(ctx context.Context, r *vaultpb.ProveEventsRequest) (*vaultpb.ProveEventsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ProveEventsReply, error) {
		head, events, err := s.vault.Record.ProveLeaves(ctx, c, r.GetLeaves(), r.GetBefore(), r.GetFrom())
		return &vaultpb.ProveEventsReply{Checkpoint: checkpointToPB(head), Items: each(events, provenToPB), Index: head.Index}, err
	})
}

// ProveKey implements vaultpb.LogServer.
func (s logServer) ProveKey(ctx context.Context, r *vaultpb.ProveKeyRequest) (*vaultpb.ProveKeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ProveKeyReply, error) {
		p, err := s.vault.Record.Prove(ctx, c, r.GetName(), r.GetSize(), r.GetPageToken(), int(r.GetPageSize()))
		reply := &vaultpb.ProveKeyReply{Items: each(p.Events, provenToPB), NextPageToken: p.Next, Index: s.vault.Control.Applied()}
		if p.Checkpoint.Note != "" {
			reply.Checkpoint, reply.Count = checkpointToPB(p.Checkpoint), p.Count
		}
		return reply, err
	})
}

func checkpointToPB(c record.Checkpoint) *vaultpb.CheckpointReply {
	return &vaultpb.CheckpointReply{
		Note: c.Note, Size: c.Size, Root: c.Root, Node: string(c.Node), Certificates: c.Certificates,
		Consistency: each(c.Consistency, hashToPB), Index: c.Index, Floor: floorToPB(c.Floor),
	}
}

// floorToPB is nil for a log that begins with leaf 0.
func floorToPB(f fsm.Floor) *vaultpb.LogFloor {
	if f.Leaf == 0 {
		return nil
	}
	return &vaultpb.LogFloor{Leaf: f.Leaf, Archives: each(f.Archives, nodeName), Frontier: each(f.Frontier, func(h [32]byte) []byte { return h[:] })}
}

func archivedToPB(f fsm.Floor) *vaultpb.LogFloor {
	f.Frontier = nil
	return floorToPB(f)
}

func provenToPB(e record.ProvenEvent) *vaultpb.ProvenRecord {
	return &vaultpb.ProvenRecord{Leaf: e.Leaf, Data: e.Data, Path: each(e.Path, hashToPB)}
}

func hashToPB(h tlog.Hash) []byte { return h[:] }

// ListEvents implements vaultpb.LogServer.
func (s logServer) ListEvents(ctx context.Context, r *vaultpb.ListEventsRequest) (*vaultpb.EventList, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.EventList, error) {
		p, err := s.vault.Record.Events(ctx, c, eventQueryFromPB(r), r.GetPageToken(), int(r.GetPageSize()))
		return eventsToPB(p), err
	})
}

// EventQueryFromPB is for whoever answers from an archive as a node would.
func EventQueryFromPB(r *vaultpb.ListEventsRequest) record.EventQuery { return eventQueryFromPB(r) }

// EventToPB is for the same.
func EventToPB(e fsm.Event) *vaultpb.Event { return eventToPB(e) }

func eventQueryFromPB(r *vaultpb.ListEventsRequest) record.EventQuery {
	q := record.EventQuery{
		Subject: r.GetSubject(), Actor: r.GetActor(), Actions: r.GetActions(), Except: r.GetExceptActions(), NewestFirst: r.GetNewestFirst(),
	}
	if r.GetSince() != nil {
		q.Since = r.GetSince().AsTime()
	}
	if r.GetUntil() != nil {
		q.Until = r.GetUntil().AsTime()
	}
	return q
}

// ReadRecords implements vaultpb.LogServer.
func (s logServer) ReadRecords(ctx context.Context, r *vaultpb.ReadRecordsRequest) (*vaultpb.ReadRecordsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ReadRecordsReply, error) {
		recs, err := s.vault.Record.Read(ctx, c, fsm.NodeID(r.GetNode()), r.GetFrom(), int(r.GetLimit()))
		out := &vaultpb.ReadRecordsReply{Node: r.GetNode(), Records: each(recs.Records, recordToPB), Index: s.vault.Control.Applied()}
		if out.Node == "" {
			out.Node = s.node
		}
		if recs.Damage != nil {
			out.DamagedLeaf, out.Damage = recs.Damage.Leaf, recs.Damage.Reason
		}
		return out, err
	})
}

// TreeHeads implements vaultpb.LogServer.
func (s logServer) TreeHeads(ctx context.Context, _ *vaultpb.TreeHeadsRequest) (*vaultpb.TreeHeadsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.TreeHeadsReply, error) {
		heads, err := s.vault.Record.Heads(ctx, c)
		return &vaultpb.TreeHeadsReply{Heads: each(heads, headToPB), Index: s.vault.Control.Applied()}, err
	})
}

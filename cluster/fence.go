package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// errNoFences: this node cannot block the use of a single key.
var errNoFences = errors.New("cluster: this node supports no fences")

// putUpFences asks every other serving node not to use the key that the committed restriction at index is about, until it has applied that
// index. This takes one round trip, and no write. It returns at once; stop ends the requests and waits for them.
// A node that does not answer is treated as if it had not been asked: the leader waits for its lease to run out.
func (l *Leases) putUpFences(ctx context.Context, index uint64) (stop func()) {
	subject := l.cfg.Fenceable(index)
	if subject == "" {
		return func() {}
	}
	if _, begun := l.fencing.LoadOrStore(index, true); begun { // once, however many wait for it
		return func() {}
	}
	ctx, cancel := context.WithTimeout(ctx, l.node.eighthOfLease())
	var all sync.WaitGroup
	for _, id := range compacted(l.serving()) {
		if id == string(l.cfg.ID) {
			continue
		}
		all.Go(func() {
			if err := l.putUpFence(ctx, NodeID(id), subject, index); err != nil && ctx.Err() == nil {
				l.log.Debug("no fence", "peer", id, "index", index, "err", err)
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
		l.fencing.Delete(index)
	}
}

func (l *Leases) putUpFence(ctx context.Context, id NodeID, subject string, index uint64) error {
	boot, err := ask[string](ctx, l.node, l.node.control, id, methodFence, fenceRequest{Subject: subject, Index: index})
	if err != nil {
		return fmt.Errorf("%s: %w", id, err)
	}
	if table := l.node.tenure.Load(); table != nil {
		table.Fenced(string(id), boot, index)
		l.reported.Broadcast()
	}
	return nil
}

// maxSubjectBytes bounds what a fence is about: it is held in memory until the restriction is applied.
const maxSubjectBytes = 1 << 10

var errLongSubject = fmt.Errorf("%w: the subject of a fence is limited to %d bytes", ErrTooLarge, maxSubjectBytes)

// fence accepts a fence only from the leader that this node follows, because while it is up the node refuses to use the subject.
func (s *peerServer) fence(ctx context.Context, req *fenceRequest) (*answer[string], error) {
	err := errLongSubject
	if leader, known := s.node.Leader(); !known || leader != caller(ctx) {
		err = ErrNotLeader
	} else if len(req.Subject) <= maxSubjectBytes {
		err = s.node.cfg.Fence(req.Subject, req.Index)
	}
	return answered(ctx, s.node.cfg.Boot, err)
}

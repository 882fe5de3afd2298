package cluster

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestTermsRiseInSteps: one message of one member must not bring the others to a term after which nobody can be elected.
func TestTermsRiseInSteps(t *testing.T) {
	for own, most := range map[uint64]uint64{0: maxFirstTerm, 7: 7 + maxTermStep, 1 << 41: 1<<41 + maxTermStep} {
		for term, ok := range map[uint64]bool{own: true, most: true, most + 1: false, 1<<64 - 1: false} {
			var told error
			a := &raftTransport{term: func() uint64 { return own }, undoes: func(any) error { return nil }, refused: func(_ raft.RPCHeader, err error) { told = err }}
			for _, q := range []any{
				&raft.AppendEntriesRequest{Term: term}, &raft.RequestVoteRequest{Term: term}, &raft.RequestPreVoteRequest{Term: term}, &raft.InstallSnapshotRequest{Term: term},
			} {
				told = nil
				answer := make(chan raft.RPCResponse, 1)
				if a.refuse(raft.RPC{Command: q, RespChan: answer}) == ok || (told == nil) != ok || len(answer) == 1 == ok {
					t.Errorf("%T of term %d to a node of term %d: told of %v", q, term, own, told)
				}
			}
			if err := a.believe(term); errors.Is(err, errTerm) == ok {
				t.Errorf("an answer of term %d to a node of term %d: %v", term, own, err)
			}
		}
	}
}

// TestOnlyDeadConnectionsAreTriedAgain: an answer that is an error would be the same again, and entries may be large.
func TestOnlyDeadConnectionsAreTriedAgain(t *testing.T) {
	reset := &net.OpError{Op: "write", Net: "tcp", Err: syscall.ECONNRESET}
	for name, c := range map[string]struct {
		err  error
		sent int
	}{
		"taken": {nil, 1}, "refused by the follower": {errors.New("bad raft term"), 1}, "no connection": {&dialError{"n2", reset}, 1},
		"reset": {reset, raftConnsPerNode + 1}, "closed": {io.EOF, raftConnsPerNode + 1},
	} {
		sent := 0
		a := &raftTransport{within: func() time.Duration { return time.Hour }}
		if err := a.untilAlive(func() error { sent++; return c.err }); !errors.Is(err, c.err) || sent != c.sent {
			t.Errorf("%s: sent %d times, want %d: %v", name, sent, c.sent, err)
		}
	}
}

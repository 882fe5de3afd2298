package control

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// farLeader refuses a proposal. Its answer arrives a second before its entries do.
type farLeader struct{ *logOf }

func (l farLeader) Forward(ctx context.Context, _ string, payload []byte) ([]byte, error) {
	time.AfterFunc(time.Second, func() { _, _ = l.ReadIndex(ctx) })
	return Serve(payload, func(proposal) (fsm.Result, error) {
		return fsm.Result{Code: fsm.CodeCeremony, Message: "others were faster", Index: uint64(len(l.committed))}, nil
	})
}

func TestANodeSeesTheStateThatRefusedItsReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newLog(t)
		p := New(Config{Node: "n1", Replica: log.replica, Proposer: farLeader{log}})
		if _, err := p.Current(t.Context()); err != nil {
			t.Fatal(err)
		}
		log.commit(t, "", fsm.KeepTime{})
		_, err := p.Report(t.Context(), fsm.KeepTime{})
		if _, refused := errors.AsType[*Refused](err); !refused || p.State().Applied() != 2 {
			t.Errorf("the node has applied %d of 2 entries after: %v", p.State().Applied(), err)
		}
	})
}

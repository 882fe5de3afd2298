package control

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/replica"
)

// laterCommand sets a field of feature level 2.
type laterCommand struct {
	fsm.KeepTime
	New bool `level:"2"`
}

// logOf is a raft log of one node. Its replica applies what is committed when somebody asks for the read index.
type logOf struct {
	Proposer
	replica   *replica.Replica
	committed [][]byte
	proposed  int
}

func (l *logOf) ReadIndex(context.Context) (uint64, error) {
	for i := l.replica.Applied(); i < uint64(len(l.committed)); i++ {
		l.replica.Apply(&raft.Log{Index: i + 1, Type: raft.LogCommand, Data: l.committed[i]})
	}
	return uint64(len(l.committed)), nil
}

func (l *logOf) Propose(context.Context, []byte) (any, error) { // any is the port's type
	l.proposed++
	return fsm.Result{}, nil
}

func (l *logOf) commit(t *testing.T, id fsm.RequestID, c fsm.Command) {
	t.Helper()
	data, err := fsm.EncodeEntry(fsm.Entry{Command: c, Actor: "spiffe://demo/administrator/alice", RequestID: id, Time: 1})
	if err != nil {
		t.Fatal(err)
	}
	l.committed = append(l.committed, data)
}

// newLog returns the log of a cluster at feature level 1.
func newLog(t *testing.T) *logOf {
	t.Helper()
	j, err := journal.Open(t.TempDir(), datakey.New([datakey.Size]byte{}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = j.Close() })
	log := &logOf{replica: replica.New(replica.Config{Journal: j, Logger: slog.New(slog.DiscardHandler)})}
	log.commit(t, "", fsm.InitCluster{ClusterID: "demo", FeatureLevel: 1, Authority: []byte{1}, Node: fsm.Node{
		ID: "n1", Datacenter: "dc1", ClusterAddr: "n1:7701", APIAddr: "n1:7700", IdentityKey: []byte{1}, Certificate: []byte{1},
		ExchangeKey: append([]byte{4}, make([]byte, 64)...), Device: fsm.Device{HSM: "soft token", Algorithms: []string{"ed25519"}},
		GossipKey: []byte{1},
	}})
	return log
}

func TestACommandOfALaterLevelStaysOutOfTheLog(t *testing.T) {
	log := newLog(t)
	p, ctx, later := New(Config{Node: "n1", Replica: log.replica, Proposer: log}), t.Context(), laterCommand{New: true}

	e := fsm.Entry{Command: later}
	err := p.Tell(ctx, later) // the log has no Forward, so forwarding would panic
	r, refused := errors.AsType[*Refused](err)
	if !refused || r.Code != fsm.CodeUnsupported || !strings.Contains(r.Message, "conclave level raise 7") {
		t.Errorf("at the node that was called: %v", err)
	}
	if r, err := p.proposeEncoded(ctx, e, make([]byte, 8), 1); err != nil || r.Code != fsm.CodeUnsupported || log.proposed != 0 {
		t.Errorf("at the leader: %+v, %v, %d entries proposed", r, err, log.proposed)
	}

	log.commit(t, "00000000-0001-7000-8000-000000000001",
		fsm.RaiseFeatureLevel{Level: 2, Nodes: []fsm.NodeLevel{{Node: "n1", Understands: 2}}})
	if err := p.AtLevel(ctx, func(s *fsm.State) fsm.Result { return s.Admits(later) }); err != nil {
		t.Errorf("at a node that had not applied the raise yet: %v", err)
	}
	if r, err := p.proposeEncoded(ctx, e, make([]byte, 8), 1); err != nil || r.Code != fsm.CodeOK || log.proposed != 1 {
		t.Errorf("at the leader, after the raise: %+v, %v, %d entries proposed", r, err, log.proposed)
	}
}

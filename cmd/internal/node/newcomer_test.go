package node

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// usurper speaks raft with a node's key, and keeps to none of its rules.
type usurper struct {
	w    *world
	id   fsm.NodeID
	cert *tls.Certificate
	end  func() error // closes the node's token
}

// usurp takes over a node that has stopped: its key and its log.
func (w *world) usurp(id fsm.NodeID) *usurper {
	w.t.Helper()
	w.stop(id)
	token := w.reopenToken(id)
	cert, err := cluster.NewCertificate(w.clusterID(), cluster.NodeID(id), token.Identity())
	w.must(err)
	return &usurper{w, id, cert, token.Close}
}

// Dial implements raft.StreamLayer.
func (u *usurper) Dial(to raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	raw, err := u.w.net.Host(string(u.id)).Dial(u.w.ctx(), string(to))
	if err != nil {
		return nil, err
	}
	return tls.Client(raw, &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, NextProtos: []string{"conclave-raft/1"}, Certificates: []tls.Certificate{*u.cert}}), nil
}

func (u *usurper) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (u *usurper) Close() error              { return nil }
func (u *usurper) Addr() net.Addr            { return &net.TCPAddr{} }

// dictate tells nodes as their leader, whom nobody has elected, that an entry is committed.
func (u *usurper) dictate(e fsm.Entry, to ...fsm.NodeID) (obeyed []fsm.NodeID) {
	u.w.t.Helper()
	data, err := fsm.EncodeEntry(e.Stamped(fsm.TimeOf(time.Now())))
	u.w.must(err)
	logs := u.w.storage[u.id].Logs
	last, err := logs.LastIndex()
	u.w.must(err)
	var before raft.Log
	u.w.must(logs.GetLog(last, &before))
	transport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: u, MaxPool: 1, Timeout: 5 * time.Second, MsgpackUseNewTimeFormat: true})
	defer transport.Close()
	term := before.Term + 100
	for _, id := range to {
		var answer raft.AppendEntriesResponse
		err := transport.AppendEntries(raft.ServerID(id), raft.ServerAddress(id)+":1", &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(u.id), Addr: []byte(string(u.id) + ":1")},
			Term:      term, PrevLogEntry: last, PrevLogTerm: before.Term, LeaderCommitIndex: last + 1,
			Entries: []*raft.Log{{Index: last + 1, Term: term, Type: raft.LogCommand, Data: data}},
		}, &answer)
		if err == nil && answer.Success {
			obeyed = append(obeyed, id)
		}
	}
	return obeyed
}

// TestWhoMerelyJoinedLeadsNobody: a join token is a text that one person carries. Whoever uses it has a machine that all others know; but until custodians have put it into the
// roster it has no vote, and nobody takes an entry from it. A leader could act as any administrator.
func TestWhoMerelyJoinedLeadsNobody(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		n4 := w.join("n4", first)
		w.within(30*time.Second, "n4 has everything", func() bool { return n4.replica.Applied() >= first.replica.Applied() })
		time.Sleep(5 * time.Second) // of the bubble's clock
		if voters := first.cluster.Voters(); len(voters) != 3 {
			t.Errorf("%v vote", voters)
		}
		thief := w.usurp("n4")
		obeyed := thief.dictate(fsm.Entry{
			Actor: w.admin.ID, Credential: w.admin.Credential, RequestID: request(), RequestHash: [32]byte{1},
			Command: fsm.ChangeKey{Name: "pay", Action: fsm.ActionSuspend, Reason: "mine"},
		}, "n1", "n2", "n3")
		if len(obeyed) != 0 {
			t.Errorf("%v take entries from n4", obeyed)
		}
		w.serving(3)
		for _, p := range w.live() {
			if k, _ := p.replica.State().Key("pay"); k.PrimaryVersion().State != fsm.StateActive {
				t.Errorf("%s: the key is %s, by the word of n4", p.id, k.PrimaryVersion().State)
			}
		}
		w.must(thief.end())
		w.restart("n4")
		w.admit("n1")
		w.within(30*time.Second, "n4 votes, as the custodians have signed for it", func() bool { return len(first.cluster.Voters()) == 4 })
	})
}

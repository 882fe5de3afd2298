package cluster_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster"
)

// puppet takes the place of a node that has stopped. It has the node's key and speaks raft, and the test decides every message.
type puppet struct {
	*raft.NetworkTransport
	header raft.RPCHeader
}

// puppet replaces a node. The caller must stop it.
func (w *world) puppet(id cluster.NodeID) *puppet {
	w.t.Helper()
	host := w.net.Host(string(id))
	listener, err := host.Listen(string(id) + ":1")
	must(w.t, err)
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, NextProtos: []string{"conclave-raft/1"},
		Certificates: []tls.Certificate{*w.machines.Node(w.t, id)}, ClientAuth: tls.RequireAnyClientCert,
	}
	stream := &puppetStream{Listener: tls.NewListener(listener, config), host: host, config: config}
	name := cluster.ServerID(id, w.machines.Public(w.t, id))
	addr := name + "@" + string(id) + ":1"
	return &puppet{
		NetworkTransport: raft.NewNetworkTransport(stream, 1, time.Minute, io.Discard),
		header:           raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(name), Addr: []byte(addr)},
	}
}

func (p *puppet) stop() { _ = p.Close() } // raft's Close never fails

// append sends a request in the puppet's name.
func (p *puppet) append(to *process, q raft.AppendEntriesRequest) (r raft.AppendEntriesResponse, err error) {
	q.RPCHeader = p.header
	return r, p.AppendEntries("", raft.ServerAddress(to.Addr()), &q, &r)
}

// voteRequest grants pre-votes until a candidate asks for the vote itself, and returns that request unanswered.
func (p *puppet) voteRequest() (raft.RPC, *raft.RequestVoteRequest) {
	for {
		switch rpc := <-p.Consumer(); q := rpc.Command.(type) {
		case *raft.RequestPreVoteRequest:
			rpc.Respond(&raft.RequestPreVoteResponse{Term: q.Term, Granted: true}, nil)
		case *raft.RequestVoteRequest:
			return rpc, q
		default:
			rpc.Respond(nil, io.EOF)
		}
	}
}

type puppetStream struct {
	net.Listener
	host   cluster.Network
	config *tls.Config
}

func (s *puppetStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := s.host.Dial(ctx, string(addr))
	if err != nil {
		return nil, err
	}
	return tls.Client(conn, s.config), nil
}

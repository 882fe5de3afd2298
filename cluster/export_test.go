package cluster

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// What tests say to a node as somebody else, without this package's own connections.
type CallRequest = callRequest

const (
	MethodCall  = methodCall
	MethodRenew = methodRenew
	MethodEcho  = methodEcho

	MethodTakeOver = methodTakeOver
)

// ServerID is what raft calls a node with a key, DER SubjectPublicKeyInfo.
func ServerID(id NodeID, key []byte) string { return string(serverID(id, machineOf(key))) }

// Messages is the codec that both sides use.
var Messages = messages

// AckedBy evaluates the rule for a restriction on a leader that still has a table.
func (l *Leases) AckedBy(table *lease.Table, index uint64) (lease.Ack, error) {
	l.node.tenure.Store(table)
	return l.acked(index)
}

// Table is the lease table of the node's present term, or nil.
func (l *Leases) Table() *lease.Table { return l.table() }

// RenewReply answers a lease.Renew.
type RenewReply = renewReply

// Invoke asks, and gives the answer, a refusal's too.
func Invoke[T any](ctx context.Context, conn *grpc.ClientConn, method string, request any) (T, error) {
	return invoke[T](ctx, conn, method, request)
}

// Configured is the address that raft's configuration has for a member, on this node's disk.
func (n *Node) Configured(id NodeID) string {
	for _, s := range n.servers() {
		if nodeOf(s.ID) == id {
			return string(s.Address)
		}
	}
	return ""
}

// ElectionTimeout is the one that raft has now.
func (n *Node) ElectionTimeout() time.Duration {
	return n.raft.Load().ReloadableConfig().ElectionTimeout
}

// RaftConns is how many connections the node has admitted for raft.
func (n *Node) RaftConns() int { return len(n.port.raftConns()) }

// TransferTo hands the leadership to a voter.
func (n *Node) TransferTo(ctx context.Context, id NodeID) error { return n.transferTo(ctx, id) }

// Campaign starts an election without a pre-vote.
func (n *Node) Campaign(ctx context.Context) { n.campaign(ctx) }

// Package descriptors divides a node's file descriptors among its listeners, so that inbound connections cannot use them all. It keeps a
// reserve for the node's files, for its connections to and from cluster members, and for the services that it calls. This package only
// computes each listener's share, which the listener itself enforces.
package descriptors

import (
	"errors"
	"syscall"
)

// Each of these constants is a share: the most connections of one kind that a node accepts when it has enough file descriptors. A new
// listener must use one of these shares, or add its own share to allShares.
const (
	// Clients limits the authenticated connections of all client protocols together.
	Clients = 4096
	// Unauthenticated limits the client connections that have not authenticated.
	Unauthenticated = 512
	// PeerHandshakes limits the pending handshakes at the cluster port. The limit applies twice: once to the hosts of cluster members,
	// and once to all other hosts.
	PeerHandshakes = 128
	// NonMembers limits the peers that have finished the handshake but are not cluster members. The limit applies twice: once to joining
	// nodes, and once to all other peers.
	NonMembers = 32
	// Gossip limits the inbound TCP connections of the gossip protocol.
	Gossip = 64
	// Local limits the connections to the Unix socket in the data directory.
	Local = 128

	allShares = Clients + Unauthenticated + 2*PeerHandshakes + 2*NonMembers + Gossip + Local
)

const (
	// Ample is the lowest file descriptor limit at which every listener gets its full share. At this limit, three eighths of the
	// descriptors remain in reserve.
	Ample = allShares * 8 / 5
	// minReserve is the fewest descriptors to keep back from the listeners. It is enough for the files and the peer connections of
	// a node in a small cluster.
	minReserve = 128
	// minShare is the fewest connections to which a listener's share is reduced. A listener with fewer would be unusable, because a cluster
	// member or a ceremony opens several connections at once.
	minShare = 8
)

// Limit is the number of descriptors that a process may have open. Zero means that no limit is known.
type Limit uint64

// Share returns how many connections a listener may accept under this descriptor limit. largest is the listener's full share, such as
// Clients. If the limit is too low for all full shares and the reserve, every share is reduced in proportion.
func (l Limit) Share(largest int) int {
	if l == 0 || l >= Ample {
		return largest
	}
	usable := min(int(l)*allShares/Ample, int(l)-minReserve)
	return max(minShare, largest*usable/allShares)
}

// IsExhausted reports whether err means that the process or the machine has run out of file descriptors. Such an error is no sign of a
// fault in the disk or the file.
func IsExhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

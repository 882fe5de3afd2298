// Package descriptors divides a node's file descriptors among its listeners. It keeps a reserve for the node's files,
// its connections to and from members, and the services that it calls. Each listener enforces its own share.
package descriptors

import (
	"errors"
	"syscall"
)

// These constants are the largest shares, in connections. A new listener uses one of these shares, or adds a new share to allShares.
const (
	// Clients are authenticated connections of all client protocols together.
	Clients = 4096
	// Unauthenticated are the client connections that have not authenticated.
	Unauthenticated = 512
	// PeerHandshakes are pending handshakes at the cluster port. Members' hosts have one such share, and all other hosts have another.
	PeerHandshakes = 128
	// NonMembers are peers that finished the handshake and are not members. Joining nodes have one such share, and other
	// peers have another.
	NonMembers = 32
	// Gossip are inbound TCP connections of the gossip protocol.
	Gossip = 64
	// Local are connections to the socket in the data directory.
	Local = 128

	allShares = Clients + Unauthenticated + 2*PeerHandshakes + 2*NonMembers + Gossip + Local
)

const (
	// Ample is the lowest limit at which no share is reduced. It leaves three eighths as the reserve.
	Ample = allShares * 8 / 5
	// minReserve is enough for the files and the peer connections of a node in a small cluster.
	minReserve = 128
	// minShare keeps a listener usable: a member or a ceremony opens several connections at once.
	minShare = 8
)

// Limit is the number of descriptors that a process may have open. Zero means that no limit is known.
type Limit uint64

// Share reduces one of the shares above, so that all of them fit into the limit beside the reserve.
func (l Limit) Share(largest int) int {
	if l == 0 || l >= Ample {
		return largest
	}
	usable := min(int(l)*allShares/Ample, int(l)-minReserve)
	return max(minShare, largest*usable/allShares)
}

// Exhausted reports whether err means that the process or the machine has no free descriptor. Such an error says
// nothing about the disk or the file.
func Exhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

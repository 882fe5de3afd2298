package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
)

// When the link between two members is cut, a third member relays their connections. It copies bytes below TLS, so it can neither read nor
// change them, and the two ends prove their keys to each other as on a direct connection. A relay can delay or drop messages, as any
// network can, so no rule of Raft or of the leases depends on it.

// maxRelayed limits the connections that this node relays on behalf of one member. The limit leaves room for several connections to each
// peer that the member cannot reach directly.
const maxRelayed = 8 * maxConnsPerPeer

var errNoRelay = errors.New("cluster: this node relays only to members that it reaches")

// serveRelay relays for other members until the port closes, which also closes their connections.
func (n *Node) serveRelay(ctx context.Context) error {
	var relaying sync.WaitGroup
	defer relaying.Wait()
	for {
		conn, err := n.port.queues[protoRelay].Accept()
		if err != nil {
			return nil //nolint:nilerr // the queue fails only when it is closed
		}
		relaying.Go(func() {
			// Closing the connection is how the dialling member learns that relaying has failed or ended.
			defer func() { _ = conn.Close() }()
			if err := n.relay(ctx, conn); err != nil {
				n.log.Debug("a connection was not relayed", "err", err)
			}
		})
	}
}

func (n *Node) relay(ctx context.Context, from net.Conn) error {
	to, err := n.dialOnward(ctx, from)
	if err != nil {
		return err
	}
	var copying sync.WaitGroup
	for _, way := range [][2]net.Conn{{from, to}, {to, from}} {
		copying.Go(func() {
			_, _ = io.Copy(way[1], way[0]) // the error is ignored, because both ends notice the closed connection
			_, _ = to.Close(), from.Close()
		})
	}
	copying.Wait()
	return nil
}

// dialOnward reads a relay request, and connects to the member that the request names. It dials only an address at which that member has
// already authenticated to this node. A member can advertise any address, so without this rule the relay could be used to send data to
// unrelated services.
func (n *Node) dialOnward(ctx context.Context, from net.Conn) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = from.Close() })() // on a timeout, this unblocks readName below
	name, err := readName(from)
	if err != nil {
		return nil, err
	}
	addr := n.links.reachableAddr(name)
	if addr == "" {
		return nil, fmt.Errorf("%w: %.64q", errNoRelay, name)
	}
	to, err := n.cfg.Network.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("relaying to %s: %w", name, err)
	}
	return to, nil
}

// readName reads the name of the target member from a relay request, up to a newline. It reads one byte at a time, because the bytes after
// the newline belong to the relayed connection.
func readName(from io.Reader) (NodeID, error) {
	var name []byte
	for next := make([]byte, 1); len(name) <= maxNodeBytes; name = append(name, next[0]) {
		if _, err := io.ReadFull(from, next); err != nil {
			return "", fmt.Errorf("reading a relay request: %w", err)
		}
		if next[0] == '\n' {
			return NodeID(name), nil
		}
	}
	return "", fmt.Errorf("%w: the name is too long", errNoRelay)
}

// reachableAddr returns the address at which a member answers this node directly, or "" if the member does not answer.
func (l *links) reachableAddr(id NodeID) string {
	silence := l.node.silenceLimit()
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.peers[id]; p != nil && p.quietFor() <= silence {
		return p.addr
	}
	return ""
}

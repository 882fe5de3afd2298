package clustertest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/internal/seed"
)

// These constants have the values that Linux uses on Ethernet.
const (
	packetBytes      = 1448
	headerBytes      = 52
	minRetransmit    = 200 * time.Millisecond // a lost packet is sent again after one round trip plus this time
	synRetransmit    = time.Second
	maxRetransmitGap = 2 * time.Minute
)

// link is one direction between two hosts.
type link struct{ from, to string }

func (l link) back() link { return link{l.to, l.from} }

// line holds the latency, loss and bandwidth of a link. Network.mu guards it.
type line struct {
	distance      time.Duration // the one-way delay between the two hosts' sites, set by LayOut
	delay         time.Duration // an additional one-way delay, set by Network.Delay
	loss          float64
	random        *rand.Rand
	bitsPerSecond int64 // the bandwidth; zero means unlimited
	// queue holds the packets that wait for bandwidth, sorted by packet.turn. The first packet is being sent.
	queue []*packet
	// turn is the position in the sending order (see enqueue) of the packet that most recently left the queue.
	turn    int64
	mtu     int  // larger packets are dropped (see DropPacketsOver); zero means no limit
	noDials bool // true if new connections cannot be opened (see DropDials)
}

// packet is a part of the data that a connection has sent. Network.mu guards its times, which only ever move forward.
type packet struct {
	data          []byte
	turn          int64
	sent, arrives time.Time
}

// Delay adds d to the latency from one host to another, on top of the latency set by SetLatency and LayOut. It does not affect data that
// was already sent.
func (n *Network) Delay(from, to string, d time.Duration) {
	n.change(func() { n.line(link{from, to}).delay = d })
}

// SetPacketLoss simulates packet loss from one host to another. share is the fraction of packets lost, at least 0 and below 1, and
// randomSeed determines which packets are lost. As with TCP, a lost packet arrives late and holds up the rest of its connection. It is sent
// again after a round trip plus 200 ms, and that wait doubles with each further loss. The simulation has no congestion window, so loss
// costs less throughput than on a real link.
func (n *Network) SetPacketLoss(from, to string, share float64, randomSeed uint64) {
	if share < 0 || share >= 1 {
		panic(fmt.Sprintf("clustertest: a loss of %v; use Cut for a link that loses everything", share))
	}
	n.change(func() {
		l := n.line(link{from, to})
		l.loss, l.random = share, seed.Stream(randomSeed, from+" to "+to)
	})
}

// Limit sets the bandwidth from one host to another. Busy connections share it equally, and zero removes the limit. Limit does not affect
// data that was already sent.
func (n *Network) Limit(from, to string, bitsPerSecond int64) {
	n.change(func() { n.line(link{from, to}).bitsPerSecond = bitsPerSecond })
}

// DropPacketsOver drops all packets larger than mtu bytes from one host to another, until Heal is called. As with TCP, a dropped packet
// holds up the rest of its connection. Connections that make only small writes keep working.
func (n *Network) DropPacketsOver(from, to string, mtu int) {
	n.change(func() { n.line(link{from, to}).mtu = mtu })
}

// DropDials prevents one host from opening new connections to another until Heal is called, like a firewall whose connection table is full.
// Connections that are already open keep working.
func (n *Network) DropDials(from, to string) {
	n.change(func() { n.line(link{from, to}).noDials = true })
}

func (n *Network) fitsMTU(l link, p *packet) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	mtu := n.line(l).mtu
	return mtu == 0 || min(len(p.data), packetBytes)+headerBytes <= mtu
}

func (n *Network) line(l link) *line {
	if n.lines[l] == nil {
		n.lines[l] = &line{}
	}
	return n.lines[l]
}

func (n *Network) oneWayDelay(l link) time.Duration {
	if l.from == l.to {
		return 0
	}
	return n.base + n.line(l).distance + n.line(l).delay
}

func (n *Network) latency(l link) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.oneWayDelay(l)
}

// handshakeTime returns how long a dial takes.
func (n *Network) handshakeTime(l link) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.oneWayDelay(l) + n.line(l).retransmitDelay(synRetransmit) + n.oneWayDelay(l.back()) +
		n.line(l.back()).retransmitDelay(synRetransmit)
}

// send splits data into packets, computes when each packet arrives, and returns the packets. It takes ownership of data. turn points to the
// sending connection's position in the link's fair queue; see enqueue.
func (n *Network) send(l link, data []byte, turn *int64) []*packet {
	n.mu.Lock()
	defer n.mu.Unlock()
	now, way, line := time.Now(), n.oneWayDelay(l), n.line(l)
	if line.loss == 0 && line.bitsPerSecond == 0 {
		return []*packet{{data: data, arrives: now.Add(way)}}
	}
	var packets []*packet
	for part := range slices.Chunk(data, packetBytes) {
		p := &packet{data: part, sent: now, arrives: now.Add(way + line.retransmitDelay(way+n.oneWayDelay(l.back())+minRetransmit))}
		if line.bitsPerSecond > 0 {
			line.enqueue(p, now, turn)
		}
		packets = append(packets, p)
	}
	return packets
}

func (n *Network) arrival(p *packet) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return p.arrives
}

// retransmitDelay decides at random how often a packet is lost, and returns the delay that its retransmissions add. gap is the wait before
// the first retransmission.
func (l *line) retransmitDelay(gap time.Duration) (late time.Duration) {
	for l.loss > 0 && l.random.Float64() < l.loss {
		late, gap = late+gap, min(2*gap, maxRetransmitGap)
	}
	return late
}

// enqueue queues a packet so that all connections share the bandwidth fairly. Writes never block, so in a plain FIFO queue a snapshot would
// hold up every heartbeat. The algorithm is self-clocked fair queueing (Golestani, 1994), which sends packets in the order of a number
// called their turn. To compute a new packet's turn, take the turn of its connection's previous packet or of the packet now being sent,
// whichever is larger, and add the new packet's size.
func (l *line) enqueue(p *packet, now time.Time, turn *int64) {
	for len(l.queue) > 0 && !l.queue[0].sent.After(now) {
		l.turn, l.queue = l.queue[0].turn, l.queue[1:]
	}
	serving := l.turn
	if len(l.queue) > 0 {
		serving = l.queue[0].turn
	}
	*turn = max(*turn, serving) + int64(len(p.data))
	p.turn = *turn

	takes := time.Duration(len(p.data)) * 8 * time.Second / time.Duration(l.bitsPerSecond)
	i := len(l.queue)
	for ; i > 0 && l.queue[i-1].turn > p.turn; i-- {
		l.queue[i-1].postpone(takes)
	}
	if i > 0 {
		p.postpone(l.queue[i-1].sent.Sub(now))
	}
	p.postpone(takes)
	l.queue = slices.Insert(l.queue, i, p)
}

func (p *packet) postpone(d time.Duration) { p.sent, p.arrives = p.sent.Add(d), p.arrives.Add(d) }

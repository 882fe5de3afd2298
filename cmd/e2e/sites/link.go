package main

import (
	"io"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// maxQueued bounds the packets under way on one link. It is more than a second of 100 Mbit/s.
	maxQueued = 10_000
	// routerBuffer is how much traffic a full link holds back before it drops packets.
	routerBuffer = 250 * time.Millisecond
)

// quality is what a link does to packets.
type quality struct {
	delay time.Duration
	loss  float64 // the share of packets that are dropped; 1 cuts the link
	bits  int64   // per second; zero is unlimited
	mtu   int     // larger packets are dropped; zero is unlimited
}

// link is one direction between two sites. It keeps packets in order.
type link struct {
	queue chan packet

	mu      sync.Mutex
	quality quality
	random  *rand.Rand
	free    time.Time // when all accepted packets will have been sent
}

type packet struct {
	due  time.Time
	to   io.Writer
	data []byte
}

func newLink(random *rand.Rand) *link {
	return &link{queue: make(chan packet, maxQueued), random: random}
}

func (l *link) change(f func(*quality)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.quality)
}

// send takes over data, and never blocks.
func (l *link) send(to io.Writer, data []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	backlog := max(0, l.free.Sub(now))
	if l.random.Float64() < l.quality.loss || backlog > routerBuffer || (l.quality.mtu > 0 && len(data) > l.quality.mtu) {
		return
	}
	if l.quality.bits > 0 {
		backlog += time.Duration(len(data)) * 8 * time.Second / time.Duration(l.quality.bits)
	}
	l.free = now.Add(backlog)
	select {
	case l.queue <- packet{l.free.Add(l.quality.delay), to, data}:
	default:
	}
}

// deliver returns when the queue is closed and empty.
func (l *link) deliver() {
	for p := range l.queue {
		time.Sleep(time.Until(p.due))
		_, _ = p.to.Write(p.data) // a packet that the device refuses is lost
	}
}

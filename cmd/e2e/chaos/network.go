package main

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// network is every way from one node to another. Each node advertises only the address of a TCP proxy in front of it.
// What is sent from a to b travels on the connections that a opened to b and on those that b opened to a,
// so cutting one direction stops one half of both.
type network struct {
	ctx  context.Context
	stop context.CancelFunc
	work sync.WaitGroup

	mu    sync.Mutex
	gates map[route]*gate
	links map[route]*link

	listeners []net.Listener
}

// route is a direction, from one node to another.
type route struct{ from, to string }

func (r route) back() route { return route{r.to, r.from} }

func newNetwork(ctx context.Context) *network {
	ctx, stop := context.WithCancel(ctx)
	return &network{ctx: ctx, stop: stop, gates: map[route]*gate{}, links: map[route]*link{}}
}

// gate holds back what travels in one direction, or slows it down. What it holds back is not lost, as TCP loses nothing: it
// arrives when the gate opens, however old it is then.
type gate struct {
	mu    sync.Mutex
	shut  chan struct{} // closed when the gate opens; nil: it is open
	delay time.Duration

	noLarge, noDials atomic.Bool // see dropLarge and dropDials
}

// largeBytes is the most that a gate with noLarge lets through at once.
const largeBytes = 1400

// hold waits while a fault lasts, or until ctx ends.
func hold(ctx context.Context, fault *atomic.Bool) {
	for fault.Load() && ctx.Err() == nil {
		pause(ctx, 50*time.Millisecond)
	}
}

func (g *gate) set(open bool, delay time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.delay = delay
	switch {
	case open && g.shut != nil:
		close(g.shut)
		g.shut = nil
	case !open && g.shut == nil:
		g.shut = make(chan struct{})
	}
}

// pass returns when what arrived at the given time may go on; false if ctx ended first.
func (g *gate) pass(ctx context.Context, arrived time.Time) bool {
	for {
		g.mu.Lock()
		shut, left := g.shut, time.Until(arrived.Add(g.delay))
		g.mu.Unlock()
		if shut == nil && left <= 0 {
			return ctx.Err() == nil
		}
		var wait <-chan time.Time
		if shut == nil {
			wait = time.After(left)
		}
		select {
		case <-shut:
		case <-wait:
		case <-ctx.Done():
			return false
		}
	}
}

// link carries the connections that one node opens to another.
type link struct {
	net   *network
	route route

	mu    sync.Mutex
	conns map[net.Conn]bool
}

// listen opens the proxy in front of a node and returns its address. It closes a connection whose caller is not known.
func (n *network) listen(to, target string, callerOf func(net.Conn) (string, bool)) (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	n.mu.Lock()
	n.listeners = append(n.listeners, listener)
	n.mu.Unlock()
	n.work.Go(func() {
		for {
			conn, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			} else if err != nil {
				continue
			}
			n.work.Go(func() {
				defer context.AfterFunc(n.ctx, func() { _ = conn.Close() })()
				if from, known := callerOf(conn); known {
					n.link(route{from, to}).serve(conn, target)
				}
				_ = conn.Close()
			})
		}
	})
	return listener.Addr().String(), nil
}

func (n *network) link(r route) *link {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.links[r] == nil {
		n.links[r] = &link{net: n, route: r, conns: map[net.Conn]bool{}}
	}
	return n.links[r]
}

func (n *network) gate(r route) *gate {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.gates[r] == nil {
		n.gates[r] = &gate{}
	}
	return n.gates[r]
}

// cut lets nothing through in one direction, until heal.
func (n *network) cut(r route) { n.gate(r).set(false, 0) }

// slow delays everything in one direction, until heal.
func (n *network) slow(r route, delay time.Duration) { n.gate(r).set(true, delay) }

// dropLarge stalls each connection at its first large message in one direction, until heal.
func (n *network) dropLarge(r route) { n.gate(r).noLarge.Store(true) }

// dropDials stalls the new connections of one node to another, until heal.
func (n *network) dropDials(r route) { n.gate(r).noDials.Store(true) }

// heal opens everything.
func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, g := range n.gates {
		g.set(true, 0)
		g.noLarge.Store(false)
		g.noDials.Store(false)
	}
}

// reset breaks the connections that one node has opened to another.
func (n *network) reset(r route) { n.link(r).drop() }

// close ends every proxy and waits for it.
func (n *network) close() {
	n.stop()
	n.mu.Lock()
	for _, listener := range n.listeners {
		_ = listener.Close()
	}
	for _, l := range n.links {
		l.drop()
	}
	n.mu.Unlock()
	n.work.Wait()
}

func (l *link) keep(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[c] = true
}

func (l *link) forget(c net.Conn) {
	l.mu.Lock()
	delete(l.conns, c)
	l.mu.Unlock()
	c.Close()
}

func (l *link) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		c.Close()
	}
}

// serve carries one connection. Opening one takes both directions.
func (l *link) serve(near net.Conn, target string) {
	l.keep(near)
	defer l.forget(near)
	ctx, there, back := l.net.ctx, l.net.gate(l.route), l.net.gate(l.route.back())
	hold(ctx, &there.noDials)
	now := time.Now()
	if !there.pass(ctx, now) || !back.pass(ctx, now) {
		return
	}
	far, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	l.keep(far)
	defer l.forget(far)
	var other sync.WaitGroup
	other.Go(func() { carry(ctx, back, far, near) })
	carry(ctx, there, near, far)
	other.Wait()
}

// carry copies from one end to the other until either is gone. The end of a connection has to pass the gate, too.
func carry(ctx context.Context, g *gate, from, to net.Conn) {
	defer to.Close()
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if n > largeBytes {
			hold(ctx, &g.noLarge)
		}
		if !g.pass(ctx, time.Now()) {
			return
		}
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				from.Close()
				return
			}
		}
		if err != nil {
			return
		}
	}
}

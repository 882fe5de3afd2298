package main

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/conclave-vault/conclave/internal/seed"
)

// network has a namespace for each node, and carries the packets between them. The nodes of a site share its links.
type network struct {
	layout              layout
	hosts               []namespace // by node
	links               map[route]*link
	routing, delivering sync.WaitGroup
}

// route is a direction between two sites.
type route struct{ from, to int }

// address is in a range for benchmarks (RFC 2544).
func address(node int) netip.Addr { return netip.AddrFrom4([4]byte{198, 18, 0, byte(node + 1)}) }

func newNetwork(l layout, by uint64) (*network, error) {
	n := &network{layout: l, links: map[route]*link{}}
	for node := range l.nodes {
		host, err := newNamespace(address(node))
		if n.hosts = append(n.hosts, host); err != nil {
			n.close()
			return nil, err
		}
	}
	for from := range l.sites() {
		for to := range l.sites() {
			link := newLink(seed.Stream(by, fmt.Sprint(from, to)))
			n.links[route{from, to}] = link
			n.delivering.Go(link.deliver)
		}
	}
	n.heal()
	for node := range n.hosts {
		n.routing.Go(func() { n.route(node) })
	}
	return n, nil
}

// route forwards a node's IPv4 packets until its device is closed.
func (n *network) route(from int) {
	const header, lastOfDestination = 20, 19
	buffer := make([]byte, 1<<16)
	for {
		size, err := n.hosts[from].device.Read(buffer)
		if err != nil {
			return
		}
		if to := int(buffer[lastOfDestination]) - 1; size >= header && buffer[0]>>4 == 4 && to >= 0 && to < len(n.hosts) {
			n.links[route{n.layout.siteOf(from), n.layout.siteOf(to)}].send(n.hosts[to].device, bytes.Clone(buffer[:size]))
		}
	}
}

// change alters every link between two different sites.
func (n *network) change(f func(route, *quality)) {
	for r, link := range n.links {
		if r.from != r.to {
			link.change(func(q *quality) { f(r, q) })
		}
	}
}

// heal leaves only the distances of the layout.
func (n *network) heal() {
	n.change(func(r route, q *quality) { *q = quality{delay: n.layout.trips.OneWay(r.from, r.to)} })
}

func (n *network) cut(routes ...route) {
	for _, r := range routes {
		n.links[r].change(func(q *quality) { q.loss = 1 })
	}
}

// isolate cuts all links of the given sites.
func (n *network) isolate(sites ...int) {
	n.change(func(r route, q *quality) {
		if slices.Contains(sites, r.from) || slices.Contains(sites, r.to) {
			q.loss = 1
		}
	})
}

func (n *network) close() {
	for _, host := range n.hosts {
		host.close()
	}
	n.routing.Wait()
	for _, link := range n.links {
		close(link.queue)
	}
	n.delivering.Wait()
}

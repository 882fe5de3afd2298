package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/cluster/clustertest"
)

// layout says where the nodes are. Nodes and sites count from zero, and node i is in site i modulo the number of sites. So the first node
// of a site has the site's number. Those nodes vote.
type layout struct {
	trips clustertest.RoundTrips
	nodes int
}

var layouts = map[string]layout{"three": {clustertest.ThreeSites(), 3}, "five": {clustertest.FiveSites(), 9}}

func (l layout) sites() int { return len(l.trips) }

func (l layout) siteOf(node int) int { return node % l.sites() }

// byDistance returns all sites, beginning with the given one and ending with the farthest from it.
func (l layout) byDistance(from int) (sites []int) {
	for site := range l.sites() {
		sites = append(sites, site)
	}
	slices.SortFunc(sites, func(a, b int) int { return cmp.Compare(l.trips[from][a], l.trips[from][b]) })
	return sites
}

// minimum is what distance demands of a write: a round trip to the leader, and one from there to the nearest majority.
func (l layout) minimum(site, leader int) time.Duration {
	return 2 * (l.trips.OneWay(site, leader) + l.trips.OneWay(leader, l.byDistance(leader)[l.sites()/2]))
}

package clustertest

import "time"

// RoundTrips is a square table of the round trips between sites, in milliseconds. The diagonal applies between the hosts of one site.
type RoundTrips [][]int

// ThreeSites returns the round trips between three sites that are about as far apart as Virginia, Frankfurt and Tokyo.
func ThreeSites() RoundTrips {
	return RoundTrips{
		{0, 80, 180},
		{80, 0, 240},
		{180, 240, 0},
	}
}

// FiveSites returns the table of ThreeSites with two more sites, placed roughly in Oregon and São Paulo.
func FiveSites() RoundTrips {
	return RoundTrips{
		{0, 80, 180, 70, 120},
		{80, 0, 240, 150, 200},
		{180, 240, 0, 100, 280},
		{70, 150, 100, 0, 180},
		{120, 200, 280, 180, 0},
	}
}

// OneWay returns half the round trip between two sites, which are counted from zero.
func (r RoundTrips) OneWay(from, to int) time.Duration {
	return time.Duration(r[from][to]) * time.Millisecond / 2
}

// LayOut simulates a cluster that spans several sites. It places the first group of hosts in the table's first site, and so on. The delays
// between the sites are added to those of SetLatency and Delay. They replace the delays that an earlier LayOut set for the same hosts.
func (n *Network) LayOut(table RoundTrips, sites ...[]string) {
	n.change(func() {
		for i, here := range sites {
			for j, there := range sites {
				for _, from := range here {
					for _, to := range there {
						n.line(link{from, to}).distance = table.OneWay(i, j)
					}
				}
			}
		}
	})
}

package descriptors

import "testing"

func TestAllSharesLeaveAReserve(t *testing.T) {
	shares := []int{Clients, Unauthenticated, PeerHandshakes, PeerHandshakes, NonMembers, NonMembers, Gossip, Local}
	for limit := 256; limit <= 2*Ample; limit++ {
		taken := 0
		for _, largest := range shares {
			taken += Limit(limit).Share(largest)
		}
		if limit-taken < limit/4 || taken < min(limit/2, allShares) {
			t.Fatalf("the listeners get %d of %d descriptors", taken, limit)
		}
	}
	for _, limit := range []Limit{0, Ample, 1<<64 - 1} {
		if got := limit.Share(Clients); got != Clients {
			t.Errorf("a limit of %d allows %d clients", limit, got)
		}
	}
}

package clustertest_test

import (
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/internal/seed"
)

const ms = time.Millisecond

// inSites runs a test with the hosts a, b and c in the three sites.
func inSites(t *testing.T, test func(*testing.T, *clustertest.Network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.NewNetwork()
		n.LayOut(clustertest.ThreeSites(), []string{"a"}, []string{"b"}, []string{"c"})
		test(t, n)
	})
}

func connect(t *testing.T, n *clustertest.Network, from, to string) (near, far net.Conn) {
	t.Helper()
	l, err := n.Host(to).Listen(":0")
	if err != nil {
		t.Fatal(err)
	}
	if near, err = n.Host(from).Dial(t.Context(), l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return near, far
}

// carry returns how long data takes from one end to the other.
func carry(t *testing.T, from, to net.Conn, data []byte) time.Duration {
	t.Helper()
	began, got := time.Now(), make([]byte, len(data))
	if _, err := from.Write(data); err != nil {
		t.Error(err)
	}
	if _, err := io.ReadFull(to, got); err != nil || !slices.Equal(got, data) {
		t.Errorf("other bytes arrived than were sent: %v", err)
	}
	return time.Since(began)
}

func TestSitesAreAsFarApartAsTheTableSays(t *testing.T) {
	inSites(t, func(t *testing.T, n *clustertest.Network) {
		began := time.Now()
		b, c := connect(t, n, "b", "c")
		dial := time.Since(began)
		n.Delay("c", "b", 5*ms)
		if there, back := carry(t, b, c, []byte{1}), carry(t, c, b, []byte{1}); dial != 240*ms || there != 120*ms || back != 125*ms {
			t.Errorf("a dial takes %v, the way there %v, and the way back %v", dial, there, back)
		}
	})
}

func TestRestoreOpensOneDirection(t *testing.T) {
	inSites(t, func(t *testing.T, n *clustertest.Network) {
		a, b := connect(t, n, "a", "b")
		n.Isolate("a", "b")
		n.Restore("a", "b")
		time.AfterFunc(time.Minute, n.Heal)
		if there, back := carry(t, a, b, []byte{1}), carry(t, b, a, []byte{1}); there != 40*ms || back != time.Minute-there {
			t.Errorf("the way there takes %v, and the way back %v", there, back)
		}
	})
}

func TestLossDelaysByRetransmission(t *testing.T) {
	by := seed.Of(t)
	run := func(by uint64) (took []time.Duration) {
		inSites(t, func(t *testing.T, n *clustertest.Network) {
			a, b := connect(t, n, "a", "b")
			n.SetPacketLoss("a", "b", 0.2, by)
			for range 2000 {
				took = append(took, carry(t, a, b, []byte{1}))
			}
			long := make([]byte, 100_000)
			for i := range long {
				long[i] = byte(i / 1000)
			}
			carry(t, a, b, long) // in order
		})
		return took
	}
	took, count := run(by), map[time.Duration]int{}
	for _, d := range took {
		count[d]++
	}
	for d, want := range map[time.Duration]int{40 * ms: 1600, (40 + 280) * ms: 320, (40 + 280 + 560) * ms: 64} {
		if got := count[d]; got < want/3 || got > want+100 {
			t.Errorf("%d of 2000 packets took %v, want about %d", got, d, want)
		}
	}
	if !slices.Equal(took, run(by)) || slices.Equal(took, run(by+1)) {
		t.Error("the seed does not decide which packets are lost")
	}
}

func TestConnectionsShareBandwidthEqually(t *testing.T) {
	inSites(t, func(t *testing.T, n *clustertest.Network) {
		n.Limit("a", "b", 8_000_000) // a megabyte takes a second
		var all sync.WaitGroup
		start := time.Now().Add(time.Second)
		for size, want := range map[int]time.Duration{100: 0, 1_000_000: 2 * time.Second, 3_000_000: 4 * time.Second} {
			a, b := connect(t, n, "a", "b")
			all.Go(func() {
				time.Sleep(time.Until(start) + time.Microsecond*time.Duration(3_000_000/size)) // the largest is first
				if took := carry(t, a, b, make([]byte, size)) - 40*ms; (took - want).Abs() > 5*ms {
					t.Errorf("%d bytes waited %v for bandwidth, want %v", size, took, want)
				}
			})
		}
		all.Wait()
	})
}

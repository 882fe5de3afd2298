package lobby_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/internal/lobby"
)

const places, placesPerHost = 128, 32

func repeated(host string, n int) (all []string) {
	for range n {
		all = append(all, host)
	}
	return all
}

func different(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("h%d", i))
	}
	return all
}

// TestWhoLosesItsPlace: the oldest of the greediest host, and nobody while there is room.
func TestWhoLosesItsPlace(t *testing.T) {
	const newcomer = "new"
	two := append(repeated("a", 30), repeated("b", 31)...)
	for name, c := range map[string]struct {
		waiting []string
		loses   int // in the order of arrival, from 1; 0: nobody
	}{
		"an empty lobby":             {nil, 0},
		"one place left":             {different(places - 1), 0},
		"one place left of a host":   {repeated(newcomer, placesPerHost-1), 0},
		"a host's own oldest":        {append([]string{"a"}, repeated(newcomer, placesPerHost)...), 2},
		"the oldest of equals":       {different(places), 1},
		"the oldest of the most":     {append(two, different(places-len(two))...), 31},
		"its own, if it has as many": {append(append(repeated("a", 30), repeated(newcomer, 30)...), different(places-60)...), 31},
	} {
		t.Run(name, func(t *testing.T) {
			l := lobby.New[int](places, placesPerHost)
			for i, host := range c.waiting {
				if lost, why := l.Enter(host, i+1); why != nil {
					t.Fatalf("%d lost its place too early: %v", lost, why)
				}
			}
			lost, why := l.Enter(newcomer, len(c.waiting)+1)
			if lost != c.loses || (lost == 0) != (why == nil) {
				t.Errorf("%d loses its place (%v), want %d", lost, why, c.loses)
			}
			for i := range len(c.waiting) + 1 {
				l.Leave(i + 1) // of the evicted too: it changes nothing
			}
			if l.Len() != 0 {
				t.Errorf("%d are left", l.Len())
			}
			for i := range placesPerHost { // and nobody is counted who has left
				if lost, why := l.Enter(newcomer, i+1); why != nil {
					t.Errorf("%d lost its place in an empty lobby: %v", lost, why)
				}
			}
		})
	}
}

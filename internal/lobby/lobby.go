// Package lobby decides which connections may wait at a port before they have proved who they are. Places are few. When all are taken a newcomer
// gets the place of a waiting connection, because those that stay silent for long are rarely honest.
//
// It closes nothing and knows no network.
//
// Locks: none. A Lobby is guarded by its port's lock.
package lobby

import (
	"fmt"
	"iter"
	"maps"
	"slices"
)

// Lobby holds the connections C of a port that have proved nothing yet.
type Lobby[C comparable] struct {
	all, perHost int
	waiting      []guest[C]     // in the order of arrival
	of           map[string]int // host → how many of them
}

type guest[C comparable] struct {
	host string
	conn C
}

// New makes a lobby with so many places, and at most so many for each host.
func New[C comparable](all, perHost int) *Lobby[C] {
	return &Lobby[C]{all: all, perHost: perHost, of: make(map[string]int)}
}

// Enter gives a connection a place. If it was another one's, Enter says whose and why, and the caller must close that one. It is the oldest of the
// host with the most, the newcomer included: a handshake takes milliseconds, so the oldest is the least likely to be an honest one, and who has
// few addresses evicts himself.
func (l *Lobby[C]) Enter(host string, conn C) (evicted C, why error) {
	l.waiting = append(l.waiting, guest[C]{host, conn})
	l.of[host]++
	switch {
	case l.of[host] > l.perHost:
		why = fmt.Errorf("%d from one host without a handshake", l.perHost)
	case len(l.waiting) > l.all:
		why = fmt.Errorf("%d without a handshake", l.all)
	default:
		return evicted, nil
	}
	most := slices.Max(slices.Collect(maps.Values(l.of)))
	oldest := slices.IndexFunc(l.waiting, func(g guest[C]) bool { return l.of[g.host] == most })
	evicted = l.waiting[oldest].conn
	l.Leave(evicted)
	return evicted, why
}

// Leave gives a connection's place back, if it has one.
func (l *Lobby[C]) Leave(conn C) {
	i := slices.IndexFunc(l.waiting, func(g guest[C]) bool { return g.conn == conn })
	if i < 0 {
		return
	}
	host := l.waiting[i].host
	l.waiting = slices.Delete(l.waiting, i, i+1)
	if l.of[host]--; l.of[host] == 0 {
		delete(l.of, host)
	}
}

// Waiting yields those that wait, in the order of arrival.
func (l *Lobby[C]) Waiting() iter.Seq[C] {
	return func(yield func(C) bool) {
		for _, g := range l.waiting {
			if !yield(g.conn) {
				return
			}
		}
	}
}

// Len is how many wait.
func (l *Lobby[C]) Len() int { return len(l.waiting) }

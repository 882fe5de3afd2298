package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A machine is its key, so an address is only a hint where to look for it, whoever gives it: the machine itself, the state, the operator, gossip. All are tried,
// and who answers with the key is the machine. So none of them beats another one by being older.
const (
	// nextAddress is the pause before the next address is tried beside one that is silent. A network that drops packets would otherwise cost the whole time of a dial.
	nextAddress = 250 * time.Millisecond
	// announceEvery is how often a node that hears no leader tells the members where it is.
	announceEvery = time.Second
	// maxAddress bounds an address that another node names: a host name, a colon and a port.
	maxAddress = 253 + 1 + 5
)

// whereabouts are the addresses at which machines were found, or that they gave themselves, or others of them. The likeliest is the first.
type whereabouts struct {
	mu sync.Mutex
	at map[machine][]string
}

// maxPlaces bounds the addresses that are kept for one machine.
const maxPlaces = 4

func (w *whereabouts) of(m machine) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.at[m] // never changed in place
}

// note where a member is: it was found there, or says so itself.
func (w *whereabouts) note(m machine, addr string) { w.put(m, addr, true) }

// heed what another one says of a member.
func (w *whereabouts) heed(m machine, addr string) { w.put(m, addr, false) }

func (w *whereabouts) put(m machine, addr string, sure bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	have := w.at[m]
	if slices.Contains(have, addr) && (!sure || have[0] == addr) {
		return
	}
	if w.at == nil || len(w.at) >= maxVouched { // there are never so many members
		w.at = make(map[machine][]string)
	}
	others := slices.DeleteFunc(slices.Clone(have), func(a string) bool { return a == addr })
	others = others[:min(len(others), maxPlaces-1)]
	if sure {
		w.at[m] = append([]string{addr}, others...)
	} else {
		w.at[m] = append(others, addr)
	}
}

// addresses at which a machine may be found, the likeliest first.
func (n *Node) addresses(to raft.Server) []string {
	id := nodeOf(to.ID)
	all := append(slices.Clone(n.members.places.of(machineIn(to.ID))), string(to.Address), n.cfg.Addresses[id])
	for _, m := range n.Gossip.Members() {
		if m.ID == id {
			all = append(all, m.Addr)
		}
	}
	var each []string
	for _, a := range all {
		if a != "" && !slices.Contains(each, a) {
			each = append(each, a)
		}
	}
	return each
}

// dialAny connects to the first of some addresses where dial finds whom it looks for, and says which. The next is tried when one has failed, or is silent for long.
func dialAny(ctx context.Context, addrs []string, dial func(context.Context, string) (net.Conn, error)) (net.Conn, string, error) {
	type attempt struct {
		conn net.Conn
		addr string
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan attempt, len(addrs))
	var trying sync.WaitGroup
	defer func() {
		cancel()
		trying.Wait()
		close(results)
		for late := range results {
			if late.err == nil {
				late.conn.Close()
			}
		}
	}()
	begun := 0
	begin := func() {
		addr := addrs[begun]
		begun++
		trying.Go(func() {
			conn, err := dial(ctx, addr)
			results <- attempt{conn, addr, err}
		})
	}
	begin()
	var failed error
	for ended := 0; ended < len(addrs); {
		var silent <-chan time.Time
		if begun < len(addrs) {
			silent = time.After(nextAddress)
		}
		select {
		case <-silent:
			begin()
		case a := <-results:
			if a.err == nil {
				return a.conn, a.addr, nil
			}
			failed = errors.Join(failed, a.err)
			if ended++; begun < len(addrs) {
				begin()
			}
		}
	}
	return nil, "", failed
}

// place is where a machine may be found.
type place struct {
	Machine machine
	Addr    string
}

// announce tells each member once where this node is, because it may have moved since they knew, and all of them again while it hears no leader: whoever leads looks
// for it where it was. They answer where the others are, who may have moved, too.
func (n *Node) announce(ctx context.Context) error {
	var told sync.Map // by server
	for pause(ctx, announceEvery) {
		_, heard := n.Leader()
		var telling sync.WaitGroup
		asked, cancel := context.WithTimeout(ctx, n.confirmTime())
		for _, s := range n.members.known() {
			if _, has := told.Load(s.ID); s.ID == n.self || heard && has {
				continue
			}
			telling.Go(func() {
				others, err := ask[[]place](asked, n, n.control, nodeOf(s.ID), methodHere, n.advertise)
				if err != nil {
					return // it is told again
				}
				told.Store(s.ID, true)
				for _, o := range others {
					if checkAddress(o.Addr) == nil {
						n.members.places.heed(o.Machine, o.Addr)
					}
				}
			})
		}
		telling.Wait()
		cancel()
	}
	return nil
}

// here notes where a member says that it is, and answers where the others are.
func (s *peerServer) here(ctx context.Context, addr *string) (*answer[[]place], error) {
	if err := checkAddress(*addr); err != nil {
		return answered[[]place](ctx, nil, err)
	}
	s.node.members.places.note(callerInfo(ctx).machine, *addr)
	var others []place
	for _, o := range s.node.members.known() {
		m := machineIn(o.ID)
		at := string(o.Address)
		if found := s.node.members.places.of(m); len(found) > 0 {
			at = found[0]
		}
		others = append(others, place{m, at})
	}
	return answered(ctx, others, nil)
}

func checkAddress(addr string) error {
	if _, _, err := splitHostPort(addr); err != nil || len(addr) > maxAddress {
		return fmt.Errorf("%w: no address: %.80q", ErrConfig, addr)
	}
	return nil
}

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/cluster/store"
)

const (
	// addressesFile, in Config.Notes, has the last IP address of each host name.
	addressesFile = "addresses.json"
	// lookupTime is how long a name server may take if the last address of a name is known.
	lookupTime = 500 * time.Millisecond
	// lookupPause is how long a name is not looked up after a timeout, so that an election does not wait for one at every dial.
	lookupPause = 15 * time.Second
)

// tcp is the Network of a real node. It remembers each name's last IP address, also across restarts, so that a node can listen and reach
// the others while DNS is down. A wrong address gives an attacker nothing, because nodes know each other by their keys.
type tcp struct {
	resolver *net.Resolver // nil: the system's
	path     string        // of addressesFile; empty: nothing is saved
	changed  chan struct{}

	mu    sync.Mutex
	hosts map[string]namedHost
}

type namedHost struct {
	IP       netip.Addr `json:"ip"`
	timedOut time.Time  // when a lookup last did
	fellBack time.Time  // when IP last worked although the name did not resolve; zero once it resolves
}

// openTCP reads the addresses in a folder, unless that is empty. They are only hints, so a damaged file counts as a missing one.
func openTCP(notes string) *tcp {
	t := &tcp{changed: make(chan struct{}, 1)}
	if notes == "" {
		return t
	}
	t.path = filepath.Join(notes, addressesFile)
	text, err := os.ReadFile(t.path)
	if err == nil {
		text, err = store.WithoutSum(text)
	}
	if err != nil || json.Unmarshal(text, &t.hosts) != nil {
		t.hosts = nil
	}
	return t
}

// Listen implements Network.
func (t *tcp) Listen(addr string) (net.Listener, error) {
	at := t.locate(context.Background(), addr) // lookupTime bounds it
	l, err := net.Listen("tcp", at)
	if err != nil && at != addr { // the machine may have a new address, and a slow name server
		at = addr
		l, err = net.Listen("tcp", at)
	}
	if err == nil {
		t.note(addr, at, l.Addr())
	}
	return l, err //nolint:wrapcheck // it names the address
}

// Dial implements Network.
func (t *tcp) Dial(ctx context.Context, addr string) (net.Conn, error) {
	addrs := []string{addr}
	if last := t.locate(ctx, addr); last != addr {
		addrs = []string{last, addr} // as in Listen
	}
	conn, at, err := dialAny(ctx, addrs, func(ctx context.Context, at string) (net.Conn, error) {
		return (&net.Dialer{Resolver: t.resolver}).DialContext(ctx, "tcp", at)
	})
	if err == nil {
		t.note(addr, at, conn.RemoteAddr())
	}
	return conn, err
}

// locate replaces the name in an address with its last IP address, if there is one and the name does not resolve now.
func (t *tcp) locate(ctx context.Context, addr string) string {
	name, port, _ := net.SplitHostPort(addr) // the caller's use of a malformed address says what is wrong
	t.mu.Lock()
	host, known := t.hosts[name]
	t.mu.Unlock()
	if !known {
		return addr
	}
	if time.Since(host.timedOut) > lookupPause {
		began := time.Now()
		ctx, cancel := context.WithTimeout(ctx, lookupTime)
		defer cancel()
		if _, err := t.resolver.LookupIPAddr(ctx, name); err == nil {
			return addr
		}
		if time.Since(began) >= lookupTime {
			t.update(name, func(h *namedHost) { h.IP, h.timedOut = cmp.Or(h.IP, host.IP), time.Now() })
		}
	}
	return net.JoinHostPort(host.IP.String(), port)
}

// note records where addr has led. used is addr itself, or what locate returned for it.
func (t *tcp) note(addr, used string, found net.Addr) {
	name, _, _ := net.SplitHostPort(addr) // it has just worked
	at, err := netip.ParseAddrPort(found.String())
	if _, notIP := netip.ParseAddr(name); name == "" || notIP == nil || err != nil {
		return
	}
	t.update(name, func(h *namedHost) {
		if h.IP != at.Addr() {
			poke(t.changed)
		}
		if h.IP, h.fellBack = at.Addr(), time.Now(); used == addr {
			*h = namedHost{IP: h.IP}
		}
	})
}

func (t *tcp) update(name string, change func(*namedHost)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hosts == nil || len(t.hosts) > maxVouched { // the trials soon add those that are still in use
		t.hosts = make(map[string]namedHost)
	}
	host := t.hosts[name]
	change(&host)
	t.hosts[name] = host
}

// saveLoop writes the addresses after each change, so that no dial waits for the disk.
func (t *tcp) saveLoop(ctx context.Context, log *slog.Logger) error {
	for t.path != "" {
		select {
		case <-ctx.Done():
			return nil
		case <-t.changed:
		}
		if err := t.save(); err != nil {
			log.Warn("the addresses of the nodes were not saved, so a restart needs DNS", "err", err)
			pause(ctx, time.Minute)
			poke(t.changed)
		}
	}
	return nil
}

func (t *tcp) save() error {
	t.mu.Lock()
	text, err := json.Marshal(t.hosts)
	t.mu.Unlock()
	if err == nil {
		err = store.WriteWhole(t.path, store.WithSum(text))
	}
	return err //nolint:wrapcheck // it names the file
}

// unresolved lists the names whose last address was used recently. The trials dial every member within that time.
func (t *tcp) unresolved() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.hosts)), func(name string) bool {
		return time.Since(t.hosts[name].fellBack) > 2*handshakePeriod
	})
}

// Listen opens another TCP port of this node. If the name in addr does not resolve, it uses the name's last IP address.
func (n *Node) Listen(addr string) (net.Listener, error) { return n.tcp.Listen(addr) }

// Unresolved lists the host names that do not resolve, and whose last IP addresses this node uses instead.
func (n *Node) Unresolved() []string { return n.tcp.unresolved() }

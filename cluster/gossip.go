package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
)

// GossipConfig of the discovery of nodes. What it finds are hints and have no authority.
type GossipConfig struct {
	Bind, Advertise string // host:port; Advertise is Bind if empty
	Key             []byte // 32 bytes, AES-256
	Datacenter      string // told to others
	APIAddr         string // told to others: where clients connect
	// Peers returns host:port of others' gossip; asked again while gossip knows fewer nodes than the cluster has. nil: none.
	Peers func(ctx context.Context) []string
}

// GossipMember is what gossip says of a node.
type GossipMember struct {
	ID         NodeID
	Addr       string // cluster port
	Datacenter string
	APIAddr    string
}

const (
	gossipKeyBytes  = 32
	gossipRetry     = 5 * time.Second
	gossipTimeout   = 2 * time.Second
	gossipLeaveWait = 200 * time.Millisecond
)

func (g *GossipConfig) validate() error {
	if len(g.Key) != gossipKeyBytes {
		return fmt.Errorf("%w: gossip key has %d bytes, want %d", ErrConfig, len(g.Key), gossipKeyBytes)
	}
	for _, addr := range []string{g.Bind, g.advertise()} {
		if _, _, err := splitHostPort(addr); err != nil {
			return fmt.Errorf("%w: gossip address: %w", ErrConfig, err)
		}
	}
	return nil
}

func (g *GossipConfig) advertise() string {
	if g.Advertise != "" {
		return g.Advertise
	}
	return g.Bind
}

func splitHostPort(addr string) (string, int, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	number, err := strconv.ParseUint(port, 10, 16)
	return host, int(number), err
}

// gossipMeta travels with a node's name, in at most 512 bytes.
type gossipMeta struct {
	Addr       string `json:"addr"`
	Datacenter string `json:"dc,omitempty"`
	APIAddr    string `json:"api,omitempty"`
}

// gossipDelegate tells others about this node, and nothing else.
type gossipDelegate struct{ meta []byte }

func (d gossipDelegate) NodeMeta(limit int) []byte {
	if len(d.meta) > limit {
		return nil // half a description is worse than none
	}
	return d.meta
}
func (gossipDelegate) NotifyMsg([]byte)                {}
func (gossipDelegate) GetBroadcasts(int, int) [][]byte { return nil }
func (gossipDelegate) LocalState(bool) []byte          { return nil }
func (gossipDelegate) MergeRemoteState([]byte, bool)   {}

// Gossip finds nodes. It asks nothing of the rest of a node, which asks little of it.
type Gossip struct {
	cfg      Config
	log      *slog.Logger
	addr     string // of the cluster port, told to others
	list     atomic.Pointer[memberlist.Memberlist]
	refusals *refusal.Log
	rekeyed  atomic.Pointer[[]byte]
	view     atomic.Pointer[gossipView] // of list
	gone     sync.Map                   // when each node was lost, by NodeID
	tcp      *tcp
	key      []byte // in use; of loop
}

// Rekey has gossip use another key of 32 bytes. Each node begins anew with it within seconds of the others, and asks them where they gossip. Whoever has only the
// former key is deaf and dumb then.
func (g *Gossip) Rekey(key []byte) { g.rekeyed.Store(&key) }

func (g *Gossip) config(ctx context.Context) (*memberlist.Config, error) {
	own := g.cfg.Gossip
	meta, err := json.Marshal(gossipMeta{Addr: g.addr, Datacenter: own.Datacenter, APIAddr: own.APIAddr})
	if err != nil {
		return nil, err
	}
	c := memberlist.DefaultLANConfig()
	c.Name = string(g.cfg.ID)
	c.Label = g.cfg.ClusterID // two clusters that share a network never mix
	c.SecretKey = g.key
	c.Delegate = gossipDelegate{meta}
	c.TCPTimeout = gossipTimeout
	c.Logger = (&bridge{log: g.log, few: fewLines()}).logger("gossip").StandardLogger(&hclog.StandardLoggerOptions{InferLevels: true})
	c.EnableCompression = false // the gate refuses it
	// The one address on which net.Listen listens: memberlist takes a name for all addresses.
	at := g.tcp.locate(ctx, own.Bind)
	bind, err := net.ResolveTCPAddr("tcp", at)
	if err != nil {
		return nil, fmt.Errorf("no address to listen on for %s: %w", own.Bind, err)
	}
	g.tcp.note(own.Bind, at, bind)
	if c.BindAddr, c.BindPort = "", bind.Port; bind.IP != nil {
		c.BindAddr = bind.IP.String()
	}
	host, port, err := splitHostPort(own.advertise())
	if err != nil {
		return nil, err
	}
	c.AdvertisePort = port
	if ip := net.ParseIP(host); ip != nil && !ip.IsUnspecified() {
		c.AdvertiseAddr = host
	}
	return c, nil
}

// loop gossips until ctx ends. A failure is logged and tried again: a node works without it.
func (g *Gossip) loop(ctx context.Context) error {
	if g.cfg.Gossip == nil {
		return nil
	}
	defer g.refusals.Close()
	g.key = g.cfg.Gossip.Key
	for {
		if next := g.rekeyed.Swap(nil); next != nil && !bytes.Equal(*next, g.key) {
			g.key = *next
			g.stop()
		}
		list := g.list.Load()
		if list == nil {
			list = g.start(ctx)
		}
		if list != nil && g.cfg.Gossip.Peers != nil && list.NumMembers() < max(2, len(g.cfg.Members())) {
			g.join(ctx, list)
		}
		if !pause(ctx, gossipRetry) {
			g.stop()
			return nil
		}
	}
}

func (g *Gossip) join(ctx context.Context, list *memberlist.Memberlist) {
	ctx, cancel := context.WithTimeout(ctx, gossipRetry)
	defer cancel()
	var peers []string
	for _, addr := range g.cfg.Gossip.Peers(ctx) {
		peers = append(peers, g.tcp.locate(ctx, addr))
	}
	if len(peers) == 0 {
		return
	}
	if _, err := list.Join(peers); err != nil {
		g.log.Debug("not every gossip peer answered", "err", err)
	}
}

func (g *Gossip) start(ctx context.Context) *memberlist.Memberlist {
	c, err := g.config(ctx)
	if err != nil {
		g.log.Warn("gossip is not configured well", "err", err)
		return nil
	}
	gate, err := openGossip(c, g.cfg.Descriptors, g.refusals, c.Logger)
	if err != nil {
		g.log.Warn("gossip did not start", "err", err)
		return nil
	}
	view := &gossipView{alive: make(map[NodeID]GossipMember), gone: &g.gone}
	c.Events = view
	list, err := memberlist.Create(c)
	if err != nil {
		g.log.Warn("gossip did not start", "err", errors.Join(err, gate.Shutdown()))
		return nil
	}
	g.list.Store(list)
	g.view.Store(view)
	return list
}

func (g *Gossip) stop() {
	g.view.Store(nil)
	list := g.list.Swap(nil)
	if list == nil {
		return
	}
	if err := list.Leave(gossipLeaveWait); err != nil {
		g.log.Debug("leaving gossip", "err", err)
	}
	if err := list.Shutdown(); err != nil {
		g.log.Debug("stopping gossip", "err", err)
	}
}

// Members lists the nodes that gossip has found and not lost, this one included. They are hints.
func (g *Gossip) Members() []GossipMember {
	v := g.view.Load()
	if v == nil {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Collect(maps.Values(v.alive))
}

// GoneSince is when gossip lost a node that it had found; false if it has not, or never found it.
func (g *Gossip) GoneSince(id NodeID) (time.Time, bool) {
	at, gone := g.gone.Load(id)
	since, _ := at.(time.Time)
	return since, gone
}

// gossipView copies what memberlist reports in its events, during which it holds its lock. Memberlist.Members returns pointers to nodes
// that the library goes on changing, and never sets their State. No event reports a suspicion.
type gossipView struct {
	mu    sync.Mutex
	alive map[NodeID]GossipMember
	gone  *sync.Map // Gossip.gone
}

var _ memberlist.EventDelegate = (*gossipView)(nil)

// NotifyJoin implements memberlist.EventDelegate.
func (v *gossipView) NotifyJoin(n *memberlist.Node) {
	v.mu.Lock()
	defer v.mu.Unlock()
	id := NodeID(n.Name)
	v.gone.Delete(id)
	delete(v.alive, id)
	var meta gossipMeta
	if json.Unmarshal(n.Meta, &meta) == nil { // a peer may have the key, but not our format
		v.alive[id] = GossipMember{ID: id, Addr: meta.Addr, Datacenter: meta.Datacenter, APIAddr: meta.APIAddr}
	}
}

// NotifyUpdate implements memberlist.EventDelegate.
func (v *gossipView) NotifyUpdate(n *memberlist.Node) { v.NotifyJoin(n) }

// NotifyLeave implements memberlist.EventDelegate.
func (v *gossipView) NotifyLeave(n *memberlist.Node) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.alive, NodeID(n.Name))
	v.gone.Store(NodeID(n.Name), time.Now())
}

package cluster

import (
	"context"
	"crypto"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/internal/descriptors"
	"github.com/conclave-vault/conclave/internal/space"
)

// NodeID names a node, for people and in the state. On the cluster port a node is its key (Member.Key), whatever name its certificate has.
type NodeID string

// Member is a node that should be in raft's configuration and that serves, unless it says otherwise.
type Member struct {
	ID   NodeID
	Addr string // host:port of its cluster port
	Key  []byte // DER SubjectPublicKeyInfo: which machine it is
	// Datacenter is where it is: votes are spread over as many as there are.
	Datacenter string
	// Witness: it votes and serves nothing, and leads only while nobody else can. It is Withheld and Drained for ever.
	Witness bool
	// Guest: it has only joined. It gets all entries, but no vote, and the others take no entries, snapshots or requests for votes from it: who leads can write whatever it likes.
	Guest bool
	// Withheld: it was ordered to serve nothing, and gets no lease.
	Withheld bool
	// Drained: that order is in force, so no later restriction waits for it.
	Drained bool
	// Leaving is the index of the restriction after which it is to leave raft's configuration; 0: it is not. That restriction is
	// acknowledged when it has left.
	Leaving uint64
	// Incumbent is the boot id of the process that serves as the member, empty if none has since it became one, and Since the index at which
	// it began to. No other process of the member may act on a lease, and the leader proposes only a process that is Latest.
	Incumbent string
	Since     uint64
}

// History is a node's record of the log's events. Each node makes its own, so two that differ show that somebody's disk was changed.
type History interface {
	// History names what the visible state has: its index, the number of events, and a hash over them.
	History() (index, size uint64, root [32]byte)
	// Agrees reports whether one of the two histories, this node's and the given one, is the beginning of the other. known is false while this node cannot tell.
	Agrees(index, size uint64, root [32]byte) (agrees, known bool)
	// Outvoted is called whenever a majority of the nodes has a history that contradicts this node's. This node has no lease then.
	Outvoted()
}

// Network is how a node listens and dials. Both ends speak TLS over what it returns.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Storage is where raft keeps its state. Closing is the business of whoever made it.
type Storage struct {
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	// Sync takes as long as one fsync on this storage, for Fitness. Nil: no time.
	Sync func() error
}

// Limits of what crosses the cluster port.
const (
	// MaxMessageBytes bounds the payload of a call: the largest is a page of the catalog, and without a bound one peer could take
	// all memory.
	MaxMessageBytes = 8 << 20
	// MaxEntryBytes bounds the data of a log entry. The state machine's own limit is below it.
	MaxEntryBytes = 2 << 20
	// MaxJoinBytes bounds a join request and its reply: certificates and sealed secrets, from somebody unauthenticated.
	MaxJoinBytes = 256 << 10
)

// Config of a Node. Functions are called from many goroutines at once and must return promptly.
type Config struct {
	ID        NodeID
	ClusterID string
	Boot      string // random id of this process, never used by another

	// DataDir holds raft.db and the snapshots; unused if Storage is set. One process at a time.
	DataDir string
	// Bind is the host:port to listen on, Advertise what others dial; empty is the listener's address.
	Bind, Advertise string
	// Network is TCP if nil.
	Network Network
	// Storage is files in DataDir if nil.
	Storage *Storage
	// Notes is a folder apart from DataDir for what must outlive raft's storage: which terms and entries raft has acknowledged, so that a node
	// whose storage has less does not vote before a leader has sent it what is missing; and who and where the members are.
	// Nothing is kept if empty.
	Notes string
	// Recorded is the index of the last entry that left a trace elsewhere on this disk, in the journal of events. A raft storage without that entry has lost some. 0: there is none.
	Recorded uint64
	// Disk is that of DataDir, with a reserve for when it is full; none if nil.
	Disk *space.Disk
	// Sealer protects the log, the stable values and the snapshots; store.Checksum{} if nil. Only with a *store.Keyring can anything be erased.
	Sealer store.Sealer
	// EraseEvery is the least time between two rolls of the storage key by one process; DefaultEraseEvery if zero.
	EraseEvery time.Duration
	// EraseNow reports whether a roll that is wanted must not wait for that time, because the node serves nothing until then. Nil: never.
	EraseNow func() bool

	// Key is this node: the members' states have its public half (Member.Key), and the cluster port proves it to whoever connects.
	Key crypto.Signer
	// DeviceLosses counts how often the device that holds Key was lost, which a probe may miss. Nil: never.
	DeviceLosses func() uint64
	// HybridOnly reports whether new connections, in both directions, need a key exchange with ML-KEM. Otherwise, and if it is nil, such
	// a key exchange is only preferred. It is called before the FSM has been restored too.
	HybridOnly func() bool

	// FSM is fed commands only: barriers, no-ops and configurations never reach it. If it is a raft.BatchingFSM it gets batches.
	FSM raft.FSM
	// Applied is the index of the last command in the FSM's visible state.
	Applied func() uint64
	// Floor is the index of the last restriction in the visible state, or at which a process began to serve; at most Applied.
	Floor func() uint64
	// Reach is the kind of the longest leases under which the restriction at an index is acted against; Available if it is not
	// known. lease.Serving always, if nil.
	Reach func(index uint64) lease.Kind
	// Fenceable names the subject of the pending restriction at an index if a node can block that subject alone; else it is empty. Nil: always empty.
	Fenceable func(index uint64) string
	// Fence makes this node release no result of a subject before the visible state includes index. The fence must be up when it returns nil.
	// A nil Fence refuses all.
	Fence func(subject string, index uint64) error
	// Available reports whether, by the visible state, some node may still be using a key under a lease of kind Available. If not, the leader grants no such lease and waits for none. Nil: never.
	Available func() bool
	// History is this node's record of what has happened, compared with the other nodes' at each renewal of a lease. Nothing is compared if nil.
	History History
	// Members are the nodes that the visible state wants in the cluster; empty before it is initialised.
	Members func() []Member
	// Removed reports whether the visible state has recorded a machine's removal; machine is as for Succession. Nil: it has recorded none.
	Removed func(machine func(key []byte) bool) bool

	// Succession returns the proof that the cluster went on without a machine. It is shown to that machine when it calls and is no member any more. machine reports whether a key
	// (SubjectPublicKeyInfo) is the caller's. Succeeded checks such a proof when a member shows one to this node; if it returns an error, this node stops speaking with anybody.
	// Nil: no proof is shown, or asked for.
	Succession func(machine func(key []byte) bool) []byte
	Succeeded  func(proof []byte) error

	// Introduced are the members as this node was told when it joined, at the index IntroducedAt of the state. A node that knows nobody speaks with nobody.
	Introduced   []Member
	IntroducedAt uint64

	// Addresses are where nodes may be found, too, beside what the state says and what they say themselves. Hints of the operator: who answers there must
	// have the right key.
	Addresses map[NodeID]string

	// Handler answers calls of other nodes and of this one. It must obey its context, and may return ErrNotLeader only if
	// nothing was done. Others learn an error's text.
	Handler func(ctx context.Context, from NodeID, kind string, payload []byte) ([]byte, error)
	// JoinHandler answers whoever can reach the port. Nil refuses everybody.
	JoinHandler func(ctx context.Context, payload []byte) ([]byte, error)

	// Bootstrap makes this node the first voter if raft has no state yet.
	Bootstrap bool
	// PreferLeader: the leadership is handed over to this node when it has been fit for it for some seconds.
	PreferLeader bool
	// Timers override those that fit the measured round trips, unless they are zero.
	Timers Timers
	// Lease is lease.Default() if zero. Only tests set it, and equally on every node.
	Lease lease.Config
	// LeaseLength is the length of serving leases by the visible state and, while that is lease.Shortening, the index since which it is.
	// Nil: always lease.Short.
	LeaseLength func() (length lease.Length, shortened uint64)
	// ChangeLease commits a change of LeaseLength, on the leader. It may block until its context ends. Nil: the length never changes.
	ChangeLease func(context.Context, LeaseChange) error
	// SnapshotThreshold is how many entries after a snapshot make the next one due; 8192 if zero.
	SnapshotThreshold uint64
	// TrailingLogs is how many entries a snapshot leaves for followers that are a little behind; 10240 if zero.
	TrailingLogs uint64
	// SnapshotInterval is how often it is checked whether a snapshot is due; 2 minutes if zero.
	SnapshotInterval time.Duration

	// Descriptors is the process's limit, which reduces the connections of non-members if it is low; 0: no limit.
	Descriptors descriptors.Limit
	// Gossip is off if nil.
	Gossip *GossipConfig
	// Refused is told of whatever the cluster port refuses, and does not block; may be nil.
	Refused func(remote net.Addr, purpose string, err error)
	// Logger is silent if nil.
	Logger *slog.Logger
	// Clock of leases; lease.Monotonic() if nil.
	Clock lease.Clock
	// BootClock goes on while the machine sleeps, and is what a lease is checked by before a result leaves. With it the machine's
	// clocks are compared all the time. Clock alone, if nil.
	BootClock lease.Clock
}

func (c *Config) setDefaults() {
	setDefault(&c.Lease, lease.Default())
	setDefault(&c.SnapshotThreshold, 8192)
	setDefault(&c.TrailingLogs, 10240)
	setDefault(&c.SnapshotInterval, 2*time.Minute)
	setDefault(&c.EraseEvery, DefaultEraseEvery)
	if c.DeviceLosses == nil {
		c.DeviceLosses = func() uint64 { return 0 }
	}
	if c.EraseNow == nil {
		c.EraseNow = func() bool { return false }
	}
	if c.LeaseLength == nil {
		c.LeaseLength = func() (lease.Length, uint64) { return lease.Short, 0 }
	}
	if c.Sealer == nil {
		c.Sealer = store.Checksum{}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Reach == nil {
		c.Reach = func(uint64) lease.Kind { return lease.Serving }
	}
	if c.Fenceable == nil {
		c.Fenceable = func(uint64) string { return "" }
	}
	if c.Fence == nil {
		c.Fence = func(string, uint64) error { return errNoFences }
	}
	if c.Available == nil {
		c.Available = func() bool { return false }
	}
	if c.Clock == nil {
		c.Clock = lease.Monotonic()
	}
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// validate checks what New cannot find out by trying.
func (c *Config) validate() error {
	required := []struct {
		name string
		ok   bool
	}{
		{"ID", validNodeID(c.ID)},
		{"ClusterID", c.ClusterID != ""},
		{"Boot", c.Boot != ""},
		{"DataDir or Storage", c.DataDir != "" || c.Storage != nil},
		{"Bind", c.Bind != ""},
		{"Key", c.Key != nil},
		{"FSM", c.FSM != nil},
		{"Applied", c.Applied != nil},
		{"Floor", c.Floor != nil},
		{"Members", c.Members != nil},
		{"Handler", c.Handler != nil},
	}
	for _, r := range required {
		if !r.ok {
			return fmt.Errorf("%w: %s is missing or malformed", ErrConfig, r.name)
		}
	}
	if err := c.Lease.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if c.Gossip != nil {
		return c.Gossip.validate()
	}
	return nil
}

package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

// world is a cluster in a bubble: the wiring of the program, over a network and a raft storage in memory, with real tokens and
// real journals. Its clock is the bubble's, so a minute costs what happens in it.
type world struct {
	t          *testing.T
	net        *clustertest.Network
	gates      map[fsm.NodeID]*gate // of state machines
	dir        string
	admin      policy.Principal
	adminTLS   tls.Certificate // of the same
	custodians []*ceremony.Identity
	keys       sync.Map // fsm.Fingerprint → crypto.PrivateKey, of clients

	// Set before nodes start. tune and alter change what a node is made with.
	backups map[fsm.NodeID]config.Backup
	archive map[fsm.NodeID]config.Archive
	places  map[fsm.NodeID]string // datacenters; "dc1" where none is given
	hosts   map[fsm.NodeID]string // of nodes that run on the host of another name
	witness fsm.NodeID
	level   uint32 // the feature level at which the cluster is founded; 0: the newest

	networks sync.Map // fsm.NodeID → string, the setting network

	webhooks map[fsm.NodeID][]config.Webhook
	apiNames []string
	kmip     bool // the nodes serve KMIP at kmipPort

	persistent, peers bool // the setting seal; else it is ceremony
	dev               bool // the cluster is marked so: its classes take keys without hardware
	tune              func(*cluster.Config)
	alter             func(*process, *vault.Config)
	disk              func(*os.File) error // makes usage logs durable; nil: an fsync
	files             bool                 // raft's storage is in files, and the disk is looked at, as in the program

	tokens  map[fsm.NodeID]func() (token.Token, error) // open a node's token in the place of its keystore
	devices []fsm.NodeID                               // that have no keystore, and their keys already

	storage map[fsm.NodeID]*cluster.Storage
	copied  map[fsm.NodeID]string // data directories that are not the first of their nodes
	cuts    map[[2]string]bool
	changed map[string]uint64 // leaves, see changeRecord

	mu    sync.Mutex
	nodes map[fsm.NodeID]*process

	damagedOnPurpose bool // the test has changed a record in a node's memory

	reader atomic.Uint64 // how far a watch under way is
}

// inWorld runs f in a bubble and ends it with the audit. The bubble fails if a goroutine is left.
func inWorld(t *testing.T, f func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, net: clustertest.NewNetwork(), gates: map[fsm.NodeID]*gate{}, dir: t.TempDir(), storage: map[fsm.NodeID]*cluster.Storage{},
			copied: map[fsm.NodeID]string{}, cuts: map[[2]string]bool{}, changed: map[string]uint64{}, tokens: map[fsm.NodeID]func() (token.Token, error){}, nodes: map[fsm.NodeID]*process{},
		}
		w.net.SetLatency(time.Millisecond)
		defer w.stopAll()
		f(w)
		if !t.Failed() {
			w.audit()
		}
	})
}

// process is one life of a node.
type process struct {
	*node
	id    fsm.NodeID
	host  *clustertest.Host
	end   context.CancelFunc
	ended chan struct{}
	err   error
	slots chan struct{} // one for each use of its vault, so that the token outlives all of them
}

func logger() *slog.Logger {
	if os.Getenv("CONCLAVE_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) ctx() context.Context { return w.t.Context() }

// config of a node as its file would have it.
func (w *world) config(id fsm.NodeID) config.Config {
	seal := "ceremony"
	if w.persistent {
		seal = "persistent"
	} else if w.peers {
		seal = "peers"
	}
	name := string(id)
	setting, _ := w.networks.Load(id)
	network, _ := setting.(string)
	dir, copied := w.copied[id]
	if !copied {
		dir = filepath.Join(w.dir, name)
	}
	host := cmp.Or(w.hosts[id], name)
	return config.Config{
		Node: name, Datacenter: cmp.Or(w.places[id], "dc1"), Witness: id == w.witness, DataDir: dir, Seal: seal, Network: network,
		API:     config.API{Bind: host + ":2", Advertise: host + ":2", Names: w.apiNames},
		Cluster: config.Endpoint{Bind: host + ":1", Advertise: host + ":1"},
		Backup:  w.backupSetting(id), Archive: w.archive[id], Webhooks: w.webhooks[id],
	}
}

func (w *world) backupSetting(id fsm.NodeID) config.Backup {
	if setting, chosen := w.backups[id]; chosen {
		return setting
	}
	return config.Backup{None: true}
}

const kmipPort = ":5696"

var pin = []byte("123456")

// cheap keeps the derivation of the keystore's key out of what is measured here.
var cheap = soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}}

func (w *world) newToken(id fsm.NodeID) token.Token {
	w.t.Helper()
	if slices.Contains(w.devices, id) {
		opened, err := w.tokens[id]()
		w.must(err)
		return opened
	}
	dir := w.config(id).DataDir
	w.must(os.MkdirAll(dir, 0o700))
	file := filepath.Join(dir, token.SoftFile)
	made, err := soft.Create(file, pin, cheap)
	if errors.Is(err, hsm.ErrTokenExists) { // it was put there
		made, err = soft.Open(file, pin, cheap)
	}
	w.must(err)
	return made
}

// clusterID is the first part of every identity.
func (w *world) clusterID() string {
	id, _, _ := strings.Cut(strings.TrimPrefix(string(w.admin.ID), "spiffe://"), "/")
	return id
}

// found makes the cluster on its first node and starts it.
func (w *world) found(id fsm.NodeID) *process {
	w.t.Helper()
	token := w.newToken(id)
	key := w.newKey()
	f, cert, err := members.Found(w.config(id).Member(), token, w.dev, members.Administrator{Name: "root", Key: key.Public(), Life: 365 * 24 * time.Hour}, time.Now())
	w.must(err)
	if w.level != 0 {
		f.Entry = w.atLevel(f.Entry)
	}
	w.admin = policy.Principal{ID: fsm.ActorOf(f.Membership.ClusterID, fsm.RoleAdministrator, "root"), Credential: members.CredentialOf(cert)}
	w.adminTLS = tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key}
	f.Membership.Seed, err = datadir.NewSeed(w.config(id).DataDir, token, cmp.Or(w.level, fsm.FeatureLevel))
	w.must(err)
	w.must(saveFounding(w.config(id).DataDir, token, f.Membership.Seed, f.Entry))
	w.must(savePassing(w.config(id).DataDir, f.Authority))
	w.must(datadir.SaveMembership(w.config(id).DataDir, f.Membership))
	w.must(token.Close())
	p := w.start(id)
	w.within(10*time.Second, "the cluster begins", func() bool { return p.replica.State().Initialised() && p.cluster.Leases.Current().Valid() })
	return p
}

// atLevel returns the founding entry as an older release would have written it.
func (w *world) atLevel(founding []byte) []byte {
	w.t.Helper()
	entry, err := fsm.DecodeEntry(founding)
	w.must(err)
	first := entry.Command.(fsm.InitCluster)
	first.FeatureLevel = w.level
	entry.Command = first
	founding, err = fsm.EncodeEntry(entry)
	w.must(err)
	return founding
}

// start begins a life of a node, on the storage of the one before.
func (w *world) start(id fsm.NodeID) *process {
	w.t.Helper()
	return w.startOn(id, w.net.Host(cmp.Or(w.hosts[id], string(id))))
}

func (w *world) startOn(id fsm.NodeID, host *clustertest.Host) *process {
	w.t.Helper()
	p, err := w.launch(id, host)
	w.must(err)
	return p
}

// launch is the node's Run, up to where it serves.
func (w *world) launch(id fsm.NodeID, host *clustertest.Host) (_ *process, err error) {
	n := &node{cfg: w.config(id), version: version.String(), plain: logger(), fatal: make(chan error, 1)}
	n.log = n.plain.With("node", string(id))
	p := &process{node: n, id: id, host: host, ended: make(chan struct{}), slots: make(chan struct{}, 32)}
	defer func() {
		if err != nil && n.cluster != nil {
			err = errors.Join(err, n.cluster.Close())
		}
		if err != nil {
			n.close()
		}
	}()
	if err := datadir.MendMembership(n.cfg.DataDir); err != nil {
		return nil, err
	}
	open := w.tokens[id]
	if open == nil {
		open = func() (token.Token, error) {
			return soft.Open(filepath.Join(n.cfg.DataDir, token.SoftFile), pin, cheap)
		}
	}
	if opened, err := open(); err != nil {
		return nil, err
	} else {
		n.token = opened
	}
	steps := []func(context.Context) error{n.join, n.openJournal, func(context.Context) error { return w.open(p) }} // it has a membership: nothing is called
	if w.files {
		steps = slices.Insert(steps, 1, n.openDisk)
	}
	for _, step := range steps {
		if err := step(w.ctx()); err != nil {
			return nil, err
		}
	}
	var ctx context.Context
	ctx, p.end = context.WithCancel(w.ctx())
	go p.run(ctx)
	w.mu.Lock()
	w.nodes[id] = p
	w.mu.Unlock()
	return p, nil
}

// open is the node's openCluster, openAPI and openHealth on this world's network.
func (w *world) open(p *process) error {
	n := p.node
	cfg, err := n.clusterConfig()
	if err != nil {
		return err
	}
	if w.storage[p.id] == nil {
		w.storage[p.id] = clustertest.NewStorage()
	}
	cfg.Network, cfg.SnapshotInterval = p.host, 2*time.Minute
	if !w.files {
		cfg.Storage = w.storage[p.id]
	}
	if w.gates[p.id] == nil {
		w.gates[p.id] = &gate{}
	}
	cfg.FSM = gatedFSM{n.replica, w.gates[p.id]}
	cfg.BootClock = nil // the machine's clock does not follow virtual time
	if w.tune != nil {
		w.tune(&cfg)
	}
	if n.cluster, err = cluster.New(cfg); err != nil {
		return err
	}
	n.replica.OnPublish(func(*fsm.State) { n.cluster.NotifyApplied() })
	n.usageSync = w.disk
	if err := n.openUsage(cfg.Boot); err != nil {
		return err
	}
	vc := n.vaultConfig(cfg.Boot)
	if w.alter != nil {
		w.alter(p, &vc)
	}
	if n.vault, err = vault.New(vc); err != nil {
		return err
	}
	listener, err := cfg.Network.Listen(n.cfg.API.Bind)
	if err != nil {
		return err
	}
	if err := n.newAPI(listener); err != nil {
		return err
	}
	if w.kmip {
		if listener, err = cfg.Network.Listen(string(p.id) + kmipPort); err != nil {
			return err
		}
		n.api.ServeKMIP(listener)
	}
	if listener, err = cfg.Network.Listen(string(p.id) + ":3"); err != nil { // a unix socket would stop the bubble's clock
		return err
	}
	n.health = nodesocket.New(listener, n.answers(), "", func(context.Context) string { return "" })
	return nil
}

// run is a process: it serves until its context ends or something fails for good.
func (p *process) run(ctx context.Context) {
	defer close(p.ended)
	p.err = p.serve(ctx)
	for range cap(p.slots) { // every use of the vault has returned, and no other begins
		p.slots <- struct{}{}
	}
	p.close()
}

var errEnded = errors.New("the process has ended")

// use calls the vault of a process that may end meanwhile.
func (p *process) use(f func(*vault.Vault) error) error {
	select {
	case p.slots <- struct{}{}:
	case <-p.ended:
		return errEnded
	}
	defer func() { <-p.slots }()
	return f(p.vault)
}

// stop ends a node in good order.
func (w *world) stop(id fsm.NodeID) {
	w.t.Helper()
	w.finish(w.node(id))
}

// finish ends a process in good order.
func (w *world) finish(p *process) {
	w.t.Helper()
	p.end()
	// What goes on by itself would keep the bubble from ending for ever, so this ends everything, with all goroutines shown.
	watchdog := time.AfterFunc(time.Minute, func() { panic(string(p.id) + " does not stop") })
	defer watchdog.Stop()
	<-p.ended
	if p.err != nil && !errors.Is(p.err, context.Canceled) {
		w.t.Errorf("%s ended with: %v", p.id, p.err)
	}
}

// kill ends a node without a word to the others. It stays cut off until it is restarted.
func (w *world) kill(id fsm.NodeID) {
	w.t.Helper()
	w.isolate(id)
	w.net.Crash(string(id))
	w.stop(id)
}

func (w *world) restart(id fsm.NodeID) *process {
	w.t.Helper()
	w.rejoin(id)
	return w.start(id)
}

func (w *world) stopAll() {
	w.heal()
	for _, id := range w.ids() {
		w.stop(id)
	}
}

func (w *world) node(id fsm.NodeID) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.nodes[id]
}

func (w *world) ids() []fsm.NodeID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Sorted(maps.Keys(w.nodes))
}

// live are the nodes whose present life goes on.
func (w *world) live() []*process {
	var all []*process
	for _, id := range w.ids() {
		select {
		case <-w.node(id).ended:
		default:
			all = append(all, w.node(id))
		}
	}
	return all
}

// cut stops everything from one node to another; links are lists of pairs so that each can be healed alone.
func (w *world) cut(from, to fsm.NodeID) {
	w.cuts[[2]string{string(from), string(to)}] = true
	w.net.Cut(string(from), string(to))
}

func (w *world) isolate(id fsm.NodeID) {
	for _, other := range w.ids() {
		if other != id {
			w.cut(id, other)
			w.cut(other, id)
		}
	}
}

// rejoin heals every link of a node.
func (w *world) rejoin(id fsm.NodeID) {
	maps.DeleteFunc(w.cuts, func(l [2]string, _ bool) bool { return l[0] == string(id) || l[1] == string(id) })
	w.net.Heal()
	for l := range w.cuts {
		w.net.Cut(l[0], l[1])
	}
}

func (w *world) heal() {
	clear(w.cuts)
	w.net.Heal()
}

// slowDisk sets how long each fsync of a node's Raft storage takes, also after a restart. Zero is a healthy disk.
func (w *world) slowDisk(id fsm.NodeID, fsync time.Duration) {
	clustertest.SlowDisk(w.storage[id], fsync)
}

// within polls until cond holds.
func (w *world) within(limit time.Duration, what string, cond func() bool) {
	w.t.Helper()
	for end := time.Now().Add(limit); !cond(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatalf("not within %s: %s", limit, what)
		}
	}
}

// never polls for d and fails if cond holds once.
func (w *world) never(d time.Duration, what string, cond func() bool) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if cond() {
			w.t.Fatalf("happened within %s: %s", d, what)
		}
	}
}

// leaderTime covers an election that a witness wins. A witness has no lease, and hands over only after three looks, five seconds apart.
const leaderTime = 30 * time.Second

// leader waits for one that serves, among the named or all live nodes.
func (w *world) leader(among ...fsm.NodeID) *process {
	w.t.Helper()
	var leader *process
	w.within(leaderTime, "a leader", func() bool {
		for _, p := range w.live() {
			if (len(among) == 0 || slices.Contains(among, p.id)) && p.cluster.IsLeader() && p.cluster.Leases.Current().Valid() {
				leader = p
				return true
			}
		}
		return false
	})
	return leader
}

// followers are the live nodes that do not lead.
func (w *world) followers() []*process {
	return slices.DeleteFunc(w.live(), func(p *process) bool { return p.cluster.IsLeader() })
}

func nthNode(n int) fsm.NodeID { return fsm.NodeID(fmt.Sprintf("n%d", n)) }

// form makes a cluster of n1 … nN, all of them voters with a lease, sealed and without a master.
func (w *world) form(size int) *process {
	w.t.Helper()
	first := w.found("n1")
	for i := 2; i <= size; i++ {
		w.join(nthNode(i), first)
	}
	w.within(30*time.Second, "all vote, and know it", func() bool {
		return !slices.ContainsFunc(w.live(), func(p *process) bool { return len(p.cluster.Voters()) != size })
	})
	w.serving(size)
	return first
}

func (w *world) serving(size int) {
	w.t.Helper()
	w.within(30*time.Second, "all hold leases", func() bool {
		return !slices.ContainsFunc(w.live(), func(p *process) bool { return !p.cluster.Leases.Current().Valid() }) && len(w.live()) == size
	})
}

// open makes a cluster whose nodes have a master and are unsealed.
func (w *world) unsealed(size int) *process {
	w.t.Helper()
	first := w.form(size)
	w.genesis(first)
	w.unseal(w.ids()...)
	w.certified()
	return first
}

// certified waits until the cluster has an authority of its own, and each node its certificate.
func (w *world) certified() {
	w.t.Helper()
	w.within(time.Minute, "clients can verify all nodes", func() bool {
		return !slices.ContainsFunc(w.live(), func(p *process) bool {
			s := p.replica.State()
			n, _ := s.Node(p.id)
			authority, err := x509.ParseCertificate(s.Cluster().Authority.Certificate)
			w.must(err)
			own, err := x509.ParseCertificate(n.Certificate)
			return s.Cluster().Authority.Key == "" || err != nil || own.CheckSignatureFrom(authority) != nil
		})
	})
}

// request makes a request id of this bubble's time. The uuid package's ids never go back, so they would carry the time of another bubble.
func request() fsm.RequestID { return fsm.RequestID(warrant.NewRequestID(time.Now())) }

// sealed says whether this life of a node has no master open.
func (p *process) sealed() bool { return errors.Is(p.vault.Seal.Ready(), hsm.ErrSealed) }

// copyDisk copies a node's data directory once the node is idle: it writes and renames some files only after its state has changed.
func (w *world) copyDisk(id fsm.NodeID, to string) error {
	synctest.Wait()
	return os.CopyFS(to, os.DirFS(w.config(id).DataDir))
}

// Package node composes a Conclave node out of its parts and runs it: configuration in, a serving process out.
package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/process/bootclock"
	"github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/descriptors"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/transport"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/traces"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/replica"
)

// node is a node under construction. Fields are set in the order of the methods in Run.
type node struct {
	place *os.File // see lockPlace

	boot       seal.Boot
	cfg        config.Config
	version    string
	log        *slog.Logger
	plain      *slog.Logger // for cluster, which names the node itself
	disk       *space.Disk
	token      token.Token
	rest       datadir.Keys
	deposited  []byte // the backup key to which this process has sealed the log key
	membership members.Membership
	shown      *shown
	hosts      pipeline.HostCertificates
	written    atomic.Pointer[members.Membership] // the same as its file has it now, see followRecord
	journal    *journal.Journal
	replica    *replica.Replica
	usage      *usage.Log
	usageSync  func(*os.File) error // nil: an fsync
	cluster    *cluster.Node
	vault      *vault.Vault
	backups    *autobackup.Schedule // nil: this node makes none
	feeds      feed.Feeds           // one for each receiver
	alerts     *alert.Watch
	ledTerm    atomic.Uint64 // at the last call of facts; 0 if the node knew no leader
	api        *transport.Server
	archiver   *archive.Archiver // nil: this node has no archive
	health     *nodesocket.Server
	tracer     *traces.Tracer // nil: tracing is off
	epochs     epochs
	fatal      chan error

	descriptors descriptors.Limit
	notify      supervisor
	checkHost   func() []members.HostCheck

	hung atomic.Pointer[string] // the text of the alert module-hung; nil while no call hangs
}

// Run runs a node until ctx ends or something fails for good. For checkHost, see vault.Config.
func Run(ctx context.Context, cfg config.Config, version string, checkHost func() []members.HostCheck, log *slog.Logger) error {
	n := &node{cfg: cfg, version: version, log: log.With("node", cfg.Node), plain: log, fatal: make(chan error, 1)}
	n.checkHost = checkHost
	defer func() { n.tracer.Close(ctx) }() // last, so that a slow collector delays nothing else
	defer n.close()
	n.notify = systemd()
	if err := n.notify.during(ctx, openWait, n.readLimit, n.enableHybridTLS, n.openTraces, n.openToken, n.join); err != nil {
		return err
	}
	if err := n.notify.during(ctx, loadWait, n.openDisk, n.openJournal, n.openCluster, n.openAPI, n.openKMIP, n.openHealth); err != nil {
		return err
	}
	return n.serve(ctx)
}

// readLimit finds the number of descriptors from which every listener gets its share.
func (n *node) readLimit(context.Context) (err error) {
	if n.descriptors, err = descriptors.OfProcess(); err != nil {
		return fmt.Errorf("reading the limit of open files: %w", err)
	}
	if n.descriptors < descriptors.Ample {
		n.log.Warn("the limit of open files is low, so this node accepts fewer connections; "+
			"raise it with LimitNOFILE=65536 in the service's unit, or ulimit -n 65536",
			"limit", uint64(n.descriptors), "connections", n.descriptors.Share(descriptors.Clients))
	}
	return nil
}

// openToken opens the HSM. A node that is about to join makes its keys there now.
func (n *node) openToken(context.Context) (err error) {
	if err := datadir.Check(n.cfg.DataDir); err != nil { // before anything is repaired or created
		return err
	}
	if err := datadir.MendMembership(n.cfg.DataDir); err != nil {
		return fmt.Errorf("membership: %w", err)
	}
	_, member := datadir.LoadMembership(n.cfg.DataDir)
	stranger := errors.Is(member, datadir.ErrNoCluster)
	if stranger && n.cfg.Join.TokenFile == "" { // it cannot start, so it must not spend an attempt of a device's PIN
		return member
	}
	if stranger {
		if err := n.cfg.CheckSealChosen(); err != nil { // this start is the node's join
			return err
		}
		var made bool
		if made, err = token.MakePINAtStart(n.cfg); made {
			n.log.Info("a random PIN was made for this node's token, which does not open without it; keep a copy away from this disk", "file", n.cfg.HSM.PIN.File)
		}
		if err == nil {
			n.token, err = token.OpenForServer(n.cfg, true, n.log)
		}
	} else {
		n.token, err = token.OpenForServer(n.cfg, false, n.log)
	}
	if _, lost := os.Stat(datadir.TokenPath(n.cfg.DataDir)); errors.Is(err, hsm.ErrTokenDamaged) || err != nil && !stranger && n.cfg.HSM.Type == config.SoftType && errors.Is(lost, fs.ErrNotExist) {
		return fmt.Errorf("this node's keys: %w; %s", err, datadir.TokenBack)
	}
	if err != nil {
		return err
	}
	debug.FreeOSMemory() // a soft token's PIN takes 64 MiB, once
	info := n.token.Info()
	n.log.Info("hsm opened", "backend", info.Backend, "model", info.Model, "library", info.Library, "serial", info.Serial)
	return nil
}

// openDisk comes before what writes: on a full disk it gives something to write to.
func (n *node) openDisk(context.Context) (err error) {
	n.disk, err = space.Open(space.Config{Dir: n.cfg.DataDir, Logger: n.log})
	return err
}

func (n *node) openJournal(context.Context) (err error) {
	if err := datadir.OwnToken(n.token, n.membership); err != nil {
		return err
	}
	if n.rest, err = datadir.OpenKeys(n.token, n.membership.Seed); err != nil {
		return err
	}
	if err := datadir.SettleEvents(n.cfg.DataDir, datadir.RaftStorage(n.cfg.DataDir), n.rest); err != nil {
		return fmt.Errorf("completing the start of a new epoch: %w", err)
	}
	n.journal, err = datadir.OpenLog(n.cfg.DataDir, n.rest.Logs)
	if err != nil {
		return err
	}
	n.journal.Reserve(n.disk)
	n.replica = replica.New(replica.Config{Journal: n.journal, Fatal: n.fail, Logger: n.log})
	return nil
}

// fail ends the node. Only the first reason counts.
func (n *node) fail(err error) {
	select {
	case n.fatal <- err:
	default:
	}
}

func (n *node) openCluster(context.Context) error {
	cfg, err := n.clusterConfig()
	if err != nil {
		return err
	}
	warnOfClockSource("/", n.log)
	if n.cluster, err = cluster.New(cfg); err != nil {
		return err
	}
	n.replica.OnPublish(func(*fsm.State) { n.cluster.NotifyApplied() })
	if err = n.openUsage(cfg.Boot); err != nil {
		return err
	}
	vaulted := n.vaultConfig(cfg.Boot)
	if cfg.BootClock != nil {
		vaulted.Elapsed = cfg.BootClock.Now
	}
	n.vault, err = vault.New(vaulted)
	return err
}

func (n *node) openUsage(boot string) (err error) {
	n.usage, err = usage.Open(usage.Config{
		Dir: filepath.Join(n.cfg.DataDir, datadir.UsageDir), Key: n.rest.Logs, Node: n.cfg.Node, Boot: boot, MaxBytes: int64(n.cfg.UsageLog.MaxMiB) << 20, Now: time.Now, Logger: n.log, Disk: n.disk, Sync: n.usageSync,
	})
	return err
}

// clusterConfig says what this node is to the cluster; a new process each time it is called.
func (n *node) clusterConfig() (cluster.Config, error) {
	_, err := os.Stat(filepath.Join(n.cfg.DataDir, datadir.FoundingFile))
	founding := err == nil
	gossip, err := n.gossip()
	if err != nil {
		return cluster.Config{}, err
	}
	n.boot = seal.NewBoot()
	cfg := cluster.Config{
		ID: cluster.NodeID(n.cfg.Node), ClusterID: n.membership.ClusterID, Boot: n.boot.ID(),
		DataDir: filepath.Join(n.cfg.DataDir, datadir.ClusterDir), Notes: filepath.Join(n.cfg.DataDir, datadir.NotesDir), Recorded: n.replica.Recorded(), Bind: n.cfg.Cluster.Bind, Advertise: n.cfg.Cluster.Advertise,
		Key: n.token.Identity(), FSM: n.replica, Applied: n.replica.Applied, Floor: n.replica.Floor, Members: n.members, Reach: n.reach, History: n.replica,
		Fenceable: func(index uint64) string { return n.replica.State().Barriers().Key(index) },
		Fence:     func(subject string, index uint64) error { return n.vault.Crypto.Fence(subject, index) },
		Available: func() bool { return n.replica.State().Barriers().HasAvailable() },
		Addresses: n.cfg.PeerAddresses(), Handler: n.handlePeer, JoinHandler: n.handleJoin, Bootstrap: founding,
		Succession: func(machine func([]byte) bool) []byte { return epoch.SuccessionOf(n.replica.State(), machine) }, Succeeded: n.succeeded,
		Sealer: n.rest.Ring, EraseEvery: n.cfg.Snap.EraseEvery, EraseNow: func() bool { return n.vault.AwaitsErasure() },
		Disk: n.disk, SnapshotThreshold: n.cfg.Snap.Threshold, TrailingLogs: n.cfg.Snap.TrailingLogs,
		PreferLeader: n.cfg.PreferLeader, SnapshotInterval: n.cfg.Snap.Interval, Gossip: gossip, Logger: n.plain, Refused: n.refusedPeer,
	}
	for _, m := range n.membership.Members {
		cfg.Introduced = append(cfg.Introduced, cluster.Member{ID: cluster.NodeID(m.ID), Addr: m.Addr, Key: m.Key})
	}
	cfg.BootClock, cfg.Descriptors = bootclock.New(), n.descriptors
	cfg.IntroducedAt = n.membership.Index
	cfg.Timers, cfg.LeaseLength, cfg.ChangeLease = n.cfg.Timers(), n.leaseLength, n.changeLease
	cfg.HybridOnly = n.hybridOnly()
	cfg.Removed = func(machine func([]byte) bool) bool {
		return slices.ContainsFunc(n.replica.State().Cluster().Former, func(f fsm.FormerNode) bool { return machine(f.Key) })
	}
	cfg.DeviceLosses = func() uint64 { return n.vault.Seal.Losses() }
	return cfg, nil
}

func (n *node) gossip() (*cluster.GossipConfig, error) {
	if n.cfg.Gossip.Bind == "" {
		return nil, nil
	}
	key, err := members.OpenGossipKey(n.token, n.membership.ClusterID, n.membership.Node, n.membership.GossipKey)
	if err != nil {
		return nil, err
	}
	return &cluster.GossipConfig{
		Bind: n.cfg.Gossip.Bind, Advertise: n.cfg.Gossip.Advertise, Key: key, Datacenter: n.cfg.Datacenter, APIAddr: n.cfg.API.Advertise,
		Peers: func(ctx context.Context) []string { return n.vault.Members.GossipPeers(ctx) },
	}, nil
}

// members is what raft's configuration is brought to, and who of it serves.
func (n *node) members() []cluster.Member {
	var all []cluster.Member
	s := n.replica.State()
	for _, m := range s.Nodes() {
		all = append(all, cluster.Member{
			ID: cluster.NodeID(m.ID), Addr: m.ClusterAddr, Key: m.IdentityKey,
			Datacenter: m.Datacenter, Witness: m.Witness, Guest: s.IsGuest(m),
			Withheld: m.DrainedAt != 0, Drained: m.DrainedAt != 0 && m.RemovedAt == 0 && s.Barriers().LeasesOver(m.DrainedAt), Leaving: m.RemovedAt,
			Incumbent: m.UnsealedBoot, Since: m.UnsealedAt,
		})
	}
	return all
}

// reach is the kind of leases under which the restriction at an index is acted against: what is tied to no key is waited for under
// the longest.
func (n *node) reach(index uint64) lease.Kind {
	if n.replica.State().Barriers().Lease(index) == fsm.LeaseAvailable {
		return lease.Available
	}
	return lease.Serving
}

func (n *node) handlePeer(ctx context.Context, from cluster.NodeID, kind string, payload []byte) ([]byte, error) {
	return n.vault.Control.HandlePeer(ctx, fsm.NodeID(from), kind, payload)
}

func (n *node) handleJoin(ctx context.Context, payload []byte) ([]byte, error) {
	return n.vault.Members.HandleJoinWith(ctx, payload, savedsettings.Kept(n.cfg.DataDir, time.Now()))
}

func (n *node) vaultConfig(boot string) vault.Config {
	ports := consensus{n.cluster, n.epochs.trouble, n.addressConflict}
	cfg := vault.Config{
		Node: fsm.NodeID(n.cfg.Node), Boot: boot, Version: n.version, ClusterAddr: n.cfg.Cluster.Advertise, APIAddr: n.cfg.API.Advertise,
		GossipAddr: n.cfg.Gossip.Advertise, Token: n.token, Keys: guard.KeysOf(n.token), Replica: n.replica, Journal: n.journal, Usage: n.usage,
		Proposer: ports, Peers: ports, Lease: n.cluster.Leases.Current, AvailableLease: n.cluster.Leases.Available, WantAvailableLease: n.cluster.Leases.WantAvailable, Disputed: n.cluster.Leases.Disputed,
		Seal: seal.Mode(n.cfg.SealMode()), RestartFile: filepath.Join(n.cfg.DataDir, datadir.RestartFile), SealBoot: n.boot,
		Place: n.lockPlace(), Disk: n.disk, Now: time.Now, Logger: n.log,
		InconsistentFile: filepath.Join(n.cfg.DataDir, datadir.InconsistentFile),
	}
	cfg.Admitted = n.membership.Index
	cfg.Erase, cfg.Erased = n.erase, n.erased
	n.archiver, cfg.LogsTrouble = n.newArchiver(), n.logsTrouble
	if n.cfg.Backup.Wanted() {
		n.backups = autobackup.NewSchedule(n.cfg.Backup, n.cfg.Node, filepath.Join(n.cfg.DataDir, datadir.BackupFile), n.log)
		cfg.Backups = n.backups.Status
	}
	if n.feeds = n.newFeeds(); len(n.feeds) > 0 {
		cfg.Forwarded, cfg.SyslogTrouble = n.feeds.Await, n.syslogTrouble
	}
	cfg.Shortening = n.shortening()
	cfg.Settings = savedsettings.Of(n.cfg)
	cfg.CacheKeys = n.cfg.HSM.CacheKeys
	cfg.Datacenter, cfg.Network = n.cfg.Datacenter, n.network
	cfg.CommitTime = n.cluster.CommitTime
	cfg.TangAddr, cfg.APINames = n.cfg.Tang.Advertise, n.cfg.API.Names
	n.alerts = n.newAlerts()
	cfg.Alerts, cfg.BackedUp = n.alerts.Raised, n.noteManualBackup
	cfg.Dates = n.dates
	cfg.HistoryDiffers = func() bool {
		return n.replica.Differs() != nil || n.cluster.Leases.Disputed() || n.cluster.Usurped() != nil
	}
	cfg.CheckHost = n.checkHost
	if p := n.openPassing(); p != nil { // a nil pointer in it would be one that is there
		cfg.Passing = p
	}
	return cfg
}

func (n *node) openAPI(context.Context) error {
	l, err := n.cluster.Listen(n.cfg.API.Bind)
	if err != nil {
		return fmt.Errorf("the port for clients: %w", err)
	}
	return n.newAPI(l)
}

func (n *node) newAPI(l net.Listener) (err error) {
	if n.shown, err = openShown(n.cfg.DataDir, n.membership.ClusterID, n.cfg.Node, n.token); err != nil {
		return fmt.Errorf("the certificate for clients: %w", err)
	}
	if n.hosts, err = n.loadHostCertificates(); err != nil {
		return err
	}
	tang, err := n.listenForTang()
	if err != nil {
		return err
	}
	n.api = transport.New(pipeline.Config{
		Node: n.cfg.Node, Vault: n.vault, Listener: l, Certificate: n.shown.now.Load, AllowTLS12: n.cfg.AllowTLS12,
		Logger: n.log, Capacity: n.cfg.Capacity, Memory: n.cfg.ClientMemoryMiB << 20, Metrics: n.newRegistry(), Tracer: n.tracer,
		HostCertificates: n.hosts, TangListener: tang, Descriptors: n.descriptors,
	}, n.answers())
	return nil
}

// answers says how this node does.
func (n *node) answers() *transport.Health {
	sealed := func() bool { return !n.cfg.Witness && n.vault.Seal.Unsealed(n.replica.State()) != nil } // a witness needs no custodians
	return &transport.Health{Alive: n.cluster.Alive, Ready: n.vault.Seal.Ready, Sealed: sealed, Logger: n.log}
}

// openHealth comes last: a node that is still joining is not well yet.
func (n *node) openHealth(context.Context) error {
	self, err := n.cfg.Member().Describe(n.token)
	if err != nil {
		return err
	}
	l, err := nodesocket.Listen(n.cfg.DataDir)
	if err != nil {
		return err
	}
	limited := netutil.LimitListener(l, n.descriptors.Share(descriptors.Local))
	n.health = nodesocket.New(limited, n.answers(), self.RosterNode().Fingerprint().Spoken("-"), n.leaderless)
	n.health.Level = n.levelTrouble
	n.health.Disk, n.health.Words = n.disk, func() []string { return wordsAt(n.replica.State(), self.RosterNode(), time.Now()) }
	n.health.Logs = n.logsTrouble
	program, _ := os.Executable() // if it is unknown, only deleted files are noticed
	n.health.Host = func() string { return n.hostTrouble(program) }
	n.health.ServeEpoch(n.replica.State)
	n.health.ServePIN(n.token, n.log)
	n.health.ServeLogKey(n.cfg.DataDir, n.token, n.log)
	n.health.ServeKeystore(n.cfg, n.token, n.replica.State, n.log)
	return nil
}

// serve runs the parts until ctx ends or one of them does. They end in this order: clients first, so that nobody is promised
// anything more; then health and alerts, which ask the others; then vault, whose goroutines need the consensus; then the usage log, in which nobody
// records any more; then the consensus; then the feeds, which send the last records.
func (n *node) serve(ctx context.Context) error {
	failed := make(chan error, 16)
	start := func(name string, run func(context.Context) error) *part { return startPart(ctx, name, run, failed) }
	disk := start("disk", n.disk.Run)
	consensus := start("cluster", n.cluster.Run)
	uses := start("usage log", n.usage.Run)
	feeds := start("feeds", n.feeds.Run)
	founding := start("founding", n.found)
	core := start("vault", n.vault.Run)
	record := start("record", n.followRecord)
	saving := start("backups", n.saveBackups)
	archiving := start("archive", n.runArchiver)
	lookout := start("epochs", n.watchEpochs)
	alerts := start("alerts", n.alerts.Run)
	events := start("events", n.announceEvents)
	api := start("api", func(ctx context.Context) error {
		n.shown.wait(ctx)
		return n.api.Run(ctx)
	})
	health := start("health", n.health.Run)
	status := start("status", func(ctx context.Context) error { return n.showStatus(ctx, n.notify) })
	module := start("module", n.watchModule)
	n.log.Info("running", "api", n.cfg.API.Advertise, "cluster", n.cfg.Cluster.Advertise, "version", n.version,
		"commit", version.Commit())
	var reason error
	select {
	case <-ctx.Done():
	case reason = <-failed:
	case reason = <-n.fatal:
	}
	for _, p := range []*part{
		status, module, api, health, alerts, events, saving, archiving, lookout, record, core, founding, uses, consensus, feeds, disk,
	} {
		reason = errors.Join(reason, p.stop(n.stopLimit()))
	}
	return reason
}

// saveBackups saves what the configuration wants, if anything.
func (n *node) saveBackups(ctx context.Context) error {
	if n.backups == nil {
		<-ctx.Done()
		return nil
	}
	return n.backups.Run(ctx, n.vault.Backups)
}

// part is one component's goroutine. It has a context of its own, because the order in which parts end is not that of ctx.
type part struct {
	name   string
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

func startPart(ctx context.Context, name string, run func(context.Context) error, failed chan<- error) *part {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p := &part{name: name, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		err := run(ctx)
		switch {
		case ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)):
		case ctx.Err() != nil:
			p.err = fmt.Errorf("stopping %s: %w", name, err)
		case err == nil:
			failed <- fmt.Errorf("%s stopped unexpectedly", name)
		default:
			failed <- fmt.Errorf("%s: %w", name, err)
		}
	}()
	return p
}

// stop waits for the part to end, or until limit fires. A nil limit never does.
func (p *part) stop(limit <-chan time.Time) error {
	p.cancel()
	select {
	case <-p.done:
		return p.err
	case <-limit:
		return fmt.Errorf("stopping %s: abandoned, because it waits for the PKCS #11 module", p.name)
	}
}

func (n *node) close() {
	if n.health != nil {
		if err := os.Remove(filepath.Join(n.cfg.DataDir, datadir.HealthFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
			n.log.Warn("removing the health socket", "err", err)
		}
	}
	if n.usage != nil {
		if err := n.usage.Close(); err != nil {
			n.log.Error("closing the usage log", "err", err)
		}
	}
	if n.journal != nil {
		if err := n.journal.Close(); err != nil {
			n.log.Error("closing the lifecycle log", "err", err)
		}
	}
	if n.token != nil {
		if err := n.token.Close(); err != nil {
			n.log.Error("closing the token", "err", err)
		}
	}
	if err := n.disk.Close(); err != nil {
		n.log.Error("closing the reserve for a full disk", "err", err)
	}
	if n.place != nil {
		_ = filelock.Close(n.place) // nothing was written
	}
}

// wordsAt returns nodesocket.HealthReport.Words.
func wordsAt(s *fsm.State, self fsm.RosterNode, now time.Time) (words []string) {
	var rosters []fsm.Roster
	for _, c := range s.Ceremonies().All("") {
		if c.Purpose.Deals() && c.EndedAt.IsZero() && now.Before(c.ExpiresAt.Time()) {
			rosters = append(rosters, c.Roster)
		}
	}
	if inForce, _ := s.Roster(); len(rosters) == 0 {
		rosters = append(rosters, inForce)
	}
	for _, r := range rosters {
		if slices.ContainsFunc(r.Nodes, self.Equal) {
			words = append(words, ceremony.Words(fsm.RosterHash(r), " "))
		}
	}
	return words
}

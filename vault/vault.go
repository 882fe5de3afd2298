package vault

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/health/misuse"
	"github.com/conclave-vault/conclave/vault/health/replicas"
	"github.com/conclave-vault/conclave/vault/health/topology"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/identity/awscreds"
	"github.com/conclave-vault/conclave/vault/identity/factors"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/objects"
	"github.com/conclave-vault/conclave/vault/replica"
	"github.com/conclave-vault/conclave/vault/tang"
	"github.com/conclave-vault/conclave/vault/uses"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// Config of a Vault. Every field is needed unless it says otherwise; a vault without a journal and a usage log cannot be built.
type Config struct {
	Node    fsm.NodeID
	Boot    string // random id of this process
	Version string // of the program, for status
	// ClusterAddr and APIAddr are where this node is called now; the state is told if it says otherwise.
	ClusterAddr, APIAddr string
	// Admitted is an index at which the state has this machine as a member; 0 for a node that did not join.
	Admitted uint64
	// APINames are further names for this node's certificate, such as that of a load balancer. Optional.
	APINames []string
	// GossipAddr is where this node gossips, told to nodes that ask; empty: it does not.
	GossipAddr string
	// TangAddr is where this node serves Tang over plain HTTP; empty: it does not.
	TangAddr string
	// Datacenter is the setting; empty: the state's label stays.
	Datacenter string
	// Network is what this node has measured; nil: nothing.
	Network func() topology.View
	// CommitTime is how long slow disks may now delay a write; nil: not at all.
	CommitTime func() time.Duration
	Token      hsm.Token
	Keys       guard.KeyUse
	Replica    *replica.Replica
	Journal    *journal.Journal
	// Shortening lets old events leave the journal; zero: none does.
	Shortening record.Shortening
	// Usage is where each use of a key is recorded before its result leaves; whoever builds a vault runs it.
	Usage    *usage.Log
	Proposer control.Proposer
	Peers    control.Peers
	Lease    func() lease.Lease
	// AvailableLease is the longer lease for classes with fsm.LeaseAvailable, WantAvailableLease asks for one; none if nil.
	AvailableLease     func() lease.Lease
	WantAvailableLease func()
	// Disputed reports whether nodes have different histories of events; nil: they never do.
	Disputed func() bool
	// HistoryDiffers reports the condition of the alert tree-differs, without the alert's delay. It may be nil.
	HistoryDiffers func() bool
	// Passing is where this node keeps the authority that it founded the cluster with; nil on every other node.
	Passing Passing
	// Disk is that of the node's data directory; nil: nobody looks at it.
	Disk *space.Disk
	// Seal, RestartFile and SealBoot: see seal.Config.
	Seal        seal.Mode
	RestartFile string
	SealBoot    seal.Boot
	// InconsistentFile: see seal.Config.
	InconsistentFile string
	// Place is fsm.TakeGrace.Place; it may be empty.
	Place string
	// Backups says how this node's own backups are; nil: it makes none.
	Backups func() *members.BackupStatus
	// LogsTrouble says what is wrong with the usage log and the archive; nil: what Usage says.
	LogsTrouble func() string
	// Forwarded: see guard.Config. SyslogTrouble says which receivers are behind. Both are nil on a node without receivers.
	Forwarded     func(ctx context.Context, class string, end uint64) error
	SyslogTrouble func() string
	// CheckHost checks this node's machine and settings. It may be nil.
	CheckHost func() []members.HostCheck
	// Settings are this node's, without secrets, for backups. They may be nil.
	Settings backup.Settings
	// BackedUp is called with the saved state after a client has taken a backup. It may be nil.
	BackedUp func(*fsm.State)
	// Alerts are those that this node has raised; nil: nobody watches.
	Alerts func() []alert.Alert
	// Dates are this node's own entries of the calendar; nil: it has none.
	Dates func() calendar.NodeDates
	// Erase returns when nothing on this node's disk or in its token opens a state or an entry from before the index through. It waits until that index is applied and a roll of
	// the storage key is due, and tries again what fails. It is safe for concurrent callers, who share one roll. Erased is the Through of the last roll, and why a later one has
	// failed so far. Both are nil where no log rests on a disk.
	Erase  func(ctx context.Context, through uint64) (Erased, error)
	Erased func() (through uint64, trouble error)
	// CacheKeys bounds the working copies kept open; 0: 10 000.
	CacheKeys int
	// Now is the wall clock, for stamps and certificates only.
	Now func() time.Time
	// Elapsed is the time since some moment, sleep included; nil: sleep not included.
	Elapsed func() time.Duration
	Logger  *slog.Logger
}

func (c Config) validate() error {
	missing := map[string]bool{
		"Node": c.Node == "", "Boot": c.Boot == "", "Token": c.Token == nil, "Keys": c.Keys == guard.KeyUse{}, "Replica": c.Replica == nil,
		"Journal": c.Journal == nil, "Usage": c.Usage == nil, "Proposer": c.Proposer == nil, "Peers": c.Peers == nil, "Lease": c.Lease == nil,
		"Erased": c.Erase != nil && c.Erased == nil, "Now": c.Now == nil, "Logger": c.Logger == nil,
	}
	for field, absent := range missing {
		if absent {
			return fmt.Errorf("vault: Config.%s is missing", field)
		}
	}
	return nil
}

// Vault is the heart of a node: its parts, composed.
type Vault struct {
	Control      *control.Plane
	Seal         *seal.Keeper
	Members      *members.Keeper
	Record       *record.Keeper
	Access       *access.Keeper
	Logins       *oidc.Logins
	Factors      *factors.TOTP
	AWS          *awscreds.Store
	SecurityKeys factors.Party
	Issuers      *issuer.Keeper
	Wallets      *wallet.Keeper
	Keys         *Keys
	Objects      *objects.Store
	Tang         *tang.Keys
	Crypto       *Crypto
	Classes      *Classes
	Uses         *uses.Evidence
	Dependants   *uses.Dependants
	Backups      *Backups
	Minutes      *Minutes
	Misuse       *misuse.Monitor
	Calendar     *calendar.Lister
	Calls        *calendar.Calls
	Replicas     *replicas.Comparer

	Authority *Authority

	budgets *budgets
	graces  *graces
	due     *scheduler
	retirer *retirer
	eraser  *eraser

	servingStart *servingStart
}

// New makes a vault and hooks it to its replica; call it before raft starts.
func New(cfg Config) (*Vault, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if cfg.Elapsed == nil {
		cfg.Elapsed = lease.Monotonic().Now
	}
	if cfg.Erase == nil {
		cfg.inMemory()
	}
	v := &Vault{}
	// All parts stand on the control plane, and most on the guard. What those two ask of later parts they ask when all are there.
	var g *guard.Guard
	mayUse := func(s *fsm.State) error { return v.Seal.MayUse(s) }
	local := func(name fsm.KeyName) (*fsm.State, bool) { return g.Local(name) }
	v.Control = control.New(control.Config{
		Node: cfg.Node, Boot: cfg.Boot, Replica: cfg.Replica, Proposer: cfg.Proposer, Peers: cfg.Peers, Lease: cfg.Lease, MayUse: mayUse, Local: local, Disk: cfg.Disk,
		Now: cfg.Now, Elapsed: cfg.Elapsed, Logger: cfg.Logger, Network: cfg.Network, CommitTime: cfg.CommitTime,
	})
	v.budgets = &budgets{plane: v.Control}
	v.Crypto = &Crypto{node: cfg.Node, plane: v.Control, token: cfg.Token, gcm: cfg.Token.Info().GCM}
	g = guard.New(guard.Config{
		Keys: cfg.Keys, Lease: cfg.Lease, Available: cfg.AvailableLease, WantAvailable: cfg.WantAvailableLease, Disputed: cfg.Disputed, Elapsed: cfg.Elapsed, Now: cfg.Now,
		State: cfg.Replica.State, Unsealed: mayUse, CatchUp: v.Control.CatchUp,
		CacheKeys: cfg.CacheKeys, ClusterID: v.Control.ClusterID, Logger: cfg.Logger,
		Node: cfg.Node, Boot: cfg.Boot, Reserve: v.budgets.reserve, Background: v.Control.Background, Except: v.Crypto.recordException, Approve: v.Crypto.spendApproval, Uses: cfg.Usage, Forwarded: cfg.Forwarded,
	})
	v.budgets.guard, v.Crypto.guard = g, g
	v.graces = &graces{plane: v.Control, guard: g, place: cfg.Place}
	cfg.Replica.OnPublish(g.Unfence)
	counts := func(s *fsm.State) { cfg.Usage.AllowCounts(s.FeatureLevel() >= fsm.UsageCountsLevel) }
	counts(cfg.Replica.State())
	cfg.Replica.OnPublish(counts)
	v.eraser = &eraser{plane: v.Control, guard: g, erase: cfg.Erase, erased: cfg.Erased, wake: make(chan struct{}, 1)}
	cfg.Replica.OnPublish(v.eraser.published)
	v.Seal = seal.New(seal.Config{
		Control: v.Control, Token: cfg.Token, Guard: g, Mode: cfg.Seal, RestartFile: cfg.RestartFile, Boot: cfg.SealBoot, Sealed: v.budgets.giveBack,
		InconsistentFile: cfg.InconsistentFile,
		Held:             v.eraser.held, Erase: func(ctx context.Context, through uint64) (fsm.Erasure, error) {
			done, err := cfg.Erase(ctx, through)
			return done.Erasure, err
		},
	})
	v.Uses = uses.New(uses.Config{Control: v.Control, Usage: cfg.Usage, Identity: cfg.Token.Identity(), Admitted: cfg.Admitted})
	if cfg.LogsTrouble == nil {
		cfg.LogsTrouble = cfg.Usage.Trouble
	}
	v.Calendar = calendar.NewLister(v.Control, cfg.Dates)
	v.Calls = calendar.NewCalls(v.Control)
	v.Replicas = replicas.New(v.Control, cfg.Version)
	v.Members = members.New(members.Config{
		Control: v.Control, Seal: v.Seal, Version: cfg.Version, ClusterAddr: cfg.ClusterAddr, APIAddr: cfg.APIAddr, GossipAddr: cfg.GossipAddr, Token: cfg.Token, Backups: cfg.Backups,
		UsageTrouble: cfg.LogsTrouble, SyslogTrouble: cfg.SyslogTrouble, Alerts: cfg.Alerts,
		AnchorTrouble: v.Uses.LostRecordsWarning,
		TangAddr:      cfg.TangAddr,
		BeforeRaise:   v.prepareFeatureLevelRaise,
		CheckHost:     cfg.CheckHost,
		Calls:         v.Calls,
		Replicas:      v.Replicas,
		Datacenter:    cfg.Datacenter,
		Authority:     func(ctx context.Context) (*pki.Authority, error) { return v.Authority.forClients(ctx) },
	})
	v.Backups = &Backups{plane: v.Control, journal: cfg.Journal, identity: cfg.Token.Identity(), software: cfg.Version, now: cfg.Now}
	v.Backups.taken = cfg.BackedUp
	v.Backups.offerSettings(cfg.Settings)
	v.servingStart = &servingStart{plane: v.Control}
	v.Record = record.New(record.Config{
		Control: v.Control, Journal: cfg.Journal, Guard: g, Identity: cfg.Token.Identity(), HistoryDiffers: cfg.HistoryDiffers,
		Shortening: v.servingStart.keeping(v.Backups.keeping(cfg.Shortening)),
	})
	v.servingStart.record = v.Record
	v.Keys = &Keys{model: cfg.Token.Info().Model, plane: v.Control, seal: v.Seal, guard: g, token: cfg.Token}
	v.Objects = objects.New(objects.Config{
		Control: v.Control, Seal: v.Seal, Guard: g, Token: cfg.Token, NewKeyID: newKeyID, Generate: v.Keys.generate, Written: v.Keys.written,
		NoteAddress: v.Members.NoteAddress,
	})
	v.Tang = tang.New(v.Control, g)
	secrets := func(kind secretKind) ownSecrets { return ownSecrets{kind: kind, keys: v.Keys, crypto: v.Crypto} }
	v.Factors = factors.NewTOTP(v.Control, cfg.Token, secrets(totpSecrets))
	v.AWS = awscreds.New(v.Control, secrets(awsSecrets), v.Members)
	v.Access, v.Logins = access.New(v.Control), oidc.NewLogins(v.Control, secrets(providerSecrets))
	v.SecurityKeys = factors.Party{Plane: v.Control, Secret: v.Members.Secret}
	v.Issuers = issuer.New(v.Control, g, v.Record)
	v.Wallets = wallet.New(v.Control, g)
	v.Backups.wallets, v.Backups.own = v.Wallets, cfg.Backups
	v.Misuse = misuse.New(v.Control, cfg.Usage)
	v.Control.OnCollectUses(func(ctx context.Context, k *fsm.Key) error {
		return errors.Join(v.Misuse.ReportAsked(ctx), g.ReportUses(ctx, k, v.Control.Tell))
	})
	v.Control.OnCollectFolderUses(func(ctx context.Context, folder fsm.KeyName) error {
		return errors.Join(v.Misuse.ReportAsked(ctx), g.ReportFolderUses(ctx, folder, v.Control.Tell))
	})
	v.retirer = &retirer{plane: v.Control, wake: make(chan struct{}, 1)}
	cfg.Replica.OnPublish(v.retirer.published)
	v.Classes = &Classes{plane: v.Control}
	v.Minutes = &Minutes{plane: v.Control, identity: cfg.Token.Identity(), software: cfg.Version}
	v.Dependants = uses.NewDependants(v.Uses, keyCatalog{v.Keys}, v.Access)
	v.due = &scheduler{plane: v.Control, keys: v.Keys, issuers: v.Issuers, servingStart: v.servingStart}
	identity, err := x509.MarshalPKIXPublicKey(cfg.Token.Identity().Public())
	if err != nil {
		return nil, fmt.Errorf("this node's identity key: %w", err)
	}
	v.Authority = &Authority{
		identity: identity, apiNames: cfg.APINames, plane: v.Control, keys: v.Keys, guard: g, seal: v.Seal, passing: cfg.Passing,
	}
	v.Keys.answerPeers()
	v.due.registerPeerHandlers()
	v.Authority.answerPeers()
	return v, nil
}

// Run owns the goroutines of all parts, and returns when they have ended.
func (v *Vault) Run(ctx context.Context) error {
	defer v.Control.Replica.Stop() // whoever waits for a state of this node waits in vain from here on
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return v.Control.Run(ctx, v.react) })
	g.Go(func() error { return v.Misuse.Run(ctx) })
	g.Go(func() error { return v.Calls.Run(ctx) })
	g.Go(func() error { return v.Uses.Run(ctx) })
	for _, run := range []func(context.Context) error{
		v.Seal.Run, v.Record.Run, v.Record.RunFloor, v.due.run, v.eraser.run, v.budgets.run, v.graces.run, v.Replicas.Run,
		v.servingStart.run, v.retirer.run,
	} {
		g.Go(func() error { return run(ctx) })
	}
	if err := g.Wait(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// Integrity returns what this node's checks of keys have found: see guard.Guard's Damaged and Fault.
func (v *Vault) Integrity() (damaged []guard.DamagedVersion, fault string) {
	return v.Crypto.guard.DamagedVersions(), v.Crypto.guard.Fault()
}

// react has every part start what a state demands. It never blocks.
func (v *Vault) react(s *fsm.State) {
	v.Seal.React(s)
	v.Crypto.react(s)
	v.AWS.React(s)
	v.Keys.forgetImportKeys()
	v.budgets.react(s)
	v.Members.React(s)
	v.Authority.react(s)
	v.Backups.react()
}

// Package config is the configuration file of a node: strict YAML, every field with its default and its limit.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/softfile"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// Config of a node. The comments of its fields, and of the structs in them, become docs/reference/settings.md.
type Config struct {
	// Node is the node's permanent name in the cluster. Required.
	Node string `yaml:"node"`
	// Datacenter names the failure domain: nodes with the same value may be lost together.
	// Default: dc1.
	Datacenter string `yaml:"datacenter"`
	// PreferLeader makes this node, or another with the same setting, the leader whenever possible.
	PreferLeader bool `yaml:"prefer_leader"`
	// Witness makes a node that votes and keeps the log, but never holds a share or uses a key. It is fixed when the node joins.
	Witness bool `yaml:"witness"`
	// DataDir holds everything that the node stores. Use a local disk. It is created with mode 0700. Required.
	DataDir string `yaml:"data_dir"`
	// API is the address that clients call. Required.
	API API `yaml:"api"`
	// KMIP is the port for KMIP clients, such as databases and storage. Without it the node does not serve KMIP.
	KMIP KMIP `yaml:"kmip"`
	// AllowTLS12 lets clients of the API and KMIP ports use TLS 1.2, with ECDHE and AEAD cipher suites only. Default: false, which requires
	// TLS 1.3.
	AllowTLS12 bool `yaml:"allow_tls12"`
	// HostCertificates lists certificates from another CA, each for one host name. The API and KMIP ports show one to HTTPS and KMIP
	// clients that ask for its name (SNI), as Amazon's KMS does. A certificate is loaded again when its files change.
	HostCertificates []HostCertificate `yaml:"host_certificates"`
	// Tang is an address at which the node serves Tang, and nothing else, over plain HTTP. Optional.
	Tang Endpoint `yaml:"tang"`
	// Cluster is the address that other nodes call. Required.
	Cluster Endpoint `yaml:"cluster"`
	// Gossip is the address at which nodes exchange hints about liveness and addresses. Optional.
	Gossip Endpoint `yaml:"gossip"`
	// HSM selects the node's HSM token and the source of its PIN.
	HSM HSM `yaml:"hsm"`
	// Seal says who unseals the node after a restart: another unsealed node (peers, the default), the custodians (ceremony), or nobody,
	// because the master key stays on the token (persistent). With persistent, anyone who steals the machine with its token and PIN can
	// use every key. With peers, an attacker who controls the node can copy every key, even if the node has a PKCS #11 device.
	// A node with such a device must therefore set it before it initialises or joins a cluster.
	Seal string `yaml:"seal"`
	// Peers maps node names to cluster addresses. It is needed only for nodes that moved while the whole cluster was down.
	Peers map[string]string `yaml:"peers"`
	// Join is read once, by a node that belongs to no cluster yet.
	Join Join `yaml:"join"`
	// Capacity is the number of cores that all clients together may keep busy. Default: three quarters of the machine's.
	Capacity float64 `yaml:"capacity"`
	// ClientMemoryMiB bounds the memory for clients' large requests, unread replies and streams, 32 to 65536. At the limit, the identity
	// that holds most is refused or disconnected. Each stream reserves 4 MiB, and streams get half. Default: 256.
	ClientMemoryMiB int `yaml:"client_memory_mib"`
	// Network overrides what the node concludes from its round trips to the others: lan for one site, or wan for several. Without it, the
	// cluster chooses its timers and the length of its leases by measuring. One node with wan gives the whole cluster the long lease.
	Network string `yaml:"network"`
	// Log configures the program's own log on standard error.
	Log Log `yaml:"log"`
	// Snap tunes Raft snapshots and log compaction.
	Snap Snapshot `yaml:"snapshot"`
	// Traces sends OpenTelemetry traces. Without it the node sends none.
	Traces Traces `yaml:"traces"`
	// UsageLog bounds the log of key uses on this node's disk.
	UsageLog UsageLog `yaml:"usage_log"`
	// Backup schedules backups of the cluster. Without it the node makes none. conclave init needs this section, or the word none,
	// which accepts that the keys are lost with the nodes' disks or PINs.
	Backup Backup `yaml:"backup"`
	// Archive copies both logs elsewhere and removes old records from the node. Without it nothing is archived.
	Archive Archive `yaml:"archive"`
	// Syslog lists the syslog receivers (RFC 5424 over TLS) of this node's events, key uses and refusals.
	Syslog []Syslog `yaml:"syslog"`
	// Webhooks lists the HTTPS receivers of the same records.
	Webhooks []Webhook `yaml:"webhooks"`
	// Files lists the local directories that get the same records, in rotated files.
	Files []Files `yaml:"files"`
}

// Endpoint is an address to listen on, and the one that others use; advertise defaults to bind.
type Endpoint struct {
	// Bind is the host and port to listen on.
	Bind string `yaml:"bind"`
	// Advertise is the host and port at which others reach the node. Default: the value of bind.
	Advertise string `yaml:"advertise"`
}

// HSM says which token, and where its PIN comes from. The PIN itself never stands in this file.
type HSM struct {
	// Type is soft (the embedded token, the default) or pkcs11 (a device). There is no fallback from one to the other.
	Type string `yaml:"type"`
	// CacheKeys is the most key versions that the node keeps unwrapped in its token. Default: 10000.
	CacheKeys int `yaml:"cache_keys"`
	// FIPS restricts the token to what FIPS 140-3 approves.
	FIPS bool `yaml:"fips"`
	// Soft configures the embedded token.
	Soft Soft `yaml:"soft"`
	// PKCS11 selects the device if the type is pkcs11.
	PKCS11 PKCS11 `yaml:"pkcs11"`
	// PIN names exactly one source of the token's PIN. The PIN itself is never in this file. Required.
	PIN PIN `yaml:"pin"`
	// PINRetry allows one more attempt with a PIN that a PKCS #11 device has refused, each time that you raise it. Default: 0.
	PINRetry int `yaml:"pin_retry"`
}

// Types of token.
const (
	SoftType   = "soft"   // embedded
	PKCS11Type = "pkcs11" // a device behind a PKCS#11 module
)

// Soft tunes the embedded token.
type Soft struct {
	// Argon2 is the cost of deriving a new keystore's key from the PIN (RFC 9106). An existing keystore keeps its own cost.
	Argon2 Argon2 `yaml:"argon2"`
	// SealedBy names a device without which the keystore does not open. A new keystore is sealed when it is created, and an existing one by
	// conclave hsm seal.
	SealedBy SealingDevice `yaml:"sealed_by"`
	// PreviouslySealedBy names the old device while you move the keystore to the one in sealed_by.
	PreviouslySealedBy SealingDevice `yaml:"previously_sealed_by"`
}

// Argon2 is a cost of argon2id; all zero: the default, 3 passes over 64 MiB with 2 threads.
type Argon2 struct {
	// Passes is the number of passes over the memory. Default: 3.
	Passes uint32 `yaml:"passes"`
	// MemoryKiB is the memory to use, in KiB. Default: 65536.
	MemoryKiB uint32 `yaml:"memory_kib"`
	// Threads is the degree of parallelism. Default: 2.
	Threads uint8 `yaml:"threads"`
}

// Cost is the setting as the token takes it.
func (a Argon2) Cost() softfile.Argon2 {
	return softfile.Argon2{Time: a.Passes, MemoryKiB: a.MemoryKiB, Threads: a.Threads}
}

// PKCS11 names a token of a module.
type PKCS11 struct {
	// Module is the absolute path of the vendor's shared library.
	Module string `yaml:"module"`
	// Token is the token's label. Give it, the serial number, or both.
	Token string `yaml:"token"`
	// Serial is the token's serial number.
	Serial string `yaml:"serial"`
	// Sessions limits the concurrent operations. Default: twice the number of processors.
	Sessions int `yaml:"sessions"`
	// Environment holds variables that are set before the module is loaded. Many vendors configure their modules this way.
	Environment map[string]string `yaml:"environment"`
}

// PIN has exactly one source.
type PIN struct {
	// File is a file that holds the PIN, with mode 0600 or 0400.
	File string `yaml:"file"`
	// FD is an inherited file descriptor to read the PIN from.
	FD *int `yaml:"fd"`
	// Prompt asks for the PIN on the terminal.
	Prompt bool `yaml:"prompt"`
}

// Join names the file with the one-time token.
type Join struct {
	// TokenFile is the file that holds the one-time join token.
	TokenFile string `yaml:"token_file"`
}

// Log of the program, on stderr.
type Log struct {
	// Level is debug, info (the default), warn or error.
	Level string `yaml:"level"`
	// Format is json (the default) or text.
	Format string `yaml:"format"`
}

// Snapshot tunes the log's compaction; zero: defaults.
type Snapshot struct {
	// Threshold is the number of new log entries after which a snapshot is taken. Default: 8192.
	Threshold uint64 `yaml:"threshold"`
	// TrailingLogs is the number of entries kept behind a snapshot, for nodes that lag a little. Default: 10240.
	TrailingLogs uint64 `yaml:"trailing_logs"`
	// Interval is how often the node checks whether a snapshot is due. Default: 2m.
	Interval time.Duration `yaml:"interval"`
	// EraseEvery is the least time between two replacements of the storage key, each of which takes a snapshot. A key's destruction waits at
	// most this long. Default: 10m.
	EraseEvery time.Duration `yaml:"erase_every"`
}

// minSnapshotInterval keeps a node from doing nothing else.
const minSnapshotInterval = time.Second

// maxEraseEvery keeps a typing error from leaving destroyed keys on a disk for weeks.
const maxEraseEvery = 24 * time.Hour

func (s Snapshot) validate() error {
	if s.Interval != 0 && s.Interval < minSnapshotInterval {
		return fmt.Errorf("snapshot.interval: %s; at least %s, or leave it out", s.Interval, minSnapshotInterval)
	}
	if s.EraseEvery != 0 && (s.EraseEvery < minSnapshotInterval || s.EraseEvery > maxEraseEvery) {
		return fmt.Errorf("snapshot.erase_every: %s; from %s to %s, or leave it out", s.EraseEvery, minSnapshotInterval, maxEraseEvery)
	}
	return nil
}

// UsageLog bounds the log of single uses.
type UsageLog struct {
	// MaxMiB limits the total size of the log's files. When it is reached, keys in classes with a durable usage log are refused. Default:
	// 8192.
	MaxMiB uint32 `yaml:"max_mib"`
}

// minUsageMiB leaves room for a few files of the log.
const minUsageMiB = 64

func (u UsageLog) validate() error {
	if u.MaxMiB != 0 && u.MaxMiB < minUsageMiB {
		return fmt.Errorf("usage_log.max_mib: %d; at least %d, or leave it out for 8192", u.MaxMiB, minUsageMiB)
	}
	return nil
}

// Backup has the node save backups of the cluster by itself; the zero value: it does not.
type Backup struct {
	// Every is the time between two backups.
	Every time.Duration `yaml:"every"`
	// Directory receives the backups. Give either directory or command.
	Directory string `yaml:"directory"`
	// Keep is the number of scheduled backups that stay in the directory. One extra backup may stay besides. Default: 7.
	Keep int `yaml:"keep"`
	// Command is a program and its arguments. It gets each file on standard input, and {name} in an argument is replaced by the file's name.
	Command []string `yaml:"command"`
	// None is set by "backup: none".
	None bool `yaml:"-"`
}

// UnmarshalText implements encoding.TextUnmarshaler. YAML calls it only for a single word, and decodes a section field by field.
func (b *Backup) UnmarshalText(word []byte) error {
	if string(word) != "none" {
		return errors.New("backup must be a section like {every: 24h, directory: /mnt/backups}, or the word none")
	}
	*b = Backup{None: true}
	return nil
}

// CheckChosen refuses settings that say nothing about backups. It is for a new cluster only, because a node must always be able to start.
func (b Backup) CheckChosen() error {
	if b.Wanted() || b.None {
		return nil
	}
	return fmt.Errorf("%w: there is no backup section, and without a backup the keys are lost with the nodes' disks or PINs. "+
		"Add \"backup: {every: 24h, directory: DIR}\", or accept that loss with \"backup: none\". "+
		"With Helm, install with backups.enabled=true, or set config.backup: none. See: conclave help backup", ErrConfig)
}

const (
	// BackupName stands in the arguments of backup.command for the name of the file.
	BackupName = "{name}"
	// minBackupEvery keeps a node from doing nothing else.
	minBackupEvery = time.Minute
	defaultKeep    = 7
)

// Wanted reports whether the node saves backups.
func (b Backup) Wanted() bool { return b.Every != 0 }

func (b Backup) validate() error {
	set := b.Directory != "" || len(b.Command) > 0 || b.Keep != 0
	switch {
	case !b.Wanted() && set:
		return errors.New("backup.every is missing; give the time between two backups, for example 24h")
	case !b.Wanted():
		return nil
	case b.Every < minBackupEvery:
		return fmt.Errorf("backup.every: %s; at least %s", b.Every, minBackupEvery)
	case (b.Directory == "") == (len(b.Command) == 0):
		return errors.New("backup: give either directory or command")
	case b.Keep < 0:
		return fmt.Errorf("backup.keep: %d; use 1 or more, or leave it out for %d", b.Keep, defaultKeep)
	case len(b.Command) == 0:
		return nil
	case b.Keep != 0:
		return errors.New("backup.keep is for backup.directory; with backup.command, your program must remove old backups")
	case !slices.ContainsFunc(b.Command[1:], func(a string) bool { return strings.Contains(a, BackupName) }):
		return fmt.Errorf("backup.command: no argument has %s, which is replaced by the file's name; "+
			"the program receives several files, which must not overwrite each other", BackupName)
	}
	return nil
}

// ErrConfig wraps every complaint about a configuration file.
var ErrConfig = errors.New("configuration")

// maxFile bounds a configuration file.
const maxFile = 1 << 20

// Load reads and checks a file. Relative paths in it are relative to its folder.
func Load(path string) (Config, error) {
	b, err := textfile.Read(path, maxFile)
	if err != nil {
		return Config{}, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	c, err := Parse(b)
	if err != nil {
		return Config{}, fmt.Errorf("%w file %s: %w", ErrConfig, path, err)
	}
	return c.relativeTo(filepath.Dir(path))
}

// LoadOwn is Load for commands that write into the node's data directory. It refuses root where another user runs the node, who could not read what root writes.
// It also refuses a data directory of another release, which no such command may change.
func LoadOwn(path string) (Config, error) {
	c, err := Load(path)
	if err == nil {
		err = datadir.Check(c.DataDir)
	}
	if err != nil || os.Geteuid() != 0 {
		return c, err
	}
	return c, checkOwner(c.DataDir, 0)
}

// checkOwner refuses a folder, or one that is to be made, of another user than uid.
func checkOwner(dir string, uid uint32) error {
	info, err := os.Stat(dir)
	if errors.Is(err, os.ErrNotExist) {
		dir = filepath.Dir(dir)
		info, err = os.Stat(dir)
	}
	if err != nil {
		return nil // whoever writes there says so
	}
	stat, ok := system.InodeOf(info)
	if !ok || stat.UID == int(uid) {
		return nil
	}
	name := strconv.Itoa(stat.UID)
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	return fmt.Errorf("%s belongs to the user %s, who could not read what root writes there; "+
		"run the command as that user: %s", dir, name, suggest.Command("runuser -u %s -- conclave …", name))
}

// Parse is strict: an unknown field is an error that names its line.
func Parse(b []byte) (Config, error) {
	c := Config{Datacenter: "dc1", HSM: HSM{Type: SoftType}, Log: Log{Level: "info", Format: "json"}}
	if err := checkPINShape(b); err != nil {
		return Config{}, err
	}
	if err := yamlfile.Decode(b, &c, yamlfile.Options{Warn: func(string) {}}); err != nil { // see Warnings
		return Config{}, err
	}
	if c.Backup.Directory != "" && c.Backup.Keep == 0 {
		c.Backup.Keep = defaultKeep
	}
	c.API.Advertise = cmp.Or(c.API.Advertise, c.API.Bind)
	for _, e := range []*Endpoint{&c.Cluster, &c.Gossip, &c.Tang} {
		if e.Advertise == "" {
			e.Advertise = e.Bind
		}
	}
	return c, c.validate()
}

// paths returns the settings that name a file or a directory.
func (c *Config) paths() []*string {
	paths := []*string{&c.DataDir, &c.HSM.PIN.File, &c.Join.TokenFile, &c.Traces.CAFile, &c.Backup.Directory, &c.Archive.Directory}
	for i := range c.HostCertificates {
		paths = append(paths, &c.HostCertificates[i].Cert, &c.HostCertificates[i].Key)
	}
	for i := range c.Syslog {
		paths = append(paths, &c.Syslog[i].CA, &c.Syslog[i].Cert, &c.Syslog[i].Key)
	}
	return slices.Concat(paths, c.siemPaths(), c.HSM.Soft.paths())
}

// ExternalPaths returns the files, directories and programs that the settings name, other than the data directory and
// the PKCS #11 modules. Any of them may be on a mount that hangs: see package stall.
func (c Config) ExternalPaths() (all []string) {
	for _, p := range c.paths() {
		if *p != "" && p != &c.DataDir {
			all = append(all, *p)
		}
	}
	for _, command := range [][]string{c.Backup.Command, c.Archive.Write, c.Archive.Read} {
		if len(command) > 0 {
			all = append(all, command[0])
		}
	}
	return all
}

func (c Config) relativeTo(dir string) (Config, error) {
	dir, err := filepath.Abs(dir)
	for _, p := range c.paths() {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(dir, *p)
		}
		*p = ownCredential(*p)
	}
	return c, err
}

func (c Config) validate() error {
	errs := []error{
		fieldError("node", fsm.ValidNodeID(c.Node)),
		required("data_dir", c.DataDir), c.Traces.validate(), c.Archive.validate(), c.KMIP.validate(c),
		c.API.validate(), endpoint("cluster", c.Cluster, true), endpoint("gossip", c.Gossip, false),
		endpoint("tang", c.Tang, false), hostCertificates(c.HostCertificates),
		oneOf("seal", c.SealMode(), "peers", "ceremony", "persistent"), oneOf("network", cmp.Or(c.Network, "lan"), "lan", "wan"),
		oneOf("log.level", c.Log.Level, "debug", "info", "warn", "error"), oneOf("log.format", c.Log.Format, "json", "text"),
		c.HSM.validate(), c.Snap.validate(), c.UsageLog.validate(), c.Backup.validate(), peers(c.Peers), receivers(c.Syslog), c.validateSIEM(),
	}
	if c.Capacity != 0 && !(c.Capacity >= 0.1 && c.Capacity <= 1000) {
		errs = append(errs, fmt.Errorf("capacity: %v; give 0.1 to 1000 cores, or leave it out", c.Capacity))
	}
	if c.ClientMemoryMiB != 0 && (c.ClientMemoryMiB < 32 || c.ClientMemoryMiB > 65536) {
		errs = append(errs, fmt.Errorf("client_memory_mib: %d; give 32 to 65536, or leave it out for 256", c.ClientMemoryMiB))
	}
	return errors.Join(errs...)
}

func (h HSM) validate() error {
	sources := 0
	for _, set := range []bool{h.PIN.File != "", h.PIN.FD != nil, h.PIN.Prompt} {
		if set {
			sources++
		}
	}
	if sources != 1 {
		return fmt.Errorf("hsm.pin: %d sources; give exactly one of file, fd, prompt", sources)
	}
	if h.PINRetry < 0 || h.PINRetry > math.MaxInt32 {
		return fmt.Errorf("hsm.pin_retry: %d; use the number that the error about the PIN names, or leave it out", h.PINRetry)
	}
	if h.CacheKeys < 0 {
		return fmt.Errorf("hsm.cache_keys: %d; use a positive number, or 0 for the default", h.CacheKeys)
	}
	if err := oneOf("hsm.type", h.Type, SoftType, PKCS11Type); err != nil {
		return err
	}
	if h.Type != SoftType && h.Soft.isSet() {
		return fmt.Errorf("hsm.soft is set and hsm.type is %s; leave the section out", h.Type)
	}
	return errors.Join(h.Soft.validate(), h.PKCS11.validate(h.Type))
}

// Limits of a PKCS#11 section.
const (
	maxSessions     = 1024
	maxEnvironment  = 64
	maxEnvironValue = 4096
)

// envName is a portable name of an environment variable.
var envName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`)

func (p PKCS11) validate(kind string) error {
	empty := p.Module == "" && p.Token == "" && p.Serial == "" && p.Sessions == 0 && len(p.Environment) == 0
	switch {
	case kind != PKCS11Type && !empty:
		return fmt.Errorf("hsm.pkcs11 is set and hsm.type is %s; set hsm.type: pkcs11, or leave the section out", kind)
	case kind != PKCS11Type:
		return nil
	}
	return p.validateModule("hsm.pkcs11")
}

// validateModule checks a section that is in use. field is the section's name.
func (p PKCS11) validateModule(field string) error {
	switch {
	case !filepath.IsAbs(p.Module):
		return fmt.Errorf("%s.module: %q; give the absolute path of the module, for example /usr/lib/softhsm/libsofthsm2.so", field, p.Module)
	case p.Token == "" && p.Serial == "":
		return fmt.Errorf("%s: give the token's label (token) or its serial", field)
	case p.Sessions < 0 || p.Sessions > maxSessions:
		return fmt.Errorf("hsm.pkcs11.sessions: %d; use 0 to %d", p.Sessions, maxSessions)
	case len(p.Environment) > maxEnvironment:
		return fmt.Errorf("%s.environment has %d variables; the limit is %d", field, len(p.Environment), maxEnvironment)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Environment)) {
		// The value is not repeated: some vendors put credentials there, though they belong into files.
		if v := p.Environment[name]; !envName.MatchString(name) || len(v) > maxEnvironValue || strings.Contains(v, "\x00") {
			return fmt.Errorf("%s.environment: %.128q is not a valid variable name, or its value has more than %d bytes or a zero byte",
				field, name, maxEnvironValue)
		}
	}
	return nil
}

func fieldError(field string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", field, err)
	}
	return nil
}

func required(field, value string) error {
	if value == "" {
		return fmt.Errorf("%s is missing", field)
	}
	return nil
}

func oneOf(field, value string, allowed ...string) error {
	for _, a := range allowed {
		if value == a {
			return nil
		}
	}
	return fmt.Errorf("%s: %q; use one of: %s", field, value, strings.Join(allowed, ", "))
}

// endpoint refuses to listen nowhere, and to advertise an address that others cannot call.
func endpoint(field string, e Endpoint, needed bool) error {
	switch {
	case e.Bind == "" && needed:
		return fmt.Errorf("%s.bind is missing", field)
	case e.Bind == "" && e.Advertise != "":
		return fmt.Errorf("%s.advertise without %s.bind", field, field)
	case e.Bind == "":
		return nil
	}
	if _, err := hostPort(field+".bind", e.Bind); err != nil {
		return err
	}
	return callable(field+".advertise", e.Advertise)
}

func callable(field, addr string) error {
	host, err := hostPort(field, addr)
	if err != nil {
		return err
	}
	if ip := net.ParseIP(host); host == "" || strings.HasSuffix(addr, ":0") || (ip != nil && ip.IsUnspecified()) {
		return fmt.Errorf("%s: %q is not reachable by other machines; give the address that they use", field, addr)
	}
	return nil
}

// hostPort wants the port as a number: a service's name would mean another port on another host.
func hostPort(field, addr string) (host string, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", fmt.Errorf("%s: %w", field, err)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", fmt.Errorf("%s: %q is not a port from 0 to 65535", field, port)
	}
	return host, nil
}

// peers are called under these addresses by this node.
func peers(all map[string]string) error {
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(all)) {
		errs = append(errs, fieldError("peers", fsm.ValidNodeID(id)), callable("peers."+id, all[id]))
	}
	return errors.Join(errs...)
}

package alert

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/health/topology"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
)

// Severities: for a critical alert somebody is woken, and a warning can wait for the morning.
// A notice reports what routine operation causes, or what is not urgent. It never changes an exit code.
const Critical, Warning, Notice = "critical", "warning", "notice"

// Facts are what a node knows at one moment. Texts are empty where all is well.
type Facts struct {
	Now   fsm.Time
	State *fsm.State
	// Complete: State has all that this node ever applied. Until then, as after a start without a quorum, alerts about the cluster stay as they were.
	Complete bool
	Summary

	Leaderless, Sealed, OtherTree bool
	AddressConflict               string   // why a new node has no leader, if another member has its address
	Gone                          []string // members that gossip does not hear
	Outage                        string   // why no node uses keys
	Disk, UsageLog, Logs, Anchor  string   // what status says of them
	Summarised                    string   // whose uses the usage log has only summaries of
	Clock                         string   // and of its clock; the leader, of all clocks
	Receivers                     int      // that are behind
	// NewLeader reports that the node has a leader which it did not have, in the same term, at the previous look.
	NewLeader bool
	// RefusedLeader reports that a member was elected without entries that this node knows to be committed.
	RefusedLeader bool
	// Shares describes the inconsistency that the node found when it combined the current shares.
	Shares string
	// RecordDamaged reports that a record in the node's memory has failed its check.
	RecordDamaged bool
	// NotCompared reports that this process does not know yet what the last comparison of the replicas found.
	NotCompared bool
	// Hung says that a call into the node's PKCS #11 module has not returned, and whether the node will exit.
	Hung string
	// Damaged are the stored versions that the node has failed to open. Fault describes the last check that its token has failed.
	Damaged []DamagedVersion
	Fault   string
	// Node is the node that knows these facts. CPUShortage says how it is short of CPU time.
	Node        fsm.NodeID
	CPUShortage string
	// When the node's certificate for clients ends, and the cluster's authority; zero: there is none.
	Certificate, Authority time.Time
	// HostCertificate is when the first of the operator's certificates for the API port ends; zero: there is none.
	HostCertificate time.Time
	// BackupEvery is 0 if the node makes no backups. BackupAt is zero if it has made none.
	BackupEvery  time.Duration
	BackupAt     time.Time
	BackupFailed bool
	// Unsaved is since when a change has been due at the backup destination of the node; zero: none is.
	Unsaved time.Time
	// Manual is the last backup that this node has given to a client. BackupsDeclined is the setting "backup: none".
	Manual          ManualBackup
	BackupsDeclined bool
	// NoLease: the node is unsealed and should serve, but has no lease. NoRestart: it is unsealed, and a restart would need custodians.
	NoLease, NoRestart, ConsensusTrouble bool
	// MayDecrypt counts the nodes that may decrypt against a restriction, and Unenrolled the members that the roster lacks.
	MayDecrypt, Unenrolled int
	// Refused counts the requests that this process has refused. Watch turns it into the count of the last RefusalsWithin.
	Refused uint64

	dates map[string]dates // by alert; nil: they have not been looked for
}

// Summary holds the facts about the cluster that the status reports too. A node reads them from its state, and a client from the
// status, so that both evaluate the same predicates.
type Summary struct {
	NoMaster, Exposed, Rotating, Held, RosterDiffers bool
	// LimitsHeld and WalletsHeld also follow a recovery. The status does not report them.
	LimitsHeld, WalletsHeld bool
	// AdministratorsUntil is when the last administrator's certificate expires; zero if none is valid.
	AdministratorsUntil time.Time
	// Names counts the keys and the destroyed keys.
	Keys, KeysLeft, Names, NamesLeft uint64
	DrillsOverdue                    int
	Drained                          []string
	// Restarted has, for each node, when another node last unsealed it.
	Restarted map[string]time.Time
	// Datacenters counts those with a member. NeedsOne is true if the loss of a single one would stop the cluster.
	Datacenters int
	NeedsOne    bool
	// Impaired has the members to which the node's link works only in part, without a relay. Unresolved has host names.
	Impaired, Unresolved []string
	// Network has a node's own view, or those of all nodes in a status. Labels has each member's datacenter.
	Network      []topology.View
	Labels       map[fsm.NodeID]string
	FeatureLevel uint32
	// Understood is the highest feature level that every member supports, or 0 if one does not answer. Only a status has it.
	Understood uint32
	// ReplicaGroups is empty unless replicas differ. The nodes of each group have equal records.
	ReplicaGroups [][]fsm.NodeID
}

// Rule is a row of the table.
type Rule struct {
	Name, Severity string
	// Cluster: it is about the replicated state, so all nodes raise it alike. Otherwise it is about the node that raises it.
	Cluster bool
	// Needs are the actions of which a caller must be allowed one to be told; nil: whoever may see the status.
	Needs     []fsm.Action
	Why, Next string

	hold, calm time.Duration      // how long it must be so before it is raised, and not so before it is cleared
	slow       bool               // it walks a table, so it is checked every slowEvery
	read       func(*Facts)       // fills in from State the part of Summary that what needs; may be nil
	what       func(Facts) string // the predicate: it describes the condition, or returns ""
	// unknown reports that the node cannot judge yet, so the alert stays as its last process left it. It may be nil.
	unknown func(Facts) bool
	// observed marks an alert about the cluster that rests on what the nodes report, and not on the replicated state. A node that is
	// catching up can judge it.
	observed bool
	// gathered: it needs the answers of all nodes, so it is evaluated only for a status. Receivers and metrics do not have it.
	gathered bool
	// unanimous: a node knows only its own part, so the condition holds only if every node raises it. Receivers are not told.
	unanimous bool
	// waived reports that the node's settings accept a unanimous condition. It is hidden if those of every node do. It may be nil.
	waived func(Facts) bool
	// repeats: it is raised again for each date that it has not announced.
	repeats bool
	// find and describe stand in place of what. hasNames: describe names the keys, so a caller need not be told them again.
	find     finder
	describe describer
	hasNames bool
	// label words an entry for those who are told the names of keys; nil: the key's name is enough.
	label func(calendar.Entry) string
}

// SeverityOnNode is the severity in a node's own log and gauge. One node's part of a unanimous condition is no fault.
func (r Rule) SeverityOnNode() string {
	if r.unanimous {
		return Notice
	}
	return r.Severity
}

// Watched reports whether nodes raise the condition.
func (r Rule) Watched() bool { return !r.gathered }

// Describe evaluates the named condition without its waiting time, and returns "" if it does not hold.
// It is for the conditions that need no Facts.State.
func Describe(name string, f Facts) string {
	what, _ := Alert{Name: name}.Rule().evaluate(f)
	return what
}

func (r Rule) evaluate(f Facts) (what string, entries *findings) {
	if r.find == nil {
		return r.what(f), nil
	}
	if found := r.find(f); len(found) > 0 {
		return r.describe(found), f.indexed(r.Name, found)
	}
	return "", nil
}

// Limits of the rules. The status and the rules for Prometheus use the same ones.
const (
	day = 24 * time.Hour
	// ManyRefusals within RefusalsWithin are more than a person makes by mistake.
	ManyRefusals, RefusalsWithin = 50, 5 * time.Minute
	// maxDates bounds the dates of keys that one check looks at.
	maxDates = 50_000

	authorityWithin       = calendar.AuthorityWithin
	renewalWithin         = calendar.Month // for the first notice about the last administrator's certificate
	restartShown          = time.Hour
	nodeCertificateWithin = calendar.NodeCertificateWithin
	compromiseShown       = 30 * day
	missedBackups         = 2
	savedWithin           = time.Minute
	kmipClientWithin      = calendar.Month
	scarceDivisor         = calendar.ScarceDivisor
)

// NodeGone is also raised by Merge.
const NodeGone = "node-gone"

// NoNodeServes is also raised by the node that gathers a status, and by a client that gets no status. See WithOutage.
const NoNodeServes = "no-node-serves"

// LevelTooLow and LevelRaisable are also worded by the status.
const LevelTooLow, LevelRaisable = "level-too-low", "level-raisable"

// TreeDiffers also explains in a status why a node has no leader.
const TreeDiffers = "tree-differs"

// StateDamaged and ReplicasDiffer are also worded by the status.
const StateDamaged, ReplicasDiffer = "state-damaged", "replicas-differ"

// ModuleHung is also shown as the node's error in a status.
const ModuleHung = "module-hung"

// DatacenterNeeded is raised by the node that gathers a status.
const DatacenterNeeded = "datacenter-needed"

var overseers, custodial = []fsm.Action{fsm.ReadLog}, []fsm.Action{fsm.ReadLog, fsm.ReadCeremonies}

// Rules are all alerts. Names never change, because people's scripts and dashboards have them.
var Rules = []Rule{
	{Name: NoNodeServes, Severity: Critical, Cluster: true, observed: true,
		hold: lookEvery / 2, // two looks in a row, which an election does not cause
		Why:  "nothing can be signed or decrypted", Next: "conclave status", what: func(f Facts) string { return f.Outage }},
	{Name: LevelTooLow, Severity: Critical, Cluster: true,
		Why:  "it serves no application, and runs no schedule, until the level is raised",
		Next: fmt.Sprint("conclave level raise ", fsm.ServingLevel),
		what: func(f Facts) string {
			return when(f.FeatureLevel > 0 && f.FeatureLevel < fsm.ServingLevel, "the cluster is at feature level %d", f.FeatureLevel)
		}},
	{Name: "node-alone", Severity: Critical, hold: 10 * time.Second,
		Why: "without a leader it soon stops using keys, and cannot accept changes", Next: "conclave status",
		// A leader or a link that returns for a few seconds neither ends an outage nor postpones its alert.
		calm: 15 * time.Second, unknown: func(f Facts) bool { return f.NewLeader && !f.Leaderless },
		what: func(f Facts) string {
			return when(f.Leaderless, "%s", cmp.Or(f.AddressConflict, "the node reaches no leader"))
		}},
	{Name: NodeGone, Severity: Warning, Cluster: true, hold: time.Minute, Why: "the cluster stops when half of its voters are gone", Next: "conclave status",
		what: func(f Facts) string { return gone(f.Gone) }},
	{Name: "node-sealed", Severity: Critical, hold: 5 * time.Minute,
		Why: "it cannot use keys until custodians unseal it", Next: "conclave unseal --identity FILE",
		what: func(f Facts) string { return when(f.Sealed, "the node is sealed") }},
	{Name: ModuleHung, Severity: Critical,
		Why: "it cannot use keys or accept connections until the call returns or the node restarts", Next: "conclave help devices",
		what: func(f Facts) string { return f.Hung }},
	{Name: KeyDamaged, Severity: Critical, Needs: overseers,
		Why: "the node cannot use them, and what they protect is lost if no node or backup can", Next: "conclave help key-damaged",
		find: damagedVersions, label: versionLabel, describe: counted("stored key version is", "stored key versions are", "damaged")},
	{Name: IntegrityFailed, Severity: Critical,
		Why: "the result was withheld, but the node's memory, processor or HSM is faulty", Next: "conclave help integrity-failed",
		what: func(f Facts) string { return f.Fault }},
	{Name: HSMFailing, Severity: Critical, Cluster: true, observed: true,
		Why: "that node cannot reliably use keys or accept connections", Next: "conclave help monitoring", what: failingHSMs},
	{Name: DiskSlow, Severity: Warning, Cluster: true, observed: true,
		Why:  "revocations and elections may have to wait for that disk; CPU throttling can look the same",
		Next: "conclave help monitoring", what: slowDisks},
	{Name: TreeDiffers, Severity: Critical, Next: "conclave help history-differs",
		Why: "either an old copy of some node's disk has rolled the cluster back and undone revocations, or somebody changed a node's files",
		what: func(f Facts) string {
			return cmp.Or(when(f.RefusedLeader, "committed history differs: the node has entries that an elected leader lacks"),
				when(f.OtherTree, "committed history differs: the node's lifecycle log differs from that of the other nodes"))
		}},
	{Name: StateDamaged, Severity: Critical, Next: "conclave help state-damaged",
		Why: "the node saves no snapshot or backup, and erasures wait for it. A restart repairs it: restart one node at a time, " +
			"after conclave node can-restart NODE",
		what: func(f Facts) string { return when(f.RecordDamaged, "a record in the node's memory is damaged") }},
	{Name: ReplicasDiffer, Severity: Critical, Cluster: true, observed: true, Next: "conclave help replicas-differ",
		Why: "at least one group has a damaged record, and that may be the majority; save and rehearse a backup from each group " +
			"before you restart or replace a node",
		unknown: func(f Facts) bool { return f.NotCompared },
		what: func(f Facts) string {
			return when(len(f.ReplicaGroups) > 0, "the records differ between these groups of nodes: %s", DescribeGroups(f.ReplicaGroups))
		}},
	{Name: "disk-full", Severity: Critical, calm: 5 * time.Minute, Why: "on a full disk new keys are refused, and uses are not recorded", Next: "conclave help disk-full",
		what: func(f Facts) string { return f.Disk }},
	{Name: "clock-wrong", Severity: Warning, hold: time.Minute,
		Why: "while the clocks are in doubt, keys may stay usable past their dates, and changes may be refused", Next: "conclave status",
		what: func(f Facts) string { return f.Clock }},
	{Name: "usage-log-full", Severity: Critical, Why: "uses that are not recorded cannot be audited", Next: "conclave help audit",
		what: func(f Facts) string { return f.UsageLog }},
	{Name: "usage-log-summarised", Severity: Warning, Why: "a summary lacks the time and request ID of each use",
		Next: "conclave help audit", what: func(f Facts) string { return f.Summarised }},
	{Name: "usage-log-cut", Severity: Critical, Why: "somebody may have removed or rewritten records of uses", Next: "conclave help audit",
		what: func(f Facts) string { return f.Anchor }},
	{Name: "logs-filling", Severity: Warning, hold: time.Minute, Why: "a full usage log records no uses", Next: "conclave help archive",
		what: func(f Facts) string { return when(f.UsageLog == "", "%s", f.Logs) }},
	{Name: "receiver-behind", Severity: Warning, hold: time.Minute,
		Why:  "the SIEM or chat is missing events, and keys whose class requires forwarded usage records may be refused",
		Next: "conclave status",
		what: func(f Facts) string { return count(f.Receivers, "receiver is", "receivers are", "behind") }},
	{Name: "refusals-repeated", Severity: Warning, Needs: overseers, calm: RefusalsWithin,
		Why:  "a client is broken or hostile; look for \"request refused\" in the node's log to find its identity and address",
		Next: "conclave help audit",
		what: func(f Facts) string {
			return when(f.Refused >= ManyRefusals, "%d requests were refused within 5 minutes", f.Refused)
		}},
	{Name: "backup-never", Severity: Warning, Cluster: true, unanimous: true, slow: true,
		Why: "a key that is in no backup is lost with the nodes' disks or PINs", Next: "conclave help backup",
		what: keysInNoBackup, waived: func(f Facts) bool { return f.BackupsDeclined }},
	{Name: "backup-failed", Severity: Warning, Why: "what is not in a backup is lost with the cluster", Next: "conclave status",
		what: func(f Facts) string { return when(f.BackupFailed, "the node's latest backup failed") }},
	{Name: "backup-old", Severity: Critical, hold: 30 * time.Minute, Why: "what is not in a backup is lost with the cluster", Next: "conclave help backup", what: oldBackup},
	{Name: "keys-not-backed-up", Severity: Critical,
		Why: "data that the new keys protect is lost with the cluster", Next: "conclave status",
		what: func(f Facts) string {
			return when(!f.Unsaved.IsZero() && f.Now.Time().Sub(f.Unsaved) >= savedWithin,
				"keys or other changes made since %s are not at the backup destination", f.Unsaved.UTC().Format("2006-01-02 15:04 MST"))
		}},
	{Name: "node-certificate-ending", Severity: Critical, hold: 15 * time.Minute, Why: "clients will refuse the node; it is renewed only while a node is unsealed", Next: "conclave help certificates",
		what: func(f Facts) string { return ending(f, "the node's certificate", f.Certificate, nodeCertificateWithin) }},
	{Name: "authority-ending", Severity: Critical, Cluster: true, Why: "clients will refuse every node", Next: "conclave help certificates",
		what: func(f Facts) string { return ending(f, "the cluster's authority", f.Authority, authorityWithin) }},
	{Name: "administrator-ending", Severity: Critical, Cluster: true, slow: true,
		Why: "without an administrator, custodians must meet to appoint one", Next: "conclave help last-administrator",
		read: readAdministrators, what: func(f Facts) string { return lastAdministrator(f, authorityWithin) }},
	datedRule(calendar.ClientsEnding, Warning, "their clients are refused from then on; renew or replace each one, or revoke it", "",
		listed("credential is", "credentials are", "about to expire, or expired", credentialItem)),
	datedRule(calendar.ApproversEnding, Warning, "nothing that such a rule covers can be approved; the approvers must renew in time", "",
		listed("approval rule is", "approval rules are", "losing the quorum", quorumItem)),
	datedRule(calendar.ExternalCAsEnding, Warning, "its clients will be refused; trust its next certificate in place of this one", "",
		listed("certificate of an external CA is", "certificates of external CAs are", "ending", withExpiry)),
	{Name: "kmip-clients-ending", Severity: Warning, Cluster: true, Needs: overseers, slow: true,
		Why: "a database notices only at its next restart, and then does not start", Next: "conclave help kmip", what: kmipClientsEnding,
		repeats: true},
	{Name: "kmip-duplicate-names", Severity: Warning, Cluster: true, Needs: overseers, slow: true,
		Why: "a database that finds two objects under its key's name may use neither", Next: "conclave kmip list --duplicates",
		find: kmipDuplicateNames, hasNames: true,
		describe: listed("folder has", "folders have", "KMIP objects that share a name", byName)},
	datedRule(calendar.AWSEnding, Warning,
		"without a valid credential, storage and databases at Amazon go offline; replace it there, then revoke it",
		"conclave aws credential list",
		listed("AWS credential is", "AWS credentials are", "within 30 days of expiry, or expired", credentialItem)),
	datedRule(calendar.AWSKeysRotating, Warning,
		"a stored public key will reject new signatures, and a program that searches by MAC will miss its older records",
		"conclave help aws-kms", awsKeysRotating),
	datedRule(calendar.AddressesEnding, Warning,
		"funds at the address of a version that no longer signs are lost; see conclave help pinned-keys", "", addressesEnding),
	{Name: "wallet-rescue-unsafe", Severity: Warning, Cluster: true, Needs: overseers, slow: true,
		Why:  "no rescue can be signed until the approvers agree to another address, because the funds would be lost at this one",
		Next: "conclave wallet set-rules NAME --rules FILE", find: unsafeRescues, hasNames: true,
		describe: listed("wallet has", "wallets have", "a sample, a token's contract or the zero address for a rescue", byName)},
	{Name: "host-certificate-ending", Severity: Warning,
		Why: "Amazon's KMS and other HTTPS clients will refuse the node", Next: "conclave help aws-xks",
		what: func(f Facts) string { return ending(f, "a host certificate", f.HostCertificate, nodeCertificateWithin) }},
	datedRule(calendar.KeysEnding, Warning, "no new version will replace them, so they will stop signing and encrypting", listLosses,
		keysEnding),
	datedRule(calendar.VersionsEndingInUse, Warning,
		"a caller still names such a version to sign, encrypt or compute MACs, and will be refused", listLosses,
		coming("superseded key version that is in use is", "superseded key versions that are in use are", "deactivated")),
	datedRule(calendar.DecryptionEnding, Warning, "data that is not re-encrypted by then can be decrypted only by exception", listLosses,
		coming("key version stops", "key versions stop", "decrypting or verifying MACs")),
	datedRule(calendar.DecryptionEnded, Warning, "data that was not re-encrypted can be decrypted only by exception", "",
		past("key versions have reached the end of their recipient period")),
	datedRule(calendar.VersionsRunningOut, Warning, "such a key is no longer rotated, and stops at the end of its originator period", "",
		counted("key is", "keys are", "within 30 days of the limit of 1000 versions, or at it")),
	{Name: "keys-stolen-twins", Severity: Warning, Cluster: true, Needs: overseers, slow: true,
		Why:  "an attacker has their material, but they are not reported as compromised; key show on the compromised key lists them",
		Next: "conclave help stolen-key",
		find: stolenTwins, describe: counted("key is", "keys are", "the same as a compromised one")},
	datedRule(calendar.IssuersEnding, Warning,
		"the certificates that they issue expire early, and they stop issuing when their own certificate expires", "conclave ca list",
		listed("certificate authority needs", "certificate authorities need", "the next certificate", byName)).withNames(),
	{Name: "issuers-stopped", Severity: Warning, Cluster: true, Needs: overseers, slow: true,
		Why: "requests for certificates or tokens fail, including renewals", Next: "conclave ca list",
		find: issuers(stopped), hasNames: true, describe: listed("CA", "CAs", "cannot issue", byName)},
	{Name: "issuers-without-crl", Severity: Warning, Cluster: true, Needs: overseers, slow: true,
		Why:  "some verifiers refuse the valid certificates, and others accept the revoked ones",
		Next: "conclave help ca-no-crl", find: issuers(lacksCRL), hasNames: true,
		describe: listed("CA has", "CAs have", "unexpired certificates without a CRL", byName)},
	{Name: "issuers-same-subject", Severity: Notice, Cluster: true, Needs: overseers, slow: true,
		Why:  "Java and Mbed TLS refuse valid certificates when they check CRLs, because two CRLs have the same issuer name",
		Next: "conclave help ca-same-subject", find: issuers(sharesSubject), hasNames: true,
		describe: listed("CA has", "CAs have", "several key versions with the same subject", byName)},
	{Name: "issuers-addresses-open", Severity: Notice, Cluster: true, Needs: overseers, slow: true,
		Why:  "Java ignores the constraints of a root, and accepts certificates for any IP address from such a CA",
		Next: "conclave help ca-constraints", find: issuers(cahealth.CA.AddressesOpen), hasNames: true,
		describe: listed("CA relies", "CAs rely", "on the root to exclude IP addresses", byName)},
	{Name: "issuers-distrusted", Severity: Warning, Cluster: true, Needs: overseers, slow: true, Why: "verifiers refuse what they issue, or soon will", Next: "conclave ca list",
		find:     issuers(distrusted),
		describe: counted("certificate authority is", "certificate authorities are", "revoked, or below one that is revoked or compromised")},
	{Name: "rotations-overdue", Severity: Warning, Cluster: true, Needs: overseers, slow: true, hold: 5 * time.Minute, Why: "keys are used for longer than is allowed; the cluster rotates only while it is unsealed", Next: "conclave status",
		find: rotationsOverdue, describe: counted("rotation is", "rotations are", "overdue")},
	{Name: "steps-stuck", Severity: Warning, Cluster: true, Needs: overseers, slow: true, hold: 5 * time.Minute,
		Why:  "versions are not switched or destroyed as planned; a destruction waits for every node, and for an officer if it has no date",
		Next: "conclave help stuck-steps", find: stepsStuck,
		describe: counted("scheduled step of a key is", "scheduled steps of keys are", "stuck")},
	{Name: "drills-overdue", Severity: Warning, Cluster: true, Needs: custodial,
		Why: "nobody knows whether their shares still exist", Next: "conclave ceremony drill --identity FILE",
		read: func(f *Facts) {
			f.DrillsOverdue = those(f.State.Ceremonies().Drills(), func(d fsm.Drill) bool { return d.Overdue(f.Now) })
		},
		what: func(f Facts) string {
			return count(f.DrillsOverdue, "custodian has", "custodians have", "not proved possession of their share for 180 days")
		}},
	datedRule(calendar.RenewalsBlocked, Warning,
		"their certificates will be cut short, and then they stop issuing; the list gives the reason and the command for each",
		"conclave ca list",
		listed("certificate authority", "certificate authorities", "cannot be renewed automatically", blockedItem)).withNames(),
	datedRule(calendar.ReviewsOverdue, Warning, "they stay in force, and nobody has confirmed that they are still needed",
		"conclave grant list --overdue", counted("grant is", "grants are", "past the date of review")).once(),
	{Name: "approvals-waiting", Severity: Warning, Cluster: true, Needs: overseers, slow: true,
		Why: "a request expires after 24 hours, and its command is not executed", Next: "conclave request list",
		what: func(f Facts) string {
			as := f.State.Approvals()
			return count(those(as.Requests(), func(r *fsm.ChangeRequest) bool { return r.Open(f.Now) && !as.Approved(r) }), "request waits", "requests wait", "for approval")
		}},
	{Name: "master-exposed", Severity: Critical, Cluster: true, Needs: custodial,
		Why: "the master key protects every key in the cluster and in its backups", Next: "conclave help rotate-master",
		read: func(f *Facts) { f.Exposed = f.State.Ceremonies().Exposure() != "" },
		what: func(f Facts) string { return when(f.Exposed, "the master key is exposed; conclave status says how") }},
	{Name: "shares-inconsistent", Severity: Critical, Needs: custodial,
		Why: "not every threshold of custodians can unseal the cluster or open its backups", Next: "conclave help inconsistent-shares",
		what: func(f Facts) string { return f.Shares }},
	{Name: "node-no-lease", Severity: Critical, hold: 2 * time.Minute,
		Why: "it cannot use keys", Next: "conclave status",
		what: func(f Facts) string {
			return when(f.NoLease && !f.Leaderless, "the node is unsealed, but has no serving lease")
		}},
	{Name: "consensus-trouble", Severity: Warning, hold: 5 * time.Minute,
		Why: "the node may fall behind the others", Next: "conclave status",
		what: func(f Facts) string {
			return when(f.ConsensusTrouble, "the node has trouble with replication")
		}},
	{Name: "restart-needs-custodians", Severity: Warning, hold: 5 * time.Minute,
		Why: "it stays sealed after a restart", Next: "conclave help restart",
		what: func(f Facts) string {
			return when(f.NoRestart, "the node has no usable restart key")
		}},
	{Name: "keys-held", Severity: Warning, Cluster: true, slow: true,
		Why: "they cannot be used until somebody releases them", Next: "conclave key release",
		read: readHeld, what: held},
	{Name: "destruction-held", Severity: Warning, Cluster: true, Needs: overseers,
		Why:  "such a version stays unusable, and is not destroyed, until an officer cancels the destruction or orders it again",
		Next: "conclave key list --state destroy-scheduled",
		slow: true, find: destructionsHeld, label: evidenceLabel,
		describe: counted("destruction is", "destructions are", "held because the version may be needed")},
	{Name: "versions-kept", Severity: Warning, Cluster: true, Needs: overseers, slow: true,
		Why: "a sign-off or a data lifetime was wrong, or a caller is; if such a version may go, run " +
			"conclave key sign-off KEY --version N, and if it stays, cancel its held destruction or, if it has none, run " +
			"conclave key sign-off KEY --withdraw --version N",
		Next: "conclave help versions-kept", find: versionsKept, label: evidenceLabel,
		describe: counted("key version is", "key versions are", "kept because of a call, until a person decides")},
	{Name: "restriction-unheard", Severity: Warning, Cluster: true, Needs: custodial, hold: time.Minute,
		Why: "a restricted key may still decrypt there", Next: "conclave help classes",
		what: func(f Facts) string {
			return count(f.MayDecrypt, "node may", "nodes may", "decrypt despite a restriction")
		}},
	{Name: "network-timers-short", Severity: Warning, hold: networkHold, calm: networkCalm,
		Why: "no leader may last, and then no key can be used; remove the setting", Next: "conclave status", what: timersTooShort},
	{Name: "datacenter-mislabelled", Severity: Warning, Cluster: true, hold: networkHold, calm: networkCalm,
		Why: "votes are spread by label, so the loss of one site may stop the cluster", Next: "conclave help alerts", what: mislabelled},
	{Name: "link-relayed", Severity: Warning, hold: linkHold, calm: networkCalm,
		Why: "the link is slower, and depends on the relay", Next: "conclave status", what: relayed},
	{Name: "link-impaired", Severity: Warning, hold: linkHold, calm: time.Minute,
		Why:  "a node can stop serving; check the MTU and the firewall between the nodes, and both for CPU throttling",
		Next: "conclave status", what: impaired},
	{Name: "dns-failing", Severity: Warning, hold: dnsHold, calm: time.Minute,
		Why: "a node that changes its IP address will not be found", Next: "conclave help datacenters", what: unresolved},
	{Name: "network-timers-long", Severity: Notice, hold: time.Hour, calm: networkCalm,
		Why: "failover and revocations take longer than necessary; remove the setting", Next: "conclave status", what: timersTooLong},
	{Name: "node-restarted", Severity: Notice, Cluster: true,
		Why: "if nobody restarted it, somebody else has the machine", Next: "conclave help machine-stolen",
		read: readRestarts, what: restarted},
	{Name: "master-missing", Severity: Notice, Cluster: true, hold: time.Hour,
		Why: "no key can be created or used", Next: "conclave ceremony host",
		read: func(f *Facts) { f.NoMaster = f.State.Cluster().MasterGeneration == 0 },
		what: func(f Facts) string { return when(f.NoMaster, "there is no master key yet") }},
	{Name: "master-rotation-unfinished", Severity: Notice, Cluster: true, hold: day,
		Why: "the former master key is not erased yet", Next: "conclave help rotate-master",
		read: func(f *Facts) { f.Rotating = f.State.Rotation().Step(f.State) != fsm.StepDone },
		what: func(f Facts) string { return when(f.Rotating, "the rotation of the master key is not finished") }},
	{Name: "keys-running-out", Severity: Notice, Cluster: true,
		Why: "no key can be created once the limit is reached", Next: "conclave status", read: readKeys, what: runningOut},
	{Name: "roster-outdated", Severity: Notice, Cluster: true, hold: time.Hour,
		Why: "only nodes in the roster get shares and votes", Next: "conclave ceremony roster",
		read: func(f *Facts) {
			roster, _ := f.State.Roster()
			f.RosterDiffers = roster.Version > 0 && f.Unenrolled+len(roster.Gone(f.State)) > 0
		},
		what: func(f Facts) string { return when(f.RosterDiffers, "the roster and the members of the cluster differ") }},
	// A cluster may stay at its level for a while to allow a rollback, so this fails no check.
	{Name: LevelRaisable, Severity: Notice, Cluster: true, gathered: true,
		Why: "the cluster lacks the protections of that level; raising it ends the rollback", Next: "conclave level raise",
		what: func(f Facts) string {
			return when(f.FeatureLevel >= fsm.ServingLevel && f.Understood > f.FeatureLevel,
				"every node supports feature level %d", f.FeatureLevel+1)
		}},
	{Name: DatacenterNeeded, Severity: Notice, Cluster: true, gathered: true,
		Why: "no key could be used until that datacenter is back", Next: "conclave status",
		what: func(f Facts) string { // nobody expects a cluster in one datacenter to survive its loss
			return when(f.Datacenters > 1 && f.NeedsOne, "the loss of one datacenter would stop the cluster")
		}},
	{Name: "administrator-renewal-due", Severity: Notice, Cluster: true, slow: true,
		Why: "without an administrator, custodians must meet to appoint one", Next: "conclave client-cert renew",
		read: readAdministrators, what: func(f Facts) string { return lastAdministrator(f, renewalWithin) }},
	datedRule(calendar.VersionsEnding, Notice, "a caller who names such a version to sign or encrypt will be refused", listLosses,
		coming("superseded or unused key version is", "superseded or unused key versions are", "deactivated")),
	datedRule(calendar.VersionsEnded, Notice, "they no longer sign or encrypt", listLosses,
		past("key versions were deactivated on their dates")),
	datedRule(calendar.DestructionComing, Notice, "a destruction can be cancelled only until its date", listLosses,
		coming("key version is", "key versions are", "destroyed")),
	datedRule(calendar.DestructionDone, Notice, "the cluster can no longer decrypt what they protected", listLosses,
		past("key versions were destroyed")),
	datedRule(calendar.KeysLapsed, Notice, "a job that runs rarely would be refused; the calendar names a help topic for each", "",
		past("key versions that were once used have ended on their dates")).once(),
	datedRule(calendar.ClientsLapsed, Notice, "a job that runs rarely would be refused; replace each one, or revoke it", "",
		listed("credential has", "credentials have", "expired without a replacement", credentialItem)),
	datedRule(calendar.IdentitiesRunningOut, Notice, "no new name can get a credential or log in once the limit is reached", "",
		func([]calendar.Entry) string { return "the cluster has reached 80% of its limit on identities" }),
	datedRule(calendar.RootsEnding, Notice,
		"a root is never replaced automatically, and every verifier needs the next one before it is used", "conclave help ca-root",
		listed("CA needs", "CAs need", "a new root", byName)).withNames(),
	{Name: "key-compromised", Severity: Notice, Cluster: true, Needs: overseers, slow: true,
		Why: "what it protected may need to be replaced", Next: "conclave help stolen-key",
		find: compromised, describe: counted("key was", "keys were", "reported as compromised within 30 days")},
	{Name: "node-drained", Severity: Notice, Cluster: true,
		Why: "it cannot use keys, and it stays sealed after a restart", Next: "conclave node undrain NODE",
		read: readDrained, what: func(f Facts) string { return named("taken out of service", f.Drained) }},
}

// Scarce reports whether so little room is left, for keys or their names, that somebody should plan for it.
func Scarce(taken, left uint64) bool { return left <= taken/scarceDivisor }

func readKeys(f *Facts) {
	n := f.State.CountKeys()
	size := func(n int) uint64 { return uint64(max(n, 0)) }
	f.Keys, f.KeysLeft, f.Names, f.NamesLeft = size(n.Living), size(n.Left()), size(n.Living+n.Destroyed), size(n.NamesLeft())
}

func runningOut(f Facts) string {
	return when(Scarce(f.Keys, f.KeysLeft) || Scarce(f.Names, f.NamesLeft),
		"the cluster has room for %d more keys", min(f.KeysLeft, f.NamesLeft))
}

// DescribeGroups words groups of nodes as "[n1, n2] and [n3]".
func DescribeGroups(groups [][]fsm.NodeID) string {
	var texts []string
	for _, group := range groups {
		var names []string
		for _, node := range group {
			names = append(names, string(node))
		}
		texts = append(texts, "["+strings.Join(names, ", ")+"]")
	}
	return strings.Join(texts, " and ")
}

func named(what string, nodes []string) string {
	return when(len(nodes) > 0, "%s: %s", what, strings.Join(nodes, ", "))
}

func readRestarts(f *Facts) {
	f.Restarted = map[string]time.Time{}
	for _, n := range f.State.Nodes() {
		if n.RemovedAt == 0 && n.Restart != nil {
			f.Restarted[string(n.ID)] = n.Restart.At.Time()
		}
	}
}

func restarted(f Facts) string {
	longAgo := func(node string) bool { return f.Now.Time().Sub(f.Restarted[node]) >= restartShown }
	return named("restarted, and unsealed by another node", slices.DeleteFunc(slices.Sorted(maps.Keys(f.Restarted)), longAgo))
}

func readDrained(f *Facts) {
	f.Drained = nil
	for _, n := range f.State.Nodes() {
		if standing := f.State.Standing(n); n.RemovedAt == 0 && (standing == fsm.StandingDraining || standing == fsm.StandingDrained) {
			f.Drained = append(f.Drained, string(n.ID))
		}
	}
}

func when(is bool, format string, args ...any) string {
	if !is {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

func count(n int, one, many, rest string) string {
	if n == 1 {
		many = one
	}
	return when(n > 0, "%d %s %s", n, many, rest)
}

func those[T any](all []T, are func(T) bool) (n int) {
	for _, one := range all {
		if are(one) {
			n++
		}
	}
	return n
}

func gone(nodes []string) string {
	return when(len(nodes) > 0, "no answer from %s", strings.Join(nodes, ", "))
}

func ending(f Facts, what string, at time.Time, within time.Duration) string {
	return when(!at.IsZero() && at.Sub(f.Now.Time()) < within, "%s is valid until %s", what, at.UTC().Format(time.DateOnly))
}

func readAdministrators(f *Facts) {
	f.AdministratorsUntil = time.Time{}
	if until := f.State.AdministratorsUntil(f.Now); !until.IsZero() {
		f.AdministratorsUntil = until.Time()
	}
}

func lastAdministrator(f Facts, within time.Duration) string {
	if f.AdministratorsUntil.IsZero() {
		return "no administrator's certificate is valid"
	}
	return ending(f, "the last administrator's certificate", f.AdministratorsUntil, within)
}

func oldBackup(f Facts) string {
	if f.BackupAt.IsZero() {
		return when(f.BackupEvery != 0, "the node has no backup")
	}
	return when(f.BackupEvery != 0 && f.Now.Time().Sub(f.BackupAt) > missedBackups*f.BackupEvery,
		"the node's newest backup is from %s", f.BackupAt.UTC().Format("2006-01-02 15:04 MST"))
}

// Alert is a rule that is raised.
type Alert struct {
	Name  string   `cbor:"name" json:"name"`
	Node  string   `cbor:"-" json:"-"` // that it is about, as Merge says; empty: the cluster
	Since fsm.Time `cbor:"since" json:"since"`
	What  string   `cbor:"what" json:"what"`
	// Causes is a digest of the dates that it announced, for the node's next process.
	Causes uint64 `cbor:"-" json:"causes,omitempty"`
	// Keys names the keys of an alert about one node, because the node that gathers a status cannot find them. See ForCaller.
	Keys string `cbor:"keys,omitempty" json:"-"`
	// Waived reports that the settings of the node that raised it accept the condition.
	Waived bool `cbor:"waived,omitempty" json:"-"`

	entries *findings // only on the node that raised it; a pointer keeps alerts comparable
}

// Rule of an alert. One that only a newer release knows is shown to those who may read the log.
func (a Alert) Rule() Rule {
	if i := slices.IndexFunc(Rules, func(r Rule) bool { return r.Name == a.Name }); i >= 0 {
		return Rules[i]
	}
	return Rule{Name: a.Name, Severity: Warning, Needs: overseers,
		Why: "a node with a newer release raised this alert", Next: "conclave help alerts"}
}

func (a Alert) rank() int {
	return slices.Index([]string{Critical, Warning, Notice}, a.Rule().Severity)
}

// IsNotice reports whether the alert has the severity Notice.
func (a Alert) IsNotice() bool { return a.Rule().Severity == Notice }

func raisedByAll(raised map[string][]Alert, name string) bool {
	for _, alerts := range raised {
		if index(alerts, name) < 0 {
			return false
		}
	}
	return true
}

func longestText(raised map[string][]Alert, name string) (what string) {
	for _, node := range slices.Sorted(maps.Keys(raised)) {
		if at := index(raised[node], name); at >= 0 && len(raised[node][at].What) > len(what) {
			what = raised[node][at].What
		}
	}
	return what
}

// Merge makes one list of what the nodes have raised, the critical alerts first. An alert about the cluster is in it once, as the node says it that raised it first.
// Silent nodes are in it at once: their alerts are not known, and an empty list would say that they have none.
func Merge(raised map[string][]Alert, silent []string, may func(fsm.Action) bool) (all []Alert) {
	for node, alerts := range raised {
		for _, a := range alerts {
			r := a.Rule()
			if !r.Cluster {
				a.Node = node
			}
			if a.Name == DiskSlow {
				a.What = longestText(raised, a.Name) // only the slow node itself can add that it is short of CPU time
			}
			if a.Waived || (r.unanimous && !raisedByAll(raised, a.Name)) {
				continue
			}
			if r.Needs == nil || slices.ContainsFunc(r.Needs, may) {
				all = append(all, a)
			}
		}
	}
	slices.SortFunc(all, func(a, b Alert) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node),
			cmp.Compare(a.Since, b.Since), cmp.Compare(a.What, b.What))
	})
	all = slices.CompactFunc(all, func(a, b Alert) bool { return a.Name == b.Name && a.Node == b.Node })
	if len(silent) == 0 {
		return all
	}
	if i := slices.IndexFunc(all, func(a Alert) bool { return a.Name == NodeGone }); i >= 0 {
		all[i].What = gone(silent)
		return all
	}
	warnings := len(all) - those(all, Alert.IsNotice)
	return slices.Insert(all, warnings, Alert{Name: NodeGone, What: gone(silent)})
}

package alert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Severities: for a critical alert somebody is woken, and a warning can wait for the morning.
const Critical, Warning = "critical", "warning"

// Facts are what a node knows at one moment. Texts are empty where all is well.
type Facts struct {
	Now   fsm.Time
	State *fsm.State
	// Complete: State has all that this node ever applied. Until then, as after a start without a quorum, alerts about the cluster stay as they were.
	Complete bool

	Leaderless, Sealed, OtherTree bool
	Gone                          []string // members that gossip does not hear
	Disk, UsageLog, Logs, Anchor  string   // what status says of them
	Clock                         string   // and of its clock; the leader, of all clocks
	Receivers                     int      // that are behind
	// When the node's certificate for clients ends, and the cluster's authority; zero: there is none.
	Certificate, Authority time.Time
	// BackupEvery is 0 if the node makes no backups. BackupAt is zero if it has made none.
	BackupEvery  time.Duration
	BackupAt     time.Time
	BackupFailed bool
	// Refused counts the requests that this process has refused. Watch turns it into the count of the last RefusalsWithin.
	Refused uint64
}

// Rule is a row of the table.
type Rule struct {
	Name, Severity string
	// Cluster: it is about the replicated state, so all nodes raise it alike. Otherwise it is about the node that raises it.
	Cluster bool
	// Needs are the actions of which a caller must be allowed one to be told; nil: whoever may see the status.
	Needs     []fsm.Action
	Why, Next string

	hold, calm time.Duration // how long it must be so before it is raised, and not so before it is cleared
	slow       bool          // it walks a table, so it is checked every slowEvery
	what       func(Facts) string
}

// Limits of the rules. Those for certificates and backups are the ones of the rules for Prometheus.
const (
	day = 24 * time.Hour
	// ManyRefusals within RefusalsWithin are more than a person makes by mistake.
	ManyRefusals, RefusalsWithin = 50, 5 * time.Minute
	// maxDates bounds the dates of keys that one check looks at.
	maxDates = 50_000
)

// NodeGone is also raised by Merge.
const NodeGone = "node-gone"

var overseers = []fsm.Action{fsm.ReadLog}

// Rules are all alerts. Names never change, because people's scripts and dashboards have them.
var Rules = []Rule{
	{Name: "node-alone", Severity: Critical, hold: 10 * time.Second, Why: "without a leader it soon uses no key, and takes no order", Next: "conclave status",
		what: func(f Facts) string { return when(f.Leaderless, "the node reaches no leader") }},
	{Name: NodeGone, Severity: Warning, Cluster: true, hold: time.Minute, Why: "the cluster stops when half of its voters are gone", Next: "conclave status",
		what: func(f Facts) string { return gone(f.Gone) }},
	{Name: "node-sealed", Severity: Critical, hold: 5 * time.Minute, Why: "it uses no key until custodians come", Next: "conclave ceremony unseal --identity FILE",
		what: func(f Facts) string { return when(f.Sealed, "the node is sealed") }},
	{Name: "tree-differs", Severity: Critical, Why: "a disk is damaged, or somebody has changed a log", Next: "conclave log verify",
		what: func(f Facts) string {
			return when(f.OtherTree, "the node's lifecycle log is not the one that others have")
		}},
	{Name: "disk-full", Severity: Critical, calm: 5 * time.Minute, Why: "on a full disk new keys are refused, and uses are not recorded", Next: "conclave help disk-full",
		what: func(f Facts) string { return f.Disk }},
	{Name: "clock-wrong", Severity: Warning, hold: time.Minute, Why: "while the clocks are in doubt keys may outlive their dates, and changes may be refused", Next: "conclave status",
		what: func(f Facts) string { return f.Clock }},
	{Name: "usage-log-full", Severity: Critical, Why: "uses that are not recorded cannot be audited", Next: "conclave help audit",
		what: func(f Facts) string { return f.UsageLog }},
	{Name: "usage-log-cut", Severity: Critical, Why: "somebody may have removed or rewritten records of uses", Next: "conclave help audit",
		what: func(f Facts) string { return f.Anchor }},
	{Name: "logs-filling", Severity: Warning, hold: time.Minute, Why: "a full usage log records no uses", Next: "conclave help archive",
		what: func(f Facts) string { return when(f.UsageLog == "", "%s", f.Logs) }},
	{Name: "receiver-behind", Severity: Warning, hold: time.Minute, Why: "the SIEM or the chat does not see what happens, and forwarded classes may be refused", Next: "conclave status",
		what: func(f Facts) string { return count(f.Receivers, "receiver is", "receivers are", "behind") }},
	{Name: "refusals-repeated", Severity: Warning, Needs: overseers, calm: RefusalsWithin, Why: `a client is broken or hostile; the node's log has "request refused" with who and from where`, Next: "conclave help audit",
		what: func(f Facts) string {
			return when(f.Refused >= ManyRefusals, "%d requests were refused within 5 minutes", f.Refused)
		}},
	{Name: "backup-failed", Severity: Warning, Why: "what is not in a backup is lost with the cluster", Next: "conclave status",
		what: func(f Facts) string { return when(f.BackupFailed, "the node's latest backup failed") }},
	{Name: "backup-old", Severity: Critical, hold: 30 * time.Minute, Why: "what is not in a backup is lost with the cluster", Next: "conclave help backup", what: oldBackup},
	{Name: "node-certificate-ending", Severity: Critical, hold: 15 * time.Minute, Why: "clients will refuse the node; it is renewed only while a node is unsealed", Next: "conclave help certificates",
		what: func(f Facts) string { return ending(f, "the node's certificate", f.Certificate, 14*day) }},
	{Name: "authority-ending", Severity: Critical, Cluster: true, Why: "clients will refuse every node", Next: "conclave help certificates",
		what: func(f Facts) string { return ending(f, "the cluster's authority", f.Authority, 21*day) }},
	{Name: "administrator-ending", Severity: Critical, Cluster: true, slow: true, Why: "without an administrator, custodians must meet to appoint one", Next: "conclave help last-administrator", what: lastAdministrator},
	{Name: "clients-ending", Severity: Warning, Cluster: true, Needs: overseers, slow: true, Why: "they will be refused", Next: "conclave pki list",
		what: func(f Facts) string {
			return count(f.State.Schedule().CountExpiring(f.Now), "client has", "clients have", "only certificates or tokens in the last tenth of their life")
		}},
	{Name: "keys-ending", Severity: Warning, Cluster: true, Needs: overseers, slow: true, Why: "no new version follows, so they will sign and encrypt no more", Next: "conclave key list -o json",
		what: func(f Facts) string {
			return count(f.State.Schedule().CountEnding(f.Now.Add(30*day), maxDates), "key is", "keys are", "deactivated within 30 days")
		}},
	{Name: "keys-stolen-twins", Severity: Warning, Cluster: true, Needs: overseers, slow: true, Why: "a thief has them, and they are not reported; key get of the compromised key names them", Next: "conclave help stolen-key",
		what: func(f Facts) string {
			return count(fsm.CountStolenTwins(f.State), "key is", "keys are", "the same as a compromised one")
		}},
	{Name: "issuers-ending", Severity: Warning, Cluster: true, Needs: overseers, slow: true, Why: "what they issue ends early, and then they issue nothing", Next: "conclave ca list",
		what: func(f Facts) string {
			return count(fsm.IssuersOf(f.State).CountEnding(f.Now.Add(30*day)), "certificate authority needs", "certificate authorities need", "the next certificate")
		}},
	{Name: "issuers-distrusted", Severity: Warning, Cluster: true, Needs: overseers, slow: true, Why: "verifiers refuse what they issue, or soon will", Next: "conclave ca list",
		what: func(f Facts) string {
			return count(fsm.IssuersOf(f.State).CountDistrusted(), "certificate authority is", "certificate authorities are", "revoked, or below one that is revoked or compromised")
		}},
	{Name: "rotations-overdue", Severity: Warning, Cluster: true, Needs: overseers, slow: true, hold: 5 * time.Minute, Why: "keys are used for longer than is allowed; the cluster rotates only while it is unsealed", Next: "conclave status",
		what: func(f Facts) string {
			dates := f.State.Schedule()
			return count(dates.Count(f.Now.Add(-time.Hour), fsm.DueRotate)+dates.CountWorn(maxDates), "rotation is", "rotations are", "overdue")
		}},
	{Name: "drills-overdue", Severity: Warning, Cluster: true, Needs: []fsm.Action{fsm.ReadLog, fsm.ReadCeremonies}, Why: "nobody knows whether their shares still exist", Next: "conclave ceremony drill --identity FILE",
		what: func(f Facts) string {
			return count(those(f.State.Ceremonies().Drills(), func(d fsm.Drill) bool { return d.Overdue(f.Now) }), "custodian has", "custodians have", "shown no share for 180 days")
		}},
	{Name: "reviews-overdue", Severity: Warning, Cluster: true, Needs: overseers, slow: true, Why: "they stay in force, and nobody has said that they are still needed", Next: "conclave grants list --overdue",
		what: func(f Facts) string {
			return count(those(f.State.Access().Grants(), func(g *fsm.Grant) bool { return !g.Deny && f.Now.After(g.ReviewBy) }), "grant is", "grants are", "past the date of review")
		}},
	{Name: "approvals-waiting", Severity: Warning, Cluster: true, Needs: overseers, slow: true, Why: "a request ends after 24 hours, and its command is not carried out", Next: "conclave request list",
		what: func(f Facts) string {
			as := f.State.Approvals()
			return count(those(as.Requests(), func(r *fsm.ChangeRequest) bool { return r.Open(f.Now) && !as.Approved(r) }), "request waits", "requests wait", "for approval")
		}},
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

func lastAdministrator(f Facts) string {
	until := f.State.AdministratorsUntil(f.Now)
	if until.IsZero() {
		return "no administrator's certificate is valid"
	}
	return ending(f, "the last administrator's certificate", until.Time(), 21*day)
}

func oldBackup(f Facts) string {
	if f.BackupAt.IsZero() {
		return when(f.BackupEvery != 0, "the node has no backup")
	}
	return when(f.BackupEvery != 0 && f.Now.Time().Sub(f.BackupAt) > 2*f.BackupEvery, "the node's newest backup is of %s", f.BackupAt.UTC().Format("2006-01-02 15:04 MST"))
}

// Alert is a rule that is raised.
type Alert struct {
	Name  string   `cbor:"name" json:"name"`
	Node  string   `cbor:"-" json:"-"` // that it is about, as Merge says; empty: the cluster
	Since fsm.Time `cbor:"since" json:"since"`
	What  string   `cbor:"what" json:"what"`
}

// Rule of an alert. One that only a newer release knows is shown to those who may read the log.
func (a Alert) Rule() Rule {
	if i := slices.IndexFunc(Rules, func(r Rule) bool { return r.Name == a.Name }); i >= 0 {
		return Rules[i]
	}
	return Rule{Name: a.Name, Severity: Warning, Needs: overseers, Why: "a node with a newer release says so", Next: "conclave help alerts"}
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
			if r.Needs == nil || slices.ContainsFunc(r.Needs, may) {
				all = append(all, a)
			}
		}
	}
	slices.SortFunc(all, func(a, b Alert) int {
		return cmp.Or(cmp.Compare(a.Rule().Severity, b.Rule().Severity), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Since, b.Since), cmp.Compare(a.What, b.What))
	})
	all = slices.CompactFunc(all, func(a, b Alert) bool { return a.Name == b.Name && a.Node == b.Node })
	if len(silent) == 0 {
		return all
	}
	if i := slices.IndexFunc(all, func(a Alert) bool { return a.Name == NodeGone }); i >= 0 {
		all[i].What = gone(silent)
		return all
	}
	return append(all, Alert{Name: NodeGone, What: gone(silent)})
}

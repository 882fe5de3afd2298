package alert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// promRule is a rule for Prometheus. A row of Rules that no promRule names gets one from its own fields.
type promRule struct {
	name string
	// of names the rows of Rules that it reports. The first gives the defaults of severity, wait and expr.
	// It is empty for what only Prometheus can see, such as rates and failed scrapes. Those rules have their own severity.
	of                         []string
	severity                   string
	wait                       time.Duration
	expr, summary, description string
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }

// promRules keep their names and severities, because people's routes and silences have them.
var promRules = []promRule{
	{name: "ConclaveNodeDown", severity: Warning, wait: 2 * time.Minute,
		expr:        `up{job=~"conclave.*"} == 0`,
		summary:     `{{ $labels.instance }} cannot be scraped.`,
		description: "Run conclave status. If the node is healthy, check the credential of Prometheus."},
	{name: "ConclaveMemberGone", of: []string{"node-gone"}, wait: 5 * time.Minute,
		expr:        `max by (job, member) (conclave_member_gone) == 1`,
		summary:     "Other nodes receive no gossip from node {{ $labels.member }}.",
		description: `Start it, or check its gossip port. See conclave help machine-replaced.`},
	{name: "ConclaveNoNodeServes", of: []string{NoNodeServes}, wait: time.Minute,
		expr:        `max by (job) (up{job=~"conclave.*"}) unless on (job) conclave_serving == 1`,
		summary:     `No node that can be scraped uses keys.`,
		description: `Run conclave status; it says why.`},
	{name: "ConclaveNoLeader", severity: Critical, wait: time.Minute,
		expr:        `max by (job) (conclave_has_leader) == 0`,
		summary:     `The cluster has no leader.`,
		description: "Start the missing nodes, or repair the network. See conclave help quorum-lost."},
	{name: "ConclaveSealed", of: []string{"node-sealed"},
		expr:        `conclave_sealed == 1 and conclave_should_serve == 1`,
		summary:     `{{ $labels.instance }} is sealed.`,
		description: `Call the custodians. See conclave help unseal.`},
	{name: "ConclaveRestartedWithoutCustodians", of: []string{"node-restarted"}, severity: Warning,
		expr: fmt.Sprintf(`time() - max by (member) (conclave_member_restarted_timestamp_seconds > 0) < %d`,
			seconds(restartShown)),
		summary:     `{{ $labels.member }} has restarted, and another node has unsealed it.`,
		description: `If nobody restarted it, somebody else has the machine. See conclave help machine-stolen.`},
	{name: "ConclaveMasterExposed", of: []string{"master-exposed"},
		expr:        `max(conclave_master_exposed) == 1`,
		summary:     "An unauthorised person has the master key, or enough shares of it.",
		description: `conclave status says who. See conclave help rotate-master.`},
	{name: "ConclaveDrillOverdue", of: []string{"drills-overdue"},
		expr:        `max(conclave_drills_overdue) > 0`,
		summary:     "A custodian has not proved possession of their share for 180 days.",
		description: `conclave status says who. See conclave help custodians.`},
	{name: "ConclaveRotationUnfinished", of: []string{"master-rotation-unfinished"}, severity: Warning,
		expr:        `max(conclave_master_rotating) == 1`,
		summary:     "The former master key is not erased yet.",
		description: `conclave status says what is missing. See conclave help rotate-master.`},
	{name: "ConclaveNoLease", of: []string{"node-no-lease"},
		expr:        `conclave_serving == 0 and conclave_sealed == 0 and conclave_should_serve == 1`,
		summary:     `{{ $labels.instance }} is unsealed, but has no lease to use keys.`,
		description: `Check its connection to the leader. On its machine, conclave health says why.`},
	{name: "ConclaveManyElections", severity: Warning, wait: time.Minute,
		expr:        `max by (job) (changes(conclave_raft_term[15m])) > 3`,
		summary:     `The cluster keeps electing leaders.`,
		description: `Look for a slow disk or network with conclave doctor.`},
	{name: "ConclaveLagging", severity: Warning, wait: 5 * time.Minute,
		expr:        `conclave_applied_index < on (job) group_left max by (job) (conclave_applied_index offset 2m)`,
		summary:     `{{ $labels.instance }} lacks entries that another node had two minutes ago.`,
		description: `Check its disk and network with conclave doctor.`},
	{name: "ConclaveRestrictionPending", severity: Critical, wait: time.Minute,
		expr:        `max by (job) (conclave_restriction_pending_seconds and conclave_is_leader == 1) > 120`,
		summary:     "A restriction, such as a revocation, is not yet in force on every node.",
		description: `Run conclave status, and read the log of the leader.`},
	{name: "ConclaveTrouble", of: []string{"consensus-trouble", "receiver-behind"},
		expr:        `conclave_trouble == 1`,
		summary:     `{{ $labels.instance }} has trouble with its {{ $labels.part }}.`,
		description: `Run conclave status; it says why.`},
	{name: "ConclaveRotationsOverdue", of: []string{"rotations-overdue"}, wait: time.Hour,
		expr:        `min by (job) (conclave_rotations_overdue) > 0`,
		summary:     `{{ $value }} rotations are overdue.`,
		description: `Check that the cluster is unsealed. The log of the leader says what was refused.`},
	{name: "ConclaveTransitionsOverdue", severity: Warning, wait: 15 * time.Minute,
		expr:        `min by (job) (conclave_transitions_overdue) > 0`,
		summary:     `{{ $value }} activations, deactivations or destructions are overdue.`,
		description: `Check the clocks with conclave status. The log of the leader says what was refused.`},
	{name: "ConclaveKeysRunningOut", of: []string{"keys-running-out"}, severity: Warning, wait: time.Hour,
		expr: fmt.Sprintf(`max by (job) (conclave_keys_left <= conclave_keys / %d)`,
			scarceDivisor),
		summary:     `The cluster has room for only {{ $value }} more keys.`,
		description: `Destroy keys that nobody needs, or plan another cluster.`},
	{name: "ConclaveNodeCertificateExpiring", of: []string{"node-certificate-ending"},
		expr: fmt.Sprintf(`conclave_certificate_expiry_timestamp_seconds{certificate="node"} - time() < %d`,
			seconds(nodeCertificateWithin)),
		summary:     "The certificate of {{ $labels.instance }} expires within 14 days.",
		description: `Nodes renew theirs only while a node is unsealed. See conclave help certificates.`},
	{name: "ConclaveCertificateExpiring", of: []string{"authority-ending", "administrator-ending"}, wait: 15 * time.Minute,
		expr: fmt.Sprintf(`max by (job, certificate) (conclave_certificate_expiry_timestamp_seconds{certificate!="node"}) - time() < %d`,
			seconds(authorityWithin)),
		summary:     "The last certificate of the {{ $labels.certificate }} expires within 21 days.",
		description: `Renew it. See conclave help certificates.`},
	{name: "ConclaveClientsExpiring", of: []string{"clients-ending"}, wait: 15 * time.Minute,
		summary:     "Certificates or tokens are about to expire, or have expired while in use.",
		description: "Run conclave report calendar --alert clients-ending. Renew or replace them, and revoke those that are retired."},
	{name: "ConclaveBackupFailed", of: []string{"backup-failed"}, wait: 30 * time.Minute,
		expr:        `conclave_backup_failed == 1`,
		summary:     `The latest backup of {{ $labels.instance }} failed.`,
		description: `Run conclave status as an administrator; it says why.`},
	{name: "ConclaveBackupOld", of: []string{"backup-old"},
		expr: fmt.Sprintf(`min by (job) ((time() - conclave_backup_timestamp_seconds) / conclave_backup_interval_seconds) > %d`,
			missedBackups),
		summary:     `The last two backups are missing.`,
		description: `Run conclave status. See conclave help backup.`},
	{name: "ConclaveNoBackups", severity: Warning, wait: time.Hour,
		expr:        `max by (job) (conclave_node_info) unless on (job) conclave_backup_interval_seconds` + unlessBackupsDeclined,
		summary:     `No running node saves backups.`,
		description: `See conclave help backup. Remove this rule if another program saves them.`},
	{name: "ConclaveBackupNever", of: []string{"backup-never"},
		expr:        `min by (job) (conclave_alert{name="backup-never"}) == 1` + unlessBackupsDeclined,
		summary:     `No node schedules backups, and a key is newer than the last manual backup.`,
		description: `Run conclave backup save, or schedule backups. See conclave help backup.`},
	{name: "ConclaveDiskFilling", severity: Warning, wait: time.Hour,
		expr:        `conclave_disk_time_left_seconds < 7 * 86400`,
		summary:     "The disk of {{ $labels.instance }} will be full within a week.",
		description: `See conclave help disk-full.`},
	{name: "ConclaveDiskFull", of: []string{"disk-full"}, wait: 5 * time.Minute,
		expr:        `conclave_disk_time_left_seconds < 6 * 3600`,
		summary:     `The disk of {{ $labels.instance }} is full, or will be within 6 hours.`,
		description: `See conclave help disk-full.`},
	{name: "ConclaveUsageLogFilling", of: []string{"logs-filling"}, wait: time.Hour,
		expr:        `conclave_usage_log_time_left_seconds < 7 * 86400`,
		summary:     "The usage log of {{ $labels.instance }} will be full within a week.",
		description: `See conclave help archive.`},
	{name: "ConclaveUsageLogFull", of: []string{"usage-log-full"}, wait: 5 * time.Minute,
		expr:        `conclave_usage_log_time_left_seconds < 6 * 3600`,
		summary:     `The usage log of {{ $labels.instance }} is full, or will be within 6 hours.`,
		description: `Uses of keys are then not recorded, or refused. See conclave help archive.`},
	{name: "ConclaveUsesFailing", severity: Critical, wait: 10 * time.Minute,
		expr: `sum by (job, instance) (rate(conclave_calls_total{service="Crypto", ` +
			`outcome=~"UNAVAILABLE|DEADLINE|INTERNAL"}[5m])) / sum by (job, instance) ` +
			`(rate(conclave_calls_total{service="Crypto"}[5m])) > 0.05 and on (job, instance) conclave_serving == 1`,
		summary:     `{{ $labels.instance }} fails more than 5 % of the uses of keys.`,
		description: `Check its HSM and its usage log. Take it out with conclave node drain.`},
	{name: "ConclaveUsesSlow", severity: Warning, wait: 10 * time.Minute,
		expr: `histogram_quantile(0.99, sum by (job, instance, action, le) ` +
			`(rate(conclave_call_duration_seconds_bucket{service="Crypto"}[5m]))) > 0.5`,
		summary:     `One in 100 calls of {{ $labels.action }} takes over 0.5 s at {{ $labels.instance }}.`,
		description: `Check its CPU, disk and HSM.`},
	{name: "ConclaveInternalErrors", severity: Warning, wait: time.Minute,
		expr:        `increase(conclave_refusals_total{kind="INTERNAL"}[15m]) > 0`,
		summary:     `A call failed inside {{ $labels.instance }}.`,
		description: `The log of the node says why.`},
	{name: "ConclaveManyRefusals", severity: Warning, wait: 10 * time.Minute,
		expr: `sum by (job, kind) ` +
			`(rate(conclave_refusals_total{kind=~"UNAUTHENTICATED|DENIED|KEY_STATE|BUDGET|LIMIT"}[5m])) > 1`,
		summary:     `More than one call a second is refused as {{ $labels.kind }}.`,
		description: `A client is broken or hostile. Look for "refused" in the logs of the nodes.`},
	{name: "ConclavePortRefusals", severity: Warning, wait: 10 * time.Minute,
		expr:        `rate(conclave_port_refusals_total[5m]) > 10`,
		summary:     "{{ $labels.instance }} rejects more than 10 connections or calls a second.",
		description: `Look for "connection refused" in its log.`},
	{name: "ConclaveSpansDropped", severity: Warning, wait: 30 * time.Minute,
		expr:        `rate(conclave_spans_dropped_total[5m]) > 0`,
		summary:     `{{ $labels.instance }} drops traces.`,
		description: `Check the collector, or lower traces.sample.`},
	{name: "ConclaveNodeAlone", of: []string{"node-alone"}, wait: 2 * time.Minute,
		summary:     `{{ $labels.instance }} reaches no leader.`,
		description: `Run conclave status; it says who is missing.`},
	{name: "ConclaveTreeDiffers", of: []string{"tree-differs"},
		summary:     "The lifecycle log of {{ $labels.instance }} differs from that of the other nodes.",
		description: `Revocations may have been undone. See conclave help history-differs.`},
	{name: "ConclaveUsageLogCut", of: []string{"usage-log-cut"},
		summary:     `The usage log of {{ $labels.instance }} lacks records that were anchored.`,
		description: `Keep a copy of its files, and run conclave usage verify --node.`},
	{name: "ConclaveClockWrong", of: []string{"clock-wrong"},
		summary:     "The clock of {{ $labels.instance }} differs from the other nodes' clocks, or all clocks are in doubt.",
		description: `Run conclave status.`},
	{name: "ConclaveRefusalsRepeated", of: []string{"refusals-repeated"},
		summary:     `{{ $labels.instance }} refused 50 requests within 5 minutes.`,
		description: `Look for "request refused" in its log.`},
	{name: "ConclaveKeysEnding", of: []string{"keys-ending"}, wait: 15 * time.Minute,
		summary:     "Keys will be deactivated within 30 days, with no new version to replace them.",
		description: `Run conclave alerts as an auditor or administrator.`},
	{name: "ConclaveKeysStolenTwins", of: []string{"keys-stolen-twins"}, wait: 15 * time.Minute,
		summary:     "Keys that are not reported as compromised have the same material as a compromised key.",
		description: `Run conclave help stolen-key.`},
	{name: "ConclaveIssuersEnding", of: []string{"issuers-ending"}, wait: 15 * time.Minute,
		summary:     `Certificate authorities need their next certificate.`,
		description: `Run conclave ca list.`},
	{name: "ConclaveIssuersDistrusted", of: []string{"issuers-distrusted"}, wait: 15 * time.Minute,
		summary:     `Certificate authorities are revoked, or below one that is revoked or compromised.`,
		description: `Run conclave ca list.`},
	{name: "ConclaveReviewsOverdue", of: []string{"reviews-overdue"}, wait: 15 * time.Minute,
		summary:     "Grants are past their review date.",
		description: `Run conclave grant list --overdue.`},
	{name: "ConclaveApprovalsWaiting", of: []string{"approvals-waiting"}, wait: time.Hour,
		summary:     `Requests have waited for approval for an hour.`,
		description: `Run conclave request list.`},
	eventsRule("ConclaveMisuse", Critical),
	eventsRule("ConclaveMisuseWarning", Warning),
}

// eventsRule has the time of the latest event as a label, so that each event is a new alert for Alertmanager.
func eventsRule(name, severity string) promRule {
	return promRule{name: name, severity: severity,
		expr:        fmt.Sprintf(`count_values by (job) ("raised", max by (job) (%s{severity=%q}) > 0)`, eventTime, severity),
		summary:     "An event of misuse is open.",
		description: "Run conclave alerts as an administrator, an auditor or a security officer."}
}

const eventTime = "conclave_alert_event_timestamp_seconds"

// unlistedRule reports the alerts that a later release adds, because operators keep their copy of the file across upgrades. Each
// alert has the severity that the node gives it, so that it takes the same route as it will with its own rule.
func unlistedRule(listed []string) promRule {
	return promRule{name: "ConclaveUnlistedAlert", severity: `"{{ $labels.severity }}"`,
		expr:        fmt.Sprintf("max by (job, name, severity) (conclave_alert{name!~%q}) == 1", strings.Join(listed, "|")),
		summary:     "A node has raised the alert {{ $labels.name }}, for which this file has no rule.",
		description: "Run conclave alerts. Then replace alerts.yml with that of the release that the nodes run."}
}

// PrometheusRules returns the contents of alerts.yml.
func PrometheusRules() string {
	all := slices.Clone(promRules)
	var listed []string
	for _, r := range Rules {
		if !r.Watched() {
			continue
		}
		listed = append(listed, r.Name)
		if !slices.ContainsFunc(promRules, func(p promRule) bool { return slices.Contains(p.of, r.Name) }) {
			all = append(all, r.promRule())
		}
	}
	all = append(all, unlistedRule(listed))
	text := `# Generated from vault/health/alert by "make generate".
# Alert rules for Prometheus; see "conclave help monitoring". Each cluster is one job, whose name begins with "conclave".
groups:
  - name: conclave
    rules:`
	for _, p := range all {
		text += p.withDefaults().yaml()
	}
	return text
}

func (r Rule) promRule() promRule {
	name := "Conclave"
	for word := range strings.SplitSeq(r.Name, "-") {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	return promRule{name: name, of: []string{r.Name}, summary: r.Name + ": " + r.Why + ".", description: "Run " + r.Next + "."}
}

func (p promRule) withDefaults() promRule {
	if len(p.of) == 0 {
		return p
	}
	r := Alert{Name: p.of[0]}.Rule()
	p.severity = cmp.Or(p.severity, r.Severity)
	if p.expr != "" {
		p.wait = cmp.Or(p.wait, r.hold)
		return p
	}
	p.expr = fmt.Sprintf("conclave_alert{name=%q}", r.Name) // the node has waited for r.hold already
	if r.Cluster {
		p.expr = "max by (job) (" + p.expr + ")"
	}
	p.expr += " == 1"
	return p
}

func (p promRule) yaml() string {
	return fmt.Sprintf(`
      - alert: %s
        expr: %s
%s        labels: {severity: %s}
        annotations:
          summary: %q
          description: %q
`, p.name, p.expr, when(p.wait > 0, "        for: %dm\n", p.wait/time.Minute), p.severity, p.summary, p.description)
}

// unlessBackupsDeclined ends an expression that must not fire while the settings of every node say "backup: none".
const unlessBackupsDeclined = ` unless on (job) min by (job) (conclave_backup_declined) == 1`

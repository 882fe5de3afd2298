# Generated from vault/health/alert by "make generate".
# Alert rules for Prometheus; see "conclave help monitoring". Each cluster is one job, whose name begins with "conclave".
groups:
  - name: conclave
    rules:
      - alert: ConclaveNodeDown
        expr: up{job=~"conclave.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          description: "Run conclave status. If the node is healthy, check the credential of Prometheus."

      - alert: ConclaveMemberGone
        expr: max by (job, member) (conclave_member_gone) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Other nodes receive no gossip from node {{ $labels.member }}."
          description: "Start it, or check its gossip port. See conclave help machine-replaced."

      - alert: ConclaveNoNodeServes
        expr: max by (job) (up{job=~"conclave.*"}) unless on (job) conclave_serving == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node that can be scraped uses keys."
          description: "Run conclave status; it says why."

      - alert: ConclaveNoLeader
        expr: max by (job) (conclave_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader."
          description: "Start the missing nodes, or repair the network. See conclave help quorum-lost."

      - alert: ConclaveSealed
        expr: conclave_sealed == 1 and conclave_should_serve == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is sealed."
          description: "Call the custodians. See conclave help unseal."

      - alert: ConclaveRestartedWithoutCustodians
        expr: time() - max by (member) (conclave_member_restarted_timestamp_seconds > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has restarted, and another node has unsealed it."
          description: "If nobody restarted it, somebody else has the machine. See conclave help machine-stolen."

      - alert: ConclaveMasterExposed
        expr: max(conclave_master_exposed) == 1
        labels: {severity: critical}
        annotations:
          summary: "An unauthorised person has the master key, or enough shares of it."
          description: "conclave status says who. See conclave help rotate-master."

      - alert: ConclaveDrillOverdue
        expr: max(conclave_drills_overdue) > 0
        labels: {severity: warning}
        annotations:
          summary: "A custodian has not proved possession of their share for 180 days."
          description: "conclave status says who. See conclave help custodians."

      - alert: ConclaveRotationUnfinished
        expr: max(conclave_master_rotating) == 1
        for: 1440m
        labels: {severity: warning}
        annotations:
          summary: "The former master key is not erased yet."
          description: "conclave status says what is missing. See conclave help rotate-master."

      - alert: ConclaveNoLease
        expr: conclave_serving == 0 and conclave_sealed == 0 and conclave_should_serve == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is unsealed, but has no lease to use keys."
          description: "Check its connection to the leader. On its machine, conclave health says why."

      - alert: ConclaveManyElections
        expr: max by (job) (changes(conclave_raft_term[15m])) > 3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The cluster keeps electing leaders."
          description: "Look for a slow disk or network with conclave doctor."

      - alert: ConclaveLagging
        expr: conclave_applied_index < on (job) group_left max by (job) (conclave_applied_index offset 2m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks entries that another node had two minutes ago."
          description: "Check its disk and network with conclave doctor."

      - alert: ConclaveRestrictionPending
        expr: max by (job) (conclave_restriction_pending_seconds and conclave_is_leader == 1) > 120
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A restriction, such as a revocation, is not yet in force on every node."
          description: "Run conclave status, and read the log of the leader."

      - alert: ConclaveTrouble
        expr: conclave_trouble == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has trouble with its {{ $labels.part }}."
          description: "Run conclave status; it says why."

      - alert: ConclaveRotationsOverdue
        expr: min by (job) (conclave_rotations_overdue) > 0
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} rotations are overdue."
          description: "Check that the cluster is unsealed. The log of the leader says what was refused."

      - alert: ConclaveTransitionsOverdue
        expr: min by (job) (conclave_transitions_overdue) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} activations, deactivations or destructions are overdue."
          description: "Check the clocks with conclave status. The log of the leader says what was refused."

      - alert: ConclaveKeysRunningOut
        expr: max by (job) (conclave_keys_left <= conclave_keys / 4)
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has room for only {{ $value }} more keys."
          description: "Destroy keys that nobody needs, or plan another cluster."

      - alert: ConclaveNodeCertificateExpiring
        expr: conclave_certificate_expiry_timestamp_seconds{certificate="node"} - time() < 1209600
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days."
          description: "Nodes renew theirs only while a node is unsealed. See conclave help certificates."

      - alert: ConclaveCertificateExpiring
        expr: max by (job, certificate) (conclave_certificate_expiry_timestamp_seconds{certificate!="node"}) - time() < 1814400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The last certificate of the {{ $labels.certificate }} expires within 21 days."
          description: "Renew it. See conclave help certificates."

      - alert: ConclaveClientsExpiring
        expr: max by (job) (conclave_alert{name="clients-ending"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Certificates or tokens are about to expire, or have expired while in use."
          description: "Run conclave report calendar --alert clients-ending. Renew or replace them, and revoke those that are retired."

      - alert: ConclaveBackupFailed
        expr: conclave_backup_failed == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The latest backup of {{ $labels.instance }} failed."
          description: "Run conclave status as an administrator; it says why."

      - alert: ConclaveBackupOld
        expr: min by (job) ((time() - conclave_backup_timestamp_seconds) / conclave_backup_interval_seconds) > 2
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "The last two backups are missing."
          description: "Run conclave status. See conclave help backup."

      - alert: ConclaveNoBackups
        expr: max by (job) (conclave_node_info) unless on (job) conclave_backup_interval_seconds unless on (job) min by (job) (conclave_backup_declined) == 1
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "No running node saves backups."
          description: "See conclave help backup. Remove this rule if another program saves them."

      - alert: ConclaveBackupNever
        expr: min by (job) (conclave_alert{name="backup-never"}) == 1 unless on (job) min by (job) (conclave_backup_declined) == 1
        labels: {severity: warning}
        annotations:
          summary: "No node schedules backups, and a key is newer than the last manual backup."
          description: "Run conclave backup save, or schedule backups. See conclave help backup."

      - alert: ConclaveDiskFilling
        expr: conclave_disk_time_left_seconds < 7 * 86400
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a week."
          description: "See conclave help disk-full."

      - alert: ConclaveDiskFull
        expr: conclave_disk_time_left_seconds < 6 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, or will be within 6 hours."
          description: "See conclave help disk-full."

      - alert: ConclaveUsageLogFilling
        expr: conclave_usage_log_time_left_seconds < 7 * 86400
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "The usage log of {{ $labels.instance }} will be full within a week."
          description: "See conclave help archive."

      - alert: ConclaveUsageLogFull
        expr: conclave_usage_log_time_left_seconds < 6 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The usage log of {{ $labels.instance }} is full, or will be within 6 hours."
          description: "Uses of keys are then not recorded, or refused. See conclave help archive."

      - alert: ConclaveUsesFailing
        expr: sum by (job, instance) (rate(conclave_calls_total{service="Crypto", outcome=~"UNAVAILABLE|DEADLINE|INTERNAL"}[5m])) / sum by (job, instance) (rate(conclave_calls_total{service="Crypto"}[5m])) > 0.05 and on (job, instance) conclave_serving == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} fails more than 5 % of the uses of keys."
          description: "Check its HSM and its usage log. Take it out with conclave node drain."

      - alert: ConclaveUsesSlow
        expr: histogram_quantile(0.99, sum by (job, instance, action, le) (rate(conclave_call_duration_seconds_bucket{service="Crypto"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in 100 calls of {{ $labels.action }} takes over 0.5 s at {{ $labels.instance }}."
          description: "Check its CPU, disk and HSM."

      - alert: ConclaveInternalErrors
        expr: increase(conclave_refusals_total{kind="INTERNAL"}[15m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A call failed inside {{ $labels.instance }}."
          description: "The log of the node says why."

      - alert: ConclaveManyRefusals
        expr: sum by (job, kind) (rate(conclave_refusals_total{kind=~"UNAUTHENTICATED|DENIED|KEY_STATE|BUDGET|LIMIT"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than one call a second is refused as {{ $labels.kind }}."
          description: "A client is broken or hostile. Look for \"refused\" in the logs of the nodes."

      - alert: ConclavePortRefusals
        expr: rate(conclave_port_refusals_total[5m]) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects more than 10 connections or calls a second."
          description: "Look for \"connection refused\" in its log."

      - alert: ConclaveSpansDropped
        expr: rate(conclave_spans_dropped_total[5m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops traces."
          description: "Check the collector, or lower traces.sample."

      - alert: ConclaveNodeAlone
        expr: conclave_alert{name="node-alone"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no leader."
          description: "Run conclave status; it says who is missing."

      - alert: ConclaveTreeDiffers
        expr: conclave_alert{name="tree-differs"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The lifecycle log of {{ $labels.instance }} differs from that of the other nodes."
          description: "Revocations may have been undone. See conclave help history-differs."

      - alert: ConclaveUsageLogCut
        expr: conclave_alert{name="usage-log-cut"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The usage log of {{ $labels.instance }} lacks records that were anchored."
          description: "Keep a copy of its files, and run conclave usage verify --node."

      - alert: ConclaveClockWrong
        expr: conclave_alert{name="clock-wrong"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other nodes' clocks, or all clocks are in doubt."
          description: "Run conclave status."

      - alert: ConclaveRefusalsRepeated
        expr: conclave_alert{name="refusals-repeated"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refused 50 requests within 5 minutes."
          description: "Look for \"request refused\" in its log."

      - alert: ConclaveKeysEnding
        expr: max by (job) (conclave_alert{name="keys-ending"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Keys will be deactivated within 30 days, with no new version to replace them."
          description: "Run conclave alerts as an auditor or administrator."

      - alert: ConclaveKeysStolenTwins
        expr: max by (job) (conclave_alert{name="keys-stolen-twins"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Keys that are not reported as compromised have the same material as a compromised key."
          description: "Run conclave help stolen-key."

      - alert: ConclaveIssuersEnding
        expr: max by (job) (conclave_alert{name="issuers-ending"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Certificate authorities need their next certificate."
          description: "Run conclave ca list."

      - alert: ConclaveIssuersDistrusted
        expr: max by (job) (conclave_alert{name="issuers-distrusted"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Certificate authorities are revoked, or below one that is revoked or compromised."
          description: "Run conclave ca list."

      - alert: ConclaveReviewsOverdue
        expr: max by (job) (conclave_alert{name="reviews-overdue"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Grants are past their review date."
          description: "Run conclave grant list --overdue."

      - alert: ConclaveApprovalsWaiting
        expr: max by (job) (conclave_alert{name="approvals-waiting"}) == 1
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "Requests have waited for approval for an hour."
          description: "Run conclave request list."

      - alert: ConclaveMisuse
        expr: count_values by (job) ("raised", max by (job) (conclave_alert_event_timestamp_seconds{severity="critical"}) > 0)
        labels: {severity: critical}
        annotations:
          summary: "An event of misuse is open."
          description: "Run conclave alerts as an administrator, an auditor or a security officer."

      - alert: ConclaveMisuseWarning
        expr: count_values by (job) ("raised", max by (job) (conclave_alert_event_timestamp_seconds{severity="warning"}) > 0)
        labels: {severity: warning}
        annotations:
          summary: "An event of misuse is open."
          description: "Run conclave alerts as an administrator, an auditor or a security officer."

      - alert: ConclaveLevelTooLow
        expr: max by (job) (conclave_alert{name="level-too-low"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "level-too-low: it serves no application, and runs no schedule, until the level is raised."
          description: "Run conclave level raise 7."

      - alert: ConclaveModuleHung
        expr: conclave_alert{name="module-hung"} == 1
        labels: {severity: critical}
        annotations:
          summary: "module-hung: it cannot use keys or accept connections until the call returns or the node restarts."
          description: "Run conclave help devices."

      - alert: ConclaveKeyDamaged
        expr: conclave_alert{name="key-damaged"} == 1
        labels: {severity: critical}
        annotations:
          summary: "key-damaged: the node cannot use them, and what they protect is lost if no node or backup can."
          description: "Run conclave help key-damaged."

      - alert: ConclaveIntegrityFailed
        expr: conclave_alert{name="integrity-failed"} == 1
        labels: {severity: critical}
        annotations:
          summary: "integrity-failed: the result was withheld, but the node's memory, processor or HSM is faulty."
          description: "Run conclave help integrity-failed."

      - alert: ConclaveHsmFailing
        expr: max by (job) (conclave_alert{name="hsm-failing"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "hsm-failing: that node cannot reliably use keys or accept connections."
          description: "Run conclave help monitoring."

      - alert: ConclaveDiskSlow
        expr: max by (job) (conclave_alert{name="disk-slow"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "disk-slow: revocations and elections may have to wait for that disk; CPU throttling can look the same."
          description: "Run conclave help monitoring."

      - alert: ConclaveStateDamaged
        expr: conclave_alert{name="state-damaged"} == 1
        labels: {severity: critical}
        annotations:
          summary: "state-damaged: the node saves no snapshot or backup, and erasures wait for it. A restart repairs it: restart one node at a time, after conclave node can-restart NODE."
          description: "Run conclave help state-damaged."

      - alert: ConclaveReplicasDiffer
        expr: max by (job) (conclave_alert{name="replicas-differ"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "replicas-differ: at least one group has a damaged record, and that may be the majority; save and rehearse a backup from each group before you restart or replace a node."
          description: "Run conclave help replicas-differ."

      - alert: ConclaveUsageLogSummarised
        expr: conclave_alert{name="usage-log-summarised"} == 1
        labels: {severity: warning}
        annotations:
          summary: "usage-log-summarised: a summary lacks the time and request ID of each use."
          description: "Run conclave help audit."

      - alert: ConclaveKeysNotBackedUp
        expr: conclave_alert{name="keys-not-backed-up"} == 1
        labels: {severity: critical}
        annotations:
          summary: "keys-not-backed-up: data that the new keys protect is lost with the cluster."
          description: "Run conclave status."

      - alert: ConclaveApproversEnding
        expr: max by (job) (conclave_alert{name="approvers-ending"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "approvers-ending: nothing that such a rule covers can be approved; the approvers must renew in time."
          description: "Run conclave report calendar --alert approvers-ending."

      - alert: ConclaveExternalCasEnding
        expr: max by (job) (conclave_alert{name="external-cas-ending"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "external-cas-ending: its clients will be refused; trust its next certificate in place of this one."
          description: "Run conclave report calendar --alert external-cas-ending."

      - alert: ConclaveKmipClientsEnding
        expr: max by (job) (conclave_alert{name="kmip-clients-ending"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "kmip-clients-ending: a database notices only at its next restart, and then does not start."
          description: "Run conclave help kmip."

      - alert: ConclaveKmipDuplicateNames
        expr: max by (job) (conclave_alert{name="kmip-duplicate-names"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "kmip-duplicate-names: a database that finds two objects under its key's name may use neither."
          description: "Run conclave kmip list --duplicates."

      - alert: ConclaveAwsCredentialsEnding
        expr: max by (job) (conclave_alert{name="aws-credentials-ending"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "aws-credentials-ending: without a valid credential, storage and databases at Amazon go offline; replace it there, then revoke it."
          description: "Run conclave aws credential list."

      - alert: ConclaveAwsMacKeysRotating
        expr: max by (job) (conclave_alert{name="aws-mac-keys-rotating"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "aws-mac-keys-rotating: a stored public key will reject new signatures, and a program that searches by MAC will miss its older records."
          description: "Run conclave help aws-kms."

      - alert: ConclaveAddressesEnding
        expr: max by (job) (conclave_alert{name="addresses-ending"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "addresses-ending: funds at the address of a version that no longer signs are lost; see conclave help pinned-keys."
          description: "Run conclave report calendar --alert addresses-ending."

      - alert: ConclaveWalletRescueUnsafe
        expr: max by (job) (conclave_alert{name="wallet-rescue-unsafe"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "wallet-rescue-unsafe: no rescue can be signed until the approvers agree to another address, because the funds would be lost at this one."
          description: "Run conclave wallet set-rules NAME --rules FILE."

      - alert: ConclaveHostCertificateEnding
        expr: conclave_alert{name="host-certificate-ending"} == 1
        labels: {severity: warning}
        annotations:
          summary: "host-certificate-ending: Amazon's KMS and other HTTPS clients will refuse the node."
          description: "Run conclave help aws-xks."

      - alert: ConclaveVersionsEndingInUse
        expr: max by (job) (conclave_alert{name="versions-ending-in-use"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "versions-ending-in-use: a caller still names such a version to sign, encrypt or compute MACs, and will be refused."
          description: "Run conclave key dependants --ending-within 30d."

      - alert: ConclaveDecryptionEnding
        expr: max by (job) (conclave_alert{name="decryption-ending"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "decryption-ending: data that is not re-encrypted by then can be decrypted only by exception."
          description: "Run conclave key dependants --ending-within 30d."

      - alert: ConclaveDecryptionEnded
        expr: max by (job) (conclave_alert{name="decryption-ended"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "decryption-ended: data that was not re-encrypted can be decrypted only by exception."
          description: "Run conclave report calendar --alert decryption-ended."

      - alert: ConclaveVersionsRunningOut
        expr: max by (job) (conclave_alert{name="versions-running-out"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "versions-running-out: such a key is no longer rotated, and stops at the end of its originator period."
          description: "Run conclave report calendar --alert versions-running-out."

      - alert: ConclaveIssuersStopped
        expr: max by (job) (conclave_alert{name="issuers-stopped"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "issuers-stopped: requests for certificates or tokens fail, including renewals."
          description: "Run conclave ca list."

      - alert: ConclaveIssuersWithoutCrl
        expr: max by (job) (conclave_alert{name="issuers-without-crl"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "issuers-without-crl: some verifiers refuse the valid certificates, and others accept the revoked ones."
          description: "Run conclave help ca-no-crl."

      - alert: ConclaveIssuersSameSubject
        expr: max by (job) (conclave_alert{name="issuers-same-subject"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "issuers-same-subject: Java and Mbed TLS refuse valid certificates when they check CRLs, because two CRLs have the same issuer name."
          description: "Run conclave help ca-same-subject."

      - alert: ConclaveIssuersAddressesOpen
        expr: max by (job) (conclave_alert{name="issuers-addresses-open"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "issuers-addresses-open: Java ignores the constraints of a root, and accepts certificates for any IP address from such a CA."
          description: "Run conclave help ca-constraints."

      - alert: ConclaveStepsStuck
        expr: max by (job) (conclave_alert{name="steps-stuck"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "steps-stuck: versions are not switched or destroyed as planned; a destruction waits for every node, and for an officer if it has no date."
          description: "Run conclave help stuck-steps."

      - alert: ConclaveRenewalsBlocked
        expr: max by (job) (conclave_alert{name="renewals-blocked"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "renewals-blocked: their certificates will be cut short, and then they stop issuing; the list gives the reason and the command for each."
          description: "Run conclave ca list."

      - alert: ConclaveSharesInconsistent
        expr: conclave_alert{name="shares-inconsistent"} == 1
        labels: {severity: critical}
        annotations:
          summary: "shares-inconsistent: not every threshold of custodians can unseal the cluster or open its backups."
          description: "Run conclave help inconsistent-shares."

      - alert: ConclaveRestartNeedsCustodians
        expr: conclave_alert{name="restart-needs-custodians"} == 1
        labels: {severity: warning}
        annotations:
          summary: "restart-needs-custodians: it stays sealed after a restart."
          description: "Run conclave help restart."

      - alert: ConclaveKeysHeld
        expr: max by (job) (conclave_alert{name="keys-held"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "keys-held: they cannot be used until somebody releases them."
          description: "Run conclave key release."

      - alert: ConclaveDestructionHeld
        expr: max by (job) (conclave_alert{name="destruction-held"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "destruction-held: such a version stays unusable, and is not destroyed, until an officer cancels the destruction or orders it again."
          description: "Run conclave key list --state destroy-scheduled."

      - alert: ConclaveVersionsKept
        expr: max by (job) (conclave_alert{name="versions-kept"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "versions-kept: a sign-off or a data lifetime was wrong, or a caller is; if such a version may go, run conclave key sign-off KEY --version N, and if it stays, cancel its held destruction or, if it has none, run conclave key sign-off KEY --withdraw --version N."
          description: "Run conclave help versions-kept."

      - alert: ConclaveRestrictionUnheard
        expr: max by (job) (conclave_alert{name="restriction-unheard"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "restriction-unheard: a restricted key may still decrypt there."
          description: "Run conclave help classes."

      - alert: ConclaveNetworkTimersShort
        expr: conclave_alert{name="network-timers-short"} == 1
        labels: {severity: warning}
        annotations:
          summary: "network-timers-short: no leader may last, and then no key can be used; remove the setting."
          description: "Run conclave status."

      - alert: ConclaveDatacenterMislabelled
        expr: max by (job) (conclave_alert{name="datacenter-mislabelled"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "datacenter-mislabelled: votes are spread by label, so the loss of one site may stop the cluster."
          description: "Run conclave help alerts."

      - alert: ConclaveLinkRelayed
        expr: conclave_alert{name="link-relayed"} == 1
        labels: {severity: warning}
        annotations:
          summary: "link-relayed: the link is slower, and depends on the relay."
          description: "Run conclave status."

      - alert: ConclaveLinkImpaired
        expr: conclave_alert{name="link-impaired"} == 1
        labels: {severity: warning}
        annotations:
          summary: "link-impaired: a node can stop serving; check the MTU and the firewall between the nodes, and both for CPU throttling."
          description: "Run conclave status."

      - alert: ConclaveDnsFailing
        expr: conclave_alert{name="dns-failing"} == 1
        labels: {severity: warning}
        annotations:
          summary: "dns-failing: a node that changes its IP address will not be found."
          description: "Run conclave help datacenters."

      - alert: ConclaveNetworkTimersLong
        expr: conclave_alert{name="network-timers-long"} == 1
        labels: {severity: notice}
        annotations:
          summary: "network-timers-long: failover and revocations take longer than necessary; remove the setting."
          description: "Run conclave status."

      - alert: ConclaveMasterMissing
        expr: max by (job) (conclave_alert{name="master-missing"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "master-missing: no key can be created or used."
          description: "Run conclave ceremony host."

      - alert: ConclaveRosterOutdated
        expr: max by (job) (conclave_alert{name="roster-outdated"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "roster-outdated: only nodes in the roster get shares and votes."
          description: "Run conclave ceremony roster."

      - alert: ConclaveAdministratorRenewalDue
        expr: max by (job) (conclave_alert{name="administrator-renewal-due"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "administrator-renewal-due: without an administrator, custodians must meet to appoint one."
          description: "Run conclave client-cert renew."

      - alert: ConclaveVersionsEnding
        expr: max by (job) (conclave_alert{name="versions-ending"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "versions-ending: a caller who names such a version to sign or encrypt will be refused."
          description: "Run conclave key dependants --ending-within 30d."

      - alert: ConclaveVersionsEnded
        expr: max by (job) (conclave_alert{name="versions-ended"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "versions-ended: they no longer sign or encrypt."
          description: "Run conclave key dependants --ending-within 30d."

      - alert: ConclaveDestructionComing
        expr: max by (job) (conclave_alert{name="destruction-coming"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "destruction-coming: a destruction can be cancelled only until its date."
          description: "Run conclave key dependants --ending-within 30d."

      - alert: ConclaveDestructionDone
        expr: max by (job) (conclave_alert{name="destruction-done"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "destruction-done: the cluster can no longer decrypt what they protected."
          description: "Run conclave key dependants --ending-within 30d."

      - alert: ConclaveKeysLapsed
        expr: max by (job) (conclave_alert{name="keys-lapsed"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "keys-lapsed: a job that runs rarely would be refused; the calendar names a help topic for each."
          description: "Run conclave report calendar --alert keys-lapsed."

      - alert: ConclaveClientsLapsed
        expr: max by (job) (conclave_alert{name="clients-lapsed"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "clients-lapsed: a job that runs rarely would be refused; replace each one, or revoke it."
          description: "Run conclave report calendar --alert clients-lapsed."

      - alert: ConclaveIdentitiesRunningOut
        expr: max by (job) (conclave_alert{name="identities-running-out"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "identities-running-out: no new name can get a credential or log in once the limit is reached."
          description: "Run conclave report calendar --alert identities-running-out."

      - alert: ConclaveRootsEnding
        expr: max by (job) (conclave_alert{name="roots-ending"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "roots-ending: a root is never replaced automatically, and every verifier needs the next one before it is used."
          description: "Run conclave help ca-root."

      - alert: ConclaveKeyCompromised
        expr: max by (job) (conclave_alert{name="key-compromised"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "key-compromised: what it protected may need to be replaced."
          description: "Run conclave help stolen-key."

      - alert: ConclaveNodeDrained
        expr: max by (job) (conclave_alert{name="node-drained"}) == 1
        labels: {severity: notice}
        annotations:
          summary: "node-drained: it cannot use keys, and it stays sealed after a restart."
          description: "Run conclave node undrain NODE."

      - alert: ConclaveUnlistedAlert
        expr: max by (job, name, severity) (conclave_alert{name!~"no-node-serves|level-too-low|node-alone|node-gone|node-sealed|module-hung|key-damaged|integrity-failed|hsm-failing|disk-slow|tree-differs|state-damaged|replicas-differ|disk-full|clock-wrong|usage-log-full|usage-log-summarised|usage-log-cut|logs-filling|receiver-behind|refusals-repeated|backup-never|backup-failed|backup-old|keys-not-backed-up|node-certificate-ending|authority-ending|administrator-ending|clients-ending|approvers-ending|external-cas-ending|kmip-clients-ending|kmip-duplicate-names|aws-credentials-ending|aws-mac-keys-rotating|addresses-ending|wallet-rescue-unsafe|host-certificate-ending|keys-ending|versions-ending-in-use|decryption-ending|decryption-ended|versions-running-out|keys-stolen-twins|issuers-ending|issuers-stopped|issuers-without-crl|issuers-same-subject|issuers-addresses-open|issuers-distrusted|rotations-overdue|steps-stuck|drills-overdue|renewals-blocked|reviews-overdue|approvals-waiting|master-exposed|shares-inconsistent|node-no-lease|consensus-trouble|restart-needs-custodians|keys-held|destruction-held|versions-kept|restriction-unheard|network-timers-short|datacenter-mislabelled|link-relayed|link-impaired|dns-failing|network-timers-long|node-restarted|master-missing|master-rotation-unfinished|keys-running-out|roster-outdated|administrator-renewal-due|versions-ending|versions-ended|destruction-coming|destruction-done|keys-lapsed|clients-lapsed|identities-running-out|roots-ending|key-compromised|node-drained"}) == 1
        labels: {severity: "{{ $labels.severity }}"}
        annotations:
          summary: "A node has raised the alert {{ $labels.name }}, for which this file has no rule."
          description: "Run conclave alerts. Then replace alerts.yml with that of the release that the nodes run."

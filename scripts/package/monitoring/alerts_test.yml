# promtool test rules alerts_test.yml
# Each check lists all alerts that fire at its time, so it also shows that the others are silent.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: n1 serves, n2 is sealed, n3 is cut off, n4 is a witness, n5 is drained
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="n1"}', values: 1+0x70}
      - {series: 'conclave_sealed{job="conclave", instance="n1"}', values: 0+0x70}
      - {series: 'conclave_should_serve{job="conclave", instance="n1"}', values: 1+0x70}
      - {series: 'conclave_serving{job="conclave", instance="n1"}', values: 1+0x70}
      - {series: 'up{job="conclave", instance="n2"}', values: 1+0x70}
      - {series: 'conclave_sealed{job="conclave", instance="n2"}', values: 1+0x70}
      - {series: 'conclave_should_serve{job="conclave", instance="n2"}', values: 1+0x70}
      - {series: 'conclave_serving{job="conclave", instance="n2"}', values: 0+0x70}
      - {series: 'up{job="conclave", instance="n3"}', values: 1+0x70}
      - {series: 'conclave_sealed{job="conclave", instance="n3"}', values: 0+0x70}
      - {series: 'conclave_should_serve{job="conclave", instance="n3"}', values: 1+0x70}
      - {series: 'conclave_serving{job="conclave", instance="n3"}', values: 0+0x70}
      - {series: 'up{job="conclave", instance="n4"}', values: 1+0x70}
      - {series: 'conclave_sealed{job="conclave", instance="n4"}', values: 1+0x70}
      - {series: 'conclave_should_serve{job="conclave", instance="n4"}', values: 0+0x70}
      - {series: 'conclave_serving{job="conclave", instance="n4"}', values: 0+0x70}
      - {series: 'up{job="conclave", instance="n5"}', values: 1+0x70}
      - {series: 'conclave_sealed{job="conclave", instance="n5"}', values: 0+0x70}
      - {series: 'conclave_should_serve{job="conclave", instance="n5"}', values: 0+0x70}
      - {series: 'conclave_serving{job="conclave", instance="n5"}', values: 0+0x70}
      - {series: 'conclave_has_leader{job="conclave", instance="n1"}', values: 1+0x70}
      - {series: 'conclave_has_leader{job="conclave", instance="n3"}', values: 0+0x70}
    promql_expr_test:
      - expr: &firing count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ConclaveSealed", instance="n2"}', value: 1}
          - {labels: '{alertname="ConclaveNoLease", instance="n3"}', value: 1}

  - name: the quorum is lost, and then the last node
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="n1"}', values: 1+0x9 0+0x9}
      - {series: 'conclave_serving{job="conclave", instance="n1"}', values: 0+0x9 stale}
      - {series: 'conclave_has_leader{job="conclave", instance="n1"}', values: 0+0x9 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ConclaveNoLeader"}', value: 1}
          - {labels: '{alertname="ConclaveNoNodeServes"}', value: 1}
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ConclaveNodeDown", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveNoNodeServes"}', value: 1}

  - name: n2 is only scraped earlier than n1, and n3 is stuck
    interval: 1m
    input_series:
      - {series: 'conclave_applied_index{job="conclave", instance="n1"}', values: 9000+9000x70}
      - {series: 'conclave_applied_index{job="conclave", instance="n2"}', values: 1000+9000x70}
      - {series: 'conclave_applied_index{job="conclave", instance="n3"}', values: 9000+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ConclaveLagging", instance="n3"}', value: 1}

  - name: the witness is gone
    interval: 1m
    input_series:
      - {series: 'conclave_member_gone{job="conclave", instance="n1", member="w"}', values: 0+0x9 1+0x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="ConclaveMemberGone"}', value: 1}

  - name: one election, and then many
    interval: 1m
    input_series:
      - {series: 'conclave_raft_term{job="conclave", instance="n1"}', values: 1 2+0x20 3+1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ConclaveManyElections"}', value: 1}

  - name: only the leader knows what is pending
    interval: 1m
    input_series:
      - {series: 'conclave_is_leader{job="conclave", instance="n1"}', values: 0+0x9 1+0x9}
      - {series: 'conclave_restriction_pending_seconds{job="conclave", instance="n1"}', values: 0+60x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="ConclaveRestrictionPending"}', value: 1}

  - name: a wrong clock stops the schedule
    interval: 1m
    input_series:
      - {series: 'conclave_trouble{job="conclave", instance="n1", part="clock"}', values: 1+0x70}
      - {series: 'conclave_trouble{job="conclave", instance="n2", part="clock"}', values: 0+0x70}
      - {series: 'conclave_rotations_overdue{job="conclave", instance="n1"}', values: 2+0x70}
      - {series: 'conclave_transitions_overdue{job="conclave", instance="n1"}', values: 1+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ConclaveTrouble", instance="n1"}', value: 1}
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="ConclaveTrouble", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveRotationsOverdue"}', value: 1}
          - {labels: '{alertname="ConclaveTransitionsOverdue"}', value: 1}

  - name: a node that is behind makes no rotation overdue
    interval: 1m
    input_series:
      - {series: 'conclave_rotations_overdue{job="conclave", instance="n1"}', values: 2+0x70}
      - {series: 'conclave_rotations_overdue{job="conclave", instance="n2"}', values: 0+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 61m
        exp_samples: []

  - name: certificates end, and the administrator renews
    interval: 1m
    input_series:
      - {series: 'conclave_certificate_expiry_timestamp_seconds{job="conclave", instance="n1", certificate="node"}', values: 1123200+0x70}
      - {series: 'conclave_certificate_expiry_timestamp_seconds{job="conclave", instance="n2", certificate="node"}', values: 1728000+0x70}
      - {series: 'conclave_certificate_expiry_timestamp_seconds{job="conclave", instance="n1", certificate="administrator"}', values: 1728000+0x20 7776000+0x20}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="clients-ending"}', values: 1+0x20 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ConclaveNodeCertificateExpiring", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveCertificateExpiring"}', value: 1}
          - {labels: '{alertname="ConclaveClientsExpiring"}', value: 1}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ConclaveNodeCertificateExpiring", instance="n1"}', value: 1}

  - name: backups of n1 fail, and later those of n2 stop
    interval: 1m
    input_series:
      - {series: 'conclave_node_info{job="conclave", instance="n1"}', values: 1+0x70}
      - {series: 'conclave_backup_failed{job="conclave", instance="n1"}', values: 1+0x70}
      - {series: 'conclave_backup_timestamp_seconds{job="conclave", instance="n1"}', values: 0+0x70}
      - {series: 'conclave_backup_interval_seconds{job="conclave", instance="n1"}', values: 60+0x70}
      - {series: 'conclave_backup_timestamp_seconds{job="conclave", instance="n2"}', values: 0+60x30 1800+0x40}
      - {series: 'conclave_backup_interval_seconds{job="conclave", instance="n2"}', values: 60+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="ConclaveBackupFailed", instance="n1"}', value: 1}
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="ConclaveBackupFailed", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveBackupOld"}', value: 1}

  - name: no node saves backups
    interval: 1m
    input_series:
      - {series: 'conclave_node_info{job="conclave", instance="n1"}', values: 1+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="ConclaveNoBackups"}', value: 1}

  - name: every node declines backups, and later one no longer does
    interval: 1m
    input_series:
      - {series: 'conclave_node_info{job="conclave", instance="n1"}', values: 1+0x140}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="backup-never"}', values: 1+0x140}
      - {series: 'conclave_backup_declined{job="conclave", instance="n1"}', values: 1+0x140}
      - {series: 'conclave_backup_declined{job="conclave", instance="n2"}', values: 1+0x70 0+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 65m
        exp_samples: []
      - expr: *firing
        eval_time: 135m
        exp_samples:
          - {labels: '{alertname="ConclaveNoBackups"}', value: 1}
          - {labels: '{alertname="ConclaveBackupNever"}', value: 1}

  - name: disks and the catalog fill up
    interval: 1m
    input_series:
      - {series: 'conclave_disk_time_left_seconds{job="conclave", instance="n1"}', values: 0+0x70}
      - {series: 'conclave_disk_time_left_seconds{job="conclave", instance="n2"}', values: 259200+0x70}
      - {series: 'conclave_disk_time_left_seconds{job="conclave", instance="n3"}', values: 2592000+0x70}
      - {series: 'conclave_keys{job="conclave", instance="n1"}', values: 900000+0x70}
      - {series: 'conclave_keys_left{job="conclave", instance="n1"}', values: 100000+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ConclaveDiskFull", instance="n1"}', value: 1}
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="ConclaveDiskFull", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveDiskFilling", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveDiskFilling", instance="n2"}', value: 1}
          - {labels: '{alertname="ConclaveKeysRunningOut"}', value: 1}

  - name: usage logs fill up
    interval: 1m
    input_series:
      - {series: 'conclave_usage_log_time_left_seconds{job="conclave", instance="n1"}', values: 3600+0x70}
      - {series: 'conclave_usage_log_time_left_seconds{job="conclave", instance="n2"}', values: 147600+0x70}
      - {series: 'conclave_usage_log_time_left_seconds{job="conclave", instance="n3"}', values: 2592000+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ConclaveUsageLogFull", instance="n1"}', value: 1}
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="ConclaveUsageLogFull", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveUsageLogFilling", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveUsageLogFilling", instance="n2"}', value: 1}

  - name: n1 fails and is slow, n2 is well, n3 is drained
    interval: 1m
    input_series:
      - {series: 'conclave_serving{job="conclave", instance="n1"}', values: 1+0x70}
      - {series: 'conclave_calls_total{job="conclave", instance="n1", service="Crypto", outcome="OK"}', values: 0+100x70}
      - {series: 'conclave_calls_total{job="conclave", instance="n1", service="Crypto", outcome="UNAVAILABLE"}', values: 0+10x70}
      - {series: 'conclave_serving{job="conclave", instance="n2"}', values: 1+0x70}
      - {series: 'conclave_calls_total{job="conclave", instance="n2", service="Crypto", outcome="OK"}', values: 0+100x70}
      - {series: 'conclave_calls_total{job="conclave", instance="n2", service="Crypto", outcome="UNAVAILABLE"}', values: 0+1x70}
      - {series: 'conclave_serving{job="conclave", instance="n3"}', values: 0+0x70}
      - {series: 'conclave_calls_total{job="conclave", instance="n3", service="Crypto", outcome="OK"}', values: 0+100x70}
      - {series: 'conclave_calls_total{job="conclave", instance="n3", service="Crypto", outcome="UNAVAILABLE"}', values: 0+100x70}
      - {series: 'conclave_call_duration_seconds_bucket{job="conclave", instance="n1", service="Crypto", action="key.sign", le="0.5"}', values: 0+90x70}
      - {series: 'conclave_call_duration_seconds_bucket{job="conclave", instance="n1", service="Crypto", action="key.sign", le="1"}', values: 0+100x70}
      - {series: 'conclave_call_duration_seconds_bucket{job="conclave", instance="n1", service="Crypto", action="key.sign", le="+Inf"}', values: 0+100x70}
      - {series: 'conclave_call_duration_seconds_bucket{job="conclave", instance="n2", service="Crypto", action="key.sign", le="0.5"}', values: 0+100x70}
      - {series: 'conclave_call_duration_seconds_bucket{job="conclave", instance="n2", service="Crypto", action="key.sign", le="1"}', values: 0+100x70}
      - {series: 'conclave_call_duration_seconds_bucket{job="conclave", instance="n2", service="Crypto", action="key.sign", le="+Inf"}', values: 0+100x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ConclaveUsesFailing", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveUsesSlow", instance="n1"}', value: 1}

  - name: one internal error is enough
    interval: 1m
    input_series:
      - {series: 'conclave_refusals_total{job="conclave", instance="n1", kind="INTERNAL"}', values: 0 0 1+0x40}
      - {series: 'conclave_refusals_total{job="conclave", instance="n1", kind="NOT_FOUND"}', values: 0+600x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ConclaveInternalErrors", instance="n1"}', value: 1}
      - expr: *firing
        eval_time: 30m
        exp_samples: []

  - name: a flood
    interval: 1m
    input_series:
      - {series: 'conclave_refusals_total{job="conclave", instance="n1", kind="DENIED"}', values: 0+600x40}
      - {series: 'conclave_port_refusals_total{job="conclave", instance="n1"}', values: 0+6000x40}
      - {series: 'conclave_port_refusals_total{job="conclave", instance="n2"}', values: 0+60x40}
      - {series: 'conclave_spans_dropped_total{job="conclave", instance="n1"}', values: 0+9x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="ConclaveManyRefusals"}', value: 1}
          - {labels: '{alertname="ConclavePortRefusals", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveSpansDropped", instance="n1"}', value: 1}

  - name: n2 restarts and n3 never has, a drill is late, the master is exposed, and its rotation is not ended
    interval: 1m
    input_series:
      - {series: 'conclave_member_restarted_timestamp_seconds{job="conclave", instance="n1", member="n2"}', values: 60+0x1500}
      - {series: 'conclave_member_restarted_timestamp_seconds{job="conclave", instance="n1", member="n3"}', values: 0+0x1500}
      - {series: 'conclave_drills_overdue{job="conclave", instance="n1"}', values: 1+0x60 0+0x1440}
      - {series: 'conclave_master_exposed{job="conclave", instance="n1"}', values: 1+0x10 0+0x1490}
      - {series: 'conclave_master_rotating{job="conclave", instance="n1"}', values: 0+0x10 1+0x1490}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ConclaveRestartedWithoutCustodians"}', value: 1}
          - {labels: '{alertname="ConclaveDrillOverdue"}', value: 1}
          - {labels: '{alertname="ConclaveMasterExposed"}', value: 1}
      - expr: *firing
        eval_time: 2h
        exp_samples: []
      - expr: *firing
        eval_time: 24h30m
        exp_samples:
          - {labels: '{alertname="ConclaveRotationUnfinished"}', value: 1}

  - name: n1 raises its own alerts, and n2 none
    interval: 1m
    input_series:
      - {series: 'conclave_alert{job="conclave", instance="n1", name="node-alone"}', values: 1+0x10 0+0x60}
      - {series: 'conclave_alert{job="conclave", instance="n2", name="node-alone"}', values: 0+0x70}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="tree-differs"}', values: 1+0x10 0+0x60}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="usage-log-cut"}', values: 1+0x10 0+0x60}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="clock-wrong"}', values: 1+0x10 0+0x60}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="refusals-repeated"}', values: 1+0x10 0+0x60}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="keys-ending"}', values: 1+0x70}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="keys-stolen-twins"}', values: 1+0x70}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="issuers-ending"}', values: 1+0x70}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="issuers-distrusted"}', values: 1+0x70}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="reviews-overdue"}', values: 1+0x70}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="approvals-waiting"}', values: 1+0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ConclaveNodeAlone", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveTreeDiffers", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveUsageLogCut", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveClockWrong", instance="n1"}', value: 1}
          - {labels: '{alertname="ConclaveRefusalsRepeated", instance="n1"}', value: 1}
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="ConclaveKeysEnding"}', value: 1}
          - {labels: '{alertname="ConclaveKeysStolenTwins"}', value: 1}
          - {labels: '{alertname="ConclaveIssuersEnding"}', value: 1}
          - {labels: '{alertname="ConclaveIssuersDistrusted"}', value: 1}
          - {labels: '{alertname="ConclaveReviewsOverdue"}', value: 1}
          - {labels: '{alertname="ConclaveApprovalsWaiting"}', value: 1}

  - name: rules that follow the gauge conclave_alert
    interval: 1m
    input_series:
      - {series: 'conclave_alert{job="conclave", instance="n1", name="restart-needs-custodians"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="level-too-low"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="module-hung"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="key-damaged"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="integrity-failed"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="state-damaged"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="replicas-differ"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="shares-inconsistent"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="hsm-failing"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="disk-slow"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="master-missing"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="keys-held"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="destruction-held"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="versions-kept"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="versions-ending-in-use"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="restriction-unheard"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="roster-outdated"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="backup-never"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="destruction-coming"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="decryption-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="decryption-ended"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="versions-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="versions-ended"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="destruction-done"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="key-compromised"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="node-drained"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="administrator-renewal-due"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="usage-log-summarised"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="keys-not-backed-up"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="kmip-clients-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="kmip-duplicate-names"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="aws-credentials-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="aws-mac-keys-rotating"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="addresses-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="wallet-rescue-unsafe"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="issuers-same-subject"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="issuers-addresses-open"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="issuers-stopped"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="steps-stuck"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="renewals-blocked"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="issuers-without-crl"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="roots-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="identities-running-out"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="clients-lapsed"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="keys-lapsed"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="versions-running-out"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="external-cas-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="approvers-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="host-certificate-ending"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="network-timers-short"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="datacenter-mislabelled"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="link-relayed"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="link-impaired"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="dns-failing"}', values: 1+0x5}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="network-timers-long"}', values: 1+0x5}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="ConclaveRestartNeedsCustodians"}', value: 1}
          - {labels: '{alertname="ConclaveLevelTooLow"}', value: 1}
          - {labels: '{alertname="ConclaveModuleHung"}', value: 1}
          - {labels: '{alertname="ConclaveKeyDamaged"}', value: 1}
          - {labels: '{alertname="ConclaveIntegrityFailed"}', value: 1}
          - {labels: '{alertname="ConclaveStateDamaged"}', value: 1}
          - {labels: '{alertname="ConclaveReplicasDiffer"}', value: 1}
          - {labels: '{alertname="ConclaveSharesInconsistent"}', value: 1}
          - {labels: '{alertname="ConclaveHsmFailing"}', value: 1}
          - {labels: '{alertname="ConclaveDiskSlow"}', value: 1}
          - {labels: '{alertname="ConclaveMasterMissing"}', value: 1}
          - {labels: '{alertname="ConclaveKeysHeld"}', value: 1}
          - {labels: '{alertname="ConclaveDestructionHeld"}', value: 1}
          - {labels: '{alertname="ConclaveVersionsKept"}', value: 1}
          - {labels: '{alertname="ConclaveVersionsEndingInUse"}', value: 1}
          - {labels: '{alertname="ConclaveRestrictionUnheard"}', value: 1}
          - {labels: '{alertname="ConclaveRosterOutdated"}', value: 1}
          - {labels: '{alertname="ConclaveBackupNever"}', value: 1}
          - {labels: '{alertname="ConclaveDestructionComing"}', value: 1}
          - {labels: '{alertname="ConclaveDecryptionEnding"}', value: 1}
          - {labels: '{alertname="ConclaveDecryptionEnded"}', value: 1}
          - {labels: '{alertname="ConclaveVersionsEnding"}', value: 1}
          - {labels: '{alertname="ConclaveVersionsEnded"}', value: 1}
          - {labels: '{alertname="ConclaveDestructionDone"}', value: 1}
          - {labels: '{alertname="ConclaveKeyCompromised"}', value: 1}
          - {labels: '{alertname="ConclaveNodeDrained"}', value: 1}
          - {labels: '{alertname="ConclaveAdministratorRenewalDue"}', value: 1}
          - {labels: '{alertname="ConclaveUsageLogSummarised"}', value: 1}
          - {labels: '{alertname="ConclaveKeysNotBackedUp"}', value: 1}
          - {labels: '{alertname="ConclaveKmipClientsEnding"}', value: 1}
          - {labels: '{alertname="ConclaveKmipDuplicateNames"}', value: 1}
          - {labels: '{alertname="ConclaveAwsCredentialsEnding"}', value: 1}
          - {labels: '{alertname="ConclaveAwsMacKeysRotating"}', value: 1}
          - {labels: '{alertname="ConclaveAddressesEnding"}', value: 1}
          - {labels: '{alertname="ConclaveWalletRescueUnsafe"}', value: 1}
          - {labels: '{alertname="ConclaveIssuersSameSubject"}', value: 1}
          - {labels: '{alertname="ConclaveIssuersAddressesOpen"}', value: 1}
          - {labels: '{alertname="ConclaveIssuersStopped"}', value: 1}
          - {labels: '{alertname="ConclaveStepsStuck"}', value: 1}
          - {labels: '{alertname="ConclaveRenewalsBlocked"}', value: 1}
          - {labels: '{alertname="ConclaveIssuersWithoutCrl"}', value: 1}
          - {labels: '{alertname="ConclaveRootsEnding"}', value: 1}
          - {labels: '{alertname="ConclaveIdentitiesRunningOut"}', value: 1}
          - {labels: '{alertname="ConclaveClientsLapsed"}', value: 1}
          - {labels: '{alertname="ConclaveKeysLapsed"}', value: 1}
          - {labels: '{alertname="ConclaveVersionsRunningOut"}', value: 1}
          - {labels: '{alertname="ConclaveExternalCasEnding"}', value: 1}
          - {labels: '{alertname="ConclaveApproversEnding"}', value: 1}
          - {labels: '{alertname="ConclaveHostCertificateEnding"}', value: 1}
          - {labels: '{alertname="ConclaveNetworkTimersShort"}', value: 1}
          - {labels: '{alertname="ConclaveDatacenterMislabelled"}', value: 1}
          - {labels: '{alertname="ConclaveLinkRelayed"}', value: 1}
          - {labels: '{alertname="ConclaveLinkImpaired"}', value: 1}
          - {labels: '{alertname="ConclaveDnsFailing"}', value: 1}
          - {labels: '{alertname="ConclaveNetworkTimersLong"}', value: 1}

  - name: each event of misuse is an alert of its own, until it is acknowledged
    interval: 1m
    input_series:
      - {series: 'conclave_alert_event_timestamp_seconds{job="conclave", instance="n1", severity="critical"}', values: 0 50.5 110.25 0}
      - {series: 'conclave_alert_event_timestamp_seconds{job="conclave", instance="n2", severity="critical"}', values: 0 50.5 50.5 0}
      - {series: 'conclave_alert_event_timestamp_seconds{job="conclave", instance="n1", severity="warning"}', values: 0 0 0 170}
    promql_expr_test:
      - expr: count by (alertname, raised) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname, raised) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ConclaveMisuse", raised="50.5"}', value: 1}
      - expr: count by (alertname, raised) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="ConclaveMisuse", raised="110.25"}', value: 1}
      - expr: count by (alertname, raised) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ConclaveMisuseWarning", raised="170"}', value: 1}

  - name: the alerts of a later release fire once each, with their own severity, even if the name begins like a listed one
    interval: 1m
    input_series:
      - {series: 'conclave_alert{job="conclave", instance="n1", name="of-a-later-release", severity="critical"}', values: 0 1 0}
      - {series: 'conclave_alert{job="conclave", instance="n2", name="of-a-later-release", severity="critical"}', values: 0 1 0}
      - {series: 'conclave_alert{job="conclave", instance="n3", name="of-a-later-release", severity="critical"}', values: 0 0 0}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="node-drained-twice", severity="notice"}', values: 0 1 0}
      - {series: 'conclave_alert{job="conclave", instance="n1", name="node-drained", severity="notice"}', values: 0 1 0}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname, name, severity) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ConclaveUnlistedAlert", name="of-a-later-release", severity="critical"}', value: 1}
          - {labels: '{alertname="ConclaveUnlistedAlert", name="node-drained-twice", severity="notice"}', value: 1}
          - {labels: '{alertname="ConclaveNodeDrained", severity="notice"}', value: 1}
      - expr: ALERTS
        eval_time: 2m
        exp_samples: []

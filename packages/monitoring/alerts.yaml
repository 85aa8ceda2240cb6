# Alert rules for Prometheus. `job` is the name under which the members are scraped.
# Clusters that share a job must differ in `namespace` or `app_kubernetes_io_instance`.
# The annotation `runbook` is a section of Synod's manual.
groups:
  - name: synod
    rules:
      - alert: SynodClusterDown
        # Service discovery drops the targets of deleted pods, so a cluster is remembered for an hour.
        expr: |
          (count by (job, namespace, app_kubernetes_io_instance) (last_over_time(etcd_server_has_leader{job=~".*(synod|etcd).*"}[1h]))
            or count by (job, namespace, app_kubernetes_io_instance) (up{job=~".*(synod|etcd).*"} == 0))
          unless max by (job, namespace, app_kubernetes_io_instance) (etcd_server_has_leader{job=~".*(synod|etcd).*"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} is down: no member that answers has a leader"
          description: "Start the members that SynodMemberDown names."
          runbook: docs/runbooks.md#synodclusterdown
      - alert: SynodMemberDown
        # A target that is down, with its last name if that is known; or a member that is no target, and that no peer reaches.
        expr: |
          (up{job=~".*(synod|etcd).*"} == 0) * on (job, instance) group_left (member)
              topk by (job, instance) (1, last_over_time(synod_member_info{job=~".*(synod|etcd).*"}[7d]))
            or on (job, instance) up{job=~".*(synod|etcd).*"} == 0
            or on (job, namespace, app_kubernetes_io_instance, member) (
              max by (job, namespace, app_kubernetes_io_instance, member) (synod_peer_connected{job=~".*(synod|etcd).*"}) == 0
              unless on (job, namespace, app_kubernetes_io_instance, member) synod_member_info{job=~".*(synod|etcd).*"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the member {{ or $labels.member $labels.instance }} is down"
          description: "Restart it, or replace it. `synod status --cluster` shows the whole cluster."
          runbook: docs/runbooks.md#synodmemberdown
      - alert: SynodNoLeader
        expr: etcd_server_has_leader{job=~".*(synod|etcd).*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader: it refuses writes and linearizable reads"
          description: "Check that a majority of the members runs and that they reach each other's peer ports."
          runbook: docs/runbooks.md#synodnoleader
      - alert: SynodMemberIsolated
        expr: synod_isolated{job=~".*(synod|etcd).*"} == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches no quorum or no leader: it refuses writes and linearizable reads"
          description: "Check that the other members run, and the network between this member and their peer ports (docs/failover.md)."
          runbook: docs/runbooks.md#synodmemberisolated
      - alert: SynodMajorityAtRisk
        # The cluster serves, a voter is down, and the others are a bare majority: by the scrapes, or by the leader's own view.
        # Only voters count. A target that is down keeps its last reported role for seven days.
        expr: |
          (sum by (job, namespace, app_kubernetes_io_instance) (
              up{job=~".*(synod|etcd).*"} unless last_over_time(etcd_server_is_learner{job=~".*(synod|etcd).*"}[7d]) == 1)
            <= floor(count by (job, namespace, app_kubernetes_io_instance) (
              up{job=~".*(synod|etcd).*"} unless last_over_time(etcd_server_is_learner{job=~".*(synod|etcd).*"}[7d]) == 1) / 2) + 1
            and min by (job, namespace, app_kubernetes_io_instance) (
              up{job=~".*(synod|etcd).*"} unless last_over_time(etcd_server_is_learner{job=~".*(synod|etcd).*"}[7d]) == 1) == 0
            or max by (job, namespace, app_kubernetes_io_instance) (synod_majority_at_risk{job=~".*(synod|etcd).*"}) == 1)
          and max by (job, namespace, app_kubernetes_io_instance) (etcd_server_has_leader{job=~".*(synod|etcd).*"}) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no further member may fail"
          description: "Restart the stopped members, or replace them."
          runbook: docs/runbooks.md#synodmajorityatrisk
      - alert: SynodLeaderChangesOften
        expr: increase(etcd_server_leader_changes_seen_total{job=~".*(synod|etcd).*"}[15m]) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} new leaders in 15 minutes"
          description: "Slow disks, a busy network or a short --election-timeout are the usual causes."
          runbook: docs/runbooks.md#synodleaderchangesoften
      - alert: SynodFalseSuspicions
        expr: increase(synod_false_suspicions_total{job=~".*(synod|etcd).*"}[15m]) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} suspected a running member {{ $value | humanize }} times in 15 minutes"
          description: "Heartbeats arrive late. Check for packet loss and CPU starvation, or set --election-timeout (docs/failover.md)."
          runbook: docs/runbooks.md#synodfalsesuspicions
      - alert: SynodProposalsFail
        expr: increase(etcd_server_proposals_failed_total{job=~".*(synod|etcd).*"}[15m]) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize }} writes failed in 15 minutes"
          runbook: docs/runbooks.md#synodproposalsfail
      - alert: SynodDiskFull
        expr: synod_disk_full{job=~".*(synod|etcd).*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is out of disk space, and refuses writes"
          description: "Enlarge the volume, or delete keys and compact."
          runbook: docs/runbooks.md#synoddiskfull
      - alert: SynodDiskSlow
        expr: |
          histogram_quantile(0.99,
            sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*(synod|etcd).*"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the 99th percentile of log syncs is {{ $value | humanizeDuration }}"
          description: "Every write waits for the log. Give it a disk of its own, or a faster one."
          runbook: docs/runbooks.md#synoddiskslow
      - alert: SynodPeersSlow
        expr: |
          histogram_quantile(0.99,
            sum by (job, instance, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*(synod|etcd).*"}[5m]))) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: round trips to the other members take {{ $value | humanizeDuration }}"
          runbook: docs/runbooks.md#synodpeersslow
      - alert: SynodPeerPortClosed
        expr: max by (job, instance) (synod_peer_cannot_dial{job=~".*(synod|etcd).*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be dialled by its peers, and takes part only because it calls them back"
          runbook: docs/runbooks.md#synodpeerportclosed
      - alert: SynodOverloaded
        expr: rate(synod_admission_refused_writes_total{job=~".*(synod|etcd).*"}[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses the writes of a client that floods it; `synod top` names the client"
          runbook: docs/reference/overload.md#busy-clients
      - alert: SynodCertificateExpires
        expr: synod_certificate_expiry_timestamp_seconds{job=~".*(synod|etcd).*"} - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a certificate in {{ $labels.file }} expires in {{ $value | humanizeDuration }}"
          runbook: docs/reference/overload.md#metrics-and-alerts
      - alert: SynodPrefixQuotaNearlyUsed
        expr: |
          synod_quota_used_bytes{job=~".*(synod|etcd).*"} / synod_quota_max_bytes > 0.8
            or synod_quota_used_keys{job=~".*(synod|etcd).*"} / synod_quota_max_keys > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the prefix {{ $labels.prefix }} uses {{ $value | humanizePercentage }} of its quota"
          runbook: docs/reference/overload.md#a-full-prefix
      - alert: SynodPrefixQuotaRefuses
        expr: rate(synod_quota_refusals_total{job=~".*(synod|etcd).*"}[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the quota of {{ $labels.prefix }} refuses writes"
          runbook: docs/reference/overload.md#a-full-prefix
      - alert: SynodQuotaNearlyUsed
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*(synod|etcd).*"}
            / (etcd_server_quota_backend_bytes{job=~".*(synod|etcd).*"} > 0) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota; at 100 % writes are refused"
          description: "Compact the history, or raise --quota-backend-bytes."
          runbook: docs/runbooks.md#synodquotanearlyused
      - alert: SynodAlarmActive
        expr: max by (job, namespace, app_kubernetes_io_instance, alarm) (synod_alarm_active{job=~".*(synod|etcd).*"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the {{ $labels.alarm }} alarm is active, and the cluster refuses writes"
          runbook: docs/runbooks.md#synodalarmactive
      - alert: SynodFilesNearlyUsed
        expr: process_open_fds{job=~".*(synod|etcd).*"} / process_max_fds{job=~".*(synod|etcd).*"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          runbook: docs/runbooks.md#synodfilesnearlyused
      - alert: SynodBackupBehind
        expr: |
          max by (job, namespace, app_kubernetes_io_instance) (
            synod_backup_lag_seconds{job=~".*(synod|etcd).*"} - synod_backup_interval_seconds or synod_backup_lag_seconds{job=~".*(synod|etcd).*"}) > 30
            or max by (job, namespace, app_kubernetes_io_instance) (synod_backup_enabled{job=~".*(synod|etcd).*"})
              > max by (job, namespace, app_kubernetes_io_instance) (synod_backup_uploader{job=~".*(synod|etcd).*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the continuous backup lacks recent writes"
          runbook: docs/runbooks.md#synodbackupbehind
      - alert: SynodBackupFailing
        expr: max by (job, namespace, app_kubernetes_io_instance) (synod_backup_failing{job=~".*(synod|etcd).*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the backup is misconfigured, or requests to its bucket fail; `synod status` prints the error"
          runbook: docs/runbooks.md#synodbackupfailing
      - alert: SynodBackupDamaged
        expr: increase(synod_backup_losses_total{job=~".*(synod|etcd).*"}[1h]) > 0 or (synod_backup_losses_total{job=~".*(synod|etcd).*"} > 0 and time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found a missing or damaged object in the backup; its log names it"
          runbook: docs/runbooks.md#synodbackupdamaged
      - alert: SynodBackupShared
        expr: increase(synod_backup_conflicts_total{job=~".*(synod|etcd).*"}[1h]) > 0 or (synod_backup_conflicts_total{job=~".*(synod|etcd).*"} > 0 and time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found a copy of the cluster in its backup, and continues in a new directory"
          runbook: docs/runbooks.md#synodbackupshared
      - alert: SynodHistoryConflict
        expr: increase(synod_history_conflicts_total{job=~".*(synod|etcd).*"}[1h]) > 0 or (synod_history_conflicts_total{job=~".*(synod|etcd).*"} > 0 and time() - process_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has met a peer that is on another history; its log names it"
          runbook: docs/runbooks.md#synodhistoryconflict
      - alert: SynodMemberRolledBack
        expr: increase(synod_rollbacks_total{job=~".*(synod|etcd).*"}[1h]) > 0 or (synod_rollbacks_total{job=~".*(synod|etcd).*"} > 0 and time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has started on an older copy of its data directory"
          runbook: docs/runbooks.md#synodmemberrolledback
      - alert: SynodWritesRolledBack
        expr: increase(synod_rollback_losses_total{job=~".*(synod|etcd).*"}[1h]) > 0 or (synod_rollback_losses_total{job=~".*(synod|etcd).*"} > 0 and time() - process_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} continues from the newest of several older copies; the later writes are lost"
          runbook: docs/runbooks.md#synodwritesrolledback
      - alert: SynodFilesDamaged
        expr: synod_damaged{job=~".*(synod|etcd).*"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged files that are not repaired; its log says what is missing"
          runbook: docs/runbooks.md#synodfilesdamaged
      - alert: SynodWitnessUnreachable
        expr: synod_witness_unreachable{job=~".*(synod|etcd).*"} == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach its witness, so it cannot continue without its peer"
          runbook: docs/runbooks.md#synodwitnessunreachable
      - alert: SynodWitnessFaulty
        expr: synod_witness_faulty{job=~".*(synod|etcd).*"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The witness of {{ $labels.instance }} is a copy, is read-only, or has lost its object"
          runbook: docs/runbooks.md#synodwitnessfaulty
      - alert: SynodMemberDecidesAlone
        expr: synod_witness_decides_alone{job=~".*(synod|etcd).*"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} decides alone, and has the only copy of new writes"
          runbook: docs/runbooks.md#synodmemberdecidesalone
      - alert: SynodWitnessNotInUse
        expr: synod_witness_pending{job=~".*(synod|etcd).*"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a witness that is not in use; `synod status` says why"
          runbook: docs/runbooks.md#synodwitnessnotinuse

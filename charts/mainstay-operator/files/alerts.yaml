# Alert rules of Prometheus for the members of clusters and for the operator.
#
# They expect the members as job "mainstay" with the labels namespace, pod and cluster, and the operator as job
# "mainstay-operator". The monitors of the chart configure this. An archiver outside of Kubernetes is the job
# "mainstay-archive". `promtool check rules` checks this file.
#
# runbook.md has a section for each alert. The chart adds a link to it if `monitoring.rules.runbook` is set.
groups:
  - name: mainstay-members
    rules:
      - alert: MainstayMemberDown
        expr: up{job="mainstay"} == 0 or mainstay_starting{job="mainstay"} == 1
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} is down."
      - alert: MainstayNoLeader
        expr: etcd_server_has_leader{job="mainstay"} == 0 unless (mainstay_starting{job="mainstay"} == 1 and on (namespace, cluster) etcd_server_has_leader{job="mainstay"} == 1) unless etcd_server_is_learner{job="mainstay"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has no leader and accepts no writes."
      - alert: MainstayLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="mainstay"}[15m]) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has seen {{ $value | humanize }} leader changes within 15 minutes."
      - alert: MainstayAlarm
        expr: max by (namespace, cluster, alarm_type) (etcd_debugging_server_alarms{job="mainstay"}) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Cluster {{ $labels.namespace }}/{{ $labels.cluster }} has raised the alarm {{ $labels.alarm_type }}."
      - alert: MainstayStoreAtLimit
        expr: max by (namespace, cluster, store, limit) (mainstay_store_limit_reached{job="mainstay"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The store {{ $labels.store }} of cluster {{ $labels.namespace }}/{{ $labels.cluster }} is in the state {{ $labels.limit }}."
      - alert: MainstayReplicaLags
        expr: mainstay_replica_lag_seconds{job="mainstay"} > 30
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The data of member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} is {{ $value | humanizeDuration }} old."
      - alert: MainstayStandbyBehind
        expr: min by (namespace, cluster, store) (mainstay_standby_lag_seconds{job="mainstay"}) > 30
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The standby {{ $labels.store }} of cluster {{ $labels.namespace }}/{{ $labels.cluster }} is more than 30 seconds behind its source."
      - alert: MainstayStandbyLagUnknown
        expr: count by (namespace, cluster, store) (mainstay_standby_revision{job="mainstay"}) unless count by (namespace, cluster, store) (mainstay_standby_lag_seconds{job="mainstay"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Nothing keeps the standby {{ $labels.store }} of cluster {{ $labels.namespace }}/{{ $labels.cluster }} current."
      - alert: MainstaySpaceLow
        expr: etcd_mvcc_db_total_size_in_bytes{job="mainstay"} / etcd_server_quota_backend_bytes{job="mainstay"} > 0.85
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota."
      - alert: MainstaySpaceFilling
        expr: predict_linear(etcd_mvcc_db_total_size_in_bytes{job="mainstay"}[4h], 4 * 3600) > etcd_server_quota_backend_bytes{job="mainstay"}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} will reach its quota within four hours at the current growth."
      - alert: MainstayDiskFull
        expr: >-
          mainstay_disk_free_bytes{job="mainstay"} / mainstay_disk_size_bytes{job="mainstay"} < 0.1
          or mainstay_disk_free_bytes{job="mainstay"} / mainstay_disk_size_bytes{job="mainstay"} and mainstay_volume_full{job="mainstay"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The volume of {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has {{ $value | humanizePercentage }} free space."
      - alert: MainstayDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="mainstay"}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Log syncs of {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} are slow: the 99th percentile is {{ $value | humanizeDuration }}."
      - alert: MainstayCommitSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job="mainstay"}[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Database commits of {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} are slow: the 99th percentile is {{ $value | humanizeDuration }}."
      - alert: MainstayPeerSlow
        # No write waits for a link from or to a replica.
        expr: >-
          histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay"}[5m])) > 0.15
          unless ignoring (To) mainstay_is_replica{job="mainstay"} == 1
          unless on (namespace, cluster, To)
          label_replace(etcd_server_id{job="mainstay"} and ignoring (server_id) mainstay_is_replica{job="mainstay"} == 1, "To", "$1", "server_id", "(.+)")
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Messages from {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} to {{ $labels.To }} have a round trip time of {{ $value | humanizeDuration }}."
      - alert: MainstayPeerUnreachable
        expr: rate(etcd_network_peer_sent_failures_total{job="mainstay"}[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Messages from {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} to {{ $labels.To }} fail."
      - alert: MainstayProposalsFail
        expr: increase(etcd_server_proposals_failed_total{job="mainstay"}[15m]) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} proposals have failed on {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} within 15 minutes."
      - alert: MainstayRequestsFail
        expr: sum by (namespace, cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="mainstay", grpc_type="unary", grpc_code=~"Unknown|DeadlineExceeded|Internal|Unavailable|DataLoss"}[5m])) / sum by (namespace, cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="mainstay", grpc_type="unary"}[5m])) > 0.05
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.grpc_method }} calls to {{ $labels.namespace }}/{{ $labels.cluster }} fail."
      - alert: MainstayRequestsSlow
        expr: histogram_quantile(0.99, sum by (namespace, cluster, type, le) (rate(etcd_server_request_duration_seconds_bucket{job="mainstay"}[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Requests of type {{ $labels.type }} to {{ $labels.namespace }}/{{ $labels.cluster }} are slow: the 99th percentile is {{ $value | humanizeDuration }}."
      - alert: MainstayWatchersSlow
        expr: etcd_debugging_mvcc_slow_watcher_total{job="mainstay"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} watchers of {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} have been behind for 15 minutes."
      - alert: MainstayFilesFew
        expr: process_open_fds{job="mainstay"} / process_max_fds{job="mainstay"} > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its open file limit."
      - alert: MainstayCertificateExpiring
        expr: mainstay_tls_certificate_expiry_timestamp_seconds{job="mainstay"} - time() < 7 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A certificate that {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} uses expires in {{ $value | humanizeDuration }}."
      - alert: MainstayVersionsDiffer
        expr: count by (namespace, cluster) (count by (namespace, cluster, server_version) (etcd_server_version{job="mainstay"})) > 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The members of {{ $labels.namespace }}/{{ $labels.cluster }} have run different versions for an hour."
      - alert: MainstayLogLinesDropped
        expr: increase(mainstay_log_dropped_lines_total{job="mainstay"}[15m]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} dropped {{ $value | humanize }} log lines."
  - name: mainstay-archiver
    rules:
      - alert: MainstayArchiverBehind
        expr: time() - mainstay_archive_last_cut_timestamp_seconds{job="mainstay-archive"} > 180 or up{job="mainstay-archive"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Recent writes are missing in the archive of {{ $labels.instance }}."
      - alert: MainstayArchiverIncomplete
        expr: mainstay_archive_unrestorable_stores{job="mainstay-archive"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.instance }} lacks the newest state of a store."
      - alert: MainstayArchiverDamaged
        expr: mainstay_archive_damaged_files{job="mainstay-archive"} > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.instance }} has damaged files."
      - alert: MainstayArchiverProblem
        expr: >-
          mainstay_archive_place_changes_total{job="mainstay-archive"} > 0
          or mainstay_archive_overlapping_timelines{job="mainstay-archive"} > 0
          or mainstay_archive_failing_tasks{job="mainstay-archive"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.instance }} has moved, has a second writer, or cannot be tidied."
      - alert: MainstayArchiverUnverified
        expr: time() - mainstay_archive_last_verified_timestamp_seconds{job="mainstay-archive"} > 26 * 3600
        for: 3h
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.instance }} has not been read back for more than a day."
  - name: mainstay-operator
    rules:
      - alert: MainstayOperatorDown
        expr: absent(up{job="mainstay-operator"} == 1)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No Mainstay operator is running. Clusters are not repaired or changed."
      - alert: MainstayOperatorIdle
        expr: max(mainstay_operator_leader{job="mainstay-operator"}) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No Mainstay operator has the Lease. Clusters are not repaired or changed."
      - alert: MainstayOperatorFailing
        expr: sum by (kind) (rate(mainstay_operator_reconcile_failures_total{job="mainstay-operator"}[10m])) / sum by (kind) (rate(mainstay_operator_reconciles_total{job="mainstay-operator"}[10m])) > 0.25
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the operator's reconciles of kind {{ $labels.kind }} fail."
      - alert: MainstayClusterStale
        expr: time() - mainstay_operator_cluster_last_success_timestamp_seconds{job="mainstay-operator"} > 1800
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The operator has not reconciled {{ $labels.namespace }}/{{ $labels.name }} successfully for {{ $value | humanizeDuration }}."
      - alert: MainstayClusterWithoutQuorum
        expr: mainstay_operator_cluster_quorum{job="mainstay-operator"} == 0 and mainstay_operator_cluster_members{job="mainstay-operator"} > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} has no quorum."
      - alert: MainstayClusterIncomplete
        expr: mainstay_operator_cluster_ready_members{job="mainstay-operator"} < mainstay_operator_cluster_members{job="mainstay-operator"}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Only {{ $value | humanize }} members of {{ $labels.namespace }}/{{ $labels.name }} are ready."
      - alert: MainstayClusterDegraded
        expr: mainstay_operator_cluster_degraded{job="mainstay-operator"} == 1 unless mainstay_operator_cluster_ready_members{job="mainstay-operator"} < mainstay_operator_cluster_members{job="mainstay-operator"}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} needs attention, although all its members are ready."
      - alert: MainstayClusterPaused
        expr: max by (namespace, name) (mainstay_operator_cluster_paused{job="mainstay-operator"}) == 1
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} has been paused for a day. The operator does not repair it or renew its certificates."
      - alert: MainstayClusterCertificateExpiring
        expr: mainstay_operator_cluster_certificate_expiry_timestamp_seconds{job="mainstay-operator"} - time() < 7 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.namespace }}/{{ $labels.name }} expires in {{ $value | humanizeDuration }} and has not been renewed."
      - alert: MainstayArchiveBehind
        expr: time() - mainstay_operator_archive_last_timestamp_seconds{job="mainstay-operator"} > 180
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Recent writes are missing in the archive of the schedule {{ $labels.namespace }}/{{ $labels.name }}."
      - alert: MainstayArchiveGap
        expr: time() - mainstay_operator_archive_gap_timestamp_seconds{job="mainstay-operator"} < 3600
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The archive of the schedule {{ $labels.namespace }}/{{ $labels.name }} has a gap."
      - alert: MainstayArchiveIncomplete
        expr: mainstay_operator_archive_unrestorable_stores{job="mainstay-operator"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The archive of the schedule {{ $labels.namespace }}/{{ $labels.name }} lacks the newest state of a store."
      - alert: MainstayArchiveDamaged
        expr: mainstay_operator_archive_damaged_files{job="mainstay-operator"} > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The archive of the schedule {{ $labels.namespace }}/{{ $labels.name }} has damaged files."
      - alert: MainstayArchiveProblem
        expr: mainstay_operator_archive_problem{job="mainstay-operator"} == 1
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "The archive of the schedule {{ $labels.namespace }}/{{ $labels.name }} needs attention."
      - alert: MainstayBackupFailed
        expr: mainstay_operator_backup_last_failed{job="mainstay-operator"} == 1
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The last backup of the schedule {{ $labels.namespace }}/{{ $labels.name }} failed."
      - alert: MainstayBackupOld
        expr: time() - mainstay_operator_backup_due_timestamp_seconds{job="mainstay-operator"} > 0
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "The schedule {{ $labels.namespace }}/{{ $labels.name }} has had no verified backup since one was due {{ $value | humanizeDuration }} ago."
      - alert: MainstayBackupStuck
        expr: mainstay_operator_backup_stuck{job="mainstay-operator"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The backup {{ $labels.namespace }}/{{ $labels.name }} has been stuck for 15 minutes."
      - alert: MainstayRestoreDrillFailed
        expr: mainstay_operator_restore_drill_last_failed{job="mainstay-operator"} == 1
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The newest backup of the schedule {{ $labels.namespace }}/{{ $labels.name }} failed its restore drill."
      - alert: MainstayResourceUnreadable
        expr: mainstay_operator_resource_unreadable{job="mainstay-operator"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The operator cannot read {{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }}, and ignores it."
      - alert: MainstayNamespaceUnreadable
        expr: mainstay_operator_namespace_readable{job="mainstay-operator"} == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The operator cannot list the clusters of the namespace {{ $labels.namespace }}."
      - alert: MainstayDeclarationUnmet
        expr: mainstay_operator_declared_ready{job="mainstay-operator"} == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} has not matched its spec for 15 minutes."
      - alert: MainstayDriftsRepeat
        expr: sum by (kind) (increase(mainstay_operator_drifts_corrected_total{job="mainstay-operator"}[15m])) > 30
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The operator corrected {{ $value | humanize }} changes that others made to resources of kind {{ $labels.kind }} within 15 minutes."

# Tests when the alerts fire and when they do not: `promtool test rules alerts.test.yaml`.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a member is down
    interval: 1m
    input_series:
      - series: up{job="mainstay", namespace="n", cluster="db", pod="db-0"}
        values: 1x10
      - series: up{job="mainstay", namespace="n", cluster="db", pod="db-1"}
        values: 1x2 0x7
    alert_rule_test:
      - alertname: MainstayMemberDown
        eval_time: 4m
      - alertname: MainstayMemberDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay, namespace: n, cluster: db, pod: db-1}
            exp_annotations:
              summary: Member db-1 of n/db is down.

  - name: a member whose start does not end is down, and its missing leader is critical only if no member has one
    interval: 1m
    input_series:
      - series: mainstay_starting{job="mainstay", namespace="n", cluster="db", pod="db-0"}
        values: 1x10
      - series: etcd_server_has_leader{job="mainstay", namespace="n", cluster="db", pod="db-0"}
        values: 0x10
      - series: mainstay_starting{job="mainstay", namespace="n", cluster="db", pod="db-1"}
        values: 1x1 0x8
      - series: etcd_server_has_leader{job="mainstay", namespace="n", cluster="db", pod="db-1"}
        values: 1x5 stale
    alert_rule_test:
      - alertname: MainstayMemberDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay, namespace: n, cluster: db, pod: db-0}
            exp_annotations:
              summary: Member db-0 of n/db is down.
      - alertname: MainstayNoLeader
        eval_time: 5m
      - alertname: MainstayNoLeader
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: critical, job: mainstay, namespace: n, cluster: db, pod: db-0}
            exp_annotations:
              summary: "Member db-0 of n/db has no leader and accepts no writes."

  - name: a member has no leader
    interval: 1m
    input_series:
      - series: etcd_server_has_leader{job="mainstay", namespace="n", cluster="db", pod="db-0"}
        values: 1x2 0x5
      - series: etcd_server_has_leader{job="other", namespace="n", cluster="db", pod="x"}
        values: 0x7
    alert_rule_test:
      - alertname: MainstayNoLeader
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: mainstay, namespace: n, cluster: db, pod: db-0}
            exp_annotations:
              summary: "Member db-0 of n/db has no leader and accepts no writes."

  - name: one leader change causes no alert, many changes do
    interval: 1m
    input_series:
      - series: etcd_server_leader_changes_seen_total{job="mainstay", namespace="n", cluster="a", pod="a-0"}
        values: 1x10 2x30
      - series: etcd_server_leader_changes_seen_total{job="mainstay", namespace="n", cluster="b", pod="b-0"}
        values: 1+1x40
    alert_rule_test:
      - alertname: MainstayLeaderChanges
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay, namespace: n, cluster: b, pod: b-0}
            exp_annotations:
              summary: Member b-0 of n/b has seen 15 leader changes within 15 minutes.

  - name: an alarm fires immediately and once for each cluster
    interval: 1m
    input_series:
      - series: etcd_debugging_server_alarms{job="mainstay", namespace="n", cluster="db", pod="db-0", alarm_type="NOSPACE", server_id="1"}
        values: 1x5
      - series: etcd_debugging_server_alarms{job="mainstay", namespace="n", cluster="db", pod="db-1", alarm_type="NOSPACE", server_id="1"}
        values: 1x5
    alert_rule_test:
      - alertname: MainstayAlarm
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, cluster: db, alarm_type: NOSPACE}
            exp_annotations:
              summary: Cluster n/db has raised the alarm NOSPACE.

  - name: the quota alert fires before the quota is reached
    interval: 1m
    input_series:
      - series: etcd_mvcc_db_total_size_in_bytes{job="mainstay", namespace="n", cluster="db", pod="db-0"}
        values: 100+2x300
      - series: etcd_server_quota_backend_bytes{job="mainstay", namespace="n", cluster="db", pod="db-0"}
        values: 1000x300
    alert_rule_test:
      - alertname: MainstaySpaceFilling
        eval_time: 5h
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay, namespace: n, cluster: db, pod: db-0}
            exp_annotations:
              summary: Member db-0 of n/db will reach its quota within four hours at the current growth.
      - alertname: MainstaySpaceLow
        eval_time: 5h

  - name: a volume is nearly full
    interval: 1m
    input_series:
      - series: mainstay_disk_size_bytes{job="mainstay", namespace="n", cluster="db", pod="db-0"}
        values: 1000x30
      - series: mainstay_disk_free_bytes{job="mainstay", namespace="n", cluster="db", pod="db-0"}
        values: 200x9 80x20
    alert_rule_test:
      - alertname: MainstayDiskFull
        eval_time: 9m
      - alertname: MainstayDiskFull
        eval_time: 20m
        exp_alerts:
          - exp_labels:
              severity: critical
              job: mainstay
              namespace: n
              cluster: db
              pod: db-0
            exp_annotations:
              summary: The volume of db-0 of n/db has 8% free space.

  - name: the 99th percentile of log syncs is slow
    interval: 1m
    input_series:
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", le="0.512"}
        values: 0+90x30
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", le="1.024"}
        values: 0+100x30
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", le="+Inf"}
        values: 0+100x30
    alert_rule_test:
      - alertname: MainstayDiskSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay, namespace: n, cluster: db, pod: db-0}
            exp_annotations:
              summary: "Log syncs of db-0 of n/db are slow: the 99th percentile is 972.8ms."

  - name: errors of the server count, errors of callers do not
    interval: 1m
    input_series:
      - series: grpc_server_handled_total{job="mainstay", namespace="n", cluster="db", pod="db-0", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_type="unary", grpc_code="OK"}
        values: 0+60x30
      - series: grpc_server_handled_total{job="mainstay", namespace="n", cluster="db", pod="db-0", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_type="unary", grpc_code="Unavailable"}
        values: 0+60x30
      - series: grpc_server_handled_total{job="mainstay", namespace="n", cluster="db", pod="db-0", grpc_service="etcdserverpb.KV", grpc_method="Txn", grpc_type="unary", grpc_code="OK"}
        values: 0+60x30
      - series: grpc_server_handled_total{job="mainstay", namespace="n", cluster="db", pod="db-0", grpc_service="etcdserverpb.KV", grpc_method="Txn", grpc_type="unary", grpc_code="InvalidArgument"}
        values: 0+60x30
    alert_rule_test:
      - alertname: MainstayRequestsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, cluster: db, grpc_service: etcdserverpb.KV, grpc_method: Put}
            exp_annotations:
              summary: 50% of the Put calls to n/db fail.

  - name: no operator runs, or none has the Lease
    interval: 1m
    input_series:
      - series: up{job="mainstay-operator", namespace="s", pod="o-0"}
        values: 1x5 0x15
      - series: mainstay_operator_leader{job="mainstay-operator", namespace="s", pod="o-0"}
        values: 0x5 _x15
    alert_rule_test:
      - alertname: MainstayOperatorDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No Mainstay operator is running. Clusters are not repaired or changed."
      - alertname: MainstayOperatorIdle
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No Mainstay operator has the Lease. Clusters are not repaired or changed."

  - name: a hibernated cluster causes no quorum alert
    interval: 1m
    input_series:
      - series: mainstay_operator_cluster_quorum{job="mainstay-operator", namespace="n", name="asleep"}
        values: 0x10
      - series: mainstay_operator_cluster_members{job="mainstay-operator", namespace="n", name="asleep"}
        values: 0x10
      - series: mainstay_operator_cluster_quorum{job="mainstay-operator", namespace="n", name="broken"}
        values: 0x10
      - series: mainstay_operator_cluster_members{job="mainstay-operator", namespace="n", name="broken"}
        values: 3x10
    alert_rule_test:
      - alertname: MainstayClusterWithoutQuorum
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: mainstay-operator, namespace: n, name: broken}
            exp_annotations:
              summary: n/broken has no quorum.

  - name: a certificate that is renewed in time causes no alert
    interval: 1m
    input_series:
      - series: mainstay_tls_certificate_expiry_timestamp_seconds{job="mainstay", namespace="n", cluster="a", pod="a-0", side="client"}
        values: 5184000x300
      - series: mainstay_tls_certificate_expiry_timestamp_seconds{job="mainstay", namespace="n", cluster="b", pod="b-0", side="client"}
        values: 100800x300
    alert_rule_test:
      - alertname: MainstayCertificateExpiring
        eval_time: 4h
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay, namespace: n, cluster: b, pod: b-0, side: client}
            exp_annotations:
              summary: A certificate that b-0 of n/b uses expires in 1d 0h 0m 0s.

  - name: failed and late backups cause alerts, a suspended schedule does not
    interval: 1m
    input_series:
      - series: mainstay_operator_backup_last_failed{job="mainstay-operator", namespace="n", name="failed"}
        values: 0x10 1x290
      - series: mainstay_operator_backup_last_failed{job="mainstay-operator", namespace="n", name="good"}
        values: 0x300
      - series: mainstay_operator_restore_drill_last_failed{job="mainstay-operator", namespace="n", name="failed"}
        values: 0x20 1x280
      - series: mainstay_operator_restore_drill_last_failed{job="mainstay-operator", namespace="n", name="good"}
        values: 0x300
      # A backup is due after an hour. "good" has one 30 minutes later, and its next one is due a day later.
      - series: mainstay_operator_backup_due_timestamp_seconds{job="mainstay-operator", namespace="n", name="late"}
        values: 3600x300
      - series: mainstay_operator_backup_due_timestamp_seconds{job="mainstay-operator", namespace="n", name="good"}
        values: 3600x90 90000x210
      - series: mainstay_operator_backup_last_success_timestamp_seconds{job="mainstay-operator", namespace="n", name="suspended"}
        values: 0x300
    alert_rule_test:
      - alertname: MainstayBackupFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: failed}
            exp_annotations:
              summary: The last backup of the schedule n/failed failed.
      - alertname: MainstayRestoreDrillFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: mainstay-operator, namespace: n, name: failed}
            exp_annotations:
              summary: The newest backup of the schedule n/failed failed its restore drill.
      - alertname: MainstayBackupOld
        eval_time: 2h50m
      - alertname: MainstayBackupOld
        eval_time: 4h
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: late}
            exp_annotations:
              summary: The schedule n/late has had no verified backup since one was due 3h 0m 0s ago.

  - name: an archive that stops or has a gap causes an alert
    interval: 1m
    input_series:
      - series: mainstay_operator_archive_last_timestamp_seconds{job="mainstay-operator", namespace="n", name="good"}
        values: 0+60x90
      - series: mainstay_operator_archive_last_timestamp_seconds{job="mainstay-operator", namespace="n", name="stopped"}
        values: 60x90
      - series: mainstay_operator_archive_gap_timestamp_seconds{job="mainstay-operator", namespace="n", name="good"}
        values: 60x90
    alert_rule_test:
      - alertname: MainstayArchiveBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: stopped}
            exp_annotations:
              summary: Recent writes are missing in the archive of the schedule n/stopped.
      - alertname: MainstayArchiveGap
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: good}
            exp_annotations:
              summary: The archive of the schedule n/good has a gap.
      - alertname: MainstayArchiveGap
        eval_time: 70m

  - name: an archive that is behind, incomplete, damaged or unchecked causes an alert, a healthy one does not
    interval: 1m
    input_series:
      - series: mainstay_operator_archive_unrestorable_stores{job="mainstay-operator", namespace="n", name="a"}
        values: 1x30
      - series: mainstay_operator_archive_unrestorable_stores{job="mainstay-operator", namespace="n", name="good"}
        values: 0x30
      - series: mainstay_operator_archive_damaged_files{job="mainstay-operator", namespace="n", name="a"}
        values: 1x30
      - series: mainstay_operator_archive_damaged_files{job="mainstay-operator", namespace="n", name="good"}
        values: 0x30
      - series: mainstay_operator_archive_problem{job="mainstay-operator", namespace="n", name="a"}
        values: 1x30
      - series: mainstay_operator_archive_problem{job="mainstay-operator", namespace="n", name="good"}
        values: 1x10 0x20
      - series: mainstay_archive_unrestorable_stores{job="mainstay-archive", instance="a"}
        values: 1x30
      - series: mainstay_archive_unrestorable_stores{job="mainstay-archive", instance="good"}
        values: 0x30
      - series: mainstay_archive_place_changes_total{job="mainstay-archive", instance="a"}
        values: 1x30
      - series: mainstay_archive_damaged_files{job="mainstay-archive", instance="a"}
        values: 1x30
      - series: mainstay_archive_damaged_files{job="mainstay-archive", instance="good"}
        values: 0x30
      - series: mainstay_archive_last_cut_timestamp_seconds{job="mainstay-archive", instance="a"}
        values: 0x1800
      - series: mainstay_archive_last_cut_timestamp_seconds{job="mainstay-archive", instance="good"}
        values: 0+60x1800
      - series: mainstay_archive_last_verified_timestamp_seconds{job="mainstay-archive", instance="a"}
        values: 0x1800
      - series: mainstay_archive_last_verified_timestamp_seconds{job="mainstay-archive", instance="good"}
        values: 0+60x1800
    alert_rule_test:
      - alertname: MainstayArchiveIncomplete
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: a}
            exp_annotations:
              summary: The archive of the schedule n/a lacks the newest state of a store.
      - alertname: MainstayArchiveDamaged
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: a}
            exp_annotations:
              summary: The archive of the schedule n/a has damaged files.
      - alertname: MainstayArchiveProblem
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: a}
            exp_annotations:
              summary: The archive of the schedule n/a needs attention.
      - alertname: MainstayArchiverBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-archive, instance: a}
            exp_annotations:
              summary: Recent writes are missing in the archive of a.
      - alertname: MainstayArchiverIncomplete
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-archive, instance: a}
            exp_annotations:
              summary: The archive of a lacks the newest state of a store.
      - alertname: MainstayArchiverDamaged
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-archive, instance: a}
            exp_annotations:
              summary: The archive of a has damaged files.
      - alertname: MainstayArchiverProblem
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-archive, instance: a}
            exp_annotations:
              summary: The archive of a has moved, has a second writer, or cannot be tidied.
      - alertname: MainstayArchiverUnverified
        eval_time: 30h
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-archive, instance: a}
            exp_annotations:
              summary: The archive of a has not been read back for more than a day.

  - name: a backup that stays stuck causes an alert, one that waits for a moment does not
    interval: 1m
    input_series:
      - series: mainstay_operator_backup_stuck{job="mainstay-operator", namespace="n", name="stuck"}
        values: 1x30
      - series: mainstay_operator_backup_stuck{job="mainstay-operator", namespace="n", name="brief"}
        values: 1x5 stale
    alert_rule_test:
      - alertname: MainstayBackupStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: stuck}
            exp_annotations:
              summary: The backup n/stuck has been stuck for 15 minutes.

  - name: a problem without a failed member causes its own alert
    interval: 1m
    input_series:
      - series: mainstay_operator_cluster_degraded{job="mainstay-operator", namespace="n", name="refused"}
        values: 0x5 1x30
      - series: mainstay_operator_cluster_ready_members{job="mainstay-operator", namespace="n", name="refused"}
        values: 3x35
      - series: mainstay_operator_cluster_members{job="mainstay-operator", namespace="n", name="refused"}
        values: 3x35
      - series: mainstay_operator_cluster_degraded{job="mainstay-operator", namespace="n", name="incomplete"}
        values: 1x35
      - series: mainstay_operator_cluster_ready_members{job="mainstay-operator", namespace="n", name="incomplete"}
        values: 2x35
      - series: mainstay_operator_cluster_members{job="mainstay-operator", namespace="n", name="incomplete"}
        values: 3x35
    alert_rule_test:
      - alertname: MainstayClusterDegraded
        eval_time: 15m
      - alertname: MainstayClusterDegraded
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: n, name: refused}
            exp_annotations:
              summary: n/refused needs attention, although all its members are ready.

  - name: a cluster that stays paused causes an alert
    interval: 4m
    input_series:
      - series: mainstay_operator_cluster_paused{job="mainstay-operator", namespace="n", name="forgotten", pod="old"}
        values: 1x180 _x220
      - series: mainstay_operator_cluster_paused{job="mainstay-operator", namespace="n", name="forgotten", pod="new"}
        values: _x180 1x220
      - series: mainstay_operator_cluster_paused{job="mainstay-operator", namespace="n", name="short", pod="old"}
        values: 1x180 0x220
    alert_rule_test:
      - alertname: MainstayClusterPaused
        eval_time: 23h
      - alertname: MainstayClusterPaused
        eval_time: 25h
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, name: forgotten}
            exp_annotations:
              summary: n/forgotten has been paused for a day. The operator does not repair it or renew its certificates.

  - name: what the operator cannot read causes alerts
    interval: 1m
    input_series:
      - series: mainstay_operator_resource_unreadable{job="mainstay-operator", kind="MainstayBackupSchedule", namespace="n", name="odd"}
        values: 1x20
      - series: mainstay_operator_namespace_readable{job="mainstay-operator", namespace="gone"}
        values: 0x20
      - series: mainstay_operator_namespace_readable{job="mainstay-operator", namespace="back"}
        values: 0x10 1x10
    alert_rule_test:
      - alertname: MainstayResourceUnreadable
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, kind: MainstayBackupSchedule, namespace: n, name: odd}
            exp_annotations:
              summary: The operator cannot read MainstayBackupSchedule n/odd, and ignores it.
      - alertname: MainstayNamespaceUnreadable
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, namespace: gone}
            exp_annotations:
              summary: The operator cannot list the clusters of the namespace gone.
  - name: unmet declarations and repeated drift cause alerts
    interval: 1m
    input_series:
      - series: mainstay_operator_declared_ready{job="mainstay-operator", kind="MainstayKeySet", namespace="n", name="web"}
        values: 1x10 0x30
      - series: mainstay_operator_declared_ready{job="mainstay-operator", kind="MainstayUser", namespace="n", name="shop"}
        values: 1x40
      - series: mainstay_operator_declared_ready{job="mainstay-operator", kind="MainstayRole", namespace="n", name="late"}
        values: 0x10 1x30
      - series: mainstay_operator_drifts_corrected_total{job="mainstay-operator", kind="MainstayKeySet"}
        values: 0+10x40
      - series: mainstay_operator_drifts_corrected_total{job="mainstay-operator", kind="MainstayUser"}
        values: 0+1x40
    alert_rule_test:
      - alertname: MainstayDeclarationUnmet
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay-operator, kind: MainstayKeySet, namespace: n, name: web}
            exp_annotations:
              summary: MainstayKeySet n/web has not matched its spec for 15 minutes.
      - alertname: MainstayDriftsRepeat
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, kind: MainstayKeySet}
            exp_annotations:
              summary: The operator corrected 150 changes that others made to resources of kind MainstayKeySet within 15 minutes.
  - name: a store stays at a limit
    interval: 1m
    input_series:
      - series: mainstay_store_limit_reached{job="mainstay", namespace="n", cluster="db", pod="db-0", store="a", limit="OVER-MEMORY"}
        values: 1x5
      - series: mainstay_store_limit_reached{job="mainstay", namespace="n", cluster="db", pod="db-0", store="b", limit="OVER-RATE"}
        values: _ _ _ 1 stale
    alert_rule_test:
      - alertname: MainstayStoreAtLimit
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, cluster: db, store: a, limit: OVER-MEMORY}
            exp_annotations:
              summary: The store a of cluster n/db is in the state OVER-MEMORY.
  - name: no member knows the lag of a standby
    interval: 1m
    input_series:
      - series: mainstay_standby_revision{job="mainstay", namespace="n", cluster="db", pod="db-0", store="default"}
        values: 700x20
      - series: mainstay_standby_revision{job="mainstay", namespace="n", cluster="db", pod="db-0", store="current"}
        values: 700x20
      - series: mainstay_standby_lag_seconds{job="mainstay", namespace="n", cluster="db", pod="db-1", store="current"}
        values: 0.2x20
    alert_rule_test:
      - alertname: MainstayStandbyLagUnknown
        eval_time: 10m
      - alertname: MainstayStandbyLagUnknown
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, cluster: db, store: default}
            exp_annotations:
              summary: Nothing keeps the standby default of cluster n/db current.
  - name: a standby is behind, but not because of one member, and not after it has moved away
    interval: 1m
    input_series:
      - series: mainstay_standby_lag_seconds{job="mainstay", namespace="n", cluster="db", pod="db-0", store="default"}
        values: 0+60x5
      - series: mainstay_standby_lag_seconds{job="mainstay", namespace="n", cluster="db", pod="db-0", store="current"}
        values: 0.2x5
      - series: mainstay_standby_lag_seconds{job="mainstay", namespace="n", cluster="db", pod="db-1", store="current"}
        values: 0+60x5
      - series: mainstay_standby_revision{job="mainstay", namespace="n", cluster="db", pod="db-0", store="moved"}
        values: 700x5
    alert_rule_test:
      - alertname: MainstayStandbyBehind
        eval_time: 2m
      - alertname: MainstayStandbyBehind
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, cluster: db, store: default}
            exp_annotations:
              summary: The standby default of cluster n/db is more than 30 seconds behind its source.

  - name: a replica that is cut off lags, and is no reason for a critical alert
    interval: 1m
    input_series:
      - series: etcd_server_has_leader{job="mainstay", namespace="n", cluster="db", pod="db-3"}
        values: 1 0x5
      - series: etcd_server_is_learner{job="mainstay", namespace="n", cluster="db", pod="db-3"}
        values: 1x6
      - series: mainstay_replica_lag_seconds{job="mainstay", namespace="n", cluster="db", pod="db-3"}
        values: 0+60x6
      - series: mainstay_replica_lag_seconds{job="mainstay", namespace="n", cluster="db", pod="db-4"}
        values: 0.5x6
    alert_rule_test:
      - alertname: MainstayNoLeader
        eval_time: 5m
      - alertname: MainstayReplicaLags
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay, namespace: n, cluster: db, pod: db-3}
            exp_annotations:
              summary: The data of member db-3 of n/db is 5m 0s old.

  - name: only a link between voters can be slow
    interval: 1m
    input_series:
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", To="b", le="0.1"}
        values: 0x30
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", To="b", le="0.2"}
        values: 0+60x30
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", To="b", le="+Inf"}
        values: 0+60x30
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", To="d", le="0.1"}
        values: 0x30
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", To="d", le="0.2"}
        values: 0+60x30
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-0", To="d", le="+Inf"}
        values: 0+60x30
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-3", To="a", le="0.1"}
        values: 0x30
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-3", To="a", le="0.2"}
        values: 0+60x30
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="mainstay", namespace="n", cluster="db", pod="db-3", To="a", le="+Inf"}
        values: 0+60x30
      - series: mainstay_is_replica{job="mainstay", namespace="n", cluster="db", pod="db-3"}
        values: 1x30
      - series: etcd_server_id{job="mainstay", namespace="n", cluster="db", pod="db-3", server_id="d"}
        values: 1x30
    alert_rule_test:
      - alertname: MainstayPeerSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: mainstay, namespace: n, cluster: db, pod: db-0, To: b}
            exp_annotations:
              summary: Messages from db-0 of n/db to b have a round trip time of 199ms.

//! Leadership, proposals, delays, versions and alarms.

use std::time::Duration;

use mainstay_raft::Role;

use crate::context::{Context, SERVER_VERSION};
use crate::metrics::MetricsText;
use crate::services::maintenance::alarm_name;

pub fn write(context: &Context, text: &mut MetricsText) {
    leadership(context, text);
    proposals(context, text);
    pauses(context, text);
    server_info_and_alarms(context, text);
}

pub fn has_leader(has_leader: bool, text: &mut MetricsText) {
    text.gauge(
        "etcd_server_has_leader",
        "Whether or not a leader exists. 1 is existence, 0 is not.",
    )
    .value(u8::from(has_leader));
}

fn leadership(context: &Context, text: &mut MetricsText) {
    let node = &context.node;
    has_leader(node.leader().is_some(), text);
    text.gauge(
        "etcd_server_is_leader",
        "Whether or not this member is a leader. 1 if is, 0 otherwise.",
    )
    .value(u8::from(node.is_leader()));
    text.gauge(
        "etcd_server_is_learner",
        "Whether or not this member is a learner. 1 if is, 0 otherwise.",
    )
    .value(u8::from(node.is_learner()));
    text.gauge(
        "mainstay_is_replica",
        "1 if this member is a replica: a learner that serves clients.",
    )
    .value(u8::from(node.role() == Some(Role::Replica)));
    let report = node.report_of(node.member_id());
    text.gauge(
        "mainstay_leader_priority",
        "The value of --leader-priority.",
    )
    .value(report.map_or(0, |it| u64::from(it.priority)));
    // A voter without a leader may have lost its vote, and not know it.
    let is_current = node.role() == Some(Role::Voter) && node.leader().is_some();
    if let Some(lag) = report
        .and_then(|it| it.lag)
        .or(is_current.then_some(Duration::ZERO))
    {
        text.gauge(
            "mainstay_replica_lag_seconds",
            "Time since this replica or learner last had every committed write. 0 on a voter. Missing while that is unknown.",
        )
        .value(lag.as_secs_f64());
    }
    let metrics = node.metrics();
    text.counter(
        "etcd_server_leader_changes_seen_total",
        "The number of leader changes seen.",
    )
    .value(metrics.leader_changes);
    text.gauge(
        "mainstay_raft_recent_elections",
        "Elections that this member has seen in the last ten minutes, without that of its first leader.",
    )
    .value(metrics.recent_elections);
    text.gauge("mainstay_raft_term", "Term of this member.")
        .value(node.term());
}

fn proposals(context: &Context, text: &mut MetricsText) {
    let metrics = context.node.metrics();
    // These are gauges in etcd too, although their names end with `_total`.
    text.gauge(
        "etcd_server_proposals_committed_total",
        "The total number of consensus proposals committed.",
    )
    .value(metrics.committed_index);
    text.gauge(
        "etcd_server_proposals_applied_total",
        "The total number of consensus proposals applied.",
    )
    .value(metrics.applied_index);
    text.gauge(
        "etcd_server_proposals_pending",
        "The current number of pending proposals to commit.",
    )
    .value(metrics.pending);
    text.counter(
        "etcd_server_proposals_failed_total",
        "The total number of failed proposals seen.",
    )
    .value(metrics.failed);
    text.counter(
        "etcd_server_slow_read_indexes_total",
        "The total number of rounds of linearizable reads that took longer than half a second.",
    )
    .value(metrics.slow_read_indexes);
    text.counter(
        "mainstay_read_index_rounds_total",
        "The total number of rounds of linearizable reads. One round serves all reads that wait for it.",
    )
    .value(metrics.read_indexes);
    text.counter(
        "etcd_server_heartbeat_send_failures_total",
        "The total number of times that a leader could not send its heartbeats in time.",
    )
    .value(metrics.late_heartbeats);
    text.gauge(
        "mainstay_volume_full",
        "1 while this member refuses writes, because only the reserve of its volume is free.",
    )
    .value(u64::from(metrics.is_volume_full));
    text.gauge(
        "mainstay_raft_last_index",
        "Index of the last entry in this member's log.",
    )
    .value(context.node.status().last_index);
}

/// Delays of raft. Each maximum covers the time since the last request for the metrics page.
fn pauses(context: &Context, text: &mut MetricsText) {
    let gaps = context.node.heartbeat_gaps();
    text.histogram(
        "mainstay_raft_heartbeat_gap_seconds",
        "Time between two appends or heartbeats that this follower received from its leader.",
    )
    .snapshot(&[], &gaps.cumulative, gaps.count, gaps.seconds);
    text.gauge(
        "mainstay_disk_wait_seconds",
        "Time for which the oldest change of the log has been waiting for the disk.",
    )
    .value(context.node.disk_wait().as_secs_f64());
    let longest = context.node.take_longest_pauses();
    text.gauge(
        "mainstay_raft_heartbeat_gap_max_seconds",
        "Longest time without an append or heartbeat from the leader since the last scrape.",
    )
    .value(longest.heartbeat.as_secs_f64());
    text.gauge(
        "mainstay_raft_thread_delay_max_seconds",
        "Longest delay of a periodic timer on the consensus thread since the last scrape.",
    )
    .value(longest.thread.as_secs_f64());
    text.gauge(
        "mainstay_raft_core_delay_max_seconds",
        "Longest time that the raft task took to answer a query since the last scrape.",
    )
    .value(longest.raft_task.as_secs_f64());
}

fn server_info_and_alarms(context: &Context, text: &mut MetricsText) {
    text.gauge(
        "etcd_server_version",
        "Which version is running. 1 for 'server_version' label with current version.",
    )
    .labelled(&[("server_version", SERVER_VERSION)], 1);
    // This server is not written in Go. It has this metric because tests and dashboards of etcd query it.
    text.gauge(
        "etcd_server_go_version",
        "Which Go version server is running with.",
    )
    .labelled(&[("server_go_version", "none")], 1);
    let mut features = text.gauge(
        "etcd_server_feature_enabled",
        "Whether or not a feature is enabled. 1 is enabled, 0 is not.",
    );
    for feature in &context.features {
        let labels = [("name", feature.name), ("stage", feature.stage)];
        features.labelled(&labels, u8::from(feature.enabled));
    }
    if let Some(version) = context.applied_state.cluster_version() {
        text.gauge(
            "etcd_cluster_version",
            "Which version is running. 1 for 'cluster_version' label with current cluster version",
        )
        .labelled(&[("cluster_version", major_minor(&version))], 1);
    }
    let id = context.node.member_id().to_string();
    text.gauge(
        "etcd_server_id",
        "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
    )
    .labelled(&[("server_id", &id)], 1);
    text.gauge(
        "etcd_server_quota_backend_bytes",
        "Current backend storage quota size in bytes.",
    )
    .value(context.quota_bytes);
    text.gauge(
        "etcd_debugging_auth_revision",
        "The current revision of auth store.",
    )
    .value(context.logins.registry().revision());
    for alarm in context.applied_state.alarms() {
        let (kind, id) = (alarm_name(alarm.alarm), format!("{:x}", alarm.member_id));
        text.gauge(
            "etcd_debugging_server_alarms",
            "Alarms for every member in cluster. 1 for 'server_id' label with current ID. 2 for \
             'alarm_type' label with type of this alarm",
        )
        .labelled(&[("alarm_type", &kind), ("server_id", &id)], 1);
    }
}

/// Returns `3.7` for `3.7.0`.
fn major_minor(version: &str) -> &str {
    version.rsplit_once('.').map_or(version, |(head, _)| head)
}

#[cfg(test)]
mod tests {
    #[test]
    fn cluster_versions_are_shown_without_the_patch() {
        assert_eq!(super::major_minor("3.7.0"), "3.7");
    }
}

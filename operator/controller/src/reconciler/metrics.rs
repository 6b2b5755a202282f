//! The metrics of this process and of the resources that it reconciles.

mod backups;
#[cfg(test)]
mod reference;

use std::hash::Hash;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

pub use backups::BackupHealth;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct KindLabel {
    pub kind: String,
}

/// Labels for a resource that declares keys, users or roles.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct DeclaredLabels {
    pub kind: &'static str,
    pub namespace: String,
    pub name: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ObjectName {
    pub namespace: String,
    pub name: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct StepLabel {
    pub step: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct NamespaceLabel {
    pub namespace: String,
}

/// One series for each resource.
type ObjectGauges = Family<ObjectName, Gauge>;

/// Declares [`Metrics`]. Each row has a field with its type, the name of the metric, and its help text.
macro_rules! metrics {
    ($($field:ident: $kind:ty, $name:literal, $help:literal;)*) => {
        /// All metrics of the process.
        pub struct Metrics {
            registry: Registry,
            duration: Family<KindLabel, Histogram>,
            pub keyset_correction: Histogram,
            $(#[doc = $help] pub $field: $kind,)*
        }

        /// Name, type and help text of each row.
        #[cfg(test)]
        const ROWS: &[(&str, prometheus_client::metrics::MetricType, &str)] =
            &[$(($name, <$kind as prometheus_client::metrics::TypedMetric>::TYPE, $help)),*];

        impl Default for Metrics {
            fn default() -> Metrics {
                let mut registry = Registry::with_prefix("mainstay_operator");
                $(let $field = <$kind>::default();)*
                $(registry.register($name, $help, $field.clone());)*
                let (duration, keyset_correction) = register_histograms(&mut registry);
                Metrics { registry, duration, keyset_correction, $($field,)* }
            }
        }
    };
}

metrics! {
    reconciles: Family<KindLabel, Counter>, "reconciles", "Finished reconciles.";
    failures: Family<KindLabel, Counter>, "reconcile_failures", "Failed reconciles.";
    running: Family<KindLabel, Gauge>, "reconciles_running", "Running reconciles.";
    leader: Gauge, "leader", "1 while this process holds the Lease.";
    namespace_readable: Family<NamespaceLabel, Gauge>, "namespace_readable",
        "0 while the operator cannot list the clusters of a watched namespace.";
    unreadable: Family<DeclaredLabels, Gauge>, "resource_unreadable",
        "1 for each resource that the operator ignores because it cannot read it.";
    steps: Family<StepLabel, Counter>, "steps", "Steps carried out, by kind.";
    members: ObjectGauges, "cluster_members", "Members in the member list of a cluster.";
    ready: ObjectGauges, "cluster_ready_members", "Members of a cluster that are ready.";
    quorum: ObjectGauges, "cluster_quorum",
        "0 while the cluster needs a quorum and the operator finds none.";
    paused: ObjectGauges, "cluster_paused", "1 while the cluster is paused.";
    degraded: ObjectGauges, "cluster_degraded", "1 while something about the cluster needs attention.";
    last_success: Family<ObjectName, Gauge<f64, AtomicU64>>, "cluster_last_success_timestamp_seconds",
        "Time of the last successful reconcile of the cluster, since unix epoch.";
    expiry: ObjectGauges, "cluster_certificate_expiry_timestamp_seconds",
        "Earliest expiry time of the cluster's certificates, since unix epoch.";
    drifts: Family<KindLabel, Counter>, "drifts_corrected",
        "Changes by others to keys, users or roles that the operator has corrected, by kind of resource.";
    declared_ready: Family<DeclaredLabels, Gauge>, "declared_ready",
        "1 while a key set, a user or a role matches its declaration, by kind of resource.";
    keyset_keys: ObjectGauges, "keyset_keys", "Keys that a key set declares.";
    keyset_in_sync: ObjectGauges, "keyset_in_sync",
        "Declared keys of a key set that have the declared value.";
    keyset_conflicts: ObjectGauges, "keyset_conflicts",
        "Declared keys of a key set that belong to another key set.";
    keyset_refused: ObjectGauges, "keyset_refused", "Changes of a key set that the cluster refuses.";
    backup_success: ObjectGauges, "backup_last_success_timestamp_seconds",
        "When the last verified backup of a schedule finished, since unix epoch.";
    backup_due: ObjectGauges, "backup_due_timestamp_seconds",
        "When the next verified backup of a schedule is due, since unix epoch.";
    backup_failed: ObjectGauges, "backup_last_failed", "1 if the last backup of a schedule failed.";
    backup_stuck: ObjectGauges, "backup_stuck",
        "1 while a backup cannot be taken, or its file cannot be checked or deleted. Other backups have no series.";
    backup_former: ObjectGauges, "backup_former_cluster_backups",
        "Backups that a schedule keeps of a former cluster with the same name.";
    archived: ObjectGauges, "archive_last_timestamp_seconds",
        "The last time that can be restored from the archive of a schedule, since unix epoch; 0 before its first backup.";
    archive_gap: ObjectGauges, "archive_gap_timestamp_seconds",
        "When the archive of a schedule continued after missed writes, since unix epoch.";
    archive_unrestorable: ObjectGauges, "archive_unrestorable_stores",
        "The stores whose newest state cannot be restored from the archive of a schedule.";
    archive_damaged: ObjectGauges, "archive_damaged_files",
        "The damaged or missing files that the archiver of a schedule has met in its last check.";
    archive_problem: ObjectGauges, "archive_problem",
        "1 if an archiver should run, and the condition Archiving of its schedule has another reason than Running.";
    drill_failed: ObjectGauges, "restore_drill_last_failed",
        "1 if the last restore drill of a schedule failed.";
}

/// Registers and returns two histograms: the durations of reconciles (buckets from 5 ms to 10 s), and the durations of drift
/// corrections in key sets (buckets from 1 ms to 16 s).
fn register_histograms(registry: &mut Registry) -> (Family<KindLabel, Histogram>, Histogram) {
    let histogram: fn() -> Histogram = || Histogram::new(exponential_buckets(0.005, 2.0, 12));
    let duration = Family::new_with_constructor(histogram);
    let help = "Duration of a reconcile.";
    registry.register_with_unit("reconcile_duration", help, Unit::Seconds, duration.clone());
    let correction = Histogram::new(exponential_buckets(0.001, 2.0, 15));
    let help = "Time from detecting a changed key to correcting it.";
    registry.register_with_unit("keyset_correction", help, Unit::Seconds, correction.clone());
    (duration, correction)
}

/// Sets one series. `None` removes it.
fn set<L: Clone + Hash + Eq>(gauges: &Family<L, Gauge>, labels: &L, value: Option<impl Into<i64>>) {
    if let Some(value) = value {
        gauges.get_or_create(labels).set(value.into());
    } else {
        gauges.remove(labels);
    }
}

impl Metrics {
    /// Counts a finished reconcile.
    pub fn record_reconcile(&self, kind: &str, took: Duration, failed: bool) {
        let kind = KindLabel {
            kind: kind.to_owned(),
        };
        self.reconciles.get_or_create(&kind).inc();
        if failed {
            self.failures.get_or_create(&kind).inc();
        }
        let seconds = took.as_secs_f64();
        self.duration.get_or_create(&kind).observe(seconds);
    }

    /// If a cluster has no successful reconcile yet, uses the current time as the last success. So the alert for stale clusters
    /// fires even if no reconcile ever succeeds.
    pub fn init_last_success(&self, cluster: &ObjectName) {
        let last = self.last_success.get_or_create(cluster);
        if last.get() <= 0.0 {
            last.set(jiff::Timestamp::now().as_second() as f64);
        }
    }

    /// Removes the metrics of a deleted cluster.
    pub fn remove_cluster(&self, object: &ObjectName) {
        self.members.remove(object);
        self.ready.remove(object);
        self.quorum.remove(object);
        self.paused.remove(object);
        self.degraded.remove(object);
        self.last_success.remove(object);
        self.expiry.remove(object);
    }

    /// Sets the metric that says whether a resource matches its declaration. `None` removes the metric.
    pub fn set_declared_ready(&self, kind: &'static str, object: &ObjectName, ready: Option<bool>) {
        let labels = DeclaredLabels {
            kind,
            namespace: object.namespace.clone(),
            name: object.name.clone(),
        };
        set(&self.declared_ready, &labels, ready);
    }

    /// Removes the metrics of a deleted key set.
    pub fn remove_keyset(&self, object: &ObjectName) {
        self.keyset_keys.remove(object);
        self.keyset_in_sync.remove(object);
        self.keyset_conflicts.remove(object);
        self.keyset_refused.remove(object);
    }

    /// All metrics in the text format of OpenMetrics.
    pub fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a string does not fail.
        let _ = encode(&mut text, &self.registry);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub fn object() -> ObjectName {
        ObjectName {
            namespace: "n".into(),
            name: "a".into(),
        }
    }

    /// The series of [`object`], sorted and without the prefix of their names.
    pub fn rows(metrics: &Metrics) -> Vec<String> {
        let text = metrics.text().replace("mainstay_operator_", "");
        let rows = text.lines().filter(|row| row.contains("name=\"a\""));
        let mut rows: Vec<_> = rows.map(str::to_owned).collect();
        rows.sort();
        rows
    }

    #[test]
    fn metrics_of_clusters_are_exported_and_removed() {
        let metrics = Metrics::default();
        metrics.record_reconcile("MainstayCluster", Duration::from_millis(20), true);
        let object = object();
        metrics.members.get_or_create(&object).set(3);
        let text = metrics.text();
        for row in [
            "mainstay_operator_reconciles_total{kind=\"MainstayCluster\"} 1",
            "mainstay_operator_reconcile_failures_total{kind=\"MainstayCluster\"} 1",
            "mainstay_operator_reconcile_duration_seconds_count{kind=\"MainstayCluster\"} 1",
            "mainstay_operator_cluster_members{namespace=\"n\",name=\"a\"} 3",
        ] {
            assert!(text.contains(row), "{row}\n{text}");
        }
        metrics.remove_cluster(&object);
        assert!(rows(&metrics).is_empty());
    }

    #[test]
    fn a_cluster_without_any_successful_reconcile_can_become_stale() {
        let (metrics, cluster) = (Metrics::default(), object());
        let last = || metrics.last_success.get_or_create(&cluster).get();
        metrics.init_last_success(&cluster);
        assert!(last() > 0.0);
        metrics.last_success.get_or_create(&cluster).set(5.0);
        metrics.init_last_success(&cluster);
        assert_eq!(last(), 5.0);
    }

    #[test]
    fn declared_resources_have_a_metric_by_kind() {
        let (metrics, object) = (Metrics::default(), object());
        metrics.set_declared_ready("MainstayUser", &object, Some(false));
        metrics.set_declared_ready("MainstayKeySet", &object, Some(true));
        let expected = [
            r#"declared_ready{kind="MainstayKeySet",namespace="n",name="a"} 1"#,
            r#"declared_ready{kind="MainstayUser",namespace="n",name="a"} 0"#,
        ];
        assert_eq!(rows(&metrics), expected);
        metrics.set_declared_ready("MainstayUser", &object, None);
        metrics.set_declared_ready("MainstayKeySet", &object, None);
        assert!(rows(&metrics).is_empty());
    }
}

//! Tests of MainstayKeySet. Most cases run on a cluster that has three members and no authentication. The
//! cases about invalid specs and permissions use the cluster of `access.rs`, which has authentication.

mod conflicts;
mod permissions;
mod sources;

use anyhow::{Result, ensure};
use mainstay_harness::stage::{Case, Stage};
use serde_json::{Value, json};

use super::{drift, outages};
use crate::expect::expect_error;
use crate::operator::cluster::{Cluster, condition};
use crate::operator::etcdctl::Etcdctl;

pub fn add_cases(with_auth: &Stage<Cluster>) {
    with_auth.cases(CASES_WITH_AUTH);
    let created = with_auth.case(
        "create a cluster with three members for key sets",
        |other| {
            let cluster = Cluster::new(&other.kubectl, "kept");
            cluster.apply_and_wait(3, &json!({}))?;
            Ok(cluster)
        },
    );
    let applied = created.case("keys from ConfigMaps, Secrets and templates", |cluster| {
        sources::check_all_sources(cluster)?;
        Ok(cluster.clone())
    });
    applied.cases(CASES_WITH_SOURCES);
    created.cases(CASES);
}

const CASES_WITH_AUTH: &[(&str, Case<Cluster>)] = &[
    ("invalid key sets are rejected", check_invalid_specs),
    ("a set has its user's permissions", permissions::check),
];

/// These cases use the key set of [`sources::check_all_sources`].
const CASES_WITH_SOURCES: &[(&str, Case<Cluster>)] = &[
    ("keys follow their sources", sources::change_sources),
    ("prune deletes undeclared keys", conflicts::check_prune),
    ("a suspended set can resume", sources::check_suspended_set),
];

const CASES: &[(&str, Case<Cluster>)] = &[
    ("drift of keys is corrected", drift::check_corrections),
    (
        "correction of a contested key pauses",
        drift::check_contested_keys,
    ),
    ("two sets declare the same key", conflicts::check_conflict),
    ("an older set keeps its keys", conflicts::check_older_set),
    ("a set waits for its sources", sources::check_late_sources),
    ("drift while the operator is down", outages::stop_operator),
    ("drift while there is no leader", outages::kill_leader),
    ("deletion removes or retains keys", delete_sets),
    ("a set outlives its cluster", delete_cluster_before_set),
];

/// A spec with keys that all have the same value.
pub fn keys_spec(prefix: &str, keys: &[&str], value: &str) -> Value {
    let keys = keys.iter().map(|key| json!({"key": key, "value": value}));
    json!({"prefix": prefix, "keys": keys.collect::<Vec<_>>()})
}

/// The API server rejects invalid key sets with the message of the violated rule.
fn check_invalid_specs(cluster: &Cluster) -> Result<()> {
    let set = cluster.key_set("bad");
    set.expect_rejected(json!([
        [{"keys": []}, "missing required field"],
        [{"prefix": ""}, "at least 1 char"],
        [{"prefix": "bad/", "keys": [{"key": "a"}]}, "exactly one of the fields `value`"],
        [
            {"prefix": "bad/", "keys": [{"key": "a", "value": "1", "template": "x"}]},
            "exactly one of the fields `value`",
        ],
        [{"prefix": "bad/", "keys": [{"key": "a", "base64": "?"}]}, "should match"],
        [keys_spec("bad/", &["a", "a"], "1"), "duplicate"],
        [
            {"prefix": "bad/", "entries": [{"configMap": "m", "secret": "s"}]},
            "exactly one of the fields `configMap` and `secret`",
        ],
        [{"prefix": "bad/", "variables": [{"name": "9", "value": ""}]}, "should match"],
        [{"prefix": "bad/", "prune": true}, "would delete every key"],
    ]))?;
    set.apply(json!({"prefix": "bad/", "suspend": true}))?;
    let changed = set.apply(json!({"prefix": "elsewhere/", "suspend": true}));
    expect_error(changed, "cannot be changed")?;
    set.delete()
}

fn delete_sets(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    cluster.key_set("web").delete()?;
    let keys = etcdctl.run(&["get", "--prefix", "--keys-only", "apps/"])?;
    let keys: Vec<&str> = keys.split_whitespace().collect();
    ensure!(keys == ["apps/other", "apps/web/foreign"], "{keys:?}");
    let retaining_set = cluster.key_set("stays");
    let mut spec = keys_spec("stays/", &["a"], "1");
    spec["whenDeleted"] = json!("Retain");
    retaining_set.apply_and_wait(spec)?;
    retaining_set.delete()?;
    etcdctl.expect_value("stays/a", "1")?;
    cluster.kubectl.run("delete configmap,secret web")
}

fn delete_cluster_before_set(cluster: &Cluster) -> Result<()> {
    let set = cluster.key_set("last");
    set.apply_and_wait(keys_spec("last/", &["a"], "1"))?;
    cluster.delete()?;
    set.wait_not_ready("ClusterMissing", "kept")?;
    let object = set.get()?;
    ensure!(condition(&object, "Ready")["status"] == "False", "{object}");
    set.delete()
}

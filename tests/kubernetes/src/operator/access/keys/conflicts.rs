//! Key sets with `prune`, and key sets that declare the same keys.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::keys_spec;
use crate::objects::core_object;
use crate::operator::cluster::Cluster;
use crate::operator::etcdctl::Etcdctl;

/// With `prune`, the operator deletes every key under the set's prefix, except the keys that the set declares.
pub fn check_prune(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    etcdctl.put("prune/before", "1")?;
    let set = cluster.key_set("prune");
    let mut spec = keys_spec("prune/", &["a"], "1");
    spec["prune"] = json!(true);
    set.apply_and_wait(spec)?;
    etcdctl.wait_value("prune/before", None)?;
    etcdctl.put("prune/after", "1")?;
    etcdctl.wait_value("prune/after", None)?;
    etcdctl.expect_value("prune/a", "1")?;
    set.wait_until("the drift is counted", |object| {
        object["status"]["drifts"] == 1
    })?;
    set.delete()?;
    etcdctl.wait_value("prune/a", None)
}

/// Two sets declare the same key, and the key belongs to the older set. When the older set is
/// deleted, the younger set takes over the key.
pub fn check_conflict(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    let (first, second) = (cluster.key_set("first"), cluster.key_set("second"));
    first.apply_and_wait(keys_spec("shared/", &["a"], "of the first"))?;
    second.apply(keys_spec("shared/", &["a", "b"], "of the second"))?;
    second.wait_not_ready("Conflict", "a belongs to first")?;
    etcdctl.expect_value("shared/a", "of the first")?;
    etcdctl.expect_value("shared/b", "of the second")?;
    etcdctl.put("shared/a", "of nobody")?;
    etcdctl.wait_value("shared/a", Some("of the first"))?;
    let conflicts = second.get()?["status"]["conflicts"].clone();
    let expected = json!([{"key": "a", "heldBy": "first"}]);
    ensure!(conflicts == expected, "{conflicts}");
    first.delete()?;
    second.wait_ready()?;
    etcdctl.expect_value("shared/a", "of the second")?;
    second.delete()?;
    etcdctl.wait_value("shared/a", None)
}

/// A set with `prune` does not delete the keys of an older set with the same prefix. The names of
/// these keys come from a ConfigMap, so the older set's spec does not list them.
pub fn check_older_set(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    let apply_entries = |count: usize| {
        let entries = (0..count).map(|index| (format!("entry-{index}"), json!("1")));
        let data = Value::Object(entries.collect());
        let map = core_object("ConfigMap", "near", "data", data);
        cluster.kubectl.apply(&[map])
    };
    apply_entries(1)?;
    let (older, younger) = (cluster.key_set("older"), cluster.key_set("younger"));
    older.apply_and_wait(json!({"prefix": "near/", "entries": [{"configMap": "near"}]}))?;
    let mut spec = keys_spec("near/", &["own"], "1");
    spec["prune"] = json!(true);
    younger.apply_and_wait(spec)?;
    for count in 2..=12 {
        apply_entries(count)?;
        let last = format!("near/entry-{}", count - 1);
        etcdctl.wait_value(&last, Some("1"))?;
    }
    older.wait_ready()?;
    younger.wait_ready()?;
    let drifts = (older.drifts()?, younger.drifts()?);
    ensure!(drifts == (0, 0), "keys were written again: {drifts:?}");
    younger.delete()?;
    etcdctl.expect_value("near/entry-0", "1")?;
    older.delete()?;
    cluster.kubectl.run("delete configmap near")
}

//! Key sets whose values come from the spec, ConfigMaps, Secrets and templates.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::keys_spec;
use crate::objects::{core_object, secret};
use crate::operator::cluster::{Cluster, condition};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::times;

fn web_spec() -> Value {
    json!({
        "prefix": "apps/web/",
        "keys": [
            {"key": "inline", "value": "plain"},
            {"key": "bytes", "base64": "bWFpbnN0YXk="},
            {"key": "one", "from": {"configMap": {"name": "web", "key": "color"}}},
            {"key": "password", "from": {"secret": {"name": "web", "key": "password"}}},
            {"key": "url", "template": "{{ host }}:{{ port | default('1') }}/{{ color | upper }}"},
        ],
        "entries": [{"configMap": "web", "under": "flags/"}],
        "variables": [
            {"name": "host", "value": "h.example"},
            {"name": "port", "value": "2379"},
            {"name": "color", "from": {"configMap": {"name": "web", "key": "color"}}},
        ],
    })
}

fn apply_config_map(cluster: &Cluster, name: &str, data: Value) -> Result<()> {
    let map = core_object("ConfigMap", name, "data", data);
    cluster.kubectl.apply(&[map])
}

/// Returns the status of the set `web`. Returns an error unless the set has `key_count` keys and no drift.
fn check_status(cluster: &Cluster, key_count: usize) -> Result<Value> {
    let web = cluster.key_set("web");
    let status = web.get()?["status"].clone();
    ensure!(
        status["keys"] == key_count && status["inSync"] == key_count && web.drifts()? == 0,
        "{status:#}"
    );
    Ok(status)
}

pub fn check_all_sources(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    etcdctl.put("apps/web/foreign", "stays")?;
    etcdctl.put("apps/other", "stays")?;
    let password = secret("web", json!({"password": "s3cret"}));
    cluster.kubectl.apply(&[password])?;
    apply_config_map(cluster, "web", json!({"color": "red", "shape": "round"}))?;
    let took = cluster.key_set("web").apply_and_wait(web_spec())?;
    times::record("create a key set until it is ready", took);
    for (key, value) in [
        ("web/inline", "plain"),
        ("web/bytes", "mainstay"),
        ("web/one", "red"),
        ("web/password", "s3cret"),
        ("web/url", "h.example:2379/RED"),
        ("web/flags/color", "red"),
        ("web/flags/shape", "round"),
        ("web/foreign", "stays"),
        ("other", "stays"),
    ] {
        etcdctl.expect_value(&format!("apps/{key}"), value)?;
    }
    let status = check_status(cluster, 7)?;
    ensure!(!status.to_string().contains("s3cret"), "{status:#}");
    Ok(())
}

pub fn change_sources(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    let since = Instant::now();
    apply_config_map(cluster, "web", json!({"color": "blue", "size": "small"}))?;
    etcdctl.wait_value("apps/web/one", Some("blue"))?;
    times::record("change a ConfigMap until its key changes", since.elapsed());
    etcdctl.wait_value("apps/web/url", Some("h.example:2379/BLUE"))?;
    etcdctl.wait_value("apps/web/flags/size", Some("small"))?;
    etcdctl.wait_value("apps/web/flags/shape", None)?;
    let mut spec = web_spec();
    let keys = spec["keys"].as_array_mut().context("the set has no keys")?;
    keys.retain(|key| key["key"] != "inline");
    let web = cluster.key_set("web");
    web.apply(spec)?;
    etcdctl.wait_value("apps/web/inline", None)?;
    web.wait_ready()?;
    let managed = check_status(cluster, 6)?["managed"].to_string();
    for removed in ["inline", "shape"] {
        ensure!(!managed.contains(removed), "{managed}");
    }
    etcdctl.expect_value("apps/web/foreign", "stays")
}

pub fn check_suspended_set(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    let web = cluster.key_set("web");
    let mut spec = web_spec();
    spec["suspend"] = json!(true);
    web.apply(spec)?;
    // A suspended set reports that it is ready, so Flux and `kubectl wait` do not block on it.
    web.wait_until("the set is suspended", |object| {
        let ready = condition(object, "Ready");
        ready["status"] == "True" && ready["reason"] == "Suspended"
    })?;
    etcdctl.put("apps/web/inline", "changed")?;
    web.apply_and_wait(web_spec())?;
    etcdctl.expect_value("apps/web/inline", "plain")
}

/// The status reports a missing cluster, a missing ConfigMap or entry, and an invalid template. When the
/// user has corrected the ConfigMap or the template, the operator writes the keys.
pub fn check_late_sources(cluster: &Cluster) -> Result<()> {
    let orphan_set = cluster.key_set("lost");
    let mut spec = keys_spec("x/", &["a"], "1");
    spec["cluster"] = json!("nowhere");
    orphan_set.apply(spec)?;
    orphan_set.wait_not_ready("ClusterMissing", "nowhere")?;
    orphan_set.delete()?;
    let etcdctl = Etcdctl::open(cluster)?;
    let set = cluster.key_set("late");
    let spec = |template: &str| {
        json!({"prefix": "late/", "keys": [
            {"key": "known", "value": "1"},
            {"key": "later", "from": {"configMap": {"name": "late", "key": "entry"}}},
            {"key": "made", "template": template},
        ]})
    };
    set.apply(spec("{{ nobody }}"))?;
    set.wait_not_ready("SourceMissing", "ConfigMap late is missing")?;
    etcdctl.expect_value("late/known", "1")?;
    apply_config_map(cluster, "late", json!({"other": "x"}))?;
    set.wait_not_ready("SourceMissing", "no entry entry")?;
    apply_config_map(cluster, "late", json!({"entry": "created later"}))?;
    set.wait_not_ready("TemplateFailed", "nobody")?;
    etcdctl.expect_value("late/later", "created later")?;
    set.apply_and_wait(spec("{{ 1 + 1 }}"))?;
    etcdctl.expect_value("late/made", "2")?;
    // If a source is deleted, the keys remain.
    cluster.kubectl.run("delete configmap late")?;
    set.wait_not_ready("SourceMissing", "late")?;
    etcdctl.expect_value("late/later", "created later")?;
    set.delete()?;
    etcdctl.wait_value("late/later", None)
}

//! Drift of key sets: how quickly the operator corrects keys that another client has changed, and
//! what it does if the other client changes a key again and again.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::watch::{Watch, WatchUpdate};
use mainstay_client::{Client, EventType, TlsPem};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::keys::keys_spec;
use super::resource::Resource;
use crate::operator::cluster::{Cluster, LIMIT};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::install::Metrics;
use crate::operator::times;

/// The number of keys in the key set `many`. The measurements change each key once and delete it once.
const KEYS: usize = 60;
/// After this many corrections of a key within a minute, the operator stops correcting this key for a while.
const CORRECTIONS_BEFORE_PAUSE: usize = 11;

/// A client with the administrator's certificate. It connects to the cluster through the TCP proxy that
/// `Etcdctl` runs.
fn client(cluster: &Cluster, etcdctl: &Etcdctl) -> Result<Client> {
    let secret = cluster.administrator_secret();
    let [trusted_ca, certificate, key] = cluster.credentials(&secret)?;
    let pem = TlsPem {
        trusted_ca,
        certificate,
        key,
    };
    let endpoint = format!("https://{}", etcdctl.address);
    Ok(Client::builder().endpoint(endpoint).tls_pem(pem).build()?)
}

/// Creates a set with the keys `k00`, `k01` and so on, and waits until it is ready.
fn create_set(set: &Resource<'_>, keys: usize) -> Result<()> {
    let keys: Vec<String> = (0..keys).map(|index| format!("k{index:02}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let spec = keys_spec(&format!("{}/", set.name), &keys, "declared");
    set.apply_and_wait(spec).map(drop)
}

/// Waits until the operator has written the key's declared value in a revision later than `revision`.
async fn wait_value_restored(watch: &mut Watch, key: &str, revision: i64) -> Result<()> {
    let wait = async {
        while let Some(update) = watch.next().await {
            let WatchUpdate::Events { events, .. } = update? else {
                continue;
            };
            let is_restored = events.iter().any(|event| {
                let kv = event.kv.as_ref();
                event.r#type == EventType::Put as i32
                    && kv.is_some_and(|kv| {
                        kv.key == key && kv.value == "declared" && kv.mod_revision > revision
                    })
            });
            if is_restored {
                return Ok(());
            }
        }
        bail!("the watch has ended")
    };
    timeout(LIMIT, wait)
        .await
        .with_context(|| format!("the operator does not correct {key}"))?
}

/// Changes or deletes each key, and measures how long the operator takes to correct it.
async fn measure(client: &Client, should_delete: bool) -> Result<Vec<Duration>> {
    let mut watch = client.watch("many/").prefix().await?;
    let mut durations = Vec::new();
    for index in 0..KEYS {
        let key = format!("many/k{index:02}");
        let revision = match should_delete {
            true => client.delete(&key).await?.revision,
            false => client.put(&key, "by another").await?.revision,
        };
        let start = Instant::now();
        wait_value_restored(&mut watch, &key, revision).await?;
        durations.push(start.elapsed());
    }
    Ok(durations)
}

/// Another client changes and deletes keys. The operator corrects all of them, and counts the corrections
/// in the status and the metrics.
pub fn check_corrections(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    let set = cluster.key_set("many");
    create_set(&set, KEYS)?;
    let runtime = Runtime::new().context("cannot start the runtime of the client")?;
    let _guard = runtime.enter();
    let client = client(cluster, &etcdctl)?;
    let changes = runtime.block_on(measure(&client, false))?;
    times::record_percentiles("correction of a changed key", changes);
    let deletions = runtime.block_on(measure(&client, true))?;
    times::record_percentiles("correction of a deleted key", deletions);
    etcdctl.put("many/k00", "by etcdctl")?;
    etcdctl.wait_value("many/k00", Some("declared"))?;
    etcdctl.run(&["del", "many/", "--prefix"])?;
    for key in ["many/k00", "many/k59"] {
        etcdctl.wait_value(key, Some("declared"))?;
    }
    let total = 3 * KEYS + 1;
    set.wait_until("the status counts all corrections", |object| {
        object["status"]["drifts"] == total && object["status"]["inSync"] == KEYS
    })?;
    check_metrics(cluster)?;
    set.delete()
}

/// Checks the operator's metrics of corrections.
fn check_metrics(cluster: &Cluster) -> Result<()> {
    let metrics = Metrics::read(&Metrics::url(&cluster.kubectl)?)?;
    let count = metrics.value("mainstay_operator_keyset_correction_seconds_count")?;
    let sum = metrics.value("mainstay_operator_keyset_correction_seconds_sum")?;
    ensure!(
        count >= (2 * KEYS) as f64,
        "the metric counts only {count} corrections"
    );
    times::add(format!(
        "metrics of the operator: {count} corrections, on average {:.1} ms after the change was seen",
        1000.0 * sum / count
    ));
    let series = "mainstay_operator_drifts_corrected_total{kind=\"MainstayKeySet\"}";
    let drifts = metrics.value(series)?;
    ensure!(
        drifts >= (3 * KEYS) as f64,
        "the metric counts only {drifts} drifts"
    );
    Ok(())
}

/// If another client changes a key again and again, the operator stops correcting it for a while.
pub fn check_contested_keys(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    let set = cluster.key_set("contested");
    create_set(&set, 2)?;
    let runtime = Runtime::new().context("cannot start the runtime of the client")?;
    let _guard = runtime.enter();
    let client = client(cluster, &etcdctl)?;
    runtime.block_on(async {
        let mut watch = client.watch("contested/").prefix().await?;
        for _ in 0..CORRECTIONS_BEFORE_PAUSE {
            let revision = client.put("contested/k00", "by another").await?.revision;
            wait_value_restored(&mut watch, "contested/k00", revision).await?;
        }
        client.put("contested/k00", "by another").await?;
        anyhow::Ok(())
    })?;
    let start = Instant::now();
    set.wait_not_ready("Contested", "1 keys")?;
    // The operator still corrects other keys of the set.
    etcdctl.put("contested/k01", "by another")?;
    etcdctl.wait_value("contested/k01", Some("declared"))?;
    etcdctl.wait_value("contested/k00", Some("declared"))?;
    times::record("pause until a contested key is corrected", start.elapsed());
    set.wait_ready()?;
    set.delete()
}

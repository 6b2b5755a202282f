use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::GetOptions;
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::control_plane::ControlPlane;
use crate::operations::histories::calls::call;
use crate::support::plain_http::send;

pub const NAMESPACE: &str = "load";
/// Number of concurrent create requests.
const WORKERS: usize = 16;
/// How long the creation of one object may take, with retries during a change of leader.
const CREATE_WAIT: Duration = Duration::from_secs(90);
/// How long the creation of many objects may take.
const COUNT_WAIT: Duration = Duration::from_secs(300);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Objects per page of a list.
const PAGE_SIZE: usize = 500;

/// Creates ConfigMaps in parallel and repeats each request until the API server acknowledges it.
#[derive(Debug)]
pub struct Load {
    /// Name and value of each acknowledged object, in the order of the acknowledgements, and with their times.
    acknowledged: Arc<Mutex<Vec<(Instant, String, String)>>>,
    /// How many objects the workers create.
    objects: Arc<AtomicUsize>,
    workers: JoinSet<Result<()>>,
}

impl Load {
    pub async fn start(plane: &ControlPlane, objects: usize) -> Result<Self> {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": NAMESPACE}});
        let (path, body) = ("/api/v1/namespaces", namespace.to_string());
        let response = send(plane.port, "POST", path, &body).await?;
        ensure!(
            response.status == 201,
            "cannot create the namespace: {response:?}"
        );
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let objects = Arc::new(AtomicUsize::new(objects));
        let next_index = Arc::new(AtomicUsize::new(0));
        let mut workers = JoinSet::new();
        for _ in 0..WORKERS {
            let (acknowledged, port) = (acknowledged.clone(), plane.port);
            let (next_index, objects) = (next_index.clone(), objects.clone());
            workers.spawn(async move {
                loop {
                    let at = next_index.fetch_add(1, Ordering::Relaxed);
                    if at >= objects.load(Ordering::Relaxed) {
                        return Ok(());
                    }
                    let (name, value) = (format!("object-{at:06}"), format!("value-{at}"));
                    create(port, &name, &value).await?;
                    let mut acknowledged = acknowledged.lock();
                    acknowledged.push((Instant::now(), name, value));
                }
            });
        }
        Ok(Self {
            acknowledged,
            objects,
            workers,
        })
    }

    pub fn count(&self) -> usize {
        self.acknowledged.lock().len()
    }

    /// Waits until `count` objects are acknowledged.
    pub async fn wait_for_count(&self, count: usize) -> Result<()> {
        let what = format!("{count} objects are created");
        wait_async(&what, COUNT_WAIT, tokio::time::sleep, async || {
            Ok(self.count() >= count)
        })
        .await
        .map(drop)
    }

    /// Waits until the API server acknowledges a request that was sent after this call. At most `WORKERS`
    /// requests are in flight now, so this function waits for `WORKERS + 1` more objects.
    pub async fn wait_for_progress(&self) -> Result<()> {
        self.wait_for_count(self.count() + WORKERS + 1).await
    }

    /// The longest time without an acknowledgement, from `start` to the last one.
    pub fn longest_pause_since(&self, start: Instant) -> Duration {
        let mut times = vec![start];
        let acknowledged = self.acknowledged.lock();
        times.extend(acknowledged.iter().map(|it| it.0).filter(|it| *it > start));
        let pauses = times.windows(2).map(|pair| pair[1] - pair[0]);
        pauses.max().unwrap_or_default()
    }

    /// Like [`Load::finish`], but the workers begin no further object.
    pub async fn stop(self) -> Result<BTreeMap<String, String>> {
        self.objects.store(0, Ordering::Relaxed);
        self.finish().await
    }

    /// Waits for all workers. Returns every acknowledged name with its value.
    pub async fn finish(mut self) -> Result<BTreeMap<String, String>> {
        while let Some(worker) = self.workers.join_next().await {
            worker??;
        }
        let mut acknowledged = self.acknowledged.lock();
        let objects = acknowledged.drain(..).map(|(_, name, value)| (name, value));
        Ok(objects.collect())
    }
}

/// Creates one object. If a request fails during a change of leader, its outcome is unknown, so a
/// later "already exists" counts as success.
pub async fn create(port: u16, name: &str, value: &str) -> Result<()> {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/configmaps");
    let object = json!({"apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name}, "data": {"x": value}});
    let deadline = Instant::now() + CREATE_WAIT;
    let mut may_exist = false;
    loop {
        let failure = match send(port, "POST", &path, &object.to_string()).await {
            Ok(response) if response.status == 201 => return Ok(()),
            Ok(response) if response.status == 409 && may_exist => return Ok(()),
            Ok(response) if response.status < 500 && response.status != 429 => {
                bail!("{name}: {response:?}")
            }
            other => other,
        };
        may_exist = true;
        if Instant::now() > deadline {
            bail!("{name} not created within {CREATE_WAIT:?}: {failure:?}");
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Reads the name and value of every object, by pages.
pub async fn list(plane: &ControlPlane) -> Result<BTreeMap<String, String>> {
    list_with(plane, "").await
}

/// A consistent list, and a list of whatever the watch cache contains, must both have the objects that this member stores.
/// Returns their number.
pub async fn check_lists(plane: &ControlPlane, member: &Member) -> Result<usize> {
    let prefix = format!("/registry/configmaps/{NAMESPACE}/");
    let keys = Some(GetOptions::new().with_prefix().with_keys_only());
    let found = call(member, async |client| client.get(&*prefix, keys).await).await?;
    let names = found.kvs().iter().map(|kv| &kv.key()[prefix.len()..]);
    let stored = BTreeSet::from_iter(names.map(|name| String::from_utf8_lossy(name).into_owned()));
    for query in ["", "resourceVersion=0&"] {
        let listed = BTreeSet::from_iter(list_with(plane, query).await?.into_keys());
        let different = Vec::from_iter(listed.symmetric_difference(&stored));
        ensure!(
            different.is_empty(),
            "the list with {query:?} and the store differ in {different:?}"
        );
    }
    Ok(stored.len())
}

/// `query` is empty, or ends with `&`.
async fn list_with(plane: &ControlPlane, query: &str) -> Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    let mut continue_token = String::new();
    loop {
        let path = format!(
            "/api/v1/namespaces/{NAMESPACE}/configmaps?{query}limit={PAGE_SIZE}&continue={continue_token}"
        );
        let page: Value = serde_json::from_str(&plane.get(&path).await?.body)?;
        for item in page["items"].as_array().context("a list without items")? {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            found.insert(text(&item["metadata"]["name"]), text(&item["data"]["x"]));
        }
        match page["metadata"]["continue"].as_str() {
            Some(next) if !next.is_empty() => next.clone_into(&mut continue_token),
            _ => return Ok(found),
        }
    }
}

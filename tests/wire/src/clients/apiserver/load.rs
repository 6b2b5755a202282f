use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::process::wait_async;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::control_plane::ControlPlane;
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
    /// Name and value of each acknowledged object.
    acknowledged: Arc<Mutex<BTreeMap<String, String>>>,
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
        let acknowledged = Arc::new(Mutex::new(BTreeMap::new()));
        let next_index = Arc::new(AtomicUsize::new(0));
        let mut workers = JoinSet::new();
        for _ in 0..WORKERS {
            let (acknowledged, port) = (acknowledged.clone(), plane.port);
            let next_index = next_index.clone();
            workers.spawn(async move {
                loop {
                    let at = next_index.fetch_add(1, Ordering::Relaxed);
                    if at >= objects {
                        return Ok(());
                    }
                    let (name, value) = (format!("object-{at:06}"), format!("value-{at}"));
                    create(port, &name, &value).await?;
                    acknowledged.lock().insert(name, value);
                }
            });
        }
        Ok(Self {
            acknowledged,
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

    /// Waits for all workers. Returns every acknowledged name with its value.
    pub async fn finish(mut self) -> Result<BTreeMap<String, String>> {
        while let Some(worker) = self.workers.join_next().await {
            worker??;
        }
        Ok(self.acknowledged.lock().clone())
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
    let mut found = BTreeMap::new();
    let mut continue_token = String::new();
    loop {
        let path = format!(
            "/api/v1/namespaces/{NAMESPACE}/configmaps?limit={PAGE_SIZE}&continue={continue_token}"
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

//! kube-apiserver restarts with 300 MB of Secrets, beside slow readers of other stores. The kernel enforces the memory limit.

use std::time::Duration;

use anyhow::{Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use mainstay_harness::{memory_limit::MemoryLimit, ports::free_port, process::wait_async};
use mainstay_network::relay::{Action, Flow, Link, Relay};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::json;
use tokio::{process::Command, time::sleep};

use super::{MEMORY_BYTES, peak};
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::operations::stores::hosting::{self, Hosting};
use crate::operations::stores::search::data::{prefix, put_many};
use crate::support::command;
use crate::support::options::Options;
use crate::support::plain_http::send;

const PATH: &str = "/api/v1/namespaces/default/secrets";
const SECRETS: usize = 3000;
const NEIGHBOUR_KEYS: usize = 400;
const VALUE_BYTES: usize = 100_000;

struct MegabytePerSecond;

impl Link for MegabytePerSecond {
    async fn pass(&self, _: Flow, bytes: &[u8]) -> Action {
        sleep(Duration::from_micros(bytes.len() as u64)).await;
        Action::Forward
    }
}

async fn create(plane: &ControlPlane, number: usize, label: &str) -> Result<()> {
    let mut data = vec![0_u8; VALUE_BYTES];
    StdRng::seed_from_u64(number as u64).fill(&mut data[..]);
    let metadata = json!({"name": format!("secret-{number}"), "labels": {label: ""}});
    let secret = json!({"metadata": metadata, "data": {"a": BASE64_STANDARD.encode(data)}});
    let response = send(plane.port, "POST", PATH, &secret.to_string()).await?;
    ensure!(response.status == 201, "{:.300}", response.body);
    Ok(())
}

pub async fn run(options: &Options) -> Result<()> {
    let limit = MemoryLimit::new("secrets", MEMORY_BYTES >> 20)?;
    let mut hosting = Hosting::start(&hosting::plan(options, 1), &["a", "b", "c", "d"]).await?;
    hosting.cluster.members[0].wrapper = limit.wrapper.clone();
    hosting.crash().await?;
    let first = ControlPlane::start(options, hosting.act_as("a")?).await?;
    let has_namespace = async || Ok(create(&first, 0, "old").await.is_ok());
    wait_async("the namespace exists", command::LIMIT, sleep, has_namespace).await?;
    for number in 1..SECRETS {
        create(&first, number, "old").await?;
    }
    drop(first);

    let port = hosting.cluster.members[0].client_port;
    let slow_port = free_port()?;
    let _relay = Relay::start(slow_port, port, || MegabytePerSecond)?;
    let mut readers = Vec::new();
    for name in ["b", "c", "d"] {
        put_many(
            &hosting.act_as(name)?.connect(0).await?,
            "k",
            0..NEIGHBOUR_KEYS,
            VALUE_BYTES,
            0,
        )
        .await?;
        hosting.cluster.members[0].client_port = slow_port;
        let mut kv = hosting
            .cluster
            .connect(0)
            .await?
            .kv
            .max_decoding_message_size(usize::MAX);
        hosting.cluster.members[0].client_port = port;
        readers.push(async move {
            ensure!(kv.range(prefix("k")).await?.into_inner().kvs.len() == NEIGHBOUR_KEYS);
            Ok(())
        });
    }
    let restart =
        async { list_and_watch(&ControlPlane::start(options, hosting.act_as("a")?).await?).await };
    tokio::try_join!(futures::future::try_join_all(readers), restart)?;
    let log = std::fs::read_to_string(&hosting.cluster.members[0].log)?;
    let refusal = log.lines().find(|line| line.contains("exceeded a limit"));
    ensure!(refusal.is_none(), "{refusal:?}");
    println!("peak memory: {} MiB", peak(&hosting.cluster)? >> 20);
    Ok(())
}

async fn list_and_watch(plane: &ControlPlane) -> Result<()> {
    let has_cache = async || {
        Ok(plane
            .get(&format!("{PATH}?labelSelector=new"))
            .await
            .is_ok())
    };
    wait_async(
        "the API server has its cache",
        command::LIMIT,
        sleep,
        has_cache,
    )
    .await?;
    let mut list = Command::new(&plane.kubectl);
    list.args([
        "get",
        "secrets",
        "--selector=old",
        "--chunk-size=0",
        "--kubeconfig",
    ])
    .arg(&plane.server.kubeconfig);
    ensure!(command::output(&mut list).await?.matches("secret-").count() == SECRETS);
    create(plane, SECRETS, "new").await?;
    let events = plane
        .get(&format!(
            "{PATH}?labelSelector=new&watch=1&timeoutSeconds=5"
        ))
        .await?;
    ensure!(events.body.contains(&format!("secret-{SECRETS}")));
    Ok(())
}

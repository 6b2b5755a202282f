//! Three real API servers on three stores. One store becomes full and is restored.

use std::cell::Cell;

use anyhow::{Result, bail, ensure};
use mainstay_harness::process::wait_async;
use serde_json::json;
use tokio::time::sleep;

use super::hosting::{self, Hosting};
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::support::command;
use crate::support::options::Options;
use crate::support::plain_http::{HttpResponse, send};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

async fn create(plane: &ControlPlane, name: &str, bytes: usize) -> Result<HttpResponse> {
    let map = json!({"metadata": {"name": name}, "data": {"x": "x".repeat(bytes)}});
    send(plane.port, "POST", MAPS, &map.to_string()).await
}

/// The errors that the API server has got from its store, and the watches that it had to start again.
async fn errors(plane: &ControlPlane) -> Result<u64> {
    let is_error = |name: &str| {
        name.starts_with("etcd_request_errors_total")
            || name.starts_with("apiserver_watch_cache_initializations_total")
    };
    let metrics = plane.metrics().await?;
    Ok(metrics
        .iter()
        .filter(|(name, _)| is_error(name))
        .map(|(_, count)| count)
        .sum())
}

pub async fn run(options: &Options) -> Result<()> {
    let mut hosting = Hosting::start(&hosting::plan(options, 3), &["a", "b", "c"]).await?;
    hosting.store("update a --quota=8MiB").await?;
    let mut planes = Vec::new();
    for name in ["a", "b", "c"] {
        let plane = ControlPlane::start(options, hosting.act_as(name)?).await?;
        let has_namespace = async || Ok(create(&plane, "first", 1).await?.status == 201);
        wait_async(
            "the API server creates an object",
            command::LIMIT,
            sleep,
            has_namespace,
        )
        .await?;
        planes.push(plane);
    }
    let is_done = Cell::new(false);
    let write_beside = async |plane: &ControlPlane| {
        let (before, mut count) = (errors(plane).await?, 0);
        while !is_done.get() {
            let response = create(plane, &format!("beside-{count}"), 100).await?;
            ensure!(response.status == 201, "{response:?}");
            count += 1;
        }
        let list = plane.get(MAPS).await?.body;
        ensure!(
            count > 0 && list.matches("\"beside-").count() == count && !list.contains("large-"),
            "wrong objects"
        );
        ensure!(
            errors(plane).await? == before,
            "an API server has seen errors: {}",
            plane.server.process.log_tail()
        );
        Ok(())
    };
    let disturb = async {
        let result = fill_and_restore(&mut hosting, &planes[0]).await;
        is_done.set(true);
        result
    };
    tokio::try_join!(disturb, write_beside(&planes[1]), write_beside(&planes[2])).map(drop)
}

async fn fill_and_restore(hosting: &mut Hosting, plane: &ControlPlane) -> Result<()> {
    hosting.store("backup a a.db").await?;
    for number in 0.. {
        match create(plane, &format!("large-{number}"), 500_000).await? {
            response if response.status == 201 && number < 20 => {}
            response if response.body.contains("database space exceeded") => break,
            response => bail!(
                "object {number}: {}: {:.300}",
                response.status,
                response.body
            ),
        }
    }
    hosting.store("restore a a.db --replace").await?;
    // The API server keeps running. The revision has risen, so it reads all objects again.
    let has_backup = async || {
        let cached = plane.get(&format!("{MAPS}?resourceVersion=0")).await;
        Ok(cached
            .is_ok_and(|list| list.body.contains("\"first\"") && !list.body.contains("large-")))
    };
    wait_async(
        "the API server has the objects of the backup",
        command::LIMIT,
        sleep,
        has_backup,
    )
    .await?;
    let response = create(plane, "large-0", 500_000).await?;
    ensure!(
        response.status == 201,
        "after the restore: {:.300}",
        response.body
    );
    Ok(())
}

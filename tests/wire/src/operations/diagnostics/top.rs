//! One heavy reader among 1,000 light clients, and what a tenant sees.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use mainstay_client::Client;
use tokio::time::sleep;

use super::{documents, program};
use crate::operations::stores::hosting::{self, Hosting};
use crate::support::options::Options;

async fn read(client: &Client, key: String, first_pause: Duration, pause: Duration) -> Result<()> {
    sleep(first_pause).await;
    loop {
        client.get(&key).await?;
        sleep(pause).await;
    }
}

pub async fn run(options: &Options) -> Result<()> {
    const PERIOD: Duration = Duration::from_secs(4);
    let mut hosting = Hosting::start(&hosting::plan(options, 3), &["heavy", "light"]).await?;
    let heavy = hosting.client("heavy")?;
    let builder = hosting::builder(&mut hosting.cluster, "light")?;
    let mut light = Vec::new();
    for _ in 0..1000 {
        light.push(builder.clone().build()?);
        light[light.len() - 1].get("k").serializable().await?;
    }
    let _older_watch = light[0].watch("k").await?;
    let readers = light.iter().zip(0..).map(|(client, number)| {
        read(
            client,
            format!("/app/{number}/k"),
            PERIOD * number / 1000,
            PERIOD,
        )
    });
    let load = try_join_all(readers.chain([read(
        &heavy,
        "/app/\x1b/k".into(),
        Duration::ZERO,
        Duration::from_millis(5),
    )]));
    let mut top = |name| {
        Ok::<_, anyhow::Error>(documents(program(
            options,
            hosting.act_as(name)?,
            "top --json --limit 5000",
        )))
    };
    let answers = tokio::select! {
        answers = try_join_all([top(hosting::ROOT)?, top("light")?]) => answers?,
        Err(error) = load => return Err(error),
    };
    let first = &answers[0][0]["rows"][0];
    ensure!(
        first["user"] == "heavy" && first["prefix"] == r"/app/\u{1b}/" && first["call"] == "Range",
        "{first}"
    );
    let rows = answers[1][0]["rows"].as_array().context("no rows")?;
    println!(
        "the tenant sees {} rows; the host's first is {first}",
        rows.len()
    );
    ensure!(
        rows.iter()
            .all(|row| row["store"] == "light" && row["user"] == "light")
    );
    ensure!(
        rows.iter()
            .any(|row| row["call"] == "Watch" && row["streams"] == 1)
    );
    Ok(())
}

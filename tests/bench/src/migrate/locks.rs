//! `cargo xtask bench migrate-locks`: 100 clients with passwords hold their locks through a switch.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use xtask::peers;

use super::{Standby, row, start_etcd, switch_under};
use crate::client::block_on;
use crate::kubernetes::GoClient;
use crate::product::clear_folder;

const LOAD_TIME: Duration = Duration::from_secs(45);

pub fn run(rounds: u32) -> Result<()> {
    let peers = peers::ensure(peers::ETCD)?;
    let mut table = "| users | lost locks | longest write, s |\n|---|---|---|\n".to_owned();
    for users in [1, 20, 100] {
        table += &row(&users.to_string(), rounds, 1, || measure(&peers, users))?;
    }
    println!("\n{table}");
    ["etcd", "mainstay"]
        .into_iter()
        .try_for_each(|name| clear_folder(name).map(drop))
}

fn measure(peers: &Path, users: u32) -> Result<[f64; 2]> {
    let etcd = start_etcd(peers, 1.0)?;
    block_on(async {
        let mut client = etcd_client::Client::connect(&etcd.client.endpoints, None).await?;
        client.role_add("root").await?;
        for name in (0..users)
            .map(|number| format!("user{number}"))
            .chain(["root".to_owned()])
        {
            client.user_add(&name, "secret", None).await?;
            client.user_grant_role(&name, "root").await?;
        }
        anyhow::Ok(client.auth_enable().await?)
    })?;
    let standby = Standby::start(&etcd)?;
    let client = GoClient::prepare(
        &standby.urls_with(&etcd),
        &format!("--count={users} --duration={LOAD_TIME:?} locks"),
    )?;
    let (_, readings) = switch_under(client, "locks", LOAD_TIME, &etcd, &standby)?;
    let read = |name: &str| readings.get(name).with_context(|| format!("no {name}"));
    Ok([read("locks.lost")?, read("locks.longest")?])
}

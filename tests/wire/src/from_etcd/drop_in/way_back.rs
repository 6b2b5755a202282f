//! From an imported member back to etcd, by the commands of `docs/migrate-from-etcd.md`.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use mainstay_harness::manual;
use tokio::process::Command;
use xtask::paths;

use crate::operations::snapshot::contents::Contents;
use crate::operations::snapshot::tools::Tools;
use crate::operations::snapshot::{Product, fill};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, NewMember, Plan};
use crate::support::command;
use crate::support::options::Options;

const IMPORT_FLAG: &str = "--import-etcd-data";

pub fn cases() -> Vec<Case> {
    vec![
        case(
            "way back: --wal-dir names the default",
            async |options: &Options| to_the_last_switch(options, "member/wal").await,
        ),
        case(
            "way back: another --wal-dir below member",
            async |options: &Options| to_the_last_switch(options, "./member/log/").await,
        ),
        case(
            "way back: --wal-dir outside of member",
            async |options: &Options| to_the_last_switch(options, "log").await,
        ),
        case("way back: a backup for an older etcd", with_all_writes),
    ]
}

/// `log` is below the data directory. An earlier switch has left older data in `member.etcd`.
async fn to_the_last_switch(options: &Options, log: &str) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 1)).await?;
    fill::write_all_kinds(&cluster).await?;
    cluster.kill_all()?;
    let data = cluster.data_dir(0);
    let log = data.join(log);
    let mut copy = Command::new("cp");
    command::output(
        copy.args(["-a", "member", "member.etcd"])
            .current_dir(&data),
    )
    .await?;
    fs::rename(data.join("member/wal"), &log)?;
    cluster.members[0].set_flags([format!("--wal-dir={}", log.display())]);
    cluster.start_all().await?;
    fill::write_more(&cluster).await?;
    let expected = Contents::read(&cluster).await?;

    cluster.members[0].program.clone_from(&options.subject);
    cluster.members[0].flags.push(IMPORT_FLAG.to_owned());
    for start in ["the import", "a restart"] {
        cluster.kill_all()?;
        cluster.start_all().await.context(start)?;
        expected.compare_with(&cluster, start).await?;
    }
    cluster.kill_all()?;
    go_back(&data, &log).await?;
    cluster.members[0].program = options.etcd();
    cluster.members[0].flags.retain(|flag| flag != IMPORT_FLAG);
    cluster.start_all().await?;
    expected.compare_with(&cluster, "back in etcd").await
}

async fn go_back(data: &Path, log: &Path) -> Result<()> {
    let page = paths::read("docs/migrate-from-etcd.md")?;
    let block = manual::blocks(&page, "sh").pop();
    let block = block.context("the page has no commands")?;
    let mut bash = Command::new("bash");
    bash.args(["-euc", &format!("systemctl() {{ :; }}\n{block}")]);
    command::output(bash.env("DATA_DIR", data).env("WAL_DIR", log)).await?;
    Ok(())
}

async fn with_all_writes(options: &Options) -> Result<()> {
    let tools = Tools::new(options)?;
    let mut cluster = Cluster::start(&Plan::new(&options.subject, "mainstay", 1)).await?;
    fill::write_all_kinds(&cluster).await?;
    let expected = Contents::read(&cluster).await?;
    let [running, stopped] = ["running.db", "stopped.db"].map(|name| cluster.dir().join(name));
    let mut save = tools.command("snapshot save --for-older-etcd --endpoints");
    command::output(save.arg(cluster.endpoints()).arg(&running)).await?;
    cluster.kill_all()?;
    let mut save = tools.command("snapshot save --for-older-etcd --data-dir");
    command::output(save.arg(cluster.data_dir(0)).arg(&stopped)).await?;
    check_for_older_etcd(options, &running, &expected).await?;
    check_for_older_etcd(options, &stopped, &expected).await
}

async fn check_for_older_etcd(options: &Options, file: &Path, expected: &Contents) -> Result<()> {
    let tools = Tools::new(options)?;
    // etcd 3.6 refuses both rows if they name 3.7.
    let bytes = fs::read(file)?;
    for row in ["storageVersion", "clusterVersion"] {
        let mut parts = bytes.windows(row.len());
        ensure!(
            !parts.any(|part| part == row.as_bytes()),
            "the backup has {row}"
        );
    }
    for (product, program) in [
        (Product::Etcd, options.etcd()),
        (Product::Mainstay, options.subject.clone()),
    ] {
        let restore = async |member: &NewMember| tools.restore(product, file, member).await;
        let restored =
            Cluster::start_prepared(&Plan::new(&program, "restored", 1), restore).await?;
        expected.compare_with(&restored, "restored").await?;
    }
    Ok(())
}

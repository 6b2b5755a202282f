//! etcd is started by mistake on a directory of the subject, as `kubeadm upgrade` can do. etcd must exit, and the
//! subject must start again with all data.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_harness::member::Member;
use tokio::time::sleep;
use xtask::conda;

use crate::operations::snapshot::contents::Contents;
use crate::operations::snapshot::tools::Tools;
use crate::operations::snapshot::{Product, fill};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

/// How long a server may take to refuse a directory and exit.
const REFUSAL_WAIT: Duration = Duration::from_secs(20);

pub fn cases(is_long: bool) -> Vec<Case> {
    let mut cases = vec![case(
        "etcd data: etcd is started by mistake",
        async |options: &Options| run(options, &options.etcd()).await,
    )];
    if is_long {
        cases.push(case(
            "etcd data: etcd 3.4 is started by mistake",
            async |options: &Options| {
                let etcd = conda::install("etcd=3.4.16", "etcd")?;
                run(options, &etcd.context("this needs micromamba")?).await
            },
        ));
    }
    cases
}

async fn run(options: &Options, etcd: &Path) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 1)).await?;
    fill::write_all_kinds(&cluster).await?;
    cluster.kill_all()?;
    // Before the import, the directory stays that of etcd.
    expect_refusal(&mut cluster.members[0], &options.subject).await?;
    cluster.members[0].program = options.etcd();
    cluster.start_all().await?;
    cluster.kill_all()?;

    cluster.members[0].program.clone_from(&options.subject);
    let flag = "--import-etcd-data".to_owned();
    cluster.members[0].flags.push(flag);
    cluster.start_all().await?;
    fill::write_more(&cluster).await?;
    let expected = Contents::read(&cluster).await?;
    let snap = cluster.data_dir(0).join("member/snap");
    // The directories of earlier releases lack the file `snap`. etcd then leaves an empty database.
    for is_guarded in [true, false] {
        cluster.kill_all()?;
        if !is_guarded {
            fs::remove_file(&snap)?;
        }
        expect_refusal_by_etcd(&mut cluster.members[0], etcd).await?;
        ensure!(snap.join("db").exists() != is_guarded);
        cluster.start_all().await?;
        expected.compare(&Contents::read(&cluster).await?)?;
    }
    check_restored(options, etcd, &cluster, &expected).await?;

    // A database of etcd that has keys is never removed.
    cluster.kill_all()?;
    fs::remove_file(&snap)?;
    fs::create_dir(&snap)?;
    let database = cluster.data_dir(0).join("member.etcd/snap/db");
    fs::copy(database, snap.join("db"))?;
    let error = expect_refusal(&mut cluster.members[0], &options.subject).await?;
    ensure!(error.contains("contains both"), "{error}");
    ensure!(snap.join("db").exists(), "the database was removed");
    Ok(())
}

/// A restored directory has no log yet, so etcd could take it for a new one and serve an empty store.
async fn check_restored(
    options: &Options,
    etcd: &Path,
    source: &Cluster,
    expected: &Contents,
) -> Result<()> {
    let (tools, file) = (Tools::new(options)?, source.dir().join("backup.db"));
    tools.save(source, &file).await?;
    let plan = Plan::new(etcd, "etcd", 1);
    let started = Cluster::start_prepared(&plan, async |member| {
        tools.restore(Product::Mainstay, &file, member).await
    });
    let Err(error) = started.await else {
        bail!("etcd serves from a restored directory");
    };
    let error = format!("{error:#}");
    ensure!(error.contains("not a directory"), "{error}");
    let plan = Plan::new(&options.subject, "mainstay", 1);
    let restored = Cluster::start_prepared(&plan, async |member| {
        tools.restore(Product::Mainstay, &file, member).await
    });
    expected.compare(&Contents::read(&restored.await?).await?)
}

/// Starts etcd in place of the member, without the flag that only the subject knows.
async fn expect_refusal_by_etcd(member: &mut Member, etcd: &Path) -> Result<()> {
    let (program, flags) = (member.program.clone(), member.flags.clone());
    member.flags.retain(|flag| flag != "--import-etcd-data");
    let error = expect_refusal(member, etcd).await?;
    let reasons = ["not a directory", "wal: file not found"];
    ensure!(reasons.iter().any(|text| error.contains(text)), "{error}");
    (member.program, member.flags) = (program, flags);
    Ok(())
}

/// Returns the last line of the program's log.
async fn expect_refusal(member: &mut Member, program: &Path) -> Result<String> {
    program.clone_into(&mut member.program);
    member.start()?;
    let exited = member.wait_exit(REFUSAL_WAIT, sleep).await;
    let status = exited.with_context(|| format!("{} did not exit", program.display()))?;
    let error = member.log_tail(1);
    ensure!(!status.success(), "{status}: {error}");
    Ok(error)
}

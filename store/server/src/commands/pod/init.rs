//! `mainstay pod init`: starts the cluster, empty or from a backup, if the volumes of all members are empty.

mod source;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use futures::future::join_all;
use mainstay_raft::Dialler;

use self::source::{Backup, Source};
use super::config::{ANSWER_TIMEOUT, Config, Member};
use super::setup_port::{Connection, Request};
use super::shelf::Shelf;
use super::{Waiting, backup, lineage, request};

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    source: Source,
    /// Refuses to start a cluster if this directory or URL has backups, or cannot be read. Can be repeated.
    #[arg(long, value_name = "DIR")]
    unless_backups_in: Vec<PathBuf>,
    /// The same for the archive of a continuous backup.
    #[arg(long, value_name = "DIR")]
    unless_archive_in: Option<PathBuf>,
}

pub async fn run(config_file: &Path, arguments: &Arguments) -> Result<()> {
    if let Some(refusal) = request::refusal()? {
        println!("no empty cluster was started and nothing was restored, because {refusal}");
        return Ok(());
    }
    let config = &Config::read(config_file)?;
    let dialler = config.dialler()?;
    if let Some(name) = wait_for_answers(config_file, &dialler).await? {
        ensure!(
            !arguments.source.is_given(),
            "nothing was restored, because {name} has data; a restore needs empty volumes on all members"
        );
        println!("{name} has data, so the cluster exists already");
        finish_request().await;
        return check_authentication(config).await;
    }
    check_no_backups(arguments).await.context(match arguments.source.is_given() {
        true => "nothing was restored, because the cluster's own backups may be newer; restore one of these, or set init.ignoreBackups",
        false => "no empty cluster was started; set the value restore.file or restore.time, or init.ignoreBackups to start without data",
    })?;
    let stamp = arguments.source.own_stamp(config).await;
    start(
        config.first_member()?,
        &dialler,
        arguments.source.open().await?,
    )
    .await?;
    finish_request().await;
    // The new cluster has the writes of that backup, so its own backups continue the earlier ones.
    let inherit = async {
        match stamp? {
            Some(stamp) => lineage::commit(&backup::connect(config).await?.0, stamp).await,
            None => Ok(()),
        }
    };
    if let Err(error) = inherit.await {
        eprintln!(
            "warning: the earlier backups stay until you delete them: {}",
            mainstay_bucket::describe(&error)
        );
    }
    Ok(())
}

async fn finish_request() {
    if let Err(error) = request::finish().await {
        eprintln!("warning: only the next sync records that a cluster has run: {error:#}");
    }
}

/// A sync can run the Job of the installation again. Backups show that there was a cluster before.
async fn check_no_backups(arguments: &Arguments) -> Result<()> {
    for dir in &arguments.unless_backups_in {
        if let Some(last) = Shelf::open(dir)?.names().await?.last() {
            bail!("there are backups, such as {last:?}");
        }
    }
    if let Some(dir) = &arguments.unless_archive_in {
        ensure!(
            Shelf::open(dir)?.folders().await?.is_empty(),
            "{} has an archive",
            dir.display()
        );
    }
    Ok(())
}

/// Returns a member that has data, or `None` if all volumes are empty. A member that does not answer may have data.
async fn wait_for_answers(config_file: &Path, dialler: &Dialler) -> Result<Option<String>> {
    let has_data = async |member: &Member| match Connection::to_empty(member, dialler).await {
        Ok(connection) => connection.close().await.map(|()| false),
        Err(_) if member.cluster(dialler).await.is_ok() => Ok(true),
        Err(error) => Err(error),
    };
    let mut waiting = Waiting::default();
    loop {
        // A sync can lower the count while this Job waits.
        let config = Config::read(config_file)?;
        let answers = join_all(config.members.iter().map(has_data)).await;
        let mut silent = Vec::new();
        for (member, answer) in config.members.iter().zip(answers) {
            match answer {
                Ok(true) => return Ok(Some(member.name.clone())),
                Ok(false) => {}
                Err(error) => silent.push(format!("{} does not answer: {error:#}", member.name)),
            }
        }
        if silent.is_empty() {
            return Ok(None);
        }
        waiting.because(silent.join("; ")).await;
    }
}

async fn start(first: &Member, dialler: &Dialler, backup: Option<Backup>) -> Result<()> {
    let mut connection = Connection::to_empty(first, dialler).await?;
    match backup {
        None => connection.send(&Request::StartEmpty).await?,
        Some(backup) => {
            connection.send(&Request::Restore).await?;
            connection.send_backup(backup).await?;
        }
    }
    let result: Option<Result<String, String>> = connection.receive().await?;
    match result.with_context(|| format!("{} has stopped; read its log", first.name))? {
        Ok(summary) => println!("{summary}"),
        Err(error) => bail!("{}: {error}", first.name),
    }
    Ok(())
}

/// Old volumes may have another password, or none. Then backups would fail, and no member could be replaced.
async fn check_authentication(config: &Config) -> Result<()> {
    let is_wanted = config.root_password()?.is_some();
    let mut waiting = Waiting::default();
    loop {
        let ask = async {
            let client = config.connect(ANSWER_TIMEOUT).await?;
            anyhow::Ok(client.access().status().await?.enabled)
        };
        match ask.await {
            Ok(is_enabled) => {
                ensure!(
                    is_enabled == is_wanted,
                    "the value auth.enabled is {is_wanted}, but in the existing cluster it is {is_enabled}"
                );
                return Ok(());
            }
            Err(error) if is_denied(&error) => {
                return Err(error.context("the existing cluster has another password for root"));
            }
            Err(error) => waiting.because(format!("{error:#}")).await,
        }
    }
}

fn is_denied(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref();
    error.is_some_and(mainstay_client::Error::is_denied)
}

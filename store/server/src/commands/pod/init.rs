//! `mainstay pod init`: starts the cluster, empty or from a backup, if the volumes of all members are empty.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use futures::future::join_all;
use mainstay_raft::Dialler;
use tokio::io::AsyncRead;

use super::config::{ANSWER_TIMEOUT, Config, Member};
use super::setup_port::{Connection, Request};
use super::{Waiting, backup};
use crate::data_dir::parent;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Starts with the data of this backup of Mainstay or etcd, or `-` for standard input. Fails if a member has data.
    #[arg(long, value_name = "FILE")]
    restore: Option<PathBuf>,
    /// Refuses to start an empty cluster if this directory has backups.
    #[arg(long, value_name = "DIR", conflicts_with = "restore")]
    unless_backups_in: Option<PathBuf>,
}

type Backup = Box<dyn AsyncRead + Unpin>;

pub async fn run(config: &Config, arguments: &Arguments) -> Result<()> {
    let backup = arguments.restore.as_deref().map(open).transpose()?;
    let dialler = config.dialler()?;
    match (wait_for_answers(config, &dialler).await, backup) {
        (None, backup) => {
            if let Some(dir) = &arguments.unless_backups_in {
                check_no_backups(dir)?;
            }
            start(config.first_member()?, &dialler, backup).await
        }
        (Some(Member { name, .. }), Some(_)) => bail!(
            "nothing was restored, because {name} has data; a restore needs empty volumes on all members"
        ),
        (Some(Member { name, .. }), None) => {
            println!("{name} has data, so the cluster exists already");
            check_authentication(config).await
        }
    }
}

/// A rollback or a sync can run the Job of the installation again. Backups show that there was a cluster before.
fn check_no_backups(dir: &Path) -> Result<()> {
    if let Some(last) = backup::list(dir)?.last() {
        bail!(
            "no empty cluster was started, because there are backups, such as {last:?}; set the value restore.file, or \
             init.ignoreBackups to start without data"
        );
    }
    Ok(())
}

fn open(path: &Path) -> Result<Backup> {
    if path == Path::new("-") {
        return Ok(Box::new(tokio::io::stdin()));
    }
    let file = std::fs::File::open(path).with_context(|| match backup::list(parent(path)) {
        Ok(names) => format!("cannot open {path:?} (the directory has {names:?})"),
        Err(_) => format!("cannot open {path:?}"),
    })?;
    Ok(Box::new(tokio::fs::File::from(file)))
}

/// Returns a member that has data, or `None` if all volumes are empty. A member that does not answer may have data.
async fn wait_for_answers<'a>(config: &'a Config, dialler: &Dialler) -> Option<&'a Member> {
    let has_data = async |member: &Member| match Connection::to_empty(member, dialler).await {
        Ok(connection) => connection.close().await.map(|()| false),
        Err(_) if member.cluster(dialler).await.is_ok() => Ok(true),
        Err(error) => Err(error),
    };
    let mut waiting = Waiting::default();
    loop {
        let answers = join_all(config.members.iter().map(has_data)).await;
        let mut silent = Vec::new();
        for (member, answer) in config.members.iter().zip(answers) {
            match answer {
                Ok(true) => return Some(member),
                Ok(false) => {}
                Err(error) => silent.push(format!("{} does not answer: {error:#}", member.name)),
            }
        }
        if silent.is_empty() {
            return None;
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

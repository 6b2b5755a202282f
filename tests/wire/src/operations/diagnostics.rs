//! What a person on call uses: `get` and `history`, `doctor`, `top` and the audit log.

mod audit;
mod compressed;
mod doctor;
mod keys;
mod objects;
mod top;

use anyhow::{Result, ensure};
use serde_json::Value;
use tokio::process::Command;

use crate::operations::snapshot::Product;
use crate::support::case::{Case, case};
use crate::support::cluster::Cluster;
use crate::support::command::{self, output};
use crate::support::options::{Flags, Options};

pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = vec![
        case("keys: mistakes in a connection", keys::mistakes),
        case("objects of Kubernetes", objects::run),
        case("top", top::run),
        case("audit: each revision has its line", audit::revisions),
        case("audit: the ordinary log", audit::ordinary_log),
    ];
    for (name, product) in [("Mainstay", Product::Mainstay), ("etcd", Product::Etcd)] {
        cases.push(case(
            format!("keys: three sources of {name}"),
            async move |options: &Options| keys::sources(options, product).await,
        ));
    }
    cases.extend(doctor::cases(false));
    if flags.kubernetes.as_deref() == Some(xtask::peers::NEWEST_KUBERNETES) {
        cases.push(case("objects: compressed", compressed::run));
    }
    if flags.long {
        cases.extend(doctor::cases(true));
        cases.push(case("objects: the samples of Kubernetes", objects::samples));
        cases.push(case("keys: a million", keys::million));
    }
    cases
}

/// `mainstay` in the directory of the cluster, with its endpoints in the variable.
fn program(options: &Options, cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new(options.subject());
    command
        .current_dir(cluster.dir())
        .args(line.split(' '))
        .kill_on_drop(true);
    command.env("ETCDCTL_ENDPOINTS", cluster.endpoints());
    command.args(
        cluster
            .certificates
            .iter()
            .flat_map(|it| it.command_flags()),
    );
    command
}

async fn documents(mut command: Command) -> Result<Vec<Value>> {
    let text = output(&mut command).await?;
    Ok(serde_json::Deserializer::from_str(&text)
        .into_iter()
        .collect::<Result<_, _>>()?)
}

async fn expect_error(mut command: Command, expected: &str) -> Result<()> {
    let found = command::run(&mut command, "", command::LIMIT).await?;
    ensure!(
        !found.success() && found.stdout.is_empty() && found.stderr.contains(expected),
        "{command:?}: {}{}",
        found.stdout,
        found.stderr
    );
    Ok(())
}

//! The frozen data directory of a voter that has replicas, and whose revision a restore has raised.

use std::{fmt::Write as _, fs, process::Command};

use anyhow::{Context, ensure};
use mainstay_harness::command;
use mainstay_proto::admin::{
    AddReplicaRequest, DeclareReplicaRequest, ListReplicasRequest, member_role::Role,
    replicas_client::ReplicasClient,
};

use super::{
    backup,
    content::{self, History, Login},
    frozen,
};
use crate::{cluster::Cluster, options::Options, stores::ROOT, tally::Tally};

/// A restore takes the number of microseconds since 2026. This is the number of its first day.
const RAISED_MIN: i64 = 86_400_000_000;

/// One replica is in the flushed store, and the other one only in the log. Neither starts: nothing can listen on port 0.
pub async fn freeze(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut cluster = frozen::prepare(options)?;
    frozen::start_member(&mut cluster.members[0]).await?;
    content::write_first_part(cluster.probe(0)).await?;
    raise_revision(&mut cluster, options).await?;

    let replicas = |cluster: &Cluster| ReplicasClient::new(cluster.probe(0).channel());
    let peer_urls = vec!["http://127.0.0.4:0".to_owned()];
    replicas(&cluster)
        .add(AddReplicaRequest { peer_urls })
        .await?;
    frozen::flush(&mut cluster.members[0]).await?;
    let id = content::add_learner(cluster.probe(0), "http://127.0.0.5:0").await?;
    replicas(&cluster)
        .declare(DeclareReplicaRequest { id })
        .await?;
    content::write_second_part(cluster.probe(0)).await?;

    frozen::save_description(name, &describe(&mut cluster).await?)?;
    let packed = frozen::pack_member(name, &mut cluster.members[0]);
    tally.outcome("the data directory is packed", packed);
    Ok(())
}

/// Restores the member from its own backup.
async fn raise_revision(cluster: &mut Cluster, options: &Options) -> anyhow::Result<()> {
    let (member, file) = (&mut cluster.members[0], options.directory.join("own.db"));
    let mut save = Command::new(&member.program);
    save.args(["snapshot", "save"]).arg(&file);
    command::output(save.args(["--endpoints", &member.client_url()]))?;
    member.stop()?;
    fs::remove_dir_all(member.data())?;
    backup::restore_with(cluster, &file, &[]).await
}

/// Fails unless the revision is raised, and the member has two replicas beside an ordinary learner.
pub async fn describe(cluster: &mut Cluster) -> anyhow::Result<String> {
    let member = cluster.probe(0);
    let root = Login::new(member, ROOT).await?;
    let mut replicas = ReplicasClient::new(member.channel());
    let list = replicas
        .list(root.ask(ListReplicasRequest {}))
        .await?
        .into_inner();
    let mut roles = Vec::from_iter(list.members.iter().map(|member| member.role()));
    roles.sort();
    let expected = [Role::Leader, Role::Learner, Role::Replica, Role::Replica];
    ensure!(roles == expected, "the members are {roles:?}");

    let any_key = root.ask(crate::convert::range("any", "", 0, 0, false));
    let header = member.kv().range(any_key).await?.into_inner().header;
    let revision = header.context("no header")?.revision;
    ensure!(revision > RAISED_MIN, "the revision is only {revision}");

    let mut out = content::describe(member, History::SinceCompaction).await?;
    for member in &list.members {
        writeln!(out, "role of {:x}: {:?}", member.id, member.role())?;
    }
    Ok(out)
}

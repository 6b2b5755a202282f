//! The Cluster and Maintenance calls of our client.

use anyhow::{Context, Result, ensure};
use mainstay_client::maintenance::{Alarm, AlarmKind};
use mainstay_client::{Code, Error};
use mainstay_harness::ports::free_port;
use sha2::{Digest, Sha256};

use super::{Fixture, poll};

pub async fn members(fixture: &mut Fixture<'_>) -> Result<()> {
    let cluster = fixture.client()?.cluster();
    let before = cluster.members().await?;
    ensure!(
        before.members.len() == 3 && before.cluster_id != 0,
        "{before:?}"
    );
    // Nothing listens on these ports, so the learner never catches up.
    let ports = [free_port()?, free_port()?];
    let [first, second] = ports.map(|port| format!("http://127.0.0.1:{port}"));
    let learner = poll(
        "the members are connected for long enough",
        async || match cluster.add_learner([&first]).await {
            Err(Error::Refused {
                code: Code::Unavailable,
                ..
            }) => Ok(None),
            added => Ok(Some(added?)),
        },
    );
    let learner = learner.await?;
    ensure!(
        learner.is_learner && learner.peer_urls == [first],
        "{learner:?}"
    );
    let promoted = cluster.promote(learner.id).await;
    let code = promoted.as_ref().err().and_then(Error::code);
    ensure!(code == Some(Code::FailedPrecondition), "{promoted:?}");

    cluster.set_peer_urls(learner.id, [&second]).await?;
    let mut members = cluster.members().await?.members.into_iter();
    let listed = members
        .find(|member| member.id == learner.id)
        .context("no learner")?;
    ensure!(listed.peer_urls == [second], "{listed:?}");
    cluster.remove(learner.id).await?;
    ensure!(cluster.members_serializable().await?.members.len() == 3);
    Ok(())
}

pub async fn maintenance(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let maintenance = client.maintenance();
    client.put("key", "old").await?;
    let revision = client.put("key", "new").await?.revision;
    maintenance.compact(revision - 1).await?;
    maintenance.defragment().await?;
    let hash = maintenance.hash(revision).await?;
    ensure!(
        (hash.revision, hash.compact_revision) == (revision, revision - 1),
        "{hash:?}"
    );

    let (mut snapshot, mut backup) = (maintenance.snapshot().await?, Vec::new());
    while let Some(piece) = snapshot.next().await? {
        backup.extend(piece);
    }
    let (content, sum) = backup
        .split_last_chunk::<32>()
        .context("the backup is empty")?;
    ensure!(
        Sha256::digest(content)[..] == sum[..],
        "the checksum is wrong"
    );

    let alarm = Alarm {
        member_id: maintenance.status().await?.member_id,
        kind: AlarmKind::NoSpace,
    };
    maintenance.raise(alarm).await?;
    ensure!(maintenance.alarms().await? == [alarm]);
    maintenance.disarm(alarm).await?;
    ensure!(maintenance.alarms().await?.is_empty());

    // After a transfer, the client's current member no longer leads, so the client must find the leader.
    for member in 0..3 {
        let target = fixture.client_of(member)?.maintenance();
        let id = target.status().await?.member_id;
        maintenance.move_leader(id).await?;
        let leads = async || Ok((target.status().await?.leader == id).then_some(()));
        poll("the target leads", leads).await?;
    }
    Ok(())
}

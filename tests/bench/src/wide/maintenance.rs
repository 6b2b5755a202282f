//! The rows for the status, hashes, backups, restarts and compactions.

use anyhow::{Result, ensure};
use mainstay_proto::etcdserverpb::cluster_client::ClusterClient;
use mainstay_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use mainstay_proto::etcdserverpb::{
    AlarmRequest, DefragmentRequest, HashKvRequest, MemberListRequest, RangeRequest,
    SnapshotRequest, StatusRequest,
};
use tonic::Code;

use super::data::Stage::{Compacted, Rewritten};
use super::data::{self, VALUE_BYTES};
use super::reads::{self, NEWEST, UNDER_VERSIONS, View};
use super::rows::Answer::{Grows, Same};
use super::rows::{Row, row};
use super::session::{Connection, Session, check};

/// The repetitions take turns among this many revisions, because a member may remember its last hash.
const HASHED_REVISIONS: usize = 16;

#[rustfmt::skip]
pub fn rows() -> Vec<Row> {
    vec![
        row("member.status", "`Status`", Rewritten, Same, status),
        row("member.list", "`MemberList`", Rewritten, Same, member_list),
        row("member.alarms", "list of alarms", Rewritten, Same, alarms),
        row("hash.newest", "`HashKV`, newest revision", Rewritten, Grows, async |session| hash(session, session.data.rewritten_nodes.last_revision).await),
        row("hash.old", "`HashKV`, old revision", Rewritten, Grows, async |session| hash(session, session.data.pods.last_revision).await),
        row("snapshot", "`Snapshot`", Rewritten, Grows, snapshot),
        row("restart.list", "first list after a restart", Rewritten, Grows, async |session| list_after_restart(session, NEWEST).await).once(),
        row("restart.old-list", "first list after a restart, under 30 later versions", Rewritten, Grows, async |session| list_after_restart(session, UNDER_VERSIONS).await).once(),
        row("compact.history", "compaction of the whole history", Rewritten, Grows, async |session| compact(session, session.data.rewritten_nodes.last_revision).await).once(),
        row("compact.little", "compaction of 1,000 versions", Compacted, Same, compact_little).once(),
        row("defragment", "`Defragment`", Compacted, Grows, defragment).once(),
    ]
}

fn client(session: &Session) -> MaintenanceClient<Connection> {
    MaintenanceClient::new(session.connection.clone())
}

async fn status(session: &mut Session) -> Result<()> {
    let status = client(session).status(StatusRequest {}).await?.into_inner();
    check("errors", status.errors, Vec::new())
}

async fn member_list(session: &mut Session) -> Result<()> {
    let mut client = ClusterClient::new(session.connection.clone());
    let request = MemberListRequest { linearizable: true };
    let members = client.member_list(request).await?.into_inner().members;
    check("members", members.len(), 1)
}

async fn alarms(session: &mut Session) -> Result<()> {
    let response = client(session).alarm(AlarmRequest::default()).await?;
    check("alarms", response.into_inner().alarms, Vec::new())
}

async fn hash(session: &Session, revision: i64) -> Result<()> {
    let revision = revision - session.pick(HASHED_REVISIONS) as i64;
    let response = client(session).hash_kv(HashKvRequest { revision }).await?;
    check("revision", response.get_ref().hash_revision, revision)
}

async fn snapshot(session: &mut Session) -> Result<()> {
    let parts = client(session).snapshot(SnapshotRequest {}).await?;
    let (mut parts, mut bytes) = (parts.into_inner(), 0);
    while let Some(part) = parts.message().await? {
        bytes += part.blob.len();
    }
    let least = session.data.pods.count * VALUE_BYTES;
    ensure!(bytes > least, "wrong answer: a backup of {bytes} bytes");
    Ok(())
}

async fn list_after_restart(session: &mut Session, view: View) -> Result<()> {
    session.restart().await?;
    reads::list(session, view).await
}

async fn compact(session: &Session, revision: i64) -> Result<()> {
    data::compact(session, revision).await?;
    let request = RangeRequest {
        key: session.data.nodes.key(0),
        revision: revision - 1,
        ..Default::default()
    };
    let refusal = session.kv().range(request).await.err();
    let code = refusal.map(|status| status.code());
    check(
        "a read of the removed history",
        code,
        Some(Code::OutOfRange),
    )
}

async fn compact_little(session: &mut Session) -> Result<()> {
    session.pause().await?;
    let nodes = session.data.rewritten_nodes.write(session).await?;
    session.resume().await?;
    compact(session, nodes.last_revision).await
}

async fn defragment(session: &mut Session) -> Result<()> {
    client(session).defragment(DefragmentRequest {}).await?;
    session.wait_for_background_work().await
}

use anyhow::{Context, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream};
use mainstay_proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use tonic::Streaming;

use crate::clients::mainstay_client::wait_for;
use crate::from_etcd::drop_in::log_texts::wait_for_line;
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::target::Connection;

/// Opens a stream with one watch of all keys from `a` to `z`.
async fn watch(client: &Connection) -> Result<Streaming<pb::WatchResponse>> {
    let create = pb::WatchCreateRequest {
        key: "a".into(),
        range_end: "z".into(),
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let mut responses = client
        .watch
        .clone()
        .watch(stream::iter([request]))
        .await?
        .into_inner();
    ensure!(
        responses
            .message()
            .await?
            .is_some_and(|response| response.created)
    );
    Ok(responses)
}

async fn put(client: &Connection) -> Result<()> {
    client
        .kv
        .clone()
        .put(pb::PutRequest {
            key: "k".into(),
            ..Default::default()
        })
        .await?;
    Ok(())
}

/// etcd-cpp-apiv3, and many Go programs, read only the first event of a response.
pub async fn one_revision(options: &Options) -> Result<()> {
    // Less than etcd's buffer of 128 responses, so that a busy machine cannot make the watcher slow.
    const PUTS: i64 = 100;
    for cluster in Cluster::start_both(options, 1, &[]).await? {
        let client = cluster.connect(0).await?;
        let mut responses = watch(&client).await?;
        try_join_all((0..PUTS).map(|_| put(&client))).await?;
        for revision in 2..2 + PUTS {
            let response = responses.message().await?.context("the watch has ended")?;
            let found = (
                response.header.map(|header| header.revision),
                response.events.len(),
            );
            ensure!(found == (Some(revision), 1), "{}: {found:?}", cluster.label);
        }
    }
    Ok(())
}

/// jetcd opens a stream for each watcher, and waits without an error if the server allows no more.
pub async fn many_streams(options: &Options) -> Result<()> {
    const STREAMS: usize = 10_100;
    let open = async |client: &Connection| {
        let opened = stream::iter(0..STREAMS)
            .map(|_| watch(client))
            .buffer_unordered(50)
            .try_collect::<Vec<_>>();
        wait_for("all streams", opened).await
    };
    // A member with little memory refuses the last ones, and says why.
    let plan = Plan::new(options.subject(), "subject", 1);
    let small = Cluster::start(&plan.clone().flag("--memory-bytes=268435456")).await?;
    let client = small.connect(0).await?;
    drop(open(&client).await?);
    wait_for_line(
        &small.members[0],
        &["exceeded a limit", "streams_of_member"],
    )
    .await?;
    drop(small);

    let cluster = Cluster::start(&plan.flag("--memory-bytes=2147483648")).await?;
    let client = cluster.connect(0).await?;
    let mut streams = open(&client).await??;
    put(&client).await?;
    for responses in &mut streams {
        ensure!(
            responses
                .message()
                .await?
                .is_some_and(|response| response.events.len() == 1)
        );
    }
    Ok(())
}

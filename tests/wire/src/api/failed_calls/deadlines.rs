//! A deadline that passes while a response is on its way.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use tokio::time::sleep;
use tonic::Request;
use tonic::client::Grpc;
use tonic_prost::ProstCodec;

use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::target::MAX_RESPONSE;

const KEYS: usize = 32;
const DEADLINE: Duration = Duration::from_secs(4);

/// The client ends a call at its own deadline. If the member did that within a message, a Go program would get `unexpected EOF`.
pub async fn long_list(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let mut connection = cluster.connect(0).await?;
    for key in 0..KEYS {
        let put = PutRequest {
            key: format!("k{key}").into(),
            value: vec![7; 1 << 20].into(),
            ..Default::default()
        };
        connection.kv.put(put).await?;
    }
    let mut request = Request::new(RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..Default::default()
    });
    request.set_timeout(DEADLINE);
    // As a stream, the response is read only when the test asks for it.
    let mut grpc = Grpc::new(connection.channel).max_decoding_message_size(MAX_RESPONSE);
    grpc.ready().await?;
    let path = "/etcdserverpb.KV/Range".parse()?;
    let response = grpc.server_streaming(request, path, ProstCodec::default());
    let mut messages = response.await?.into_inner();
    sleep(DEADLINE).await;
    let list: RangeResponse = messages.message().await?.context("no message")?;
    ensure!(list.kvs.len() == KEYS && messages.message().await?.is_none());
    Ok(())
}

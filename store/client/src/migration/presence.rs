//! Tells whether an etcd runs at one URL. It needs neither a login nor a quorum.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioExecutor;
use mainstay_proto::admin::{DescribeRequest, migration_client::MigrationClient};
use mainstay_proto::etcdserverpb::watch_client::WatchClient;
use mainstay_proto::etcdserverpb::watch_request::RequestUnion;
use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};
use tower::BoxError;

use crate::calls::status_text;
use crate::client::Builder;
use crate::endpoint::{Address, Dialler};
use crate::error::Error;

/// A machine that is silent for this time, and refuses no connection either, counts as turned off.
const SILENCE: Duration = Duration::from_secs(1);
const METRICS_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: u64,
    pub member: u64,
}

pub struct Presence {
    dialler: Dialler,
    address: Address,
    /// After SIGTERM, etcd takes no new connection, but renews leases on its open streams for several seconds.
    stream: Option<(mpsc::Sender<WatchRequest>, Streaming<WatchResponse>)>,
}

/// A watch of an empty range, which a member refuses at once.
fn ping() -> WatchRequest {
    let create = WatchCreateRequest {
        key: Bytes::from_static(b"b"),
        range_end: Bytes::from_static(b"a"),
        ..WatchCreateRequest::default()
    };
    WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    }
}

impl Presence {
    /// For the first endpoint of the builder. It does not connect yet.
    pub fn new(builder: &Builder) -> Result<Presence, Error> {
        let (dialler, address) = builder.route()?;
        Ok(Presence {
            dialler,
            address,
            stream: None,
        })
    }

    /// Opens a stream to the member, and keeps it. The error is the reason. A learner refuses the stream.
    pub async fn identify(&mut self) -> Result<Identity, String> {
        let opened = timeout(self.dialler.timeout, self.open()).await;
        opened.unwrap_or_else(|_| Err("it does not respond".to_owned()))
    }

    async fn open(&mut self) -> Result<Identity, String> {
        let channel = self.dialler.connect(self.address.clone()).await?;
        let (sender, receiver) = mpsc::channel(1);
        sender.try_send(ping()).map_err(|error| error.to_string())?;
        let opened = WatchClient::new(channel)
            .watch(ReceiverStream::new(receiver))
            .await;
        let mut responses = opened.map_err(|status| status_text(&status))?.into_inner();
        let first = responses
            .message()
            .await
            .map_err(|status| status_text(&status))?;
        let header = first
            .and_then(|response| response.header)
            .ok_or("it has ended the stream")?;
        self.stream = Some((sender, responses));
        Ok(Identity {
            cluster: header.cluster_id,
            member: header.member_id,
        })
    }

    /// Whether an etcd answers, or a process holds its connections without an answer. False if the URL now leads to Mainstay.
    pub async fn is_running(&mut self) -> bool {
        let (dialler, address) = (&self.dialler, &self.address);
        let on_old_stream = async {
            let Some((sender, responses)) = &mut self.stream else {
                return false;
            };
            sender.send(ping()).await.is_ok() && matches!(responses.message().await, Ok(Some(_)))
        };
        let on_new_connection = async {
            let Ok(channel) = dialler.connect(address.clone()).await else {
                return false;
            };
            let described = MigrationClient::new(channel)
                .describe(DescribeRequest::default())
                .await;
            described.is_err_and(|status| status.code() == Code::Unimplemented)
        };
        let (old, new, socket) = tokio::join!(
            timeout(SILENCE, on_old_stream),
            timeout(SILENCE, on_new_connection),
            timeout(SILENCE, dialler.dial_socket(address))
        );
        let is_silent = old.is_err() || new.is_err();
        old == Ok(true) || new == Ok(true) || (is_silent && matches!(socket, Ok(Ok(_))))
    }

    /// The page `/metrics`. The error is the reason.
    pub async fn metrics(&self) -> Result<String, String> {
        let page = timeout(self.dialler.timeout, self.get_metrics()).await;
        page.map_err(|error| error.to_string())?
            .map_err(|error| error.to_string())
    }

    async fn get_metrics(&self) -> Result<String, BoxError> {
        let io = self
            .dialler
            .clone()
            .dial_in_time(self.address.clone())
            .await?;
        let request = |uri: &str| {
            hyper::Request::get(uri)
                .header("host", "localhost")
                .body(Empty::<Bytes>::new())
        };
        // The TLS handshake has agreed on HTTP/2. Without TLS, etcd takes all HTTP/2 for gRPC.
        let response = if self.address.is_tls() {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
            tokio::spawn(connection);
            sender
                .send_request(request("https://localhost/metrics")?)
                .await?
        } else {
            let (mut sender, connection) = http1::handshake(io).await?;
            tokio::spawn(connection);
            sender.send_request(request("/metrics")?).await?
        };
        if !response.status().is_success() {
            return Err(response.status().to_string().into());
        }
        let page = Limited::new(response.into_body(), METRICS_BYTES_MAX)
            .collect()
            .await?;
        Ok(String::from_utf8(page.to_bytes().into())?)
    }
}

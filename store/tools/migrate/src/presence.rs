//! Tells whether an etcd runs at one URL. It needs neither a login nor a quorum.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use mainstay_client::grpc::{CallKind, Status};
use mainstay_client::{Builder, Client, Error, Route, TlsFiles};
use mainstay_proto::admin::{DescribeRequest, migration_client::MigrationClient};
use mainstay_proto::etcdserverpb::watch_client::WatchClient;
use mainstay_proto::etcdserverpb::watch_request::RequestUnion;
use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use mainstay_transport::root_cause;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// A member that runs answers within this time.
const SILENCE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: u64,
    pub member: u64,
}

/// What a URL shows of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    Answers,
    /// Its stream is open and its port takes connections, but it answers nothing.
    Hangs,
    /// Its stream has not ended, as behind a lost route. Or its port takes connections and answers nothing, like a proxy, or an
    /// etcd that starts.
    Silent,
    /// The other side has ended the stream, and no new connection reaches an etcd.
    Gone,
}

/// Whether any endpoint takes a connection, however slow its process is.
pub async fn is_listening(client: &Client) -> bool {
    // No handshake follows, so the system needs no CAs.
    let anonymous = Client::builder().tls(TlsFiles {
        skip_verify: true,
        ..TlsFiles::default()
    });
    let routes = client
        .endpoints()
        .iter()
        .flat_map(|text| anonymous.clone().endpoint(text).route());
    let attempts = routes.map(async |route| takes_connections(&route).await);
    join_all(attempts).await.contains(&true)
}

async fn takes_connections(route: &Route) -> bool {
    matches!(timeout(SILENCE, route.socket()).await, Ok(Ok(_)))
}

/// Whether our own system has given up the connection. That says nothing about the other side.
fn is_given_up(status: &Status) -> bool {
    use io::ErrorKind::{HostUnreachable, NetworkDown, NetworkUnreachable, TimedOut};
    std::iter::successors(status.source(), |error| (*error).source())
        .filter_map(|error| {
            error
                .downcast_ref::<io::Error>()
                .or_else(|| error.downcast_ref::<h2::Error>()?.get_io())
        })
        .any(|error| {
            matches!(
                error.kind(),
                HostUnreachable | NetworkDown | NetworkUnreachable | TimedOut
            )
        })
}

fn status_text(status: &Status) -> String {
    status
        .source()
        .map_or_else(|| status.message().to_owned(), root_cause)
}

pub struct Presence {
    route: Route,
    /// After SIGTERM, etcd takes no new connection, but renews leases on its open streams for several seconds.
    stream: Option<(mpsc::Sender<WatchRequest>, Streaming<WatchResponse>)>,
    is_given_up: bool,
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
        Ok(Presence {
            route: builder.route()?,
            stream: None,
            is_given_up: false,
        })
    }

    /// Opens a stream to the member, and keeps it. The error is the reason. A learner refuses the stream.
    pub async fn identify(&mut self) -> Result<Identity, String> {
        let opened = timeout(self.route.connect_timeout(), self.open()).await;
        opened.unwrap_or_else(|_| Err("it does not respond".to_owned()))
    }

    async fn open(&mut self) -> Result<Identity, String> {
        let channel = self.route.channel().await?;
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

    /// A URL that now leads to Mainstay reaches no etcd.
    pub async fn look(&mut self) -> Sign {
        let route = &self.route;
        let on_old_stream = async {
            let Some((sender, responses)) = &mut self.stream else {
                return false;
            };
            // If this fails, the responses say why.
            drop(sender.try_send(ping()));
            let response = responses.message().await;
            self.is_given_up |= response.as_ref().is_err_and(is_given_up);
            matches!(response, Ok(Some(_)))
        };
        let on_new_connection = async {
            let Ok(channel) = route.channel().await else {
                return false;
            };
            let send = |channel| async move {
                MigrationClient::new(channel)
                    .describe(DescribeRequest::default())
                    .await
            };
            let described = Client::over(channel)
                .call("Describe", CallKind::Read, send)
                .await;
            described.is_err_and(|error| error.is_unimplemented())
        };
        let (old, new, is_listening) = tokio::join!(
            timeout(SILENCE, on_old_stream),
            timeout(SILENCE, on_new_connection),
            takes_connections(route)
        );
        match (old, new, is_listening) {
            (Ok(true), _, _) | (_, Ok(true), _) => Sign::Answers,
            (Err(_), Err(_), true) => Sign::Hangs,
            (Err(_), _, _) | (_, Err(_), true) => Sign::Silent,
            _ if self.is_given_up => Sign::Silent,
            _ => Sign::Gone,
        }
    }

    /// A page such as `/metrics`. The error is the reason.
    pub async fn page(&self, path: &str) -> Result<String, String> {
        let page = mainstay_probe::page(&self.route, path).await;
        page.map_err(|error| error.to_string())
    }
}

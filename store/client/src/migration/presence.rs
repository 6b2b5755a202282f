//! Tells whether an etcd runs at one URL. It needs neither a login nor a quorum.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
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
use tonic::{Code, Status, Streaming};
use tower::BoxError;

use crate::calls::status_text;
use crate::client::{Builder, Client};
use crate::endpoint::{Address, Dialler};
use crate::error::Error;

/// A member that runs answers within this time.
const SILENCE: Duration = Duration::from_secs(1);
const METRICS_BYTES_MAX: usize = 16 << 20;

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
    let dialler = Dialler {
        tls: None,
        resolver: None,
        timeout: SILENCE,
    };
    let addresses = client
        .calls()
        .endpoints()
        .iter()
        .flat_map(|text| Address::parse(text, false));
    join_all(addresses.map(|address| dialler.clone().dial_in_time(address)))
        .await
        .iter()
        .any(Result::is_ok)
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

pub struct Presence {
    dialler: Dialler,
    address: Address,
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
        let (dialler, address) = builder.route()?;
        Ok(Presence {
            dialler,
            address,
            stream: None,
            is_given_up: false,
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

    /// A URL that now leads to Mainstay reaches no etcd.
    pub async fn look(&mut self) -> Sign {
        let (dialler, address) = (&self.dialler, &self.address);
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
        match (old, new, matches!(socket, Ok(Ok(_)))) {
            (Ok(true), _, _) | (_, Ok(true), _) => Sign::Answers,
            (Err(_), Err(_), true) => Sign::Hangs,
            (Err(_), _, _) | (_, Err(_), true) => Sign::Silent,
            _ if self.is_given_up => Sign::Silent,
            _ => Sign::Gone,
        }
    }

    /// Whether an etcd may still run. Silence counts as running.
    #[deprecated(note = "use `look`")]
    pub async fn is_running(&mut self) -> bool {
        self.look().await != Sign::Gone
    }

    /// The page `/metrics`. The error is the reason.
    #[deprecated(note = "use `page`")]
    pub async fn metrics(&self) -> Result<String, String> {
        self.page("/metrics").await
    }

    /// A page such as `/metrics`. The error is the reason.
    pub async fn page(&self, path: &str) -> Result<String, String> {
        let page = timeout(self.dialler.timeout, self.get(path)).await;
        page.map_err(|error| error.to_string())?
            .map_err(|error| error.to_string())
    }

    async fn get(&self, path: &str) -> Result<String, BoxError> {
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
                .send_request(request(&format!("https://localhost{path}"))?)
                .await?
        } else {
            let (mut sender, connection) = http1::handshake(io).await?;
            tokio::spawn(connection);
            sender.send_request(request(path)?).await?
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

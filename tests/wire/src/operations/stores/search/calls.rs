//! Sends a case, once or many times.

use std::time::Duration;

use futures::{StreamExt, stream};
use mainstay_api::rights::RpcKind;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::requests::Case;
use crate::support::raw::RawCodec;
use crate::support::target::Connection;

pub const CONNECTIONS: usize = 3;
/// Calls can wait for ever, for a lock or for the rate of their store. The test goes on after this time without news.
const PATIENCE: Duration = Duration::from_millis(700);
const SETTLE_TIME_MAX: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    Read,
    NeverRead,
    Cancel,
    /// Opens the call and sends no message.
    Idle,
}

/// Dropping this value cancels the calls.
pub struct Calls {
    _tasks: JoinSet<()>,
    /// Each call reports once: its first message, or its error.
    reports: mpsc::UnboundedReceiver<Result<(), Status>>,
    count: usize,
}

impl Calls {
    pub fn start(connections: &[Connection], case: &Case, count: usize, manner: Manner) -> Calls {
        let ((sender, reports), mut tasks) = (mpsc::unbounded_channel(), JoinSet::new());
        for connection in connections.iter().cycle().take(count) {
            let (channel, case, sender) =
                (connection.channel.clone(), case.clone(), sender.clone());
            let limit = if manner == Manner::Cancel {
                Duration::from_millis(20)
            } else {
                Duration::MAX
            };
            tasks.spawn(async move {
                let report = |result| drop(sender.send(result));
                match timeout(limit, call(channel, &case, manner, || report(Ok(())))).await {
                    Ok(Ok(())) => {}
                    Ok(Err(status)) => report(Err(status)),
                    Err(_) => report(Ok(())),
                }
            });
        }
        Calls {
            _tasks: tasks,
            reports,
            count,
        }
    }

    /// Waits for the first report.
    pub async fn is_invalid(&mut self) -> bool {
        let report = timeout(PATIENCE, self.reports.recv()).await.ok().flatten();
        let is_limit = |status: &Status| {
            matches!(
                status.code(),
                Code::ResourceExhausted | Code::Unknown | Code::Unavailable
            )
        };
        report.is_some_and(|report| report.is_err_and(|status| !is_limit(&status)))
    }

    /// Waits until all calls have reported, or none reports any more.
    pub async fn settle(&mut self) {
        // The client needs seconds to start very many calls.
        let factor = 1 + self.count as u32 / 5000;
        let all = async {
            while self.count > 0
                && matches!(
                    timeout(PATIENCE * factor, self.reports.recv()).await,
                    Ok(Some(_))
                )
            {
                self.count -= 1;
            }
        };
        drop(timeout(SETTLE_TIME_MAX * factor, all).await);
    }
}

async fn call(
    channel: Channel,
    case: &Case,
    manner: Manner,
    report: impl Fn(),
) -> Result<(), Status> {
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(usize::MAX);
    client
        .ready()
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?;
    let count = if manner == Manner::Idle {
        0
    } else {
        case.messages
    };
    let stays_open = case.rpc.kind == RpcKind::Bidi || manner == Manner::Idle;
    let end = if stays_open {
        stream::pending().left_stream()
    } else {
        stream::empty().right_stream()
    };
    // hyper keeps a call open for as long as its request has not ended, even if nobody waits for the response.
    let (_is_wanted, dropped) = oneshot::channel::<()>();
    let messages = stream::iter(vec![case.message.clone(); count])
        .chain(end)
        .take_until(dropped);
    let path = format!("/{}/{}", case.rpc.service, case.rpc.name)
        .parse()
        .expect("a valid path");
    let mut responses = client
        .streaming(Request::new(messages), path, RawCodec)
        .await?
        .into_inner();
    if matches!(manner, Manner::NeverRead | Manner::Idle) {
        report();
        std::future::pending::<()>().await;
    }
    responses.message().await?;
    report();
    while responses.message().await?.is_some() {}
    Ok(())
}

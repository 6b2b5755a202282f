use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use mainstay_proto::etcdserverpb as pb;
use tokio::time::{Instant, sleep};

use crate::api::script::requests::get;
use crate::compare::outcome::Outcome;
use crate::compare::perform::perform;
use crate::compare::request::{Op, Request};
use crate::compare::results::Difference;
use crate::support::server_pair::{ServerPair, Side};

/// How long to wait for a change that a server makes by itself, for example the expiry of a lease.
const INTERNAL_CHANGE_WAIT: Duration = Duration::from_secs(20);
const INTERNAL_CHANGE_POLL: Duration = Duration::from_millis(100);

/// Runs a fixed sequence of requests on both servers and counts the steps.
#[derive(Debug)]
pub struct ScriptRunner {
    pub pair: ServerPair,
    step: usize,
    /// Describes the current request or wait, for reports.
    current_action: String,
}

pub type StepResult<T = ()> = Result<T, Difference>;
/// The body of a script. It is a function pointer, so that a constant table of scripts can hold it.
pub type Body = for<'a> fn(&'a mut ScriptRunner) -> Pin<Box<dyn Future<Output = StepResult> + 'a>>;

impl ScriptRunner {
    pub fn new(pair: ServerPair) -> Self {
        Self {
            pair,
            step: 0,
            current_action: String::new(),
        }
    }

    /// The step at which the script stopped.
    pub fn position(&self) -> String {
        format!("  step {}: {}", self.step, self.current_action)
    }

    /// Sends a request to both servers. Their responses must be equal.
    pub async fn send(&mut self, request: impl Into<Op>) -> StepResult<Outcome> {
        let op = request.into();
        self.step += 1;
        self.current_action = op.describe();
        self.pair.run(&op).await
    }

    /// Sends several requests one after another.
    pub async fn send_all(&mut self, requests: impl IntoIterator<Item = Request>) -> StepResult {
        for request in requests {
            self.send(request).await?;
        }
        Ok(())
    }

    /// Sends the same requests to each member.
    pub async fn send_to_each_member(&mut self, requests: &[Request]) -> StepResult {
        for member in 0..self.pair.state.size {
            for request in requests {
                self.send(request.clone().via(member)).await?;
            }
        }
        Ok(())
    }

    /// Like [`Self::send`], for a request that both servers must accept.
    pub async fn expect_ok(&mut self, request: impl Into<Op>) -> StepResult<Outcome> {
        let outcome = self.send(request).await?;
        match outcome.error {
            None => Ok(outcome),
            Some(error) => Err(Difference::unexpected("expected success", error)),
        }
    }

    /// Like [`Self::send`], for a request that both servers must refuse. The error message must end with `text`.
    pub async fn expect_err(&mut self, request: impl Into<Op>, text: &str) -> StepResult {
        match self.send(request).await?.error {
            Some((_, message)) if message.ends_with(text) => Ok(()),
            other => Err(Difference::unexpected(
                format!("expected the error {text:?}"),
                other,
            )),
        }
    }

    /// Waits until the servers have reached `revision` by themselves, for example because a lease expired.
    pub async fn wait_for_revision(&mut self, revision: i64) -> StepResult {
        let read = Op::new(get("none"));
        let revision_of = async |side: &Side| perform(&side.target, &read).await.revision;
        self.wait_for("revision", revision, revision_of).await?;
        self.pair.state.revision = self.pair.state.revision.max(revision);
        Ok(())
    }

    /// Waits until both servers report `version` as their storage version.
    pub async fn wait_for_storage_version(&mut self, version: &str) -> StepResult {
        let version_of = async |side: &Side| {
            let mut maintenance = side.target.at(0).maintenance.clone();
            let status = maintenance.status(pb::StatusRequest {}).await;
            status.map_or_else(
                |error| error.to_string(),
                |status| status.into_inner().storage_version,
            )
        };
        let version = version.to_owned();
        self.wait_for("storage version", version, version_of).await
    }

    /// Waits until both servers know the cluster version. Before that, they refuse to validate a downgrade.
    pub async fn wait_for_cluster_version(&mut self) -> StepResult {
        let is_known = async |side: &Side| {
            let mut maintenance = side.target.at(0).maintenance.clone();
            let validate = pb::DowngradeRequest {
                version: "3.6".to_owned(),
                ..Default::default()
            };
            maintenance.downgrade(validate).await.is_ok()
        };
        self.wait_for("known cluster version", true, is_known).await
    }

    /// Waits until `read` returns `expected` for both servers.
    async fn wait_for<T: Debug + PartialEq>(
        &mut self,
        name: &str,
        expected: T,
        read: impl AsyncFn(&Side) -> T,
    ) -> StepResult {
        self.current_action = format!("waiting for the {name} {expected:?}");
        let deadline = Instant::now() + INTERNAL_CHANGE_WAIT;
        let read_until_expected = async |side: &Side| {
            loop {
                let value = read(side).await;
                if value == expected || Instant::now() > deadline {
                    return value;
                }
                sleep(INTERNAL_CHANGE_POLL).await;
            }
        };
        let value = self.pair.compare(name, read_until_expected).await?;
        if value != expected {
            let context = format!("expected the {name} {expected:?}");
            return Err(Difference::unexpected(context, value));
        }
        Ok(())
    }

    pub async fn sleep(&mut self, time: Duration) {
        self.current_action = format!("waiting {time:?}");
        sleep(time).await;
    }
}

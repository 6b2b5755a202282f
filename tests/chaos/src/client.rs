//! A client that sends one request at a time and records each.

use std::{sync::Arc, time::Duration};

use anyhow::bail;
use mainstay_model::{Operation, Outcome, Request, Response};
use tokio::time::Instant;

use crate::{
    call, cluster::HEAL_TIMEOUT, connection::Connection, go_client::GoClient, recorder::Recorder,
};

/// The member of an operation for which a library has chosen the member.
pub const ANY_MEMBER: u32 = 99;

/// A client waits this long after an error. Without the pause it would send thousands of requests per
/// second to a dead member and fill the history with errors.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(40);

#[derive(Debug)]
pub struct Client {
    pub id: u32,
    pub recorder: Arc<Recorder>,
    sender: Sender,
    /// Grows with each request, and selects the connection.
    turn: usize,
}

#[derive(Debug)]
enum Sender {
    /// Uses its connections in turn. It has only one if the client is pinned to a member.
    Own {
        connections: Vec<Connection>,
        timeout: Duration,
    },
    Go(GoClient),
}

impl Client {
    #[must_use]
    pub fn new(
        id: u32,
        recorder: Arc<Recorder>,
        connections: Vec<Connection>,
        timeout: Duration,
    ) -> Client {
        Client {
            id,
            recorder,
            sender: Sender::Own {
                connections,
                timeout,
            },
            turn: id as usize,
        }
    }

    /// A client with a new id, whose calls go through etcd's Go client.
    #[must_use]
    pub fn of_go(recorder: Arc<Recorder>, go: GoClient) -> Client {
        Client {
            id: recorder.new_client(),
            recorder,
            sender: Sender::Go(go),
            turn: 0,
        }
    }

    /// Sends one request and records its outcome. Pauses after an error.
    pub async fn call(&mut self, request: Request) -> Outcome {
        let outcome = self.call_without_pause(request).await;
        if !matches!(outcome, Outcome::Ok(_)) {
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
        }
        outcome
    }

    /// Sends requests until one succeeds, and records each. `request` gets a value that no other put has.
    ///
    /// # Errors
    /// If none succeeds within [`HEAL_TIMEOUT`].
    pub async fn insist(
        &mut self,
        mut request: impl FnMut(&str) -> Request,
    ) -> anyhow::Result<Response> {
        let deadline = Instant::now() + HEAL_TIMEOUT;
        loop {
            let request = request(&self.next_value());
            match self.call(request.clone()).await {
                Outcome::Ok(response) => return Ok(response),
                last if Instant::now() > deadline => bail!("{request:?} never succeeds: {last:?}"),
                _ => {}
            }
        }
    }

    /// A unique value for the next request.
    #[must_use]
    pub fn next_value(&self) -> String {
        format!("c{}-{}", self.id, self.turn)
    }

    /// Like [`Client::call`], but without the pause after an error.
    pub async fn call_without_pause(&mut self, request: Request) -> Outcome {
        self.send(&request.clone(), request).await
    }

    /// Sends one request, but records another one in the history.
    pub async fn send(&mut self, to_send: &Request, to_record: Request) -> Outcome {
        self.turn += 1;
        let call = self.recorder.now();
        let (member, outcome) = match &self.sender {
            Sender::Own {
                connections,
                timeout,
            } => {
                let connection = &connections[self.turn % connections.len()];
                let outcome = call::execute(connection, to_send, *timeout).await;
                (connection.member, outcome)
            }
            Sender::Go(go) => (ANY_MEMBER, go.call(to_send).await),
        };
        self.recorder.add_operation(Operation {
            client: self.id,
            member,
            call,
            ret: self.recorder.now(),
            request: to_record,
            outcome: outcome.clone(),
        });
        outcome
    }
}

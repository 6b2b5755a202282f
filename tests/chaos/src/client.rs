//! A client that sends one request at a time and records each.

use std::{sync::Arc, time::Duration};

use anyhow::bail;
use mainstay_model::{Operation, Outcome, Request, Response};
use tokio::time::Instant;

use crate::{call, cluster::HEAL_TIMEOUT, connection::Connection, recorder::Recorder};

/// A client waits this long after an error. Without the pause it would send thousands of requests per
/// second to a dead member and fill the history with errors.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(40);

/// A client that uses its own connections in turn.
#[derive(Debug)]
pub struct Client {
    pub id: u32,
    pub recorder: Arc<Recorder>,
    /// Only one if the client is pinned to a member.
    connections: Vec<Connection>,
    timeout: Duration,
    /// Grows with each request, and selects the connection.
    turn: usize,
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
            connections,
            timeout,
            turn: id as usize,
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
        let connection = &self.connections[self.turn % self.connections.len()];
        let call = self.recorder.now();
        let outcome = call::execute(connection, to_send, self.timeout).await;
        self.recorder.add_operation(Operation {
            client: self.id,
            member: connection.member,
            call,
            ret: self.recorder.now(),
            request: to_record,
            outcome: outcome.clone(),
        });
        outcome
    }
}

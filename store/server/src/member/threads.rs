//! The threads that run the tasks of a member. `docs/internals/requests.md#threads` says what runs on which
//! thread.

use anyhow::{Context as _, Result};
use mainstay_raft::{Node, Parts, StartError};
use mainstay_threads::{ClientThreads, TaskThread};
use tokio_util::task::AbortOnDropHandle;

use crate::settings::Settings;

/// Dropping this value ends the threads: first the client threads, then the consensus thread.
pub struct Threads {
    pub clients: ClientThreads,
    pub consensus: TaskThread,
}

impl Threads {
    pub fn start(settings: &Settings) -> Result<Threads> {
        let count = settings.client_threads;
        let clients = ClientThreads::start(count);
        let clients = clients.with_context(|| {
            format!("cannot start {count} client threads; set a lower number with --client-threads")
        })?;
        let consensus = TaskThread::consensus().context("cannot start the consensus thread")?;
        Ok(Threads { clients, consensus })
    }

    /// Runs [`mainstay_raft::start`] on the consensus thread. Dropping the future cancels the start.
    pub async fn start_raft(
        &self,
        settings: mainstay_raft::Settings,
        parts: Parts,
    ) -> Result<Node, StartError> {
        let start = mainstay_raft::start(settings, parts);
        let task = AbortOnDropHandle::new(self.consensus.runtime().spawn(start));
        let result = task.await;
        result.map_err(|panic| StartError::Task(panic.to_string()))?
    }
}

//! Records all events of one member, starting at the first revision. The checkers use the recorded events
//! as this member's version of the history.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, anyhow, bail};
use mainstay_model::{Event, MemberLog};
use tokio::{sync::watch, task::JoinHandle};
use tonic::Status;

use crate::{connection::Connection, convert};

/// Pause before the next attempt to watch a member that is down.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// A task that watches all keys of one member.
#[derive(Debug)]
pub struct Collector {
    last_revision: Arc<AtomicI64>,
    task: JoinHandle<MemberLog>,
}

impl Collector {
    /// In a migration there is a connection to one member of each cluster. They take turns when the stream ends.
    #[must_use]
    pub fn spawn(connections: Vec<Connection>, stop: watch::Receiver<bool>) -> Collector {
        let last_revision = Arc::new(AtomicI64::new(1));
        let task = tokio::spawn(collect(connections, Arc::clone(&last_revision), stop));
        Collector {
            last_revision,
            task,
        }
    }

    /// The last revision received so far. The value is updated while the task runs.
    #[must_use]
    pub fn last_revision(&self) -> Arc<AtomicI64> {
        Arc::clone(&self.last_revision)
    }

    /// # Errors
    /// If the task panicked.
    pub async fn finish(self) -> anyhow::Result<MemberLog> {
        Ok(self.task.await?)
    }
}

async fn collect(
    connections: Vec<Connection>,
    last_revision: Arc<AtomicI64>,
    mut stop: watch::Receiver<bool>,
) -> MemberLog {
    let mut log = MemberLog {
        member: connections[0].member,
        label: "live".to_owned(),
        from: 2,
        through: 1,
        events: Vec::new(),
    };
    let mut turns = connections.iter().cycle();
    while let Some(connection) = turns.next().filter(|_| !*stop.borrow()) {
        tokio::select! {
            // The stream breaks when the member dies. Events arrive in complete revisions, so the
            // next stream continues after the last revision received.
            _ = follow(connection, &mut log, &last_revision) => {}
            _ = stop.changed() => {}
        }
        if !*stop.borrow() {
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }
    log
}

async fn follow(
    connection: &Connection,
    log: &mut MemberLog,
    last_revision: &AtomicI64,
) -> Result<(), Status> {
    let mut responses = connection.watch_all(log.through + 1).await?;
    while let Some(response) = responses.message().await? {
        let events = response.events.into_iter().map(convert::event);
        log.events.extend(events);
        if let Some(event) = log.events.last() {
            log.through = event.revision();
            last_revision.store(log.through, Ordering::Relaxed);
        }
        if response.canceled {
            break;
        }
    }
    Ok(())
}

/// Reads the events of the revisions `from..=through` again, after the load has ended.
///
/// # Errors
/// If the member does not send all of them within `timeout`.
pub async fn read_again(
    connection: &Connection,
    from: i64,
    through: i64,
    timeout: Duration,
) -> anyhow::Result<MemberLog> {
    let mut log = MemberLog {
        member: connection.member,
        label: "read again".to_owned(),
        from,
        through: from - 1,
        events: Vec::new(),
    };
    let result = tokio::time::timeout(timeout, read(connection, &mut log, through)).await;
    let result = result.unwrap_or_else(|_| Err(anyhow!("timed out")));
    let (member, at) = (log.member, log.through);
    result.with_context(|| {
        format!(
            "member {member} did not send its events from revision {from} to {through} again; the \
             last event was at revision {at}"
        )
    })?;
    Ok(log)
}

async fn read(connection: &Connection, log: &mut MemberLog, through: i64) -> anyhow::Result<()> {
    if log.through >= through {
        return Ok(());
    }
    let mut responses = connection.watch_all(log.from).await?;
    while log.through < through {
        let response = responses.message().await?.context("the stream ended")?;
        if response.canceled {
            bail!("canceled: compacted at {}", response.compact_revision);
        }
        let events = response.events.into_iter().map(convert::event);
        log.events.extend(events);
        log.through = log.events.last().map_or(log.through, Event::revision);
    }
    Ok(())
}

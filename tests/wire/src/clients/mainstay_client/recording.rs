//! A writer and a watch that run while members fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use mainstay_client::Client;
use mainstay_harness::process;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::watches::event_texts;
use super::{put_with_retries, wait_for};

/// Number of keys that a [`Writer`] writes in turn.
const KEYS: usize = 50;

/// Writes to keys with a prefix until it is stopped. Then it writes one last key, `<prefix>end`.
pub(super) struct Writer {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Result<()>>,
}

impl Writer {
    pub(super) fn start(client: Client, prefix: &'static str) -> Writer {
        let stop = Arc::new(AtomicBool::new(false));
        let must_stop = Arc::clone(&stop);
        let task = tokio::spawn(async move {
            for at in 0.. {
                if must_stop.load(Ordering::Relaxed) {
                    break;
                }
                let key = format!("{prefix}{}", at % KEYS);
                put_with_retries(&client, &key, &at.to_string()).await?;
                sleep(process::POLL).await;
            }
            put_with_retries(&client, &format!("{prefix}end"), "").await
        });
        Writer { stop, task }
    }

    pub(super) async fn stop(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        wait_for("the writes", self.task).await??
    }
}

/// Watches a prefix and records the events until the key `<prefix>end` is written.
pub(super) struct Recording {
    prefix: &'static str,
    first_revision: i64,
    events: Arc<Mutex<Vec<String>>>,
    task: JoinHandle<Result<()>>,
}

impl Recording {
    pub(super) async fn start(client: &Client, prefix: &'static str) -> Result<Recording> {
        let mut watch = client.watch(prefix).prefix().await?;
        let first_revision = watch.next_revision();
        let events = Arc::new(Mutex::new(Vec::new()));
        let sink = Arc::clone(&events);
        let end = format!("{prefix}end=");
        let task = tokio::spawn(async move {
            loop {
                let new_events = event_texts(&mut watch, 1).await?;
                let is_last = new_events.iter().any(|text| text.contains(&end));
                sink.lock().extend(new_events);
                if is_last {
                    return anyhow::Ok(());
                }
            }
        });
        Ok(Recording {
            prefix,
            first_revision,
            events,
            task,
        })
    }

    /// Whether an event of this key was received.
    pub(super) fn has_key(&self, key: &str) -> bool {
        self.events.lock().iter().any(|text| text.contains(key))
    }

    /// Waits for the last event. Fails unless the watch has reported each write once and in order: the
    /// events must equal those of a later watch on the same revisions. Returns the number of events.
    pub(super) async fn check(self, client: &Client) -> Result<usize> {
        wait_for("the watch", self.task).await???;
        let received = std::mem::take(&mut *self.events.lock());
        let history = client
            .watch(self.prefix)
            .prefix()
            .from_revision(self.first_revision);
        let history = event_texts(&mut history.await?, received.len()).await?;
        for (event, expected) in received.iter().zip(&history) {
            ensure!(event == expected, "received {event}, expected {expected}");
        }
        Ok(received.len())
    }
}

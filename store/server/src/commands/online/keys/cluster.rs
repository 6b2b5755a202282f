//! Reads keys and their history with etcd's API.

use std::io::{Write, stdout};
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::OptionFuture;
use mainstay_client::kv::Get;
use mainstay_client::watch::{WatchBuilder, WatchUpdate};
use mainstay_client::{Client, Error, EventType, KeyValue};
use mainstay_values::{GetFlags, Keys, Printer, Style, Version, Versions};
use tokio::time::{Instant, timeout};

use super::consistency::Consistency;

/// Pages grow towards this size, because etcd counts all later keys for each one.
const PAGE_BYTES: usize = 4 << 20;
const PAGE_KEYS_FIRST: i64 = 16;
const PAGE_KEYS_MAX: usize = 10_000;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const SILENCE_MAX: Duration = Duration::from_secs(30);

pub fn compacted(oldest: i64) -> String {
    format!(
        "the revisions before {oldest} are compacted; --archive or an older --backup may have them"
    )
}

fn events(client: &Client, keys: &Keys, from: i64) -> WatchBuilder {
    let watch = client.watch(keys.key()).from_revision(from);
    if keys.prefix { watch.prefix() } else { watch }
}

fn versions_in(update: WatchUpdate) -> impl Iterator<Item = Version> {
    let events = match update {
        WatchUpdate::Events { events, .. } => events,
        WatchUpdate::Progress { .. } => Vec::new(),
    };
    events.into_iter().filter_map(|event| {
        event
            .kv
            .as_ref()
            .map(|kv| Version::new(kv, kv.mod_revision, event.r#type() == EventType::Delete))
    })
}

async fn read(get: Get, mut take: impl FnMut(&KeyValue) -> Result<ControlFlow<()>>) -> Result<()> {
    let mut pages = get.limit(PAGE_KEYS_FIRST).pages().max_bytes(4 * PAGE_BYTES);
    while let Some(page) = pages.next().await? {
        for kv in &page {
            if take(kv)?.is_break() {
                return Ok(());
            }
        }
        let bytes: usize = page.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        pages.resize(
            (page.len() * PAGE_BYTES / bytes.max(1))
                .min(page.len() * 2)
                .min(PAGE_KEYS_MAX),
        );
    }
    Ok(())
}

fn compact_revision(error: &anyhow::Error) -> Option<i64> {
    match error.downcast_ref() {
        Some(Error::Compacted { revision }) => Some(*revision),
        _ => None,
    }
}

pub struct Cluster {
    pub client: Client,
    pub consistency: Consistency,
}

impl Cluster {
    fn range(&self, keys: &Keys) -> Get {
        let get = self.consistency.of_read(self.client.get(keys.key()));
        if keys.prefix { get.prefix() } else { get }
    }

    pub async fn get(
        &self,
        flags: &GetFlags,
        revision: Option<i64>,
        printer: &mut Printer<'_, impl Write>,
    ) -> Result<()> {
        let get = self.range(&flags.keys).at_revision(revision.unwrap_or(0));
        let outcome = print(get, flags, printer).await;
        if outcome.as_ref().err().and_then(compact_revision).is_some() {
            ensure!(
                revision.is_some(),
                "the output is incomplete, because a compaction has passed its revision; try again"
            );
            // Only a watch tells the oldest revision.
            if let Some(oldest) = follow(self, &flags.keys, 1, 1, drop)
                .await
                .err()
                .as_ref()
                .and_then(compact_revision)
            {
                bail!(compacted(oldest));
            }
        }
        outcome
    }

    /// Returns the oldest revision of the cluster.
    pub async fn history(&self, keys: &Keys, versions: &mut Versions) -> Result<i64> {
        let newest = self.range(keys).count_only().await?.revision;
        let mut oldest = 1;
        loop {
            let attempt = async {
                follow(self, keys, oldest, newest.max(oldest), |version| {
                    versions.add(version)
                })
                .await?;
                read(self.range(keys).at_revision(oldest), |kv| {
                    if kv.mod_revision < oldest {
                        versions.add(Version::new(kv, kv.mod_revision, false));
                    }
                    Ok(Continue(()))
                })
                .await
            };
            match attempt.await {
                Ok(()) => return Ok(oldest),
                Err(error) => {
                    oldest = compact_revision(&error)
                        .filter(|later| *later > oldest)
                        .ok_or(error)?
                }
            }
            versions.retain(|_| false);
        }
    }
}

async fn print(get: Get, flags: &GetFlags, printer: &mut Printer<'_, impl Write>) -> Result<()> {
    if flags.needs_only_count() {
        printer.set_count(get.count_only().await?.count.try_into()?);
        return Ok(());
    }
    let get = if flags.needs_only_keys() {
        get.keys_only()
    } else {
        get
    };
    read(get, |kv| {
        printer.add(kv)?;
        Ok(if printer.is_full() {
            Break(())
        } else {
            Continue(())
        })
    })
    .await
}

/// These versions of etcd report progress before they have sent the events (etcd's issue 15220).
fn reports_progress_early(version: &str) -> bool {
    matches!(
        Vec::from_iter(
            version
                .split('.')
                .map_while(|part| part.parse::<u32>().ok())
        )[..],
        [3, ..4, _] | [3, 4, ..25] | [3, 5, ..13]
    )
}

async fn follow(
    cluster: &Cluster,
    keys: &Keys,
    first: i64,
    last: i64,
    mut take: impl FnMut(Version),
) -> Result<()> {
    let Cluster {
        client,
        consistency,
    } = cluster;
    // Only root may ask a newer server for its status.
    let is_old = client
        .maintenance()
        .status()
        .await
        .is_ok_and(|status| reports_progress_early(&status.version));
    // Each revision but the first has an event of some key.
    let all = consistency.of_watch(client.watch("").prefix().from_revision(first));
    let (mut watch, is_unfiltered) = match OptionFuture::from(
        (is_old && last > first).then(|| all.into_future()),
    )
    .await
    {
        Some(Ok(watch)) => (watch, true),
        other => {
            if let Some(Err(error)) = other {
                ensure!(matches!(error, Error::Refused { .. }), error);
                eprintln!(
                    "warning: the newest versions may be missing; with this old etcd, that needs the right to read all keys"
                );
            }
            (
                consistency.of_watch(events(client, keys, first)).await?,
                false,
            )
        }
    };
    let mut heard = Instant::now();
    while watch.next_revision() <= last {
        match timeout(PROGRESS_INTERVAL, watch.next()).await {
            Ok(update) => {
                versions_in(update.context("the watch has ended")??).for_each(&mut take);
                heard = Instant::now();
            }
            Err(_) if heard.elapsed() > SILENCE_MAX => {
                bail!("the member has sent nothing for {SILENCE_MAX:?}")
            }
            Err(_) if is_unfiltered => {}
            Err(_) => watch.request_progress(),
        }
    }
    Ok(())
}

pub async fn watch(client: &Client, keys: &Keys, from: Option<i64>, style: Style) -> Result<()> {
    let mut watch = events(client, keys, from.unwrap_or(0)).await?;
    let print = async {
        while let Some(update) = watch.next().await {
            let shown =
                String::from_iter(versions_in(update?).map(|version| version.show(style, false)));
            stdout().write_all(shown.as_bytes())?;
        }
        Ok(())
    };
    tokio::select! {
        ended = print => ended,
        ended = report_outages(client, keys) => ended,
    }
}

/// A watch is as silent without its cluster as without writes.
async fn report_outages(client: &Client, keys: &Keys) -> Result<()> {
    let key = Some(keys.key())
        .filter(|key| !key.is_empty())
        .unwrap_or(&[0]);
    let mut newest = 0;
    let mut is_down = false;
    loop {
        let read = client.get(key).count_only().await;
        match (&read, is_down) {
            (Err(error), false) => eprintln!(
                "warning: the watch waits for the cluster: {}",
                mainstay_cli::text::line(error.to_string())
            ),
            (Ok(_), true) => eprintln!("note: the cluster answers again"),
            _ => {}
        }
        is_down = read.is_err();
        if let Ok(read) = read {
            ensure!(
                read.revision >= newest,
                "the cluster went back from revision {newest} to {}; start the watch again",
                read.revision
            );
            newest = read.revision;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

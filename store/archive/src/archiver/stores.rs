//! Runs an archiver for each other store of the cluster, and follows the list of stores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mainstay_client::stores::Store;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{Archiver, Progress};
use crate::stores::StoreRecord;
use crate::{Millis, now};

const LIST_INTERVAL: Duration = Duration::from_secs(5);

/// The archiver of one store.
struct Running {
    stopping: CancellationToken,
    progress: watch::Receiver<Progress>,
}

impl Archiver<'_> {
    /// `None` for etcd, for an older release, and for a client of one store.
    pub(super) async fn list_stores(&self) -> Result<Option<Vec<Store>>> {
        match self.client.stores().list().await {
            Ok(stores) => Ok(Some(
                stores.into_iter().filter(|store| !store.loading).collect(),
            )),
            Err(error) if error.is_denied() || error.is_unimplemented() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns when the archivers of all stores have stopped.
    pub(super) async fn follow_stores(&self, stopping: &CancellationToken) {
        let (mut running, mut records) = (BTreeMap::<String, Running>::new(), BTreeMap::new());
        let mut archivers = FuturesUnordered::new();
        let mut pause = Duration::ZERO;
        loop {
            let mut look = Box::pin(async {
                sleep(pause).await;
                self.record_stores(&mut records).await
            });
            let names = loop {
                tokio::select! {
                    () = stopping.cancelled() => return archivers.for_each(|_| async {}).await,
                    Some(ended) = archivers.next() => drop::<Option<Running>>(running.remove::<String>(&ended)),
                    names = &mut look => break names,
                }
            };
            drop(look);
            pause = LIST_INTERVAL;
            self.report("record the stores", names.as_ref().err());
            let Ok(names) = names else { continue };
            for (_, deleted) in running.iter().filter(|(name, _)| !names.contains(*name)) {
                deleted.stopping.cancel();
            }
            self.report("archive every store", first_problem(&running).as_ref());
            for name in names {
                running.entry(name).or_insert_with_key(|name| {
                    let (sender, progress) = watch::channel(Progress::default());
                    let stopping = stopping.child_token();
                    archivers.push(Box::pin(self.follow_store(
                        name.clone(),
                        sender,
                        stopping.clone(),
                    )));
                    Running { stopping, progress }
                });
            }
        }
    }

    /// Archives one store until `stopping`, and returns its name.
    async fn follow_store(
        &self,
        name: String,
        progress: watch::Sender<Progress>,
        stopping: CancellationToken,
    ) -> String {
        let (archive, client) = (self.archive.of_store(&name), self.client.in_store(&name));
        let archiver = Archiver {
            archive: &archive,
            client: &client,
            progress: &progress,
            settings: self.settings,
        };
        let span = tracing::info_span!("store", name);
        while let Err(error) =
            tracing::Instrument::instrument(archiver.follow_timelines(&stopping), span.clone())
                .await
        {
            archiver.report("start", Some(&error));
            stopping.run_until_cancelled(sleep(LIST_INTERVAL)).await;
        }
        name
    }

    /// Brings the records of the archive up to date, and deletes the stores that have expired. Returns the stores that
    /// exist. `records` remembers what the archive has.
    async fn record_stores(
        &self,
        records: &mut BTreeMap<String, StoreRecord>,
    ) -> Result<BTreeSet<String>> {
        let Some(stores) = self.list_stores().await? else {
            return Ok(BTreeSet::new());
        };
        let names = BTreeSet::from_iter(stores.iter().map(|store| store.settings.name.clone()));
        if records.is_empty() {
            for name in self.archive.store_names().await? {
                // A record with an earlier key cannot be read. It is replaced if the store exists, and stays otherwise.
                match self.archive.store_record(&name).await {
                    Ok(record) => drop(records.insert(name, record)),
                    Err(error) if error.is::<object_store::Error>() => {
                        records.clear();
                        return Err(error);
                    }
                    Err(_) => {}
                }
            }
        }
        let mut wanted = records.clone();
        for (_, record) in wanted.iter_mut().filter(|(name, _)| !names.contains(*name)) {
            record.deleted.get_or_insert_with(now);
        }
        for store in stores {
            let name = store.settings.name.clone();
            let created = records.get(&name).map_or_else(now, |record| record.created);
            wanted.insert(
                name,
                StoreRecord {
                    settings: Some(store.settings.into()),
                    created,
                    deleted: None,
                },
            );
        }
        let retention =
            Millis::try_from(self.settings.retention.as_millis()).unwrap_or(Millis::MAX);
        for (name, record) in wanted {
            if record
                .deleted
                .is_some_and(|deleted| now() - deleted > retention)
            {
                self.archive.delete_store(&name).await?;
                records.remove(&name);
            } else if records.get(&name) != Some(&record) {
                self.archive.write_store_record(&name, &record).await?;
                records.insert(name, record);
            }
        }
        Ok(names)
    }
}

fn first_problem(running: &BTreeMap<String, Running>) -> Option<anyhow::Error> {
    let mut active = running
        .iter()
        .filter(|(_, store)| !store.stopping.is_cancelled());
    active.find_map(|(name, store)| {
        let progress = store.progress.borrow();
        let (what, error) = progress.errors.first_key_value()?;
        Some(anyhow::anyhow!("store {name}: cannot {what}: {error}"))
    })
}

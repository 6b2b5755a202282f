//! What happens to format 1 after an archiver of format 2 has taken over. Its files stay until a person deletes them.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use super::catalogue::{self, Timeline};
use super::stores;
use crate::Archive;
use crate::files::STORES;
use crate::place::SplitDamage;
use crate::state::{DEFAULT_NAME, DEFAULT_STORE, State};
use crate::timeline::{DESCRIPTION, DESCRIPTION_TEXT};

/// In the folder of each store, this one makes a restore from that folder alone refuse a state that is no longer the newest.
const MOVED: &str = "moved";
/// Says that all stores have that folder.
const ALL_MOVED: &str = "_moved";

/// The last state of format 1.
pub struct End {
    pub has_key: bool,
    cluster: String,
    revision: i64,
    /// With the last revision of each.
    stores: Vec<(String, i64)>,
}

impl End {
    /// This is a guess. It decides only whether a restore asks for the timeline.
    pub fn is_continued_by(&self, cluster: u64, state: &State) -> bool {
        let revisions = BTreeMap::from_iter(
            state
                .stores
                .values()
                .map(|store| (store.name(), store.cursor.revision)),
        );
        self.cluster == format!("{cluster:x}")
            && self.revision <= state.cursor(DEFAULT_STORE).revision
            && self
                .stores
                .iter()
                .all(|(name, last)| revisions.get(name) >= Some(last))
    }
}

impl super::Format1<'_> {
    pub async fn end(self) -> Result<Option<End>> {
        let timelines = catalogue::timelines(self.0).await?;
        let Some(newest) = timelines
            .iter()
            .rfind(|timeline| !timeline.bases.is_empty())
        else {
            return Ok(None);
        };
        let mut live = Vec::new();
        for name in stores::names(self.0).await? {
            let record = stores::record(self.0, &name).await.split_damage()?;
            if !record.is_ok_and(|record| record.deleted.is_some()) {
                let own = catalogue::timelines(&stores::archive_of(self.0, &name)?).await?;
                live.push((
                    name,
                    own.iter().map(Timeline::last_revision).max().unwrap_or(0),
                ));
            }
        }
        Ok(Some(End {
            has_key: newest.description.key_id.is_some(),
            cluster: newest.description.cluster.clone(),
            revision: timelines
                .iter()
                .map(Timeline::last_revision)
                .max()
                .unwrap_or(0),
            stores: live,
        }))
    }

    /// Marks the folders of the stores as moved. Returns the timelines of the default store, oldest first.
    pub async fn keep_up(self) -> Result<Vec<String>> {
        let (names, all_moved) = (
            stores::names(self.0).await?,
            format!("{STORES}/{ALL_MOVED}"),
        );
        if !names.is_empty() && !self.0.exists(&all_moved).await? {
            for name in &names {
                let moved = format!("{STORES}/{name}/{MOVED}/{DESCRIPTION}");
                self.0.create(&moved, DESCRIPTION_TEXT.into()).await?;
            }
            self.0.create(&all_moved, DESCRIPTION_TEXT.into()).await?;
        }
        ids(self.0).await
    }

    /// A store goes with the last timeline of the default store. Returns the number of deleted files.
    pub async fn delete(self, id: &str, store: Option<&str>) -> Result<usize> {
        let (source, of_default) = (
            stores::archive_of(self.0, store.unwrap_or(DEFAULT_NAME))?,
            ids(self.0).await?,
        );
        let own = ids(&source).await?;
        let is_one_store = catalogue::timelines(&source)
            .await?
            .iter()
            .skip(1)
            .all(Timeline::is_of_same_store);
        match store {
            None if of_default == [id] => {
                Ok(delete_folder(self.0, STORES).await? + delete_folder(self.0, id).await?)
            }
            // The start of a timeline shows where the stores of the one before it end.
            None if of_default.iter().skip(1).any(|other| other == id)
                && !stores::names(self.0).await?.is_empty() =>
            {
                bail!(
                    "timeline {id} separates the stores of earlier timelines from later ones; delete the earlier timelines first"
                )
            }
            Some(name)
                if own == [id] || (!own.is_empty() && is_one_store && of_default == [id]) =>
            {
                let count = delete_folder(self.0, &format!("{STORES}/{name}")).await?;
                Ok(count + self.0.delete_all(vec![stores::record_name(name)]).await?)
            }
            _ if own.iter().any(|other| other == id) => delete_folder(&source, id).await,
            _ => bail!(
                "there is no timeline {id:?} of this store; in format 1 it has [{}]",
                own.join(", ")
            ),
        }
    }

    /// Whether this is the folder of a store whose archive has gone on in format 2.
    pub async fn has_moved(self) -> Result<bool> {
        self.0.exists(&format!("{MOVED}/{DESCRIPTION}")).await
    }
}

async fn ids(archive: &Archive) -> Result<Vec<String>> {
    let mut folders = archive.list("").await?.folders;
    folders.retain(|folder| catalogue::is_id(folder));
    folders.sort();
    Ok(folders)
}

async fn delete_folder(archive: &Archive, folder: &str) -> Result<usize> {
    let (mut folders, mut count) = (vec![folder.to_owned()], 0);
    while let Some(folder) = folders.pop() {
        let listing = archive.list(&folder).await?;
        folders.extend(
            listing
                .folders
                .iter()
                .map(|name| format!("{folder}/{name}")),
        );
        count += archive
            .delete_all(
                listing
                    .files
                    .iter()
                    .map(|(name, _)| format!("{folder}/{name}"))
                    .collect(),
            )
            .await?;
    }
    Ok(count)
}

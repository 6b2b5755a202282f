//! A bucket in memory that fails, hangs, is full, and loses or changes files.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use crate::place::{Damaged, Listing, Pieces, Place};
use crate::{Archive, Key};

/// Of the bucket, or of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Good,
    /// Calls are slow, and fail before or after their effect.
    Shaky,
    Down,
    /// It can be read, but not written.
    Full,
}

impl Health {
    pub fn choose(random: &mut StdRng) -> Health {
        match random.random_range(0..10) {
            0..6 => Health::Good,
            6..8 => Health::Shaky,
            8 => Health::Down,
            _ => Health::Full,
        }
    }

    /// Each call does this before and after its effect.
    pub async fn pass(self, dice: u64, writes: bool) -> Result<()> {
        let millis = match (self, dice % 40) {
            (Health::Shaky | Health::Down, 0) => 4_000,
            (Health::Shaky, 1..8) => 400,
            _ => dice % 5,
        };
        sleep(Duration::from_millis(millis)).await;
        let fails = match self {
            Health::Good => false,
            Health::Shaky => (dice / 40).is_multiple_of(12),
            Health::Down => true,
            Health::Full => writes,
        };
        ensure!(!fails, "it is {self:?}");
        Ok(())
    }
}

/// Stands for the content of a file that may not be read.
const REFUSED: &[u8] = b"this file has another owner, or a cold storage class";

pub struct Bucket(Mutex<Content>);

struct Content {
    files: BTreeMap<String, Bytes>,
    /// `None` for a copy, which answers at once.
    health: Option<Health>,
    random: StdRng,
    /// The files that were changed, with what they have now.
    spoiled: BTreeMap<String, Bytes>,
    /// The segments that were deleted, with what they had.
    deleted: BTreeMap<String, Bytes>,
    was_damaged: bool,
    spoils_uploads: bool,
    hides_bases: bool,
}

impl Bucket {
    pub fn new(seed: u64) -> Bucket {
        Bucket(Mutex::new(Content {
            files: BTreeMap::new(),
            health: Some(Health::Good),
            random: StdRng::seed_from_u64(seed),
            spoiled: BTreeMap::new(),
            deleted: BTreeMap::new(),
            was_damaged: false,
            spoils_uploads: false,
            hides_bases: false,
        }))
    }

    pub fn set_health(&self, health: Health) {
        self.0.lock().health = Some(health);
    }

    /// The files as they are now.
    pub fn copy(&self, key: &Option<Key>) -> Archive {
        let copy = Bucket::new(0);
        let mut content = copy.0.lock();
        (content.files, content.health) = (self.0.lock().files.clone(), None);
        drop(content);
        Archive::in_place(Arc::new(copy), key.clone())
    }

    pub fn files(&self) -> BTreeMap<String, Bytes> {
        self.0.lock().files.clone()
    }

    pub fn spoil_uploads(&self) {
        self.0.lock().spoils_uploads = true;
    }

    /// From now on, the listings of bases are empty.
    pub fn hide_bases(&self) {
        self.0.lock().hides_bases = true;
    }

    /// Like a mount.
    pub fn replace(&self, files: BTreeMap<String, Bytes>) {
        self.0.lock().files = files;
    }

    async fn file(&self, name: &str) -> Result<Option<Bytes>> {
        let file = self.call(false, |files| files.get(name).cloned()).await?;
        ensure!(
            file.as_deref() != Some(REFUSED),
            Damaged::refused(name, "it is cold")
        );
        Ok(file)
    }

    /// A segment that was deleted, and has come back with other content.
    pub fn rewritten(&self) -> Option<String> {
        let content = self.0.lock();
        let mut deleted = content.deleted.iter();
        let found =
            deleted.find(|(name, old)| content.files.get(*name).is_some_and(|new| new != *old));
        found.map(|(name, _)| name.clone())
    }

    pub fn was_damaged(&self) -> bool {
        self.0.lock().was_damaged
    }

    /// The files that exist and are damaged.
    pub fn spoiled(&self) -> Vec<String> {
        let content = self.0.lock();
        let spoiled = content
            .spoiled
            .iter()
            .filter(|(name, now)| content.files.get(*name) == Some(now));
        spoiled.map(|(name, _)| name.clone()).collect()
    }

    pub fn damage(&self, random: &mut StdRng) {
        let Content {
            files,
            spoiled,
            deleted,
            was_damaged,
            ..
        } = &mut *self.0.lock();
        let ending = if random.random() { ".db.zst" } else { ".seg" };
        let mut choose = || {
            let fitting = Vec::from_iter(files.iter().filter(|(name, _)| name.ends_with(ending)));
            let (name, file) = fitting
                .into_iter()
                .choose(&mut StdRng::seed_from_u64(random.random()))?;
            Some((name.clone(), file.to_vec()))
        };
        let (Some((name, mut file)), Some((other_name, other))) = (choose(), choose()) else {
            return;
        };
        *was_damaged = true;
        let place = (random.random::<f64>() * file.len() as f64) as usize;
        match random.random_range(0..40) {
            0 => {
                // The numbers begin again.
                deleted.clear();
                return files.clear();
            }
            1..4 => return drop(files.insert(format!("{name}.copy/notes"), file.into())),
            4..14 => return drop(files.remove(&name)),
            // Twice the same change must not undo it.
            _ if spoiled.contains_key(&name) => file.clear(),
            // Two bases can have the same content.
            14..19 if other != file && !spoiled.contains_key(&other_name) => file = other,
            19..25 => file.truncate(place),
            25..30 => file = REFUSED.to_vec(),
            _ => file[place] ^= 1,
        }
        files.insert(name.clone(), file.clone().into());
        spoiled.insert(name, file.into());
    }

    async fn call<T>(
        &self,
        writes: bool,
        effect: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T,
    ) -> Result<T> {
        let pass = || {
            let mut content = self.0.lock();
            let (health, dice) = (content.health, content.random.random());
            async move {
                match health {
                    Some(health) => health.pass(dice, writes).await,
                    None => Ok(()),
                }
            }
        };
        pass().await?;
        let outcome = effect(&mut self.0.lock().files);
        pass().await.map(|()| outcome)
    }
}

#[async_trait]
impl Place for Bucket {
    async fn list(&self, folder: &str) -> Result<Listing> {
        if self.0.lock().hides_bases && folder.ends_with(crate::timeline::BASES) {
            return Ok(Listing::default());
        }
        let prefix = if folder.is_empty() {
            String::new()
        } else {
            format!("{folder}/")
        };
        self.call(false, |files| {
            let mut listing = Listing::default();
            for (name, file) in files.range(prefix.clone()..) {
                let Some(name) = name.strip_prefix(&prefix) else {
                    break;
                };
                match name.split_once('/') {
                    Some((folder, _))
                        if listing.folders.last().is_some_and(|last| last == folder) => {}
                    Some((folder, _)) => listing.folders.push(folder.to_owned()),
                    None => listing.files.push((name.to_owned(), file.len() as u64)),
                }
            }
            listing
        })
        .await
    }

    async fn read(&self, name: &str) -> Result<Option<Pieces>> {
        Ok(self
            .file(name)
            .await?
            .map(|file| stream::iter([Ok(file)]).boxed()))
    }

    async fn size(&self, name: &str) -> Result<Option<u64>> {
        Ok(self.file(name).await?.map(|file| file.len() as u64))
    }

    async fn create(&self, name: &str, content: Bytes) -> Result<bool> {
        let create = |files: &mut BTreeMap<_, _>| {
            !files.contains_key(name) && files.insert(name.to_owned(), content).is_none()
        };
        self.call(true, create).await
    }

    async fn upload(&self, name: &str, mut file: File) -> Result<()> {
        let mut content = Vec::new();
        file.rewind()?;
        file.read_to_end(&mut content)?;
        content[0] ^= u8::from(self.0.lock().spoils_uploads);
        self.call(true, |files| {
            drop(files.insert(name.to_owned(), content.into()))
        })
        .await
    }

    async fn delete(&self, name: &str) -> Result<()> {
        let old = self.call(false, |files| files.remove(name)).await?;
        let segment = old.filter(|_| name.ends_with(".seg"));
        let deleted = segment.map(|old| (name.to_owned(), old));
        self.0.lock().deleted.extend(deleted);
        Ok(())
    }
}

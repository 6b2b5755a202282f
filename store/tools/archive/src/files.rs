//! Reads and writes the files of an archive.

use std::fs::File;
use std::io::{BufReader, Seek, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use mainstay_connect::backup::verify;

use crate::place::{Bucket, Damaged, Directory, Listing, Pieces, Place, SplitDamage};
use crate::{Key, blocking};

/// Format 1 had an archive for each store in this folder.
pub(crate) const STORES: &str = "stores";
/// How many files are read or deleted at the same time.
pub(crate) const PARALLEL_FILES: usize = 8;

#[derive(Clone)]
pub struct Archive {
    place: Arc<dyn Place>,
    files_read: Arc<AtomicU64>,
    /// Empty, or a folder with a `/` at its end.
    prefix: String,
    pub(crate) key: Option<Key>,
    /// The store that commands read unless they name one.
    pub(crate) store: Option<String>,
}

/// `X/stores/NAME` means one store of the archive `X`. Returns `X` and `NAME`.
pub fn split_store_folder(path: &Path) -> Option<(&Path, &str)> {
    let folder = path.parent().filter(|folder| folder.ends_with(STORES))?;
    Some((folder.parent()?, path.file_name()?.to_str()?))
}

impl Archive {
    pub fn new(bucket: mainstay_bucket::Bucket, key: Option<Key>) -> Archive {
        Archive::in_place(Arc::new(Bucket::new(bucket)), key)
    }

    /// Only the owner can read the files and folders that are created in it.
    pub fn in_directory(dir: &Path, create: bool, key: Option<Key>) -> Result<Archive> {
        Ok(Archive::in_place(
            Arc::new(Directory::open(dir, create)?),
            key,
        ))
    }

    pub(crate) fn in_place(place: Arc<dyn Place>, key: Option<Key>) -> Archive {
        Archive {
            place,
            files_read: Arc::default(),
            prefix: String::new(),
            key,
            store: None,
        }
    }

    /// If `whole` is an archive, that with this store selected. Otherwise the folder only happens to be named like a store's.
    pub async fn select_store(whole: Result<Archive>, store: &str) -> Result<Option<Archive>> {
        let Ok(whole) = whole else {
            return Ok(None);
        };
        let folders = whole.list("").await?.folders;
        for folder in folders
            .iter()
            .filter(|folder| crate::timeline::is_name(folder))
        {
            if whole
                .exists(&format!("{folder}/{}", crate::timeline::DESCRIPTION))
                .await?
            {
                let store = Some(store.to_owned());
                return Ok(Some(Archive { store, ..whole }));
            }
        }
        Ok(None)
    }

    /// An archive whose names are relative to this folder.
    pub(crate) fn within(&self, folder: &str) -> Archive {
        Archive {
            prefix: format!("{}{folder}/", self.prefix),
            store: None,
            ..self.clone()
        }
    }

    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Listing> {
        self.place.list(&self.path(folder)).await
    }

    /// For a folder of segments, whose listing may end early.
    pub(crate) async fn list_start(&self, folder: &str) -> Result<Listing> {
        self.place.list_start(&self.path(folder)).await
    }

    /// `None` if the file does not exist, and damage if it cannot be read.
    pub(crate) async fn size(&self, name: &str) -> Result<Result<Option<u64>, Damaged>> {
        let found = self.place.size(&self.path(name)).await.split_damage();
        found.with_context(|| format!("cannot read {name}"))
    }

    pub(crate) async fn exists(&self, name: &str) -> Result<bool> {
        Ok(self.size(name).await? != Ok(None))
    }

    /// False also if the file cannot be read.
    pub(crate) async fn ends_with(&self, name: &str, end: &[u8]) -> Result<bool> {
        let found = self.place.checksum(&self.path(name)).await.split_damage();
        let found = found.with_context(|| format!("cannot read {name}"))?;
        Ok(found.is_ok_and(|found| found.is_some_and(|checksum| checksum == end)))
    }

    /// Fails instead if no file can be read now.
    pub(crate) async fn surely_ends_with(&self, name: &str, end: &[u8]) -> Result<bool> {
        if self.is_refused(name).await? {
            self.probe().await?;
        }
        self.ends_with(name, end).await
    }

    pub(crate) async fn is_refused(&self, name: &str) -> Result<bool> {
        Ok(self.size(name).await?.is_err())
    }

    /// See [`Place::refusal`].
    pub(crate) async fn refusal(&self, name: &str) -> Result<Option<Damaged>> {
        let refusal = self.place.refusal(&self.path(name)).await;
        refusal.with_context(|| format!("cannot read {name}"))
    }

    pub(crate) fn is_metered(&self) -> bool {
        self.place.is_metered()
    }

    /// How many files were opened so far, to show progress.
    pub fn files_read(&self) -> u64 {
        self.files_read.load(Relaxed)
    }

    /// Fails unless a file can be written and read back.
    pub(crate) async fn probe(&self) -> Result<()> {
        const NAME: &str = "probe";
        self.create(NAME, NAME.into()).await?;
        self.read(NAME, 1 << 10).await?;
        if let Err(error) = self.delete(NAME.to_owned()).await {
            tracing::warn!("{error:#}");
        }
        Ok(())
    }

    async fn pieces(&self, name: &str) -> Result<Pieces> {
        let path = self.path(name);
        let context = format!("cannot read {path}");
        let found = self.place.read(&path).await.context(context.clone())?;
        let pieces = found.ok_or_else(|| Damaged::missing(&path))?;
        self.files_read.fetch_add(1, Relaxed);
        let explain = move |error: anyhow::Error| match error.is::<Damaged>() {
            true => error,
            false => error.context(context.clone()),
        };
        Ok(pieces.map_err(explain).boxed())
    }

    pub(crate) fn damaged(&self, name: &str, reason: impl std::fmt::Display) -> anyhow::Error {
        Damaged::new(&self.path(name), reason).into()
    }

    pub(crate) async fn read(&self, name: &str, bytes_max: u64) -> Result<Bytes> {
        let (mut pieces, mut content) = (self.pieces(name).await?, Vec::new());
        while let Some(piece) = pieces.try_next().await? {
            content.extend_from_slice(&piece);
            if content.len() as u64 > bytes_max {
                return Err(self.damaged(name, format!("it has more than {bytes_max} bytes")));
            }
        }
        Ok(content.into())
    }

    /// Returns false if the name is taken.
    pub(crate) async fn create(&self, name: &str, content: Bytes) -> Result<bool> {
        let created = self.place.create(&self.path(name), content).await;
        created.with_context(|| format!("cannot write {name}"))
    }

    pub(crate) async fn delete(&self, name: String) -> Result<()> {
        let deleted = self.place.delete(&self.path(&name)).await;
        deleted.with_context(|| format!("cannot delete {name}"))
    }

    /// Tries each file, also after a failure.
    pub(crate) async fn delete_all(&self, names: Vec<String>) -> Result<usize> {
        let count = names.len();
        let deletions = stream::iter(names).map(|name| self.delete(name));
        deletions
            .buffered(PARALLEL_FILES)
            .fold(Ok(count), async |all, one| one.and(all))
            .await
    }

    pub(crate) async fn remove_leftovers(&self, folder: &str) -> Result<()> {
        self.place.remove_leftovers(&self.path(folder)).await
    }

    pub(crate) async fn settle(&self) {
        self.place.settle().await;
    }

    /// Stores a base.
    pub(crate) async fn upload(&self, name: &str, mut file: File, scratch: &Path) -> Result<()> {
        if let Some(key) = self.key.clone() {
            file.rewind()?;
            let (name, sealed) = (name.to_owned(), temporary(scratch)?);
            file = blocking(move || key.encrypt(&name, file, &sealed).map(|()| sealed)).await?;
        }
        let uploaded = self.place.upload(&self.path(name), file).await;
        uploaded.with_context(|| format!("cannot write {name}"))
    }

    /// Copies a base into a temporary file, and verifies it.
    pub(crate) async fn download(&self, name: &str, scratch: &Path) -> Result<File> {
        let (mut pieces, mut file) = (self.pieces(name).await?, temporary(scratch)?);
        while let Some(piece) = pieces.try_next().await? {
            let written = blocking(move || Ok(file.write_all(&piece).map(|()| file)?)).await;
            file = written.with_context(|| format!("cannot write in {}", scratch.display()))?;
        }
        let (key, owned_name, scratch) = (self.key.clone(), name.to_owned(), scratch.to_owned());
        let verified = blocking(move || {
            if let Some(key) = key {
                let plain = temporary(&scratch)?;
                file.rewind()?;
                key.decrypt(&owned_name, BufReader::new(file), &plain)?;
                file = plain;
            }
            match verify(&file) {
                Err(mainstay_bbolt::Error::NoChecksum) => bail!("it is cut off"),
                verified => Ok(verified.map(|()| file)?),
            }
        });
        verified.await.map_err(|error| {
            // An error of the system is about the temporary file.
            let is_local = |cause: &(dyn std::error::Error + 'static)| cause.is::<std::io::Error>();
            match error.chain().any(is_local) {
                true => error.context(format!("cannot check {name}")),
                false => self.damaged(name, error),
            }
        })
    }

    /// `needed` is the id of the key with which the timeline was written.
    pub(crate) fn check_key(&self, timeline: &str, needed: Option<&str>) -> Result<()> {
        match (needed, self.key.as_ref().map(Key::id)) {
            (Some(needed), None) => {
                bail!("timeline {timeline} is encrypted; give its key, which has the id {needed}")
            }
            (None, Some(_)) => bail!("timeline {timeline} is not encrypted; leave the key out"),
            (Some(needed), Some(given)) if needed != given => {
                bail!(
                    "wrong key: timeline {timeline} needs the key with the id {needed}, not {given}"
                )
            }
            _ => Ok(()),
        }
    }
}

/// A file without a name, so a crash leaves nothing behind.
pub fn temporary(scratch: &Path) -> Result<File> {
    tempfile::tempfile_in(scratch)
        .with_context(|| format!("cannot create a file in {}", scratch.display()))
}

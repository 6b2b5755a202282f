//! Where an archive is: a directory or a bucket. Names are relative, with `/` between folders.

mod bucket;
mod directory;

use std::fs::File;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt as _;

use crate::segment::Checksum;
pub use bucket::Bucket;
pub use directory::{Directory, MountedBucket};
pub use mainstay_bucket::Pieces;

/// The content of one folder, without its path.
#[derive(Debug, Default)]
pub struct Listing {
    pub folders: Vec<String>,
    /// With their sizes.
    pub files: Vec<(String, u64)>,
    /// The place knows that the folder has more.
    pub ends_early: bool,
}

/// A file has its name only when it is whole and durable.
#[async_trait]
pub trait Place: Send + Sync {
    /// A missing folder is empty. Only [`Place::size`] proves that a file is absent.
    async fn list(&self, folder: &str) -> Result<Listing>;

    /// Like [`Place::list`], but a listing that ends early is no error.
    async fn list_start(&self, folder: &str) -> Result<Listing> {
        self.list(folder).await
    }

    /// `None` if the file does not exist.
    async fn read(&self, name: &str) -> Result<Option<Pieces>>;

    /// `None` if the file does not exist. Fails if it cannot be read.
    async fn size(&self, name: &str) -> Result<Option<u64>>;

    /// Set if the place refuses to say whether it has the file. [`Place::size`] then trusts a listing that can lag.
    async fn refusal(&self, _name: &str) -> Result<Option<Damaged>> {
        Ok(None)
    }

    /// The checksum at the end of a segment. `None` if the file does not exist, or is too short.
    async fn checksum(&self, name: &str) -> Result<Option<Checksum>> {
        match self.read(name).await? {
            Some(pieces) => end_of(pieces).await,
            None => Ok(None),
        }
    }

    /// Returns false, and changes nothing, if the name is taken.
    async fn create(&self, name: &str, content: Bytes) -> Result<bool>;

    /// Copies the file from its start.
    async fn upload(&self, name: &str, file: File) -> Result<()>;

    /// Also succeeds if the file does not exist.
    async fn delete(&self, name: &str) -> Result<()>;

    /// Removes what killed writers have left in this folder.
    async fn remove_leftovers(&self, _folder: &str) -> Result<()> {
        Ok(())
    }

    /// Waits until cancelled uploads have cleaned up.
    async fn settle(&self) {}

    /// Whether each request costs money.
    fn is_metered(&self) -> bool {
        false
    }
}

async fn end_of(mut pieces: Pieces) -> Result<Option<Checksum>> {
    let mut end = Vec::new();
    while let Some(piece) = pieces.try_next().await? {
        end.extend_from_slice(&piece);
        end.drain(..end.len().saturating_sub(size_of::<Checksum>()));
    }
    Ok(end.last_chunk().copied())
}

/// A file is missing, is refused to this user, or does not have what its name says. Unlike with other errors, a retry does not help.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("cannot read {name}: {reason}")]
pub struct Damaged {
    pub name: String,
    pub reason: Reason,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Reason {
    #[error("it is missing")]
    Missing,
    /// With the words of the bucket or of the system.
    #[error("access is refused: {0}")]
    Refused(String),
    #[error("{0}")]
    Content(String),
}

impl Damaged {
    pub fn new(name: &str, reason: impl std::fmt::Display) -> Damaged {
        Damaged {
            name: name.to_owned(),
            reason: Reason::Content(format!("{reason:#}")),
        }
    }

    pub fn missing(name: &str) -> Damaged {
        Damaged {
            name: name.to_owned(),
            reason: Reason::Missing,
        }
    }

    pub fn refused(name: &str, reason: impl std::fmt::Display) -> Damaged {
        Damaged {
            name: name.to_owned(),
            reason: Reason::Refused(reason.to_string()),
        }
    }

    pub fn is_missing(&self) -> bool {
        self.reason == Reason::Missing
    }

    pub fn is_refused(&self) -> bool {
        matches!(self.reason, Reason::Refused(_))
    }
}

/// Lets `?` pass on all errors but damage.
pub trait SplitDamage<T> {
    fn split_damage(self) -> Result<Result<T, Damaged>>;
}

impl<T> SplitDamage<T> for Result<T> {
    fn split_damage(self) -> Result<Result<T, Damaged>> {
        match self {
            Ok(value) => Ok(Ok(value)),
            Err(error) => error.downcast().map(Err),
        }
    }
}

//! Where an archive is: a directory or a bucket. Names are relative, with `/` between folders.

mod bucket;
mod directory;

use std::fs::File;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;

pub use bucket::Bucket;
pub use directory::{Directory, MountedBucket};

/// The length of a checksum.
pub const END_BYTES: u64 = 32;

/// The content of one folder, without its path.
#[derive(Debug, Default)]
pub struct Listing {
    pub folders: Vec<String>,
    /// With their sizes.
    pub files: Vec<(String, u64)>,
}

pub type Pieces = BoxStream<'static, Result<Bytes>>;

/// A file has its name only when it is whole and durable.
#[async_trait]
pub trait Place: Send + Sync {
    /// A missing folder is empty.
    async fn list(&self, folder: &str) -> Result<Listing>;

    /// `None` if the file does not exist.
    async fn read(&self, name: &str) -> Result<Option<Pieces>>;

    /// The last [`END_BYTES`] of the file, or fewer. `None` if it does not exist.
    async fn read_end(&self, name: &str) -> Result<Option<Bytes>>;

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
    #[error("access is refused; it may have another owner, or a cold storage class")]
    Refused,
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

    pub fn refused(name: &str) -> Damaged {
        Damaged {
            name: name.to_owned(),
            reason: Reason::Refused,
        }
    }

    pub fn is_missing(&self) -> bool {
        self.reason == Reason::Missing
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

//! A bucket of any cloud, for the commands of the server and for the operator's agent. `object_store` speaks the protocols, and
//! no other crate sends its requests. `docs/internals/formats.md#what-we-assume-of-a-bucket` lists what [`Bucket`] assumes of a service.
//!
//! Read `objects.rs` and `listing.rs` for the operations, and `settings.rs` for the clients. `location.rs` and `variables.rs` turn a
//! URL and the environment into settings.

mod credentials;
mod download;
mod error;
mod listing;
mod location;
pub mod network;
mod objects;
mod profile;
mod quirks;
mod settings;
mod upload;
mod variables;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use anyhow::{Context as _, Result};
use object_store::ObjectStore;
use object_store::path::Path as Key;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

pub use download::Pieces;
pub use error::{Refused, describe};
pub use listing::{Listed, Listing};
pub use location::Location;
pub use objects::Version;
pub use settings::{Checksums, Clients, Cloud, Settings};

/// Reads an environment variable.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The objects below one prefix. Their names are relative to it, with `/` between folders. The empty name is the prefix itself.
#[derive(Clone)]
pub struct Bucket {
    prefix: Key,
    shared: Arc<Shared>,
}

struct Shared {
    connect: Box<dyn Fn() -> Result<Clients> + Send + Sync>,
    files: Vec<PathBuf>,
    current: Mutex<(Contents, Clients)>,
    /// The last write has succeeded only with [`Clients::fallback`].
    needs_fallback: AtomicBool,
    has_answered: AtomicBool,
    /// Whether the service can refuse to overwrite an object.
    is_conditional: OnceCell<bool>,
}

/// `None` for a file that cannot be read.
type Contents = Vec<Option<Vec<u8>>>;

fn contents(files: &[PathBuf]) -> Contents {
    files.iter().map(|file| std::fs::read(file).ok()).collect()
}

impl Bucket {
    /// Calls `connect` now, and again when one of `files` has changed.
    pub fn new(
        prefix: &str,
        files: Vec<PathBuf>,
        connect: impl Fn() -> Result<Clients> + Send + Sync + 'static,
    ) -> Result<Bucket> {
        let shared = Shared {
            current: Mutex::new((contents(&files), connect()?)),
            connect: Box::new(connect),
            files,
            needs_fallback: AtomicBool::new(false),
            has_answered: AtomicBool::new(false),
            is_conditional: OnceCell::new(),
        };
        Ok(Bucket {
            prefix: parse_key(prefix.trim_matches('/'))?,
            shared: Arc::new(shared),
        })
    }

    pub fn in_memory(prefix: &str) -> Result<Bucket> {
        let clients = Clients::of(object_store::memory::InMemory::new());
        Bucket::new(prefix, Vec::new(), move || Ok(clients.clone()))
    }

    pub fn within(&self, folder: &str) -> Result<Bucket> {
        Ok(Bucket {
            prefix: self.key(folder)?,
            shared: self.shared.clone(),
        })
    }

    /// Whether the prefix is empty.
    pub fn is_root(&self) -> bool {
        self.prefix.filename().is_none()
    }

    /// The name with the prefix, for messages.
    pub fn path(&self, name: &str) -> Result<String> {
        Ok(self.key(name)?.to_string())
    }

    fn key(&self, name: &str) -> Result<Key> {
        let name = parse_key(name)?;
        Ok(self.prefix.parts().chain(name.parts()).collect())
    }

    fn clients(&self) -> Clients {
        let (known, clients) = &mut *self.shared.current.lock();
        let found = contents(&self.shared.files);
        if found != *known {
            *known = found;
            match (self.shared.connect)() {
                Ok(new) => {
                    tracing::info!("the credentials of the bucket have changed");
                    *clients = new;
                }
                Err(error) => {
                    tracing::warn!("keeping the old credentials of the bucket: {error:#}")
                }
            }
        }
        clients.clone()
    }

    /// Has today's credentials, so do not keep it.
    fn store(&self) -> Arc<dyn ObjectStore> {
        self.clients().store
    }

    /// Services refuse and demand checksums in many wordings. So each write that one calls invalid is tried the other way.
    async fn write<T, F: Future<Output = Result<T>>>(
        &self,
        send: impl Fn(Arc<dyn ObjectStore>) -> F,
    ) -> Result<T> {
        let Clients { store, fallback } = self.clients();
        let Some(fallback) = fallback else {
            return send(store).await;
        };
        let needs_fallback = self.shared.needs_fallback.load(Relaxed);
        let (first, second) = match needs_fallback {
            true => (fallback, store),
            false => (store, fallback),
        };
        let refusal = match send(first).await {
            Err(error) if error::may_be_about_checksums(&error) => describe(&error),
            sent => return sent,
        };
        let sent = send(second).await.context(refusal.clone())?;
        tracing::warn!(refusal, "the bucket needs the other setting of checksums");
        self.shared.needs_fallback.store(!needs_fallback, Relaxed);
        Ok(sent)
    }
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.store(), self.prefix)
    }
}

fn parse_key(text: &str) -> Result<Key> {
    Key::parse(text).with_context(|| format!("{text:?} is not a valid object key"))
}

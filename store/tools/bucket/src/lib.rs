//! A bucket of any cloud, for the commands of the server and for the operator's agent. `object_store` speaks the protocols. This crate
//! adds credentials that change, downloads that resume, and uploads that clean up.
//!
//! Read `location.rs` for URLs, and `variables.rs` for their settings.

mod download;
mod location;
pub mod network;
mod upload;
mod variables;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use object_store::path::Path as Key;
use object_store::{Error, ObjectStore, PutMode};
use parking_lot::Mutex;

pub use location::Location;

const UPLOAD_ATTEMPTS: u32 = 6;
const UPLOAD_PAUSE: std::time::Duration = std::time::Duration::from_secs(5);

/// Reads an environment variable.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Clone)]
pub struct Clients {
    pub store: Arc<dyn ObjectStore>,
    /// For stores that refuse checksums. `None` if the settings say whether to send them.
    pub without_checksums: Option<Arc<dyn ObjectStore>>,
}

impl From<Arc<dyn ObjectStore>> for Clients {
    fn from(store: Arc<dyn ObjectStore>) -> Clients {
        Clients {
            store,
            without_checksums: None,
        }
    }
}

#[derive(Clone)]
pub struct Bucket {
    /// The start of all keys. It can be empty.
    pub prefix: Key,
    shared: Arc<Shared>,
}

struct Shared {
    connect: Box<dyn Fn() -> Result<Clients> + Send + Sync>,
    files: Vec<PathBuf>,
    current: Mutex<(Contents, Clients)>,
    refuses_checksums: AtomicBool,
    has_answered: AtomicBool,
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
            refuses_checksums: AtomicBool::new(false),
            has_answered: AtomicBool::new(false),
        };
        Ok(Bucket {
            prefix: parse_key(prefix.trim_matches('/'))?,
            shared: Arc::new(shared),
        })
    }

    pub fn in_memory(prefix: &str) -> Result<Bucket> {
        let store: Arc<dyn ObjectStore> = Arc::new(object_store::memory::InMemory::new());
        Bucket::new(prefix, Vec::new(), move || Ok(store.clone().into()))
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
    pub fn store(&self) -> Arc<dyn ObjectStore> {
        self.clients().store
    }

    /// The key of the object with this name below the prefix.
    pub fn key(&self, name: &str) -> Result<Key> {
        Ok(self
            .prefix
            .parts()
            .chain(parse_key(name)?.parts())
            .collect())
    }

    pub fn within(&self, folder: &str) -> Result<Bucket> {
        Ok(Bucket {
            prefix: self.key(folder)?,
            shared: self.shared.clone(),
        })
    }

    /// Returns false if `mode` forbids to replace the object.
    pub async fn put(&self, key: &Key, content: Bytes, mode: PutMode) -> Result<bool> {
        let put = |store: Arc<dyn ObjectStore>| {
            let payload = content.clone().into();
            let options = mode.clone().into();
            async move {
                match store.put_opts(key, payload, options).await {
                    Err(Error::AlreadyExists { .. }) => Ok(false),
                    written => Ok(written.map(|_| true)?),
                }
            }
        };
        self.write(put).await
    }

    /// Stores a file in parts. Fails if `stop` resolves while the data is being sent.
    pub async fn upload(&self, key: &Key, from: &std::fs::File, stop: impl Future) -> Result<()> {
        let stop = pin!(async { drop(stop.await) });
        let stop = futures::FutureExt::shared(stop);
        let mut attempts = 0;
        loop {
            attempts += 1;
            let before = self.store();
            match self
                .write(|store| upload::upload(store, key, from, stop.clone()))
                .await
            {
                // An upload of `object_store` keeps the credentials with which it began.
                Err(error) if stop.peek().is_none() && !Arc::ptr_eq(&before, &self.store()) => {
                    tracing::warn!(
                        "uploading again with the new credentials: {}",
                        describe(&error)
                    )
                }
                // A first attempt that cannot even begin probably has a wrong address.
                Err(error)
                    if attempts < UPLOAD_ATTEMPTS
                        && (attempts > 1 || !error.is::<upload::NotBegun>())
                        && matches!(error.downcast_ref(), Some(Error::Generic { .. })) =>
                {
                    if tokio::time::timeout(UPLOAD_PAUSE, stop.clone())
                        .await
                        .is_ok()
                    {
                        return Err(error);
                    }
                }
                outcome => return outcome,
            }
        }
    }

    async fn write<T, F: Future<Output = Result<T>>>(
        &self,
        send: impl Fn(Arc<dyn ObjectStore>) -> F,
    ) -> Result<T> {
        let clients = self.clients();
        let Some(plain) = clients.without_checksums else {
            return send(clients.store).await;
        };
        if !self.shared.refuses_checksums.load(Relaxed) {
            match send(clients.store).await {
                Err(error) if refuses_checksums(&error) => {
                    tracing::warn!("the store refuses checksums; sending none: {error:#}")
                }
                sent => return sent,
            }
        }
        let sent = send(plain).await;
        self.shared.refuses_checksums.store(sent.is_ok(), Relaxed);
        sent
    }
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.store(), self.prefix)
    }
}

/// The error with its causes. Those of `object_store` repeat theirs, which this leaves out.
pub fn describe(error: &anyhow::Error) -> String {
    // The rest of a response can repeat the request, with its token.
    let short = |text: String| match text.find("</Message>").or_else(|| text.find("</Code>")) {
        Some(end) => text[..end].to_owned(),
        None => text,
    };
    let causes = error.chain().skip(1).map(|cause| short(cause.to_string()));
    causes.fold(short(error.to_string()), |text, cause| {
        if text.contains(&cause) {
            text
        } else {
            format!("{text}: {cause}")
        }
    })
}

fn parse_key(text: &str) -> Result<Key> {
    Key::parse(text).with_context(|| format!("{text:?} is not a valid object key"))
}

/// Whether a write has failed because the store does not know the checksum headers.
fn refuses_checksums(error: &anyhow::Error) -> bool {
    let text = format!("{error:#}").to_lowercase();
    text.contains("checksum") || text.contains("notimplemented")
}

#[test]
fn an_error_has_each_cause_once_and_no_token() {
    let body = "<Code>Expired</Code><Token>secret</Token>";
    let error = anyhow::anyhow!(body)
        .context(format!("GET: {body}"))
        .context("cannot list");
    assert_eq!(describe(&error), "cannot list: GET: <Code>Expired");
}

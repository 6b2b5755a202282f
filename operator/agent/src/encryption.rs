//! Encrypts and decrypts the local copy of a snapshot.

use std::fs::File;
use std::path::Path;

use anyhow::{Context as _, Result};
use mainstay_archive::{Key, encrypted_backup};

pub async fn encrypt(path: &Path, key: &Key) -> Result<()> {
    let key = key.clone();
    let encrypt = move |from: &File, to: &File| encrypted_backup::encrypt(from, &key, to);
    rewrite(path, encrypt).await
}

/// Leaves a file alone that is not encrypted: it can be older than the key of its destination.
pub async fn decrypt(path: &Path, key: Option<&Key>) -> Result<()> {
    let Some(id) = encrypted_backup::key_id(&File::open(path)?)? else {
        return Ok(());
    };
    let key = key.cloned().with_context(|| {
        format!("it needs the key with the id {id}: name the Secret with that key in encryptionKeySecret of the destination")
    })?;
    let decrypt = move |from: &File, to: &File| encrypted_backup::decrypt(from, &key, to);
    rewrite(path, decrypt).await
}

/// The old content has no name during the work, so a crash leaves no second file behind.
async fn rewrite(
    path: &Path,
    work: impl FnOnce(&File, &File) -> Result<()> + Send + 'static,
) -> Result<()> {
    let from = File::open(path)?;
    super::remove(path)?;
    let to = File::create(path)?;
    tokio::task::spawn_blocking(move || {
        work(&from, &to)?;
        Ok(to.sync_all()?)
    })
    .await?
}

//! The first copy for a store: saves a backup of the source, and restores it as a standby.

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use indicatif::HumanBytes;
use mainstay_bbolt::{Db, schema, trailer};
use mainstay_client::stores::{RestoreOptions, StoreSettings};
use mainstay_proto::authpb::User;
use prost::Message;
use tokio::time::Instant;

use crate::etcd::explain;
use crate::report::say;
use crate::source::Source;
use crate::store::{Store, TARGET};
use crate::{Scratch, Target};

/// The longest silence of a member that sends a backup.
pub const BACKUP_SILENCE: Duration = Duration::from_secs(600);
/// A member accepts requests of at least this size, whatever its flags are.
const PART_BYTES: u64 = 256 << 10;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub struct Backup(File);

/// Returns a function that takes the bytes that are done and all bytes, and prints them from time to time.
fn progress(work: &'static str) -> impl FnMut(u64, u64) {
    say(work);
    let mut said_at = Instant::now();
    move |done, total| {
        if said_at.elapsed() >= PROGRESS_INTERVAL {
            said_at = Instant::now();
            say(format_args!(
                "{work}: {} of {}",
                HumanBytes(done),
                HumanBytes(total)
            ));
        }
    }
}

impl Backup {
    pub async fn save(source: &Source, scratch: &Scratch) -> Result<Backup> {
        let mut file = scratch.file()?;
        // This finds a member that answers, and brings it up to date.
        source.revision().await?;
        let mut show = progress("saving a backup of the source");
        let mut snapshot = source
            .client()
            .maintenance()
            .within(BACKUP_SILENCE)
            .snapshot()
            .await
            .map_err(explain)?;
        let mut saved = 0;
        while let Some(piece) = snapshot.next().await.map_err(explain)? {
            file.write_all(&piece)
                .context("cannot save the backup in --scratch-dir")?;
            saved += piece.len() as u64;
            show(saved, saved.saturating_add(snapshot.remaining_bytes()));
        }
        Ok(Backup(file))
    }

    pub fn users(&self) -> Result<Vec<User>> {
        let db = Db::open(
            self.0.try_clone()?,
            trailer::database_bytes(self.0.metadata()?.len()),
        )?;
        let mut scan = db.scan();
        let mut users = Vec::new();
        if let Some(bucket) = scan
            .buckets()?
            .iter()
            .find(|bucket| bucket.name == schema::AUTH_USERS)
        {
            scan.rows(bucket, |_, row| {
                users.push(User::decode(row)?);
                anyhow::Ok(())
            })?;
        }
        Ok(users)
    }

    /// Creates the standby, unless an earlier attempt has.
    pub async fn restore(&self, target: &Target, settings: &StoreSettings) -> Result<Store> {
        if let Some(store) = target.find().await? {
            return Ok(store);
        }
        let mut file = self.0.try_clone()?;
        file.rewind()?;
        let total = file.metadata()?.len();
        // After an error of this file, the member finds that the checksum is missing.
        let parts = std::iter::from_fn(move || {
            let mut part = Vec::new();
            let read = (&file).take(PART_BYTES).read_to_end(&mut part).ok()?;
            (read > 0).then(|| Bytes::from(part))
        });
        let mut options = RestoreOptions::default();
        options.standby = true;
        let mut show = progress("restoring the backup as a standby");
        let restored = target
            .client
            .stores()
            .restore(settings, &options, futures::stream::iter(parts), |loaded| {
                show(loaded, total)
            })
            .await;
        match target.find().await? {
            Some(store) => Ok(store),
            None => restored.context(TARGET).and(target.get().await),
        }
    }
}

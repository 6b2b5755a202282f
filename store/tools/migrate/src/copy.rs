//! Saves a backup of the source, reads it, and restores it as a standby.

use std::fs::File;
use std::io::{Read, Seek};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use mainstay_bbolt::{Db, Form, Input, schema};
use mainstay_cli::progress::summary;
use mainstay_client::stores::{RestoreOptions, StoreSettings};
use mainstay_connect::backup;
use mainstay_proto::admin::{CheckRequest, LargestKey, Users};
use mainstay_proto::authpb::{Role, User};
use mainstay_proto::mvccpb::KeyValue;
use prost::Message;
use tokio::time::Instant;

use crate::etcd::explain;
use crate::report::say;
use crate::source::Source;
use crate::store::{DEFAULT, Store, TARGET};
use crate::{Scratch, Target, calls};

/// The longest silence of a member that sends a backup.
pub const BACKUP_SILENCE: Duration = Duration::from_secs(600);
/// A member accepts requests of at least this size, whatever its flags are.
const PART_BYTES: u64 = 256 << 10;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub struct Backup(File);

/// Returns a function that takes the bytes that are done and all bytes, and prints them from time to time.
fn progress(work: &'static str) -> impl FnMut(u64, u64) {
    say(work);
    let began = Instant::now();
    let mut said_at = began;
    move |done, total| {
        if said_at.elapsed() >= PROGRESS_INTERVAL {
            said_at = Instant::now();
            let summary = summary(done, Some(total), began.elapsed());
            say(format_args!("{work}: {summary}"));
        }
    }
}

impl Backup {
    pub async fn save(source: &Source, scratch: &Scratch) -> Result<Backup> {
        let file = scratch.file()?;
        // This finds a member that answers, and brings it up to date.
        source.revision().await?;
        let show = progress("saving a backup of the source");
        let snapshot = backup::source(source.client(), Form::Compressed)
            .within(BACKUP_SILENCE)
            .snapshot()
            .await
            .map_err(explain)?;
        let saved = backup::save(snapshot, &file, Form::Compressed, show).await;
        saved.map_err(|error| match error.downcast() {
            Ok(of_source) => explain(of_source),
            Err(error) => error.context("cannot save the backup in --scratch-dir"),
        })?;
        Ok(Backup(file))
    }

    fn read(&self, bucket: &[u8], take: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        let db = Db::open(&self.0)?;
        let mut scan = db.scan();
        match scan.buckets()?.iter().find(|found| found.name == bucket) {
            Some(found) => scan.rows(found, take),
            None => Ok(()),
        }
    }

    pub fn users(&self) -> Result<Users> {
        let mut all = Users::default();
        self.read(schema::AUTH, |key, row| {
            match key {
                schema::AUTH_ENABLED => all.enabled = row == [1],
                schema::AUTH_REVISION => all.revision = u64::from_be_bytes(row.try_into()?),
                _ => {}
            }
            Ok(())
        })?;
        self.read(schema::AUTH_USERS, |_, row| {
            all.users.push(User::decode(row)?);
            Ok(())
        })?;
        self.read(schema::AUTH_ROLES, |_, row| {
            all.roles.push(Role::decode(row)?);
            Ok(())
        })?;
        Ok(all)
    }

    /// Of all revisions.
    pub fn largest_key(&self) -> Result<LargestKey> {
        let mut largest = LargestKey::default();
        self.read(schema::KEY, |_, row| {
            let KeyValue { key, value, .. } = KeyValue::decode(row)?;
            let bytes = (key.len() + value.len()) as u64;
            if bytes > largest.bytes {
                largest = LargestKey { key, bytes };
            }
            Ok(())
        })?;
        Ok(largest)
    }

    /// Creates the standby, unless an earlier attempt has.
    pub async fn restore(&self, target: &Target, settings: &StoreSettings) -> Result<Store> {
        if let Some(store) = target.find().await? {
            return Ok(store);
        }
        // Only this call tells whether the refusal of a standby is worth waiting for.
        let offer = calls::check(&target.client, &CheckRequest::default()).await;
        offer.context(TARGET)?;
        let restored = self
            .upload(target, settings, RestoreOptions::default())
            .await;
        match target.find().await? {
            Some(store) => Ok(store),
            None => restored.and(target.get().await),
        }
    }

    /// The members replace the data of the standby when they have checked and loaded the whole file.
    pub async fn refill(&self, target: &Target, settings: &StoreSettings) -> Result<()> {
        let mut options = RestoreOptions::default();
        options.replace = true;
        self.upload(target, settings, options).await
    }

    async fn upload(
        &self,
        target: &Target,
        settings: &StoreSettings,
        mut options: RestoreOptions,
    ) -> Result<()> {
        let mut file = self.0.try_clone()?;
        file.rewind()?;
        let total = Input::open(&file)?.bytes();
        // After an error of this file, the member finds that the checksum is missing.
        let parts = std::iter::from_fn(move || {
            let mut part = Vec::new();
            let read = (&file).take(PART_BYTES).read_to_end(&mut part).ok()?;
            (read > 0).then(|| Bytes::from(part))
        });
        options.standby = true;
        options.from_store = Some(DEFAULT.to_owned());
        let mut show = progress("restoring the backup as a standby");
        let restored = target
            .client
            .stores()
            .restore(settings, &options, futures::stream::iter(parts), |loaded| {
                show(loaded, total)
            })
            .await;
        restored.map(drop).context(TARGET)
    }
}

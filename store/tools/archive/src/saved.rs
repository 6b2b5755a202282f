//! Reads keys from the file of a backup, without a restore. All functions block.

use std::fs::File;

use anyhow::{Result, ensure};
use mainstay_bbolt::revision::Revision as Position;
use mainstay_bbolt::{Input, schema, trailer};
use mainstay_client::KeyValue;
use mainstay_values::{GetFlags, Matches, Version, Versions};
use prost::Message;

use crate::backup::Backup;
use crate::state::DEFAULT_NAME;

/// One store in a backup.
pub struct Saved {
    backup: Backup,
    bucket: Vec<u8>,
    /// The oldest revision that can be read.
    pub oldest: i64,
}

impl Saved {
    /// The database of a stopped etcd has no checksum.
    pub fn open(file: File, store: Option<&str>) -> Result<Saved> {
        const PAGE_BYTES_MIN: u64 = 512;
        let bytes = Input::open(&file)?.bytes();
        if trailer::has_checksum(bytes) {
            mainstay_connect::backup::verify(&file)?;
        } else {
            ensure!(
                bytes % PAGE_BYTES_MIN == 0,
                "it is damaged or no backup: it does not consist of whole pages"
            );
        }
        let backup = Backup::open(file)?;
        let prefix = store
            .filter(|name| *name != DEFAULT_NAME)
            .map_or(Vec::new(), schema::store_prefix);
        let meta = backup.table(&[&prefix, schema::META].concat())?;
        ensure!(
            prefix.is_empty() || !meta.is_empty(),
            "it has no such store; that of a single store needs no --store"
        );
        let compaction = meta
            .get(schema::SCHEDULED_COMPACTION)
            .map(|row| Position::read(row))
            .transpose()?;
        Ok(Saved {
            backup,
            bucket: [&prefix, schema::KEY].concat(),
            oldest: compaction.map_or(1, |position| position.main),
        })
    }

    fn writes(&self, mut take: impl FnMut(Position, &KeyValue) -> Result<()>) -> Result<()> {
        self.backup.rows(&self.bucket, |position, row| {
            take(Position::read(position)?, &KeyValue::decode(row)?)
        })
    }

    pub fn get(&self, flags: &GetFlags, revision: Option<i64>) -> Result<Matches> {
        let mut matches = Matches::default();
        let mut newest = self.oldest;
        self.writes(|position, kv| {
            newest = newest.max(position.main);
            match revision.is_none_or(|revision| position.main <= revision) {
                true => matches.add(flags, kv, position.tombstone),
                false => Ok(()),
            }
        })?;
        ensure!(
            revision.is_none_or(|revision| (self.oldest..=newest).contains(&revision)),
            "the backup has only the revisions from {} to {newest}",
            self.oldest
        );
        Ok(matches)
    }

    pub fn last_put(&self) -> Result<Option<KeyValue>> {
        let mut last = None;
        self.writes(|position, kv| {
            if !position.tombstone && !kv.key.is_empty() {
                last = Some(kv.clone());
            }
            Ok(())
        })?;
        Ok(last)
    }

    pub fn history(&self, versions: &mut Versions) -> Result<()> {
        self.writes(|position, kv| {
            versions.add(Version::new(kv, position.main, position.tombstone));
            Ok(())
        })
    }
}

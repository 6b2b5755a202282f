//! Adds the other stores to the backup that a restore writes.

use std::fs::File;
use std::io::Seek;
use std::path::Path;

use anyhow::{Context as _, Result};
use mainstay_bbolt::{Writer, schema, trailer};
use prost::Message;

use super::Restore;
use crate::backup::Backup;
use crate::files::temporary;
use crate::stores::StoreRecord;
use crate::{Archive, Millis, Target, blocking, timestamp};

impl Restore {
    /// `default` is the backup of the default store. `time` is `None` for the newest state. Also returns the number of
    /// other stores.
    pub(super) async fn add_stores(
        &self,
        archive: &Archive,
        default: File,
        time: Option<Millis>,
        scratch: &Path,
    ) -> Result<(File, usize)> {
        let mut stores: Vec<(String, StoreRecord)> =
            archive.store_records().await?.into_iter().collect();
        stores.retain(|(_, record)| record.existed_at(time));
        stores.sort_by_cached_key(|(name, _)| schema::store_prefix(name));
        let count = stores.len();
        if count == 0 {
            return Ok((default, 0));
        }
        let mut writer = Writer::new(temporary(scratch)?)?;
        writer = blocking(move || {
            Backup::open(default)?
                .copy_to(&mut writer, &[])
                .map(|()| writer)
        })
        .await?;
        for (name, record) in stores {
            let file = self
                .rebuild_store(&archive.of_store(&name), time, scratch)
                .await;
            let file = file
                .with_context(|| format!("store {name}, which --without-stores would leave out"))?;
            let add = move || {
                let prefix = schema::store_prefix(&name);
                Backup::open(file)?.copy_to(&mut writer, &prefix)?;
                let bucket_name = [&prefix[..], schema::SETTINGS].concat();
                let mut bucket = writer.bucket(&bucket_name);
                bucket.put(
                    schema::SETTINGS,
                    &record.settings.unwrap_or_default().encode_to_vec(),
                )?;
                bucket.finish()?;
                Ok(writer)
            };
            writer = blocking(add).await?;
        }
        blocking(move || {
            let mut file = writer.finish()?;
            trailer::append_in_place(&file)?;
            file.rewind()?;
            Ok((file, count))
        })
        .await
    }

    async fn rebuild_store(
        &self,
        archive: &Archive,
        time: Option<Millis>,
        scratch: &Path,
    ) -> Result<File> {
        // An idle store writes a segment only once a minute, so its archive can end a little before the target.
        let timelines = archive.timelines().await?;
        let time = time.filter(|time| {
            timelines
                .iter()
                .any(|timeline| *time < timeline.last_time())
        });
        let target = Target {
            time: time.map(timestamp),
            ..Target::default()
        };
        Ok(self.rebuild_at(archive, &target, scratch).await?.0)
    }
}

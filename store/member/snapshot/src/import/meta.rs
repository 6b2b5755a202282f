//! Reads the bucket `meta` of a file.

use mainstay_ids::StoreId;

use super::Origin;
use crate::bbolt::version::{self, Series};
use crate::bbolt::{Bucket, Scan};
use crate::{Error, raft_state::ConfState, revision::Revision, schema};

/// The rows of the bucket `meta` that an import uses.
#[derive(Debug)]
pub(super) struct Meta {
    scheduled_compaction: i64,
    pub finished_compaction: i64,
    storage_version: Option<String>,
    pub origin: Origin,
    pub store_id: Option<StoreId>,
}

impl Meta {
    pub fn read(scan: &mut Scan<'_>, bucket: &Bucket) -> Result<Meta, Error> {
        let mut meta = Meta {
            scheduled_compaction: -1,
            finished_compaction: -1,
            storage_version: None,
            origin: Origin::default(),
            store_id: None,
        };
        scan.rows::<Error>(bucket, |key, value| {
            match key {
                schema::SCHEDULED_COMPACTION => {
                    meta.scheduled_compaction = Revision::read(value)?.main;
                }
                schema::FINISHED_COMPACTION => {
                    meta.finished_compaction = Revision::read(value)?.main;
                }
                schema::STORAGE_VERSION => {
                    meta.storage_version = Some(String::from_utf8_lossy(value).into_owned());
                }
                schema::CONSISTENT_INDEX => meta.origin.index = decode_number(value)?,
                schema::STORE_ID => meta.store_id = Some(StoreId(decode_number(value)?)),
                schema::TERM => meta.origin.term = decode_number(value)?,
                schema::CONF_STATE => {
                    let conf_state: ConfState = serde_json::from_slice(value)
                        .map_err(|error| Error::damaged(format!("confState: {error}")))?;
                    meta.origin.voters = conf_state.voters.len();
                }
                _ => {}
            }
            Ok(())
        })?;
        Ok(meta)
    }

    /// The compact revision. A scheduled compaction counts even if it is not finished.
    pub fn compact_revision(&self) -> i64 {
        self.scheduled_compaction.max(self.finished_compaction)
    }

    /// Refuses a storage version that is too new. Before 3.6, etcd wrote no version.
    pub fn check_version(&self) -> Result<Option<Series>, Error> {
        Ok(version::check(
            self.storage_version.as_deref().unwrap_or_default(),
        )?)
    }
}

fn decode_number(value: &[u8]) -> Result<u64, Error> {
    let number = value.try_into().map(u64::from_be_bytes);
    number.map_err(|_| Error::damaged("an index or a term has the wrong length"))
}

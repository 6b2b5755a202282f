//! Keys of the rows in RocksDB. There is one column family, so that the flushed data always contains
//! all commits up to some point, and no later ones. The first byte of a key is the kind of the row.

use bytes::Bytes;
use mainstay_ids::StoreId;

use crate::{error::Error, format::revision::Revision};

/// The id of the store that [`crate::Store::open`] returns. [`crate::Store::open_other`] opens the others.
pub const DEFAULT_STORE: StoreId = StoreId(0);

/// Records by revision: `r`, main revision (8 bytes, big-endian), sub revision (4 bytes).
pub(crate) const RECORDS: u8 = b'r';
/// Metadata rows of other crates (leases, alarms, ...): `m`, then the key that the other crate has chosen.
pub(crate) const META: u8 = b'm';
/// Rows of other stores than the default store: `t`, the id (8 bytes, big-endian), then one of the keys of this file.
pub(crate) const STORES: u8 = b't';

/// Members can differ in the metadata rows with this prefix, because an older release does not write them.
pub const UNHASHED_META: &[u8] = b"stamp/";

/// The applied position of the last commit of any store. This crate does not interpret its bytes.
pub(crate) const APPLIED: &[u8] = b"sapplied";
/// Revision, compact revision and byte accounting.
pub(crate) const STATE: &[u8] = b"sstate";
/// How far the removal of compacted records has progressed.
pub(crate) const PROGRESS: &[u8] = b"sprogress";
/// Version of the format of all rows.
pub(crate) const FORMAT: &[u8] = b"sformat";

pub(crate) const FIRST_FORMAT: u8 = Format::First as u8;
pub(crate) const NEWEST_FORMAT: u8 = Format::Refills as u8;

/// The formats of a database and of commands. A database gets one when it first uses its feature, and never loses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    First = 1,
    Stores = 2,
    Standbys = 3,
    /// The default store was filled anew, or a revision was raised in place.
    Refills = 4,
}

pub(crate) const RECORD_KEY_BYTES: usize = 13;

pub(crate) fn record_key(revision: Revision) -> [u8; RECORD_KEY_BYTES] {
    let mut key = [0; RECORD_KEY_BYTES];
    let (prefix, rest) = key.split_at_mut(1);
    let (main, sub) = rest.split_at_mut(8);
    prefix.copy_from_slice(&[RECORDS]);
    main.copy_from_slice(&revision.main.to_be_bytes());
    sub.copy_from_slice(&revision.sub.to_be_bytes());
    key
}

pub(crate) fn record_revision(key: &[u8]) -> Result<Revision, Error> {
    let format_error = || Error::corrupt("the key of a record has the wrong format");
    let key: &[u8; RECORD_KEY_BYTES] = key.try_into().map_err(|_| format_error())?;
    let (prefix, rest) = key.split_first_chunk::<1>().ok_or_else(format_error)?;
    let (main, rest) = rest.split_first_chunk::<8>().ok_or_else(format_error)?;
    let (sub, _) = rest.split_first_chunk::<4>().ok_or_else(format_error)?;
    let main = i64::from_be_bytes(*main);
    if prefix != &[RECORDS] || main < 0 {
        return Err(format_error());
    }
    Ok(Revision {
        main,
        sub: u32::from_be_bytes(*sub),
    })
}

/// Key and value of a metadata row, without the prefix of the key.
pub(crate) fn meta_row((key, value): (Bytes, Bytes)) -> (Bytes, Bytes) {
    (key.slice(1..), value)
}

pub(crate) fn meta_key(key: &[u8]) -> Vec<u8> {
    let mut row_key = Vec::with_capacity(1 + key.len());
    row_key.push(META);
    row_key.extend_from_slice(key);
    row_key
}

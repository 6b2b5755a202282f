//! The ids of the stores in a restored cluster. A token names the id of its store, so no store may get the id of another.

use std::collections::BTreeSet;

use mainstay_ids::StoreId;

use super::{find_bucket, meta::Meta};
use crate::bbolt::{Bucket, Scan};
use crate::stores::Buckets;
use crate::{Error, schema};

/// New ids begin this far above those of the file, because the lost cluster may have created stores after the backup.
const GAP: u64 = 1 << 32;
const ID_MAX: u64 = 1 << 62;

/// The id of a store. For the default store, the last id that the cluster has given out.
pub(super) fn read(scan: &mut Scan<'_>, buckets: &[Bucket]) -> Result<Option<StoreId>, Error> {
    Ok(Meta::read(scan, find_bucket(buckets, schema::META)?)?.store_id)
}

/// Returns an id for each of the other stores, and the id after which the cluster continues if it has ever had stores. All
/// members get the same.
pub(super) fn choose(
    scan: &mut Scan<'_>,
    buckets: &Buckets,
) -> Result<(Vec<StoreId>, Option<StoreId>), Error> {
    let last = read(scan, &buckets.default)?;
    let in_file: Vec<Option<StoreId>> = buckets
        .others
        .values()
        .map(|store| read(scan, store))
        .collect::<Result<_, _>>()?;
    let has_had_stores = last.is_some() || !in_file.is_empty();
    let known: Vec<StoreId> = in_file.iter().flatten().copied().collect();
    let mut next = known
        .iter()
        .copied()
        .chain(last)
        .max()
        .unwrap_or(StoreId(0));
    if next > StoreId(ID_MAX)
        || known.contains(&StoreId(0))
        || BTreeSet::from_iter(&known).len() < known.len()
    {
        return Err(Error::damaged("the ids of its stores are invalid"));
    }
    next.0 += GAP;
    let mut new_id = || {
        next.0 += 1;
        next
    };
    let ids = in_file
        .into_iter()
        .map(|id| id.unwrap_or_else(&mut new_id))
        .collect();
    Ok((ids, has_had_stores.then_some(next)))
}

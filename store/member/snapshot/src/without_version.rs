//! Removes the cluster's version from a backup. etcd refuses a version that is newer than its own, although the format is the same.

use crate::bbolt::{Scan, Writer, version};
use crate::{Error, schema};

/// Copies a backup without the version of any of its stores. Refuses a version whose format may not be the same.
pub fn copy_without_version(mut scan: Scan<'_>, writer: &mut Writer) -> Result<(), Error> {
    for bucket in scan.buckets()? {
        let name = schema::split_store(&bucket.name).map_or(&bucket.name[..], |(_, name)| name);
        let mut rows = writer.bucket(&bucket.name);
        scan.rows(&bucket, |key, value| match (name, key) {
            (schema::META, schema::STORAGE_VERSION) => {
                version::check(&String::from_utf8_lossy(value)).map(drop)
            }
            (schema::CLUSTER, _) => Ok(()),
            _ => rows.put(key, value),
        })?;
        rows.finish()?;
    }
    Ok(())
}

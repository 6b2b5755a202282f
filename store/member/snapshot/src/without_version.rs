//! Removes the cluster's version from a backup. etcd refuses a version that is newer than its own, although the format is the same.

use std::fs::File;

use crate::bbolt::{Db, Form, Writer};
use crate::{Error, schema};

/// Copies a backup into an empty file, without the version of any of its stores. Returns that file, which is not synced.
pub fn copy_without_version(backup: &File, copy: File, form: Form) -> Result<File, Error> {
    let (db, mut writer) = (Db::open(backup)?, Writer::new(copy, form)?);
    let mut scan = db.scan();
    for bucket in scan.buckets()? {
        let name = schema::split_store(&bucket.name).map_or(&bucket.name[..], |(_, name)| name);
        let mut rows = writer.bucket(&bucket.name);
        scan.rows(&bucket, |key, value| match (name, key) {
            (schema::CLUSTER, _) | (schema::META, schema::STORAGE_VERSION) => Ok(()),
            _ => rows.put(key, value),
        })?;
        rows.finish()?;
    }
    Ok(writer.finish()?)
}

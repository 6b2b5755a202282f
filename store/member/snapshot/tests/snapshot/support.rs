//! Functions that the tests share.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};

use mainstay_snapshot::Error;
use mainstay_snapshot::bbolt::{Db, Form, Writer};

/// Buckets with their rows.
pub type Buckets = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

pub fn file(bytes: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    file
}

pub fn bytes(mut file: File) -> Vec<u8> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(0)).unwrap();
    file.read_to_end(&mut bytes).unwrap();
    bytes
}

pub fn write(buckets: &Buckets) -> Vec<u8> {
    let mut writer = Writer::new(tempfile::tempfile().unwrap(), Form::Plain).unwrap();
    for (name, rows) in buckets {
        let mut bucket = writer.bucket(name);
        for (key, value) in rows {
            bucket.put(key, value).unwrap();
        }
        bucket.finish().unwrap();
    }
    without_checksum(bytes(writer.finish().unwrap()))
}

pub fn without_checksum(mut backup: Vec<u8>) -> Vec<u8> {
    backup.truncate(backup.len() - mainstay_snapshot::trailer::BYTES as usize);
    backup
}

pub fn read(bytes: &[u8]) -> Result<Buckets, Error> {
    let db = Db::open(&file(bytes))?;
    let mut scan = db.scan();
    let mut all = Buckets::new();
    for bucket in scan.buckets()? {
        let mut rows = BTreeMap::new();
        scan.rows::<Error>(&bucket, |key, value| {
            rows.insert(key.to_vec(), value.to_vec());
            Ok(())
        })?;
        all.insert(bucket.name, rows);
    }
    Ok(all)
}

/// Creates `count` rows of equal size.
pub fn rows(count: usize, value_bytes: usize) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let row = |at: usize| (format!("{at:08}").into_bytes(), vec![at as u8; value_bytes]);
    (0..count).map(row).collect()
}

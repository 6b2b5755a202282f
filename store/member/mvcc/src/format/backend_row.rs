//! A record in the format of etcd's backend, for HashKV and for backups.

use mainstay_proto::mvccpb::KeyValue;
use prost::Message;

use crate::format::record::Record;

/// Separates main and sub revision in the key of a row.
const SEPARATOR: u8 = b'_';
/// Ends the key of a tombstone's row.
const TOMBSTONE: u8 = b't';

/// Key and value of a row in etcd's bucket `key`. The buffers are reused for each record.
#[derive(Debug, Default)]
pub(crate) struct BackendRow {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

impl BackendRow {
    pub fn set(&mut self, record: Record) {
        self.key.clear();
        self.value.clear();
        let revision = record.revision;
        self.key.extend_from_slice(&revision.main.to_be_bytes());
        self.key.push(SEPARATOR);
        self.key
            .extend_from_slice(&i64::from(revision.sub).to_be_bytes());
        let kv = match record.tombstone {
            true => {
                self.key.push(TOMBSTONE);
                KeyValue {
                    key: record.key,
                    ..KeyValue::default()
                }
            }
            // No request can write an empty key. When a restore raises the revision, etcd writes a
            // row that has no value. A record with an empty key represents that row.
            false if record.key.is_empty() => return,
            false => record.into_kv(),
        };
        self.value.reserve(kv.encoded_len());
        // Encoding into a vector cannot fail.
        let _ = kv.encode(&mut self.value);
    }
}

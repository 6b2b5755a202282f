//! A record in the format of etcd's backend, for HashKV and for backups.

use prost::encoding::{WireType, encode_key, encode_varint};

use crate::format::record::Record;

/// Separates main and sub revision in the key of a row.
const SEPARATOR: u8 = b'_';
/// Ends the key of a tombstone's row.
const TOMBSTONE: u8 = b't';

/// The numbers of the fields of `mvccpb.KeyValue`.
const KEY: u32 = 1;
const CREATE_REVISION: u32 = 2;
const MOD_REVISION: u32 = 3;
const VERSION: u32 = 4;
const VALUE: u32 = 5;
const LEASE: u32 = 6;

/// Appends the key of the record's row in etcd's bucket `key`.
pub(crate) fn put_key<B>(record: &Record<B>, out: &mut Vec<u8>) {
    out.extend_from_slice(&record.revision.main.to_be_bytes());
    out.push(SEPARATOR);
    out.extend_from_slice(&i64::from(record.revision.sub).to_be_bytes());
    if record.tombstone {
        out.push(TOMBSTONE);
    }
}

/// Appends the value of that row. A `KeyValue` would need its own copy of key and value first.
pub(crate) fn put_value(record: &Record<impl AsRef<[u8]>>, out: &mut Vec<u8>) {
    let key = record.key.as_ref();
    put_bytes(KEY, key, out);
    // No request can write an empty key. When a restore raises the revision, etcd writes a
    // row that has no value. A record with an empty key represents that row.
    if record.tombstone || key.is_empty() {
        return;
    }
    put_number(CREATE_REVISION, record.create, out);
    put_number(MOD_REVISION, record.revision.main, out);
    put_number(VERSION, record.version, out);
    put_bytes(VALUE, record.value.as_ref(), out);
    put_number(LEASE, record.lease, out);
}

fn put_number(field: u32, number: i64, out: &mut Vec<u8>) {
    if number != 0 {
        prost::encoding::int64::encode(field, &number, out);
    }
}

fn put_bytes(field: u32, bytes: &[u8], out: &mut Vec<u8>) {
    if !bytes.is_empty() {
        encode_key(field, WireType::LengthDelimited, out);
        encode_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::format::revision::Revision;

    #[test]
    fn a_value_is_encoded_like_its_message() {
        for (value, create, lease) in [("", 0, 0), ("value", 1 << 40, -5), ("v", 7, i64::MAX)] {
            let first =
                Record::first_version(Revision::new(1 << 41, 3), "key".into(), value.into());
            let (record, mut encoded) = (
                Record {
                    create,
                    lease,
                    ..first
                },
                Vec::new(),
            );
            put_value(&record, &mut encoded);
            assert_eq!(encoded, record.into_kv().encode_to_vec());
        }
    }
}

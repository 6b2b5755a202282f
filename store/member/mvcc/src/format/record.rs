//! The stored form of one write of one key.

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;

use crate::{
    error::Error,
    format::{revision::Revision, varint},
};

/// The upper half of the first byte is the version of this encoding.
const ENCODING: u8 = 0x10;
const ENCODING_MASK: u8 = 0xf0;
const TOMBSTONE: u8 = 1;
const HAS_LEASE: u8 = 2;
const HAS_PREV: u8 = 4;

/// Bytes that the quota counts for each record, in addition to key and value. This number must be equal on
/// all members. Otherwise they would raise NOSPACE at different entries.
pub(crate) const RECORD_OVERHEAD_BYTES: u64 = 64;

/// One write of one key. In a record that was read from disk, key and value are slices of one buffer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record<B = Bytes> {
    pub revision: Revision,
    pub key: B,
    /// Empty for a tombstone. A tombstone also has 0 as `create`, `version` and `lease`.
    pub value: B,
    /// The create revision of the key.
    pub create: i64,
    pub version: i64,
    pub lease: i64,
    pub tombstone: bool,
    /// The previous record of this key. If that record is a tombstone, only reads at revisions before
    /// the tombstone follow this link.
    pub prev: Option<Revision>,
    /// The total bytes that are freed once the store is compacted up to this main revision. The total
    /// includes all earlier compactions since the store was created. Valid only in the last record of a
    /// main revision. See `accounting.rs`.
    pub compactable_bytes: u64,
}

impl Record {
    /// The tombstone of a key whose latest record is `prev`.
    pub fn tombstone(
        revision: Revision,
        key: Bytes,
        prev: Revision,
        compactable_bytes: u64,
    ) -> Record {
        Record {
            revision,
            key,
            value: Bytes::new(),
            create: 0,
            version: 0,
            lease: 0,
            tombstone: true,
            prev: Some(prev),
            compactable_bytes,
        }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut flags = ENCODING;
        flags |= if self.tombstone { TOMBSTONE } else { 0 };
        flags |= if self.lease != 0 { HAS_LEASE } else { 0 };
        flags |= if self.prev.is_some() { HAS_PREV } else { 0 };
        out.push(flags);
        varint::put(out, self.key.len() as u64);
        out.extend_from_slice(&self.key);
        if !self.tombstone {
            varint::put(out, self.revision.main.abs_diff(self.create));
            varint::put(out, self.version.unsigned_abs());
        }
        if self.lease != 0 {
            out.extend_from_slice(&self.lease.to_le_bytes());
        }
        if let Some(prev) = self.prev {
            varint::put(out, self.revision.main.abs_diff(prev.main));
            varint::put(out, u64::from(prev.sub));
        }
        varint::put(out, self.compactable_bytes);
        out.extend_from_slice(&self.value);
    }

    pub fn decode(revision: Revision, bytes: Bytes) -> Result<Record, Error> {
        let parsed = Record::parse(revision, &bytes)?;
        Ok(Record {
            revision,
            key: bytes.slice_ref(parsed.key),
            value: bytes.slice_ref(parsed.value),
            create: parsed.create,
            version: parsed.version,
            lease: parsed.lease,
            tombstone: parsed.tombstone,
            prev: parsed.prev,
            compactable_bytes: parsed.compactable_bytes,
        })
    }

    /// Converts to the form that clients see. A tombstone has only key and revision, as in etcd's
    /// events.
    pub fn into_kv(self) -> KeyValue {
        KeyValue {
            key: self.key,
            create_revision: self.create,
            mod_revision: self.revision.main,
            version: self.version,
            value: self.value,
            lease: self.lease,
        }
    }
}

impl<'a> Record<&'a [u8]> {
    pub fn parse(revision: Revision, mut input: &'a [u8]) -> Result<Self, Error> {
        let flags = varint::take_bytes(&mut input, 1)?
            .first()
            .copied()
            .unwrap_or_default();
        if flags & ENCODING_MASK != ENCODING {
            return Err(Error::corrupt(format!(
                "record {revision:?} has an unknown encoding {flags:#x}"
            )));
        }
        let tombstone = flags & TOMBSTONE != 0;
        let key_len = usize::try_from(varint::take(&mut input)?).unwrap_or(usize::MAX);
        let key = varint::take_bytes(&mut input, key_len)?;
        let (mut create, mut version, mut lease, mut prev) = (0, 0, 0, None);
        if !tombstone {
            create = earlier_revision(revision.main, varint::take_i64(&mut input)?)?;
            version = varint::take_i64(&mut input)?;
        }
        if flags & HAS_LEASE != 0 {
            let bytes = varint::take_bytes(&mut input, 8)?;
            lease = bytes
                .first_chunk::<8>()
                .map(|b| i64::from_le_bytes(*b))
                .unwrap_or_default();
        }
        if flags & HAS_PREV != 0 {
            let main = earlier_revision(revision.main, varint::take_i64(&mut input)?)?;
            prev = Some(Revision::new(main, varint::take_u32(&mut input)?));
        }
        let compactable_bytes = varint::take(&mut input)?;
        Ok(Record {
            revision,
            key,
            value: input,
            create,
            version,
            lease,
            tombstone,
            prev,
            compactable_bytes,
        })
    }
}

impl<B> Record<B> {
    /// Whether the previous record of this key is a value. False if this record creates the key: the
    /// previous record is then a tombstone or does not exist.
    pub fn follows_value(&self) -> bool {
        self.prev.is_some() && (self.tombstone || self.version > 1)
    }
}

/// The revision that is `distance` before `main`.
fn earlier_revision(main: i64, distance: i64) -> Result<i64, Error> {
    match main.checked_sub(distance) {
        Some(earlier) if earlier >= 0 => Ok(earlier),
        _ => Err(Error::corrupt(
            "a record refers to a revision before the first",
        )),
    }
}

/// Bytes that the quota counts for a record.
pub(crate) fn logical_bytes(key_len: usize, value_len: u64) -> u64 {
    RECORD_OVERHEAD_BYTES + key_len as u64 + value_len
}

#[cfg(test)]
impl Record {
    pub fn first_version(revision: Revision, key: Bytes, value: Bytes) -> Record {
        Record {
            revision,
            key,
            value,
            create: revision.main,
            version: 1,
            lease: 0,
            tombstone: false,
            prev: None,
            compactable_bytes: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        Record {
            revision: Revision::new(1 << 40, 7),
            key: Bytes::from_static(b"/registry/pods/default/a"),
            value: Bytes::from_static(b"value"),
            create: 12,
            version: 1 << 33,
            lease: -5,
            tombstone: false,
            prev: Some(Revision::new(900, 3)),
            compactable_bytes: u64::MAX,
        }
    }

    #[test]
    fn a_decoded_record_equals_the_encoded_one() {
        let tombstone = Record {
            value: Bytes::new(),
            create: 0,
            version: 0,
            lease: 0,
            tombstone: true,
            ..record()
        };
        let plain = Record {
            lease: 0,
            prev: None,
            compactable_bytes: 0,
            ..record()
        };
        for record in [record(), tombstone, plain] {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            assert_eq!(
                Record::decode(record.revision, bytes.into()).unwrap(),
                record
            );
        }
    }

    #[test]
    fn a_truncated_header_is_corrupt() {
        let mut bytes = Vec::new();
        let record = Record {
            value: Bytes::new(),
            ..record()
        };
        record.encode(&mut bytes);
        for len in 0..bytes.len() {
            let cut = Bytes::copy_from_slice(&bytes[..len]);
            assert!(
                Record::decode(record.revision, cut).is_err(),
                "cut at {len}"
            );
        }
    }
}

//! A hash of some of the keys that exist at a revision. Its work is small at any size of the store, and unlike HashKV it does
//! not depend on the compact revision.

use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;

use crate::{
    error::Error,
    index::bounds::Bounds,
    read::reader::{Hit, must_exist},
    store::Store,
};

/// A part ends with the key that reaches one of these limits. Members can compare their parts only while these stay the same.
const PART_KEYS: usize = 1024;
const PART_BYTES: usize = 1 << 20;
/// The lowest key of a client. The empty key only marks a raised revision.
const FIRST_KEY: &[u8] = &[0];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartHash {
    pub hash: u32,
    /// Where the next part begins. `None` after the last one.
    pub next_key: Option<Bytes>,
}

impl Store {
    /// Hashes all that a read at `revision` returns for the first keys from `from` on. The values come from the files, and
    /// fill no cache.
    pub fn hash_part(&self, revision: i64, from: &[u8]) -> Result<PartHash, Error> {
        let (inner, reader) = (self.inner(), self.reader());
        let at = reader.read_revision(revision)?;
        let bounds = Bounds::Span {
            from: from.max(FIRST_KEY),
            end: None,
        };
        let (mut hits, mut bytes, mut next_key) = (Vec::<Hit>::new(), 0, None);
        reader.scan(&bounds, at.upto, PART_KEYS, |hit| {
            bytes += hit.key.len() + hit.latest.value_len as usize;
            if bytes >= PART_BYTES || hits.len() + 1 == PART_KEYS {
                next_key = Some(Bytes::from([&hit.key[..], &[0]].concat()));
            }
            hits.push(hit);
            Ok(match next_key {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            })
        })?;
        // Records are stored by revision, so this order is the cheapest to read.
        hits.sort_unstable_by_key(|hit| hit.latest.revision());
        let mut hash = 0;
        for Hit { key, latest, .. } in hits {
            let stored = inner.db.record_uncached(latest.revision())?;
            let record = must_exist(inner, stored, &key, latest.revision(), at.upto)?;
            let without_value = latest.keys_only_kv(key).encode_to_vec();
            hash = crc32c::crc32c_append(hash, &without_value);
            hash = crc32c::crc32c_append(hash, &record.value);
        }
        reader.ensure_not_compacted(&at)?;
        Ok(PartHash { hash, next_key })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Writer};

    fn put(writer: &mut Writer, keys: impl IntoIterator<Item = (String, Vec<u8>)>) {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        for (key, value) in keys {
            mutation
                .put(key.as_bytes(), value.into(), 0, false)
                .unwrap();
        }
        mutation.finish();
        batch.commit(Bytes::new()).unwrap();
    }

    fn hashes(store: &Store, revision: i64) -> Vec<u32> {
        let (mut hashes, mut next_key) = (Vec::new(), Some(Bytes::new()));
        while let Some(from) = next_key {
            let part = store.hash_part(revision, &from).unwrap();
            hashes.push(part.hash);
            next_key = part.next_key;
        }
        hashes
    }

    /// 2,500 small keys, of which `other` has another value, and then three large ones.
    fn filled(dir: &tempfile::TempDir, other: Option<usize>) -> (Store, Writer) {
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        let small = (0..2500).map(|at| (format!("a{at:04}"), vec![u8::from(Some(at) == other)]));
        let large = (0..3).map(|at| (format!("b{at}"), vec![7; PART_BYTES]));
        put(&mut writer, small.chain(large));
        (store, writer)
    }

    #[test]
    fn each_key_is_in_exactly_one_part() {
        let usual = hashes(&filled(&tempfile::tempdir().unwrap(), None).0, 2);
        assert_eq!(usual.len(), 6);
        for other in [0, PART_KEYS - 1, PART_KEYS, 2499] {
            let found = hashes(&filled(&tempfile::tempdir().unwrap(), Some(other)).0, 2);
            let differing = (0..usual.len()).filter(|at| usual[*at] != found[*at]);
            assert_eq!(Vec::from_iter(differing), [other / PART_KEYS]);
        }
    }

    #[test]
    fn later_writes_and_compactions_do_not_change_a_hash() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = filled(&dir, None);
        put(&mut writer, [("a0001".to_owned(), vec![9])]);
        let before = hashes(&store, 3);
        put(
            &mut writer,
            ["a0001", "a0001x"].map(|key| (key.to_owned(), vec![8])),
        );
        let mut batch = writer.begin();
        batch.compact(3).unwrap();
        batch.commit(Bytes::new()).unwrap();
        store.wait_compacted(3).unwrap();
        assert_eq!(hashes(&store, 3), before);
        assert_ne!(hashes(&store, 4), before);
        assert!(matches!(store.hash_part(2, b""), Err(Error::Compacted)));
    }
}

//! A segment: some seconds of revisions, with the leases that they name and marks of the time.

use std::collections::BTreeMap;
use std::io::Read;

use anyhow::{Context as _, Result, ensure};
use flate2::read::DeflateDecoder;
use mainstay_client::Event;
use prost::Message;
use sha2::{Digest, Sha256};

use crate::{Archive, Millis};

const MAGIC: &[u8; 7] = b"MSTYSEG";
const VERSION: u8 = 1;
/// Applies with and without compression. Only the delete of millions of keys comes near it.
pub const BYTES_MAX: u64 = 1 << 31;

#[derive(Clone, PartialEq, Message)]
pub struct Segment {
    #[prost(message, repeated, tag = "1")]
    pub revisions: Vec<Revision>,
    /// The granted TTL in seconds of each lease that an event names, if the lease still existed.
    #[prost(btree_map = "int64, int64", tag = "2")]
    pub leases: BTreeMap<i64, i64>,
    #[prost(message, repeated, tag = "3")]
    pub marks: Vec<Mark>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Revision {
    #[prost(int64, tag = "1")]
    pub number: i64,
    #[prost(message, repeated, tag = "2")]
    pub events: Vec<Event>,
}

/// A linearizable read: all writes up to `revision` were made before `time`.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Mark {
    #[prost(int64, tag = "1")]
    pub time: Millis,
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// The revision of users and roles.
    #[prost(uint64, tag = "3")]
    pub users: u64,
}

impl Mark {
    pub fn has_state_of(&self, other: &Mark) -> bool {
        (self.revision, self.users) == (other.revision, other.users)
    }
}

impl Segment {
    #[cfg(test)]
    pub fn write(&self) -> Result<Vec<u8>> {
        let start = [&MAGIC[..], &[VERSION]].concat();
        let mut encoder = flate2::write::DeflateEncoder::new(start, flate2::Compression::fast());
        std::io::Write::write_all(&mut encoder, &self.encode_to_vec())?;
        let mut file = encoder.finish()?;
        file.extend(Sha256::digest(&file));
        Ok(file)
    }

    pub async fn download(archive: &Archive, name: &str) -> Result<Segment> {
        let file = archive.read(name, BYTES_MAX).await?;
        Segment::unseal(archive, name, &file).map_err(|error| archive.damaged(name, error))
    }

    pub fn unseal(archive: &Archive, name: &str, file: &[u8]) -> Result<Segment> {
        let Some(key) = &archive.key else {
            return Segment::read(file);
        };
        let mut plain = Vec::new();
        key.decrypt(name, file, &mut plain)?;
        Segment::read(&plain)
    }

    fn read(file: &[u8]) -> Result<Segment> {
        let (content, sum) = file.split_last_chunk::<32>().context("it is cut off")?;
        ensure!(
            Sha256::digest(content)[..] == sum[..],
            "it is damaged: its checksum is wrong"
        );
        let versioned = content.strip_prefix(MAGIC).and_then(<[u8]>::split_first);
        let (version, compressed) = versioned.context("it is not a segment")?;
        ensure!(
            *version == VERSION,
            "it has format {version}, but this release reads format {VERSION}"
        );
        let mut plain = Vec::new();
        DeflateDecoder::new(compressed)
            .take(BYTES_MAX + 1)
            .read_to_end(&mut plain)?;
        ensure!(
            plain.len() as u64 <= BYTES_MAX,
            "it has more than {BYTES_MAX} bytes"
        );
        Ok(Segment::decode(bytes::Bytes::from(plain))?)
    }
}

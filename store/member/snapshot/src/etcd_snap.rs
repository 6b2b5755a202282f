//! etcd's `.snap` files. Each has the voters of raft and the v2 store at one index of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use mainstay_apply::LogPosition;
use mainstay_ids::MemberId;
use prost::Message;
use serde::Deserialize;

use crate::Error;

#[derive(Clone, PartialEq, Message)]
struct Envelope {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Snap {
    /// A [`Tree`] as JSON.
    #[prost(bytes = "bytes", tag = "1")]
    store: Bytes,
    #[prost(message, required, tag = "2")]
    metadata: Metadata,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(message, required, tag = "1")]
    configuration: Configuration,
    #[prost(uint64, tag = "2")]
    index: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Configuration {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Tree {
    root: Node,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Node {
    path: String,
    #[serde(default)]
    value: String,
    /// `None` for a key.
    children: Option<BTreeMap<String, Node>>,
}

impl Snap {
    /// The file from which etcd would start: the newest undamaged one of those that its log names. Without one, etcd
    /// starts from an empty store at index 0.
    pub fn newest(dir: &Path, in_log: &[LogPosition]) -> Result<Snap, Error> {
        for LogPosition { term, index } in in_log.iter().rev() {
            match Snap::read(&dir.join(format!("{term:016x}-{index:016x}.snap"))) {
                Err(Error::Damaged(_)) => {}
                Err(Error::Io(error)) if error.kind() == io::ErrorKind::NotFound => {}
                result => return result,
            }
        }
        Ok(Snap::default())
    }

    pub fn read(path: &Path) -> Result<Snap, Error> {
        let name = path.display();
        let damaged = |error| Error::damaged(format!("{name}: {error}"));
        let bytes = fs::read(path).map_err(|error| Error::unreadable(path, &error))?;
        let file = Envelope::decode(Bytes::from(bytes)).map_err(damaged)?;
        if file.snapshot.is_empty() || crc32c::crc32c(&file.snapshot) != file.checksum {
            return Err(Error::damaged(format!("{name}: wrong checksum")));
        }
        Snap::decode(file.snapshot).map_err(damaged)
    }

    pub fn index(&self) -> u64 {
        self.metadata.index
    }

    pub fn voters(&self) -> BTreeSet<MemberId> {
        self.metadata
            .configuration
            .voters
            .iter()
            .copied()
            .map(MemberId)
            .collect()
    }

    /// The paths and values of all keys in the v2 store.
    pub fn keys(&self) -> Result<BTreeMap<String, String>, Error> {
        let mut keys = BTreeMap::new();
        if self.store.is_empty() {
            return Ok(keys);
        }
        let tree: Tree = serde_json::from_slice(&self.store)
            .map_err(|error| Error::damaged(format!("its v2 store: {error}")))?;
        let mut nodes = vec![tree.root];
        while let Some(node) = nodes.pop() {
            match node.children {
                Some(children) => nodes.extend(children.into_values()),
                None => keys.extend([(node.path, node.value)]),
            }
        }
        Ok(keys)
    }

    #[cfg(test)]
    pub fn file(store: String) -> Vec<u8> {
        let snap = Snap {
            store: store.into(),
            ..Snap::default()
        };
        let snapshot = Bytes::from(snap.encode_to_vec());
        let checksum = crc32c::crc32c(&snapshot);
        Envelope { checksum, snapshot }.encode_to_vec()
    }
}

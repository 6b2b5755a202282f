//! A key that a read has found, and what a client gets for it.

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;

use crate::index::Latest;
use crate::work::KEY_MEMORY;

/// A key that exists at the revision of the read.
#[derive(Debug, Clone)]
pub(crate) struct Hit {
    pub key: Bytes,
    /// Its state at that revision.
    pub latest: Latest,
    /// The value, if it was read together with the state.
    pub(super) value: Option<Bytes>,
}

impl Latest {
    /// What a client gets for a request with `keys_only`. It has the lease, as in etcd 3.6; etcd 3.7 has lost it
    /// (<https://github.com/etcd-io/etcd/issues/22209>). A put also learns from it which lease the key leaves.
    pub fn keys_only_kv(&self, key: Bytes) -> KeyValue {
        KeyValue {
            key,
            create_revision: self.create,
            mod_revision: self.main,
            version: self.version,
            value: Bytes::new(),
            lease: self.lease,
        }
    }
}

impl Hit {
    pub fn memory(&self) -> usize {
        KEY_MEMORY + self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }

    /// Drops a value that was read with the state. The key is copied, because it shares that memory.
    pub fn without_value(self) -> Hit {
        match self.value {
            None => self,
            Some(_) => Hit {
                key: Bytes::copy_from_slice(&self.key),
                latest: self.latest,
                value: None,
            },
        }
    }

    pub(super) fn into_kv(mut self) -> KeyValue {
        KeyValue {
            value: self.value.take().unwrap_or_default(),
            ..self.latest.keys_only_kv(self.key)
        }
    }

    pub fn into_keys_only_kv(self) -> KeyValue {
        let hit = self.without_value();
        hit.latest.keys_only_kv(hit.key)
    }
}

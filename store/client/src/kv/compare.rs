//! The conditions of a transaction.

use std::sync::Arc;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::Compare as Message;
use mainstay_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

use crate::fence::Fence;
use crate::keys::{KeyRange, Namespace};

/// A condition on one key, or on each key of a range. If the key does not exist, its revisions, its version and its lease all count
/// as 0, and every comparison with its value is false.
#[derive(Clone, Debug)]
pub struct Compare {
    keys: KeyRange,
    result: CompareResult,
    target: CompareTarget,
    operand: TargetUnion,
    /// If set, its conditions take the place of the other fields.
    fence: Option<Arc<Fence>>,
}

impl Compare {
    fn new(
        key: &[u8],
        result: CompareResult,
        target: CompareTarget,
        operand: TargetUnion,
    ) -> Compare {
        Compare {
            keys: KeyRange::one(key),
            result,
            target,
            operand,
            fence: None,
        }
    }

    /// The fence of this key is in force.
    pub(crate) fn fence(key: &[u8], fence: &Arc<Fence>) -> Compare {
        Compare {
            fence: Some(fence.clone()),
            ..Compare::exists(key)
        }
    }

    /// The key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Compare {
        Compare::create_revision(key, CompareResult::Greater, 0)
    }

    /// The key does not exist.
    pub fn missing(key: impl AsRef<[u8]>) -> Compare {
        Compare::created_at(key, 0)
    }

    /// The key has not changed since you read it: its mod revision is still exactly `mod_revision`.
    pub fn unchanged_since(key: impl AsRef<[u8]>, mod_revision: i64) -> Compare {
        Compare::mod_revision(key, CompareResult::Equal, mod_revision)
    }

    /// The key was created at this revision and has not been deleted since. It may have been overwritten.
    pub fn created_at(key: impl AsRef<[u8]>, create_revision: i64) -> Compare {
        Compare::create_revision(key, CompareResult::Equal, create_revision)
    }

    pub fn value(
        key: impl AsRef<[u8]>,
        result: CompareResult,
        value: impl Into<Vec<u8>>,
    ) -> Compare {
        let operand = TargetUnion::Value(Bytes::from(value.into()));
        Compare::new(key.as_ref(), result, CompareTarget::Value, operand)
    }

    /// Compares the version: the number of writes since the key was created.
    pub fn version(key: impl AsRef<[u8]>, result: CompareResult, version: i64) -> Compare {
        let operand = TargetUnion::Version(version);
        Compare::new(key.as_ref(), result, CompareTarget::Version, operand)
    }

    pub fn lease(key: impl AsRef<[u8]>, result: CompareResult, id: i64) -> Compare {
        Compare::new(
            key.as_ref(),
            result,
            CompareTarget::Lease,
            TargetUnion::Lease(id),
        )
    }

    /// Compares the revision of the last change.
    pub fn mod_revision(key: impl AsRef<[u8]>, result: CompareResult, revision: i64) -> Compare {
        Compare::new(
            key.as_ref(),
            result,
            CompareTarget::Mod,
            TargetUnion::ModRevision(revision),
        )
    }

    pub fn create_revision(key: impl AsRef<[u8]>, result: CompareResult, revision: i64) -> Compare {
        Compare::new(
            key.as_ref(),
            result,
            CompareTarget::Create,
            TargetUnion::CreateRevision(revision),
        )
    }

    /// The condition must hold for all keys that begin with the given key. If there is none, they count as one missing key.
    #[must_use]
    pub fn prefix(mut self) -> Compare {
        self.keys = self.keys.with_prefix();
        self
    }

    /// Like [`Compare::prefix`], for all keys from the given key to `end` (exclusive).
    #[must_use]
    pub fn until(mut self, end: impl AsRef<[u8]>) -> Compare {
        self.keys = self.keys.until(end.as_ref());
        self
    }

    pub(super) fn messages(&self, namespace: &Namespace) -> Vec<Message> {
        match &self.fence {
            Some(fence) => fence.conditions(),
            None => vec![self.message(namespace)],
        }
    }

    pub(crate) fn message(&self, namespace: &Namespace) -> Message {
        let keys = namespace.keys(&self.keys);
        Message {
            result: self.result.into(),
            target: self.target.into(),
            key: keys.key,
            range_end: keys.end,
            target_union: Some(self.operand.clone()),
        }
    }
}

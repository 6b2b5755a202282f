//! Finds out which values a command reads when it is applied.

use bytes::Bytes;
use mainstay_mvcc::KeyFilter;
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{
        DeleteRangeRequest, PutRequest, TxnRequest, compare::CompareTarget, request_op::Request,
    },
};

/// Collects the keys whose values are read when commands are applied. For a range, it collects only the
/// start key.
pub(crate) struct ValueReads<'a> {
    /// The keys whose previous values watchers need.
    pub want_prev: Option<KeyFilter>,
    /// Whether a request waits for the next command.
    pub is_awaited: bool,
    pub keys: Vec<&'a Bytes>,
}

impl<'a> ValueReads<'a> {
    pub fn add_command(&mut self, body: &'a Body) {
        match body {
            Body::Put(put) => self.add_put(put),
            Body::DeleteRange(delete) => self.add_delete(delete),
            Body::Txn(txn) => self.add_txn(txn),
            _ => {}
        }
    }

    fn is_watched(&self, key: &[u8]) -> bool {
        self.want_prev.as_ref().is_some_and(|watched| watched(key))
    }

    fn add_put(&mut self, put: &'a PutRequest) {
        if (put.prev_kv && self.is_awaited) || put.ignore_value || self.is_watched(&put.key) {
            self.keys.push(&put.key);
        }
    }

    fn add_delete(&mut self, delete: &'a DeleteRangeRequest) {
        if (delete.prev_kv && self.is_awaited) || self.is_watched(&delete.key) {
            self.keys.push(&delete.key);
        }
    }

    /// Adds both branches, because it is not known yet which one is taken.
    fn add_txn(&mut self, txn: &'a TxnRequest) {
        for compare in &txn.compare {
            if compare.target == CompareTarget::Value as i32 {
                self.keys.push(&compare.key);
            }
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(Request::RequestPut(put)) => self.add_put(put),
                Some(Request::RequestDeleteRange(delete)) => self.add_delete(delete),
                Some(Request::RequestRange(range))
                    if self.is_awaited && !range.keys_only && !range.count_only =>
                {
                    self.keys.push(&range.key);
                }
                Some(Request::RequestTxn(inner)) => self.add_txn(inner),
                Some(Request::RequestRange(_)) | None => {}
            }
        }
    }
}

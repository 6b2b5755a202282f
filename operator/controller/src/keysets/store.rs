//! Reads the keys of a key set from the cluster, and writes changes with compare-and-swap.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mainstay_client::access::Refusal;
use mainstay_client::kv::{Compare, Op, OpResponse, Txn};
use mainstay_client::{Client, Error, KeyValue};
use mainstay_operator_api::keyset::KEYS_MAX;

use super::compare::{Change, StoredKey, StoredKeys};
use super::desired::budget::ENTRY_OVERHEAD;

/// The most operations in one transaction. A member allows 128 by default. If `server.maxTxnOps` is lower than this constant,
/// the member refuses a full transaction. The operator then splits the transaction.
const TXN_OPS_MAX: usize = 100;
/// The most bytes in one transaction. A member allows 1.5 MiB.
const TXN_BYTES_MAX: usize = 512 * 1024;
/// A reconcile stops writing after this many refused changes. A set declares at most this many keys, and their writes come
/// before deletions. So this limit never stops the write of a declared key.
pub const REFUSED_MAX: usize = KEYS_MAX;
/// The most write transactions in one reconcile. Each transaction waits for the disks of the members, so too many
/// transactions would exceed the timeout of the reconcile.
const TXNS_MAX: usize = 200;

/// A reconcile stops listing undeclared keys after this many bytes.
const LISTED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The keys to read, without the prefix, and the length of each desired value.
pub type Lengths = BTreeMap<Bytes, usize>;

/// The keys that were read.
#[derive(Debug)]
pub struct ReadResult {
    pub store: StoredKeys,
    /// To see all changes after this read, a watch must start at this revision plus one.
    pub revision: i64,
    /// Whether there are more undeclared keys than were listed.
    pub partial: bool,
}

/// Reads `keys`. With `list_others`, also lists the other keys under the prefix. Clients can write many keys and large values,
/// so this function keeps only as much of each value as the comparison needs.
pub async fn read(client: &Client, keys: &Lengths, list_others: bool) -> Result<ReadResult, Error> {
    let (mut store, listed_at, partial) = match list_others {
        true => list(client, keys).await?,
        false => (StoredKeys::new(), None, false),
    };
    let found = read_batches(keys, |keys| get(client, keys)).await?;
    let read_at = found.as_ref().map(|(_, revision)| *revision);
    store.extend(found.into_iter().flat_map(|(stored_keys, _)| stored_keys));
    let revision = match listed_at.or(read_at) {
        Some(revision) => revision,
        // No key is declared. This request still checks the permissions and returns a revision.
        None => client.get("").prefix().count_only().await?.revision,
    };
    Ok(ReadResult {
        store,
        revision,
        partial,
    })
}

/// Lists the keys that are not in `keys`, without their values. Also returns the revision, and whether the list was cut off.
async fn list(client: &Client, keys: &Lengths) -> Result<(StoredKeys, Option<i64>, bool), Error> {
    let mut pages = client.get("").prefix().keys_only().pages();
    let (mut store, mut bytes) = (StoredKeys::new(), 0);
    while let Some(page) = pages.next().await? {
        let others = page.into_iter().filter(|kv| !keys.contains_key(&kv.key));
        for kv in others {
            bytes += kv.key.len() + ENTRY_OVERHEAD;
            store.extend([stored_key(kv, 0)]);
        }
        if bytes > LISTED_BYTES_MAX {
            return Ok((store, Some(pages.revision()), true));
        }
    }
    Ok((store, Some(pages.revision()), false))
}

/// Reads the keys with one request per batch. If a request or its response is too large, splits the batch in two.
async fn read_batches<'a, F>(
    keys: &'a Lengths,
    get: impl Fn(Vec<&'a Bytes>) -> F,
) -> Result<Option<(StoredKeys, i64)>, Error>
where
    F: Future<Output = Result<(Vec<KeyValue>, i64), Error>>,
{
    let all: Vec<&Bytes> = keys.keys().collect();
    let mut pending: Vec<&[&Bytes]> = all.chunks(TXN_OPS_MAX).rev().collect();
    let (mut store, mut revision) = (StoredKeys::new(), None);
    while let Some(batch) = pending.pop() {
        match get(batch.to_vec()).await {
            Ok((found, read_at)) => {
                revision.get_or_insert(read_at);
                let length = |kv: &KeyValue| keys.get(&kv.key).copied().unwrap_or_default();
                store.extend(found.into_iter().map(|kv| {
                    let length = length(&kv);
                    stored_key(kv, length)
                }));
            }
            Err(error) if batch.len() > 1 && may_be_too_large(&error) => {
                let (first, rest) = batch.split_at(batch.len() / 2);
                pending.extend([rest, first]);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(revision.map(|revision| (store, revision)))
}

/// Whether the same request with fewer keys could succeed. False if the cluster has refused the login or a permission.
fn may_be_too_large(error: &Error) -> bool {
    matches!(error, Error::Refused { .. }) && error.refusal().is_none()
}

async fn get(client: &Client, keys: Vec<&Bytes>) -> Result<(Vec<KeyValue>, i64), Error> {
    let txn = keys
        .iter()
        .fold(client.txn(), |txn, key| txn.then(Op::get(key)));
    let response = txn.await?;
    let found = response
        .responses
        .into_iter()
        .filter_map(|outcome| match outcome {
            OpResponse::Get(found) => Some(found.kvs),
            _ => None,
        });
    Ok((found.flatten().collect(), response.revision))
}

/// Truncates the value to the desired length plus one byte. The extra byte is enough to show that a value is too long. Copies the
/// bytes, so that the response can be dropped.
fn stored_key(kv: KeyValue, length: usize) -> (Bytes, StoredKey) {
    let value = kv.value.get(..length + 1).unwrap_or(&kv.value);
    let stored = StoredKey {
        value: Bytes::copy_from_slice(value),
        mod_revision: kv.mod_revision,
        has_lease: kv.lease != 0,
    };
    (Bytes::copy_from_slice(&kv.key), stored)
}

/// The result of writing changes.
#[derive(Debug, Default)]
pub struct WriteResult {
    pub done: BTreeSet<Bytes>,
    /// Number of keys that another client has changed since they were read.
    pub outdated: usize,
    /// The refused changes, with their errors.
    pub refused: BTreeMap<Bytes, Error>,
    /// Keys that were not tried because of a limit or an error.
    pub not_tried: BTreeSet<Bytes>,
    /// The error that stopped the writing: the cluster does not answer, or the login has failed.
    pub failed: Option<Error>,
}

impl WriteResult {
    /// Whether it is certain that the key was not written.
    pub fn is_unwritten(&self, key: &str) -> bool {
        self.refused.contains_key(key.as_bytes()) || self.not_tried.contains(key.as_bytes())
    }
}

/// Writes the changes in batches. Stops after `refused_max` refused changes.
pub async fn write(client: &Client, changes: &[Change], refused_max: usize) -> WriteResult {
    write_with(changes, refused_max, |batch| attempt(client, batch)).await
}

/// If one change of a transaction is outdated or refused, splits the transaction in two, so that the other changes are
/// written.
async fn write_with<'a, F>(
    changes: &'a [Change],
    refused_max: usize,
    attempt: impl Fn(&'a [Change]) -> F,
) -> WriteResult
where
    F: Future<Output = Result<bool, Error>>,
{
    let mut result = WriteResult::default();
    let mut pending = batches(changes);
    pending.reverse();
    for _ in 0..TXNS_MAX {
        let Some(batch) = pending.pop() else {
            break;
        };
        let outcome = attempt(batch).await;
        match (outcome, batch) {
            (Ok(true), _) => {
                let keys = batch.iter().map(|change| change.key.clone());
                result.done.extend(keys);
            }
            (Ok(false), [_]) => result.outdated += 1,
            // A failed login does not depend on the keys, so do not split the batch.
            (Err(error), _) if error.refusal() == Some(Refusal::WrongPassword) => {
                result.failed = Some(error);
                break;
            }
            (Err(error @ Error::Refused { .. }), [change]) => {
                result.refused.insert(change.key.clone(), error);
                if result.refused.len() >= refused_max {
                    break;
                }
            }
            (Ok(false) | Err(Error::Refused { .. }), _) => {
                let (first, rest) = batch.split_at(batch.len() / 2);
                pending.extend([rest, first]);
            }
            (Err(error), _) => {
                result.failed = Some(error);
                break;
            }
        }
    }
    let not_tried = pending.into_iter().flatten();
    result.not_tried = not_tried.map(|change| change.key.clone()).collect();
    result
}

/// Writes a batch in one transaction. Returns false if one of its keys has changed since it was read.
async fn attempt(client: &Client, batch: &[Change]) -> Result<bool, Error> {
    let txn = batch.iter().fold(client.txn(), |txn: Txn, change| {
        let condition = Compare::unchanged_since(&change.key, change.expected_revision);
        let operation = match &change.value {
            Some(value) => Op::put(&change.key, value.to_vec()),
            None => Op::delete(&change.key),
        };
        txn.when(condition).then(operation)
    });
    txn.await.map(|response| response.succeeded)
}

/// Splits the changes into transactions within the limits.
fn batches(changes: &[Change]) -> Vec<&[Change]> {
    let mut batches = Vec::new();
    let (mut begin, mut bytes) = (0, 0_usize);
    for (at, change) in changes.iter().enumerate() {
        let size = change.key.len() + change.value.as_ref().map_or(0, Bytes::len);
        if at > begin && (at - begin >= TXN_OPS_MAX || bytes.saturating_add(size) > TXN_BYTES_MAX) {
            batches.extend(changes.get(begin..at));
            (begin, bytes) = (at, 0);
        }
        bytes = bytes.saturating_add(size);
    }
    batches.extend(changes.get(begin..).filter(|rest| !rest.is_empty()));
    batches
}

#[cfg(test)]
mod tests {
    use mainstay_client::Code;

    use super::*;

    fn refusal(code: Code, message: &str) -> Error {
        Error::Refused {
            call: "Txn",
            code,
            message: message.to_owned(),
        }
    }

    #[test]
    fn batches_stay_within_the_limits_of_a_member() {
        let change = |size: usize| Change {
            key: Bytes::from_static(b"k"),
            value: Some(Bytes::from(vec![0; size])),
            expected_revision: 0,
            is_drift: false,
        };
        let sizes = |changes: &[Change]| -> Vec<usize> {
            batches(changes).iter().map(|batch| batch.len()).collect()
        };
        assert_eq!(sizes(&[]), Vec::<usize>::new());
        assert_eq!(sizes(&vec![change(1); 250]), [100, 100, 50]);
        assert_eq!(
            sizes(&[change(10), change(TXN_BYTES_MAX), change(10), change(10)]),
            [1, 1, 2]
        );
    }

    #[tokio::test]
    async fn large_values_are_read_in_small_batches_and_truncated() {
        let keys: Lengths = (0..250)
            .map(|at| (Bytes::from(format!("{at:03}")), 2))
            .collect();
        let size = |key: &Bytes| if key.ends_with(b"7") { 1000 } else { 2 };
        let read = read_batches(&keys, |batch| {
            let found = batch.iter().map(|key| KeyValue {
                key: Bytes::clone(key),
                value: Bytes::from(vec![b'x'; size(key)]),
                ..KeyValue::default()
            });
            let response: Vec<KeyValue> = found.collect();
            let bytes: usize = response.iter().map(|kv| kv.value.len()).sum();
            std::future::ready(match bytes > 2500 {
                true => Err(refusal(Code::OutOfRange, "decoded message too large")),
                false => Ok((response, 7)),
            })
        });
        let (store, revision) = read.await.unwrap().unwrap();
        assert_eq!((store.len(), revision), (250, 7));
        for (key, stored) in &store {
            let length = if size(key) > 2 { 3 } else { 2 };
            assert_eq!(stored.value.len(), length, "{key:?}");
        }
    }

    /// Simulates a cluster whose `server.maxTxnOps` is 64.
    #[tokio::test]
    async fn keys_are_read_from_members_that_allow_fewer_operations() {
        let keys: Lengths = (0..250)
            .map(|at| (Bytes::from(format!("{at:03}")), 0))
            .collect();
        let read = read_batches(&keys, |batch| {
            let found = batch.iter().map(|key| KeyValue {
                key: Bytes::clone(key),
                ..KeyValue::default()
            });
            let response: Vec<KeyValue> = found.collect();
            let message = "etcdserver: too many operations in txn request";
            std::future::ready(match response.len() > 64 {
                true => Err(refusal(Code::InvalidArgument, message)),
                false => Ok((response, 7)),
            })
        });
        let (store, _) = read.await.unwrap().unwrap();
        assert_eq!(store.len(), 250);
    }

    /// Each further login would use CPU time in the cluster, and would count as one more failed attempt.
    #[tokio::test]
    async fn a_refused_login_is_not_repeated() {
        let keys: Lengths = [("a", 0), ("b", 0)]
            .map(|(key, length)| (Bytes::from(key), length))
            .into();
        let requests = std::cell::Cell::new(0);
        let read = read_batches(&keys, |_| {
            requests.set(requests.get() + 1);
            let message = "etcdserver: authentication failed, invalid user ID or password";
            std::future::ready(Err(refusal(Code::InvalidArgument, message)))
        });
        assert!(read.await.is_err());
        assert_eq!(requests.get(), 1);
    }

    fn put(key: &str) -> Change {
        Change {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Some(Bytes::from_static(b"v")),
            expected_revision: 0,
            is_drift: false,
        }
    }

    /// Writes to a simulated store with outdated and refused keys. Also returns the number of transactions.
    async fn write_simulated(
        changes: &[Change],
        outdated: &[&str],
        refused: &[&str],
    ) -> (WriteResult, usize) {
        let attempts = std::cell::Cell::new(0);
        let contains = |batch: &[Change], keys: &[&str]| {
            let mut batch = batch.iter();
            batch.any(|change| keys.iter().any(|key| change.key == key.as_bytes()))
        };
        let result = write_with(changes, REFUSED_MAX, |batch| {
            attempts.set(attempts.get() + 1);
            let message = "etcdserver: permission denied";
            let response = match contains(batch, refused) {
                true => Err(refusal(Code::PermissionDenied, message)),
                false => Ok(!contains(batch, outdated)),
            };
            std::future::ready(response)
        });
        (result.await, attempts.get())
    }

    #[tokio::test]
    async fn refused_changes_do_not_block_others() {
        let names: Vec<String> = (0..250).map(|at| format!("{at:03}")).collect();
        let changes: Vec<Change> = names.iter().map(|name| put(name)).collect();
        let (result, attempts) = write_simulated(&changes, &["042"], &["007", "249"]).await;
        let refused: Vec<&Bytes> = result.refused.keys().collect();
        assert_eq!(refused, ["007", "249"]);
        assert_eq!((result.outdated, result.done.len()), (1, 247));
        assert!(result.failed.is_none() && !result.done.contains(&b"042"[..]));
        assert!(attempts < 60, "{attempts} transactions");
    }

    #[tokio::test]
    async fn changes_over_the_transaction_limit_are_reported_as_not_tried() {
        let names: Vec<String> = (0..1000).map(|at| format!("{at:04}")).collect();
        let changes: Vec<Change> = names.iter().map(|name| put(name)).collect();
        let all: Vec<&str> = names.iter().map(String::as_str).collect();
        let (result, attempts) = write_simulated(&changes, &[], &all).await;
        assert_eq!((attempts, result.done.len()), (TXNS_MAX, 0));
        let (refused, not_tried) = (result.refused.len(), result.not_tried.len());
        assert!(
            refused > 50 && refused + not_tried == 1000,
            "{refused} refused, {not_tried} not tried"
        );
        assert!(result.is_unwritten("0000") && result.is_unwritten("0999"));
    }

    #[tokio::test]
    async fn writing_stops_after_the_maximum_of_refused_changes() {
        let changes = [put("a"), put("b"), put("c")];
        let attempts = std::cell::Cell::new(0);
        let result = write_with(&changes, 1, |_| {
            attempts.set(attempts.get() + 1);
            let message = "etcdserver: permission denied";
            std::future::ready(Err(refusal(Code::PermissionDenied, message)))
        });
        let result = result.await;
        assert_eq!((result.refused.len(), result.not_tried.len()), (1, 2));
        assert_eq!(
            attempts.get(),
            2,
            "one transaction for all changes, and one for the first change"
        );
    }

    #[tokio::test]
    async fn an_unavailable_store_gets_one_request() {
        let changes = [put("a"), put("b")];
        let attempts = std::cell::Cell::new(0);
        let result = write_with(&changes, REFUSED_MAX, |_| {
            attempts.set(attempts.get() + 1);
            std::future::ready(Err(Error::OutcomeUnknown {
                call: "Txn",
                reason: "cut off".to_owned(),
            }))
        });
        let result = result.await;
        assert!(result.failed.is_some() && result.refused.is_empty());
        assert_eq!(attempts.get(), 1);
    }
}

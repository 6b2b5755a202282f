//! Normalises sorted range responses, so that the order of records with the same sort value does not matter. Also
//! removes the leases from keys-only ranges, because etcd 3.7 has lost them.

use mainstay_proto::etcdserverpb::{
    self as pb, request_op::Request as OpRequest, response_op::Response as OpResponse,
};
use mainstay_proto::mvccpb::KeyValue;
use pb::range_request::SortTarget;

/// Records with the same sort value form a group. This function sorts each group by key. etcd's sort is not
/// stable, so etcd can return the records of a group in any order.
///
/// The limit of the request can cut a group, and it is not defined which records of the group remain. So if the
/// limit has cut the result, the records of the last group keep only their sort value.
pub fn sort_range(request: &pb::RangeRequest, response: &mut pb::RangeResponse) {
    remove_leases(request, response);
    if request.sort_target == SortTarget::Key as i32 {
        return;
    }
    let target = request.sort_target;
    let (kvs, more) = (&mut response.kvs, response.more);
    let mut start = 0;
    while start < kvs.len() {
        let value = sort_value_only(&kvs[start], target);
        let is_in_group = |kv: &KeyValue| sort_value_only(kv, target) == value;
        let length = kvs[start..].iter().take_while(|kv| is_in_group(kv)).count();
        let group = &mut kvs[start..start + length];
        group.sort_by(|a, b| a.key.cmp(&b.key));
        if more && start + length == kvs.len() {
            kvs[start..].fill(value);
            return;
        }
        start += length;
    }
}

pub fn remove_leases(request: &pb::RangeRequest, response: &mut pb::RangeResponse) {
    if request.keys_only {
        response.kvs.iter_mut().for_each(|kv| kv.lease = 0);
    }
}

/// Like [`sort_range`], for all ranges in the executed branch of a transaction.
pub fn sort_txn(request: &pb::TxnRequest, response: &mut pb::TxnResponse) {
    let branch = match response.succeeded {
        true => &request.success,
        false => &request.failure,
    };
    for (request, response) in branch.iter().zip(&mut response.responses) {
        match (&request.request, &mut response.response) {
            (Some(OpRequest::RequestRange(range)), Some(OpResponse::ResponseRange(response))) => {
                sort_range(range, response);
            }
            (Some(OpRequest::RequestTxn(txn)), Some(OpResponse::ResponseTxn(response))) => {
                sort_txn(txn, response);
            }
            _ => {}
        }
    }
}

/// A record with nothing but its sort value.
fn sort_value_only(kv: &KeyValue, target: i32) -> KeyValue {
    let mut record = KeyValue::default();
    match SortTarget::try_from(target) {
        Ok(SortTarget::Version) => record.version = kv.version,
        Ok(SortTarget::Create) => record.create_revision = kv.create_revision,
        Ok(SortTarget::Mod) => record.mod_revision = kv.mod_revision,
        _ => record.value = kv.value.clone(),
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The normalised response to a range that is sorted by version.
    fn sorted(more: bool, records: &[(&'static str, i64)]) -> Vec<KeyValue> {
        let request = pb::RangeRequest {
            sort_target: SortTarget::Version as i32,
            ..Default::default()
        };
        let record = |(key, version): &(&'static str, i64)| KeyValue {
            key: (*key).into(),
            version: *version,
            ..KeyValue::default()
        };
        let mut response = pb::RangeResponse {
            kvs: records.iter().map(record).collect(),
            more,
            ..pb::RangeResponse::default()
        };
        sort_range(&request, &mut response);
        response.kvs
    }

    #[test]
    fn only_records_with_equal_sort_values_are_reordered() {
        let expected = sorted(false, &[("c", 5), ("a", 2), ("b", 2), ("d", 1)]);
        let other = sorted(false, &[("c", 5), ("b", 2), ("a", 2), ("d", 1)]);
        assert_eq!(other, expected);
        let wrong = sorted(false, &[("b", 2), ("a", 2), ("c", 5), ("d", 1)]);
        assert_ne!(wrong, expected);
    }

    #[test]
    fn equal_records_at_the_limit_keep_only_their_sort_value() {
        let one = sorted(true, &[("c", 5), ("b", 2)]);
        assert_eq!(one, sorted(true, &[("c", 5), ("a", 2)]));
        assert_eq!(one[0].key, "c");
    }
}

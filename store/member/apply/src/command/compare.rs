//! The compares of a txn, and the branch that they choose.

use std::cmp::Ordering;

use mainstay_mvcc::{Batch, PinnedRead};
use mainstay_proto::{
    etcdserverpb::{
        Compare, RequestOp, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    mvccpb::KeyValue,
};

use crate::error::Failure;

/// The branch that a txn takes, and the branches that its nested txns take, in order. As in etcd,
/// all compares are evaluated on the state before the txn, so a nested compare does not see earlier
/// writes of the txn.
pub(crate) struct Branch {
    pub succeeded: bool,
    pub nested: Vec<Branch>,
}

impl Branch {
    pub(crate) fn choose(reader: &impl Reader, request: &TxnRequest) -> Result<Branch, Failure> {
        let mut succeeded = true;
        for compare in &request.compare {
            succeeded = succeeded && is_true(reader, compare)?;
        }
        let mut branch = Branch {
            succeeded,
            nested: Vec::new(),
        };
        for op in branch.ops(request) {
            if let Some(Request::RequestTxn(inner)) = &op.request {
                branch.nested.push(Branch::choose(reader, inner)?);
            }
        }
        Ok(branch)
    }

    /// The ranges, puts and deletes that run, in their order.
    pub(crate) fn requests<'a>(&self, txn: &'a TxnRequest) -> Vec<&'a Request> {
        let mut nested = self.nested.iter();
        let mut all = Vec::new();
        for request in self.ops(txn).iter().flat_map(|op| &op.request) {
            match request {
                Request::RequestTxn(inner) => {
                    all.extend(nested.next().into_iter().flat_map(|it| it.requests(inner)))
                }
                request => all.push(request),
            }
        }
        all
    }

    pub(crate) fn ops<'a>(&self, request: &'a TxnRequest) -> &'a [RequestOp] {
        if self.succeeded {
            &request.success
        } else {
            &request.failure
        }
    }
}

/// The source of records for compares: the batch during apply, otherwise the store at one revision.
pub(crate) trait Reader {
    /// Whether all records that the compare names match it, or `None` if there is none.
    fn all_match(&self, compare: &Compare) -> Result<Option<bool>, Failure>;
}

impl Reader for Batch<'_> {
    fn all_match(&self, compare: &Compare) -> Result<Option<bool>, Failure> {
        let matches = |kv: &KeyValue| matches_record(compare, Some(kv));
        if !compare.range_end.is_empty() {
            let keys = (&compare.key[..], &compare.range_end[..]);
            return Ok(self.all_pass(keys, wants_value(compare), &matches)?);
        }
        if wants_value(compare) {
            return Ok(self.get(&compare.key)?.as_ref().map(matches));
        }
        // The index has everything except the value, so this does not read the disk.
        Ok(self.key_meta(&compare.key).map(|meta| {
            matches(&KeyValue {
                create_revision: meta.create_revision,
                mod_revision: meta.mod_revision,
                version: meta.version,
                lease: meta.lease,
                ..KeyValue::default()
            })
        }))
    }
}

impl Reader for PinnedRead {
    fn all_match(&self, compare: &Compare) -> Result<Option<bool>, Failure> {
        let matches = |kv: &KeyValue| matches_record(compare, Some(kv));
        let keys = (&compare.key[..], &compare.range_end[..]);
        Ok(self.all_pass(keys, wants_value(compare), &matches)?)
    }
}

/// Whether the compare is true for its key, or for every key of its range. A range without keys is
/// treated as one missing key. A compare of the value is never true for a missing key; the other
/// targets of a missing key count as zero (etcd's rules).
fn is_true(reader: &impl Reader, compare: &Compare) -> Result<bool, Failure> {
    Ok(reader
        .all_match(compare)?
        .unwrap_or_else(|| matches_record(compare, None)))
}

fn wants_value(compare: &Compare) -> bool {
    compare.target == CompareTarget::Value as i32
}

fn matches_record(compare: &Compare, record: Option<&KeyValue>) -> bool {
    if record.is_none() && wants_value(compare) {
        return false;
    }
    let absent = KeyValue::default();
    let order = order(compare, record.unwrap_or(&absent));
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => order.is_eq(),
        Ok(CompareResult::NotEqual) => order.is_ne(),
        Ok(CompareResult::Greater) => order.is_gt(),
        Ok(CompareResult::Less) => order.is_lt(),
        // In etcd a compare with an unknown operator (the field `result`) is true, so it must be true here too.
        Err(_) => true,
    }
}

/// Compares the record with the operand. An operand whose type does not match `compare.target` counts
/// as zero or empty. For an unknown target, the result is `Equal`.
fn order(compare: &Compare, kv: &KeyValue) -> Ordering {
    let union = compare.target_union.as_ref();
    match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Value) => match union {
            Some(TargetUnion::Value(value)) => kv.value.cmp(value),
            _ => kv.value.as_ref().cmp(b""),
        },
        Ok(CompareTarget::Version) => match union {
            Some(TargetUnion::Version(version)) => kv.version.cmp(version),
            _ => kv.version.cmp(&0),
        },
        Ok(CompareTarget::Create) => match union {
            Some(TargetUnion::CreateRevision(revision)) => kv.create_revision.cmp(revision),
            _ => kv.create_revision.cmp(&0),
        },
        Ok(CompareTarget::Mod) => match union {
            Some(TargetUnion::ModRevision(revision)) => kv.mod_revision.cmp(revision),
            _ => kv.mod_revision.cmp(&0),
        },
        Ok(CompareTarget::Lease) => match union {
            Some(TargetUnion::Lease(lease)) => kv.lease.cmp(lease),
            _ => kv.lease.cmp(&0),
        },
        Err(_) => Ordering::Equal,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn compare(target: CompareTarget, result: i32, union: Option<TargetUnion>) -> Compare {
        let target = target as i32;
        Compare {
            result,
            target,
            target_union: union,
            ..Compare::default()
        }
    }

    #[test]
    fn a_missing_key_has_no_value_and_all_its_numbers_are_zero() {
        let equal = CompareResult::Equal as i32;
        let not_equal = CompareResult::NotEqual as i32;
        let empty = Some(TargetUnion::Value(Bytes::new()));
        assert!(!matches_record(
            &compare(CompareTarget::Value, equal, empty.clone()),
            None
        ));
        assert!(!matches_record(
            &compare(CompareTarget::Value, not_equal, empty),
            None
        ));
        let zero = Some(TargetUnion::Version(0));
        assert!(matches_record(
            &compare(CompareTarget::Version, equal, zero),
            None
        ));
        let one = Some(TargetUnion::CreateRevision(1));
        assert!(matches_record(
            &compare(CompareTarget::Create, CompareResult::Less as i32, one),
            None
        ));
        assert!(matches_record(
            &compare(CompareTarget::Lease, equal, None),
            None
        ));
    }

    #[test]
    fn an_operand_of_the_wrong_type_is_zero_and_an_unknown_operator_is_true() {
        let kv = KeyValue {
            version: 3,
            mod_revision: 7,
            ..KeyValue::default()
        };
        let wrong_type = Some(TargetUnion::Version(7));
        let greater = CompareResult::Greater as i32;
        assert!(matches_record(
            &compare(CompareTarget::Mod, greater, wrong_type),
            Some(&kv)
        ));
        assert!(matches_record(
            &compare(CompareTarget::Version, 77, None),
            Some(&kv)
        ));
        let mut unknown = compare(CompareTarget::Version, 0, None);
        unknown.target = 99;
        assert!(matches_record(&unknown, Some(&kv)));
    }
}

//! Checks Txn requests: the number of operations, and each operation of both branches.

use mainstay_proto::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};

use super::{delete_range, overlap, put, range};
use crate::error::Error;

/// Checks all operations of both branches, including nested ones, then looks for keys that are
/// written twice. `ops_max` is `--max-txn-ops`.
pub fn txn(request: &TxnRequest, ops_max: usize) -> Result<(), Error> {
    check_operations(request, ops_max)?;
    overlap::check_branch(&request.success)?;
    overlap::check_branch(&request.failure)?;
    Ok(())
}

/// The length of the longest list (`compare`, `success` or `failure`) is subtracted from `ops_max`. The
/// rest is the limit for each nested txn. So `ops_max` also limits the depth of nesting.
fn check_operations(request: &TxnRequest, ops_max: usize) -> Result<(), Error> {
    let longest = request
        .compare
        .len()
        .max(request.success.len())
        .max(request.failure.len());
    let Some(rest) = ops_max.checked_sub(longest) else {
        return Err(Error::TooManyOps);
    };
    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(Error::EmptyKey);
    }
    request
        .success
        .iter()
        .chain(&request.failure)
        .try_for_each(|op| check_operation(op, rest))
}

fn check_operation(op: &RequestOp, ops_max: usize) -> Result<(), Error> {
    match &op.request {
        Some(Request::RequestRange(request)) => range(request),
        Some(Request::RequestPut(request)) => put(request),
        Some(Request::RequestDeleteRange(request)) => delete_range(request),
        Some(Request::RequestTxn(request)) => check_operations(request, ops_max),
        None => Err(Error::KeyNotFound),
    }
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::{Compare, PutRequest, RangeRequest};

    use super::*;

    fn get(key: &'static str) -> RequestOp {
        let request = RangeRequest {
            key: key.into(),
            ..Default::default()
        };
        RequestOp {
            request: Some(Request::RequestRange(request)),
        }
    }

    fn write(key: String) -> RequestOp {
        let request = PutRequest {
            key: key.into(),
            ..Default::default()
        };
        RequestOp {
            request: Some(Request::RequestPut(request)),
        }
    }

    fn nest(inner: TxnRequest) -> RequestOp {
        RequestOp {
            request: Some(Request::RequestTxn(inner)),
        }
    }

    fn success(ops: Vec<RequestOp>) -> TxnRequest {
        TxnRequest {
            success: ops,
            ..Default::default()
        }
    }

    #[test]
    fn only_the_longest_list_counts() {
        let puts: Vec<_> = (0..128).map(|n| write(format!("k{n}"))).collect();
        let at_limit = TxnRequest {
            success: puts.clone(),
            failure: puts.clone(),
            ..success(vec![])
        };
        assert_eq!(txn(&at_limit, 128), Ok(()));
        let mut over_limit = at_limit;
        over_limit.failure.push(get("k"));
        assert_eq!(txn(&over_limit, 128), Err(Error::TooManyOps));
    }

    #[test]
    fn each_nested_txn_can_use_the_rest_of_the_limit() {
        let mut chain = success(vec![]);
        for _ in 0..128 {
            chain = success(vec![nest(chain)]);
        }
        assert_eq!(txn(&chain, 128), Ok(()));
        let mut deeper = success(vec![get("k")]);
        for _ in 0..128 {
            deeper = success(vec![nest(deeper)]);
        }
        assert_eq!(txn(&deeper, 128), Err(Error::TooManyOps));
        let with_gets = |n| success((0..n).map(|_| get("k")).collect());
        let siblings = success(vec![nest(with_gets(126)), nest(with_gets(126))]);
        assert_eq!(txn(&siblings, 128), Ok(()));
        assert_eq!(
            txn(&success(vec![nest(with_gets(128))]), 128),
            Err(Error::TooManyOps)
        );
    }

    #[test]
    fn both_branches_are_checked() {
        let empty_op = TxnRequest {
            failure: vec![RequestOp::default()],
            ..success(vec![])
        };
        assert_eq!(txn(&empty_op, 128), Err(Error::KeyNotFound));
        let empty_compare = TxnRequest {
            compare: vec![Compare::default()],
            ..success(vec![])
        };
        assert_eq!(txn(&empty_compare, 128), Err(Error::EmptyKey));
        let inner = TxnRequest {
            failure: vec![get("")],
            ..success(vec![])
        };
        assert_eq!(txn(&success(vec![nest(inner)]), 128), Err(Error::EmptyKey));
        assert_eq!(txn(&success(vec![]), 128), Ok(()));
    }
}

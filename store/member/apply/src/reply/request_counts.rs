//! Counts the requests of a batch by operation and result, for metrics.

use mainstay_proto::entry::command::Body;

use crate::{ApplyError, Reply};

/// The operation of a request, named as in etcd's metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Put,
    DeleteRange,
    Txn,
    Compaction,
    LeaseGrant,
    LeaseRevoke,
    Alarm,
    ClusterMemberAttrSet,
    ClusterVersionSet,
    DowngradeInfoSet,
    Authenticate,
    AuthEnable,
    AuthDisable,
    UserAdd,
    UserChangePassword,
    UserDelete,
    UserGrantRole,
    UserRevokeRole,
    RoleAdd,
    RoleDelete,
    RoleGrantPermission,
    RoleRevokePermission,
    StoreChange,
    Replay,
}

impl Operation {
    /// All operations, in the order of their discriminants.
    pub const ALL: [Operation; 24] = [
        Operation::Put,
        Operation::DeleteRange,
        Operation::Txn,
        Operation::Compaction,
        Operation::LeaseGrant,
        Operation::LeaseRevoke,
        Operation::Alarm,
        Operation::ClusterMemberAttrSet,
        Operation::ClusterVersionSet,
        Operation::DowngradeInfoSet,
        Operation::Authenticate,
        Operation::AuthEnable,
        Operation::AuthDisable,
        Operation::UserAdd,
        Operation::UserChangePassword,
        Operation::UserDelete,
        Operation::UserGrantRole,
        Operation::UserRevokeRole,
        Operation::RoleAdd,
        Operation::RoleDelete,
        Operation::RoleGrantPermission,
        Operation::RoleRevokePermission,
        Operation::StoreChange,
        Operation::Replay,
    ];

    pub(crate) fn of(body: &Body) -> Operation {
        match body {
            Body::Put(_) => Operation::Put,
            Body::DeleteRange(_) => Operation::DeleteRange,
            Body::Txn(_) => Operation::Txn,
            Body::Compact(_) => Operation::Compaction,
            Body::LeaseGrant(_) => Operation::LeaseGrant,
            Body::LeaseRevoke(_) => Operation::LeaseRevoke,
            Body::StoreChange(_) => Operation::StoreChange,
            Body::Replay(_) => Operation::Replay,
            Body::Alarm(_) | Body::Stamp(_) => Operation::Alarm,
            Body::Publish(_) => Operation::ClusterMemberAttrSet,
            Body::ClusterVersion(_) => Operation::ClusterVersionSet,
            Body::Downgrade(_) => Operation::DowngradeInfoSet,
            Body::Authenticate(_) => Operation::Authenticate,
            Body::AuthEnable(_) => Operation::AuthEnable,
            Body::AuthDisable(_) => Operation::AuthDisable,
            Body::UserAdd(_) => Operation::UserAdd,
            Body::UserChangePassword(_) => Operation::UserChangePassword,
            Body::UserDelete(_) => Operation::UserDelete,
            Body::UserGrantRole(_) => Operation::UserGrantRole,
            Body::UserRevokeRole(_) => Operation::UserRevokeRole,
            Body::RoleAdd(_) => Operation::RoleAdd,
            Body::RoleDelete(_) => Operation::RoleDelete,
            Body::RoleGrantPermission(_) => Operation::RoleGrantPermission,
            Body::RoleRevokePermission(_) => Operation::RoleRevokePermission,
        }
    }
}

/// Request counts of one batch.
#[derive(Clone, Debug, Default)]
pub struct RequestCounts(Vec<RequestCount>);

/// The number of requests with the same operation and result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestCount {
    pub operation: Operation,
    pub succeeded: bool,
    pub count: u64,
}

impl RequestCounts {
    pub(crate) fn add(&mut self, body: &Body, reply: &Reply) {
        let operation = Operation::of(body);
        // etcd counts a request for a compacted revision as a success too.
        let succeeded = matches!(reply, Ok(_) | Err(ApplyError::Compacted));
        let has_same_labels = |counter: &&mut RequestCount| {
            (counter.operation, counter.succeeded) == (operation, succeeded)
        };
        match self.0.iter_mut().find(has_same_labels) {
            Some(counter) => counter.count += 1,
            None => self.0.push(RequestCount {
                operation,
                succeeded,
                count: 1,
            }),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &RequestCount> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_operations_are_listed_in_the_order_of_their_discriminants() {
        for (number, operation) in Operation::ALL.into_iter().enumerate() {
            assert_eq!(operation as usize, number);
        }
    }

    #[test]
    fn requests_are_counted_by_operation_and_result() {
        let put = Body::Put(Default::default());
        let mut requests = RequestCounts::default();
        requests.add(&put, &Ok(crate::Outcome::Done));
        requests.add(&put, &Err(ApplyError::NoSpace));
        requests.add(&put, &Ok(crate::Outcome::Done));
        let counts: Vec<_> = requests
            .iter()
            .map(|counter| (counter.operation, counter.succeeded, counter.count))
            .collect();
        assert_eq!(
            counts,
            [(Operation::Put, true, 2), (Operation::Put, false, 1)]
        );
    }
}

//! The reasons in the condition `Ready` of users, roles and stores. Each has a line in `docs/reference/conditions.md` that says what to do;
//! a test checks that no line is missing. `reconciler/sessions.rs` has further reasons, for clusters to which the operator
//! cannot connect.

/// The store matches the spec.
pub const RECONCILED: &str = "Reconciled";
/// An older resource declares the same name.
pub const CONFLICT: &str = "Conflict";
/// A role that should be granted does not exist.
pub const ROLE_MISSING: &str = "RoleMissing";
/// A Secret or one of its keys is missing.
pub const SECRET_MISSING: &str = "SecretMissing";
/// The Secret that the operator should write belongs to something else.
pub const SECRET_FOREIGN: &str = "SecretForeign";
/// The CA of the cluster cannot be used.
pub const SECRET_INVALID: &str = "SecretInvalid";
/// The password is longer than the members allow.
pub const PASSWORD_TOO_LONG: &str = "PasswordTooLong";
/// The operator does not issue the certificates of this cluster.
pub const NO_AUTHORITY: &str = "NoAuthority";
/// The cluster does not allow stores in this namespace.
pub const NOT_ALLOWED: &str = "NamespaceNotAllowed";
/// The namespace has as many stores as the cluster allows.
pub const TOO_MANY_STORES: &str = "TooManyStores";
/// A store wants a higher limit than the cluster allows.
pub const LIMIT_TOO_HIGH: &str = "LimitTooHigh";
/// The cluster had the store before, and no longer has it.
pub const STORE_MISSING: &str = "StoreMissing";
/// The store belongs to an earlier namespace with the same name.
pub const OTHER_OWNER: &str = "StoreOfOtherOwner";
/// The store refuses its clients, because it moves or has moved.
pub const STORE_STANDBY: &str = "StoreStandby";
/// The store has reached its quota or its memory.
pub const STORE_FULL: &str = "StoreFull";
/// All stores together have reached the quota of the cluster.
pub const CLUSTER_FULL: &str = "ClusterFull";
/// The cluster has a CORRUPT alarm.
pub const CLUSTER_CORRUPT: &str = "ClusterCorrupt";
/// The store has a CORRUPT alarm of its own.
pub const STORE_CORRUPT: &str = "StoreCorrupt";
/// The store refuses a change.
pub const REFUSED: &str = "StoreRefused";
/// The store does not answer.
pub const UNREACHABLE: &str = "StoreUnreachable";
/// The API server refuses a request, or does not answer.
pub const API_SERVER: &str = "ApiServer";
/// For events: a change by somebody else was corrected.
pub const DRIFTED: &str = "Drifted";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconciler::sessions::{AUTH_DISABLED, STANDBY};

    #[test]
    fn the_readme_explains_every_reason() {
        let page = std::fs::read_to_string("../../docs/reference/conditions.md").unwrap();
        let (_, section) = page.split_once("## Users and roles").unwrap();
        for reason in [
            RECONCILED,
            CONFLICT,
            ROLE_MISSING,
            SECRET_MISSING,
            SECRET_FOREIGN,
            SECRET_INVALID,
            PASSWORD_TOO_LONG,
            NO_AUTHORITY,
            AUTH_DISABLED,
            NOT_ALLOWED,
            TOO_MANY_STORES,
            LIMIT_TOO_HIGH,
            STORE_MISSING,
            OTHER_OWNER,
            STANDBY,
            STORE_STANDBY,
            STORE_FULL,
            CLUSTER_FULL,
            CLUSTER_CORRUPT,
            STORE_CORRUPT,
            REFUSED,
            UNREACHABLE,
            API_SERVER,
            DRIFTED,
        ] {
            assert!(section.contains(&format!("| `{reason}` |")), "{reason}");
        }
    }
}

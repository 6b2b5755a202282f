//! The versions of etcd whose data Mainstay accepts.

use crate::Error;

/// The major and the minor number of a version.
pub type Series = (u64, u64);

/// The newest etcd whose buckets and rows are known. Those of 3.8 are the same as those of 3.7.
pub const NEWEST: Series = (3, 8);

pub fn series(version: &str) -> Option<Series> {
    let mut parts = version.split('.').map(str::parse);
    Some((parts.next()?.ok()?, parts.next()?.ok()?))
}

/// Refuses a storage version whose rows may have a meaning that this release does not know. Before 3.6, etcd had none.
pub fn check(version: &str) -> Result<Option<Series>, Error> {
    match series(version) {
        Some(series) if series <= NEWEST => Ok(Some(series)),
        None if version.is_empty() => Ok(None),
        _ => Err(Error::UnknownVersion(version.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_versions_are_accepted() {
        for known in ["", "3.6.0", "3.7.1", "3.8.0", "3.8.0-alpha.0"] {
            check(known).unwrap();
        }
        for unknown in ["3.9.0", "3.10.0", "4.0.0", "3", "next"] {
            let error = check(unknown).unwrap_err().to_string();
            assert!(error.contains(unknown) && error.contains("etcdutl migrate"));
        }
    }
}

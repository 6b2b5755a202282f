//! Texts that other programs wait for in the log. `docs/logs.md` lists these programs.
//!
//! Bitnami's entry point deletes the data directory when it sees some of these texts anywhere in
//! the log. So the member writes them only where it means them, and a client cannot write them.

use crate::data_dir::foreign_data::{self, ETCD_DB, ETCD_SNAP};
use crate::data_dir::{DataDirError, MEMBER};
use crate::settings::Settings;

/// The target of an error that ends the process. Its line has the level `fatal`.
pub const FATAL: &str = "mainstay::fatal";

/// Programs also wait for `"level":"fatal"` and `"error":"cluster ID mismatch"`. No field can
/// contain those, because quotes in a field are escaped.
const PHRASES: [&str; 5] = [
    "the member has been permanently removed from the cluster",
    "ignored streaming request; ID mismatch",
    "established TCP streaming connection with remote peer",
    "ready to serve client requests",
    "ready to downgrade",
];

/// Replaces the spaces of each awaited phrase in the text of a field with underscores.
pub fn disarm(mut text: String) -> String {
    for phrase in PHRASES {
        if text.contains(phrase) {
            text = text.replace(phrase, &phrase.replace(' ', "_"));
        }
    }
    text
}

/// Whether the member has refused its own data. That data may be whole again after a mount or with
/// another program, or may be the only copy of some writes. So no program must delete it.
pub fn is_about_data(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.is::<mainstay_raft::DataError>()
            || cause.is::<mainstay_raft::IdentityError>()
            || cause.is::<DataDirError>()
            || cause.is::<mainstay_wal::Error>()
            || cause.is::<mainstay_mvcc::Error>()
    })
}

/// Whether the directories hold data that is not the data of this member, such as that of etcd.
/// The cluster cannot give such data back, so a failed start must not make a program delete it.
pub fn has_foreign_data(settings: &Settings) -> bool {
    let (data_dir, wal_dir) = (&settings.data_dir, settings.wal_dir.as_deref());
    if foreign_data::has_member(data_dir) {
        return data_dir.join(MEMBER).join(ETCD_SNAP).join(ETCD_DB).exists();
    }
    foreign_data::find(data_dir, wal_dir, settings.join).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_of_the_data_is_recognised_below_its_context() {
        let newer = mainstay_mvcc::Error::NewerFormat {
            found: 2,
            supported: 1,
        };
        assert!(is_about_data(&anyhow::Error::new(newer).context("start")));
        assert!(!is_about_data(&anyhow::anyhow!("address in use")));
    }
}

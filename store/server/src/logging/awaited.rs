//! Texts that other programs wait for in the log. `docs/logs.md` lists these programs.
//!
//! Bitnami's entry point deletes the data directory when it sees some of these texts anywhere in
//! the log. So the member writes them only where it means them, and a client cannot write them.

use crate::data_dir::MEMBER;
use crate::foreign_data::{self, ETCD_DB, ETCD_SNAP};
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

/// Whether the directories hold data that is not the data of this member, such as that of etcd.
/// The cluster cannot give such data back, so a failed start must not make a program delete it.
pub fn has_foreign_data(settings: &Settings) -> bool {
    let (data_dir, wal_dir) = (&settings.data_dir, settings.wal_dir.as_deref());
    if foreign_data::has_member(data_dir) {
        return data_dir.join(MEMBER).join(ETCD_SNAP).join(ETCD_DB).exists();
    }
    foreign_data::find(data_dir, wal_dir, settings.join).is_some()
}

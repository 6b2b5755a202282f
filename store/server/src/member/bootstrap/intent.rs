//! Reads the file with the membership intent (`store/common/intent`), and saves the incarnation of the member next to its data.
//! The incarnation is a number that grows each time the member starts again without its old data.
//!
//! If the intent does not match the data directory, the process keeps running but is not ready, and `/readyz`
//! returns the reason.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use mainstay_intent::Intent;
use mainstay_intent::reason::{self, Cause, Reason};
use mainstay_raft::{BootstrapError, IdentityError, JoinError, identity};

use crate::data_dir::{LOG_MARK, STORE};
use crate::flags::cluster::{self, Members};

/// Time between two reads of the file.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// File in the member's directory with the incarnation of its data.
const INCARNATION: &str = "incarnation";

/// Reads the intent file. The text of an error is meant to be reported as the reason why the member is not ready.
pub fn read(path: &Path) -> Result<Intent, String> {
    let text = fs::read_to_string(path).map_err(|error| error.to_string());
    let intent = text.and_then(|text| {
        let intent = Intent::parse(&text)?;
        members(&intent).map(|_| intent)
    });
    intent.map_err(|reason| format!("intent {}: {reason}", path.display()))
}

/// The members in the intent, which replace those of `--initial-cluster`.
pub fn members(intent: &Intent) -> Result<Option<Members>, String> {
    let parse = |text| cluster::parse(text).map_err(|reason| format!("initialCluster: {reason}"));
    intent.initial_cluster.as_deref().map(parse).transpose()
}

/// The incarnation of the data in a member's directory; 0 if none was saved.
pub fn incarnation(member_dir: &Path) -> Result<u64, String> {
    let path = member_dir.join(INCARNATION);
    match fs::read_to_string(&path).map(|text| text.trim().parse()) {
        Ok(Ok(incarnation)) => Ok(incarnation),
        Ok(Err(_)) => Err(format!("{} does not contain a number", path.display())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(error) => Err(format!("{}: {error}", path.display())),
    }
}

/// The reason that a member reports if it has lost a part of its data.
pub fn data_lost(details: impl std::fmt::Display) -> Reason {
    Cause::DataLost.with_text(format!(
        "this member has {} or incomplete: {details}",
        reason::DATA_LOST
    ))
}

/// The reason that a member reports if its cluster does not let it join.
pub fn refused_join(error: &JoinError) -> Reason {
    match error {
        JoinError::Unreachable(_) => Cause::NoClusterFound.with_text(error),
        JoinError::Mismatch { .. } => Cause::MembersDiffer.with_text(error),
        JoinError::AlreadyBootstrapped { .. } => Cause::DataLost.with_text(error),
        JoinError::OlderMember(older) => older.reason(),
        JoinError::NotListed(_) => error.to_string().into(),
    }
}

/// The reason that a member reports if it cannot form its cluster.
pub fn refused_bootstrap(error: &BootstrapError) -> Reason {
    match error {
        BootstrapError::AlreadyBootstrapped { .. } => Cause::DataLost.with_text(error),
        BootstrapError::OtherData { .. } | BootstrapError::Raft(_) => error.to_string().into(),
    }
}

/// Returns the reason if a member has run in this directory with an intent, and has lost its identity.
pub fn lost_identity(member_dir: &Path) -> Option<Reason> {
    let has = |name| member_dir.join(name).exists();
    let has_store = member_dir
        .join(STORE)
        .join(mainstay_mvcc::POINTER_FILE)
        .exists();
    let has_run = has(INCARNATION) && (has(LOG_MARK) || has_store);
    let is_lost = matches!(
        identity::load(member_dir),
        Ok(None) | Err(IdentityError::Format { .. })
    );
    (has_run && is_lost).then(|| {
        data_lost(format_args!(
            "the identity file in {} is missing or damaged; remove the member from the cluster and add it again",
            member_dir.display()
        ))
    })
}

/// Saves the incarnation durably.
pub fn save_incarnation(member_dir: &Path, incarnation: u64) -> std::io::Result<()> {
    mainstay_durable::write(&member_dir.join(INCARNATION), format!("{incarnation}\n"))
}

/// Renames a directory with old data: appends the incarnation of the data, as in `member.3`. Returns the new path.
pub fn rename_old_data(dir: &Path, incarnation: u64) -> std::io::Result<PathBuf> {
    let renamed = dir.with_added_extension(incarnation.to_string());
    fs::rename(dir, &renamed)?;
    Ok(renamed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.json");
        let json = r#"{"mode": "join", "incarnation": 1, "initialCluster": "a"}"#;
        for (text, expected) in [("", "a.json: EOF"), (json, "a.json: initialCluster: empty")] {
            fs::write(&path, text).unwrap();
            let error = read(&path).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        fs::write(&path, json.replace("\"a\"", "\"a=http://h:1\"")).unwrap();
        let expected = vec![("a".to_owned(), vec!["http://h:1".to_owned()])];
        assert_eq!(members(&read(&path).unwrap()), Ok(Some(expected)));
    }

    #[test]
    fn an_identity_is_lost_only_if_the_member_has_run() {
        let dir = tempfile::tempdir().unwrap();
        save_incarnation(dir.path(), 1).unwrap();
        assert_eq!(
            lost_identity(dir.path()),
            None,
            "an interrupted first start"
        );
        fs::write(dir.path().join(LOG_MARK), "").unwrap();
        assert!(lost_identity(dir.path()).is_some());
        for (text, is_lost) in [
            ("", true),
            ("mainstay-identity 3\n", false),
            ("mainstay-identity 1\nmember 1\ncluster 2\n", false),
        ] {
            fs::write(dir.path().join("identity"), text).unwrap();
            assert_eq!(lost_identity(dir.path()).is_some(), is_lost, "{text}");
        }
    }

    #[test]
    fn the_incarnation_is_saved_and_old_data_is_moved() {
        let dir = tempfile::tempdir().unwrap();
        let member = dir.path().join("member");
        fs::create_dir(&member).unwrap();
        assert_eq!(incarnation(&member), Ok(0));
        save_incarnation(&member, 3).unwrap();
        assert_eq!(incarnation(&member), Ok(3));
        let renamed = rename_old_data(&member, 3).unwrap();
        assert!(renamed.ends_with("member.3") && renamed.exists() && !member.exists());
    }
}

//! Finds data of another member, or of etcd, in the directories that a new member is started with, and
//! explains what to do. If there is such data, the member does not form a new cluster, because the new cluster
//! would not contain this data.

use std::fs;
use std::path::{Path, PathBuf};

use mainstay_mvcc::POINTER_FILE;

use super::{MEMBER, STORE, WAL, etcd_guard, new_dir, parent};

/// How many levels of subdirectories are searched. This is enough to find a member that was copied
/// into a subdirectory, such as `a/b/member/snap/db`.
const DEPTH_MAX: usize = 5;
/// Largest number of directory entries that are checked. A normal data directory has a few dozen.
const ENTRIES_MAX: usize = 10_000;

/// Directory with etcd's database and snapshots, in the member's directory.
pub const ETCD_SNAP: &str = "snap";
pub const ETCD_DB: &str = "db";

/// Number of hexadecimal digits in the file names of log segments and snapshots, in Mainstay and in etcd.
const HEX_DIGITS: usize = 16;

/// Data that does not belong to this member.
#[derive(Debug, PartialEq, Eq)]
pub enum ForeignData {
    /// A complete, stopped etcd member.
    Etcd { database: PathBuf },
    /// Anything else, with an explanation of what to do.
    Other { found: PathBuf, help: String },
}

impl ForeignData {
    /// The error message: why the member does not start, and how to use the data.
    pub fn error_message(&self, data_dir: &Path) -> String {
        let (found, help) = match self {
            ForeignData::Etcd { database } => (
                database,
                "start with --import-etcd-data to import it (its files are not deleted)".to_owned(),
            ),
            ForeignData::Other { found, help } => (found, help.clone()),
        };
        format!(
            "data directory {} contains data of another member: {}. A new cluster would not contain this data; {help}, or set \
             another --data-dir",
            data_dir.display(),
            found.display()
        )
    }
}

/// Whether the data directory has a member, of Mainstay or of etcd. Then all `--initial-*` flags are ignored.
pub fn has_member(data_dir: &Path) -> bool {
    let member = data_dir.join(MEMBER);
    let snap = member.join(ETCD_SNAP);
    member.join("identity").exists()
        || (snap.join(ETCD_DB).exists() && !etcd_guard::is_unused(&snap))
}

/// Searches the directories of a member that has no `identity` file yet. `joins` is true if the member joins a running cluster.
/// A joining member gets its data from the cluster, so the search covers only the subdirectory `member` and the log.
pub fn find(data_dir: &Path, wal_dir: Option<&Path>, joins: bool) -> Option<ForeignData> {
    let member = data_dir.join(MEMBER);
    let incomplete = data_dir.join(new_dir::INCOMPLETE);
    if incomplete.exists() {
        let help = "a restore has not finished there: wait for it, or run it again".to_owned();
        return Some(ForeignData::Other {
            found: incomplete,
            help,
        });
    }
    let default_log = member.join(WAL);
    let log = wal_dir.unwrap_or(&default_log);
    let database = member.join(ETCD_SNAP).join(ETCD_DB);
    if database.exists() {
        return Some(match has_file(log, is_etcd_segment) {
            true => ForeignData::Etcd { database },
            false => missing_log(database, log),
        });
    }
    for file in [
        member.join(STORE).join(POINTER_FILE),
        member.join("removed"),
    ] {
        if file.exists() {
            let help = format!(
                "{} is missing, so the copy is incomplete: copy the member's whole directory",
                member.join("identity").display()
            );
            return Some(ForeignData::Other { found: file, help });
        }
    }
    for log in [log, &default_log] {
        if let Some(found) = find_file(log, |name| is_own_segment(name) || is_etcd_segment(name)) {
            let help = "it is a log without its database: copy the member's whole directory, or move the log away";
            let help = help.to_owned();
            return Some(ForeignData::Other { found, help });
        }
    }
    let mut entries_left = ENTRIES_MAX;
    let search_root = if joins { member } else { data_dir.to_owned() };
    let found = search(&search_root, DEPTH_MAX, &mut entries_left)?;
    let help = instructions(data_dir, &found);
    Some(ForeignData::Other { found, help })
}

fn missing_log(database: PathBuf, log: &Path) -> ForeignData {
    let help = format!(
        "there is no log of etcd in {}: if it is in another directory, give --wal-dir and --import-etcd-data; if it is lost, \
         `mainstay snapshot restore --skip-hash-check {} --data-dir NEW` creates a new cluster from the database",
        log.display(),
        database.display()
    );
    ForeignData::Other {
        found: database,
        help,
    }
}

/// The first file below `dir` that only a member of etcd or Mainstay writes.
fn search(dir: &Path, depth: usize, entries_left: &mut usize) -> Option<PathBuf> {
    // Ignore directories that cannot be listed, such as `lost+found`.
    let mut entries: Vec<_> = fs::read_dir(dir).ok()?.flatten().collect();
    entries.sort_by_key(fs::DirEntry::file_name);
    let mut directories = Vec::new();
    for entry in entries {
        *entries_left = entries_left.checked_sub(1)?;
        let (path, name) = (entry.path(), entry.file_name());
        let name = name.to_string_lossy();
        // Follow links: a volume may be linked into the directory.
        if path.is_dir() {
            if !is_moved_data(&name) {
                directories.push(path);
            }
        } else if is_own_store(&path) || is_etcd_file(&path, &name) {
            return Some(path);
        }
    }
    let depth = depth.checked_sub(1)?;
    let mut directories = directories.iter();
    directories.find_map(|dir| search(dir, depth, entries_left))
}

fn is_own_store(file: &Path) -> bool {
    file.ends_with(Path::new(STORE).join(POINTER_FILE))
}

fn is_etcd_file(file: &Path, name: &str) -> bool {
    let is_database = file.ends_with(Path::new(ETCD_SNAP).join(ETCD_DB));
    is_database || is_etcd_segment(name) || is_etcd_snapshot(name)
}

/// What the user can do with a file that [`search`] has found.
fn instructions(data_dir: &Path, found: &Path) -> String {
    let member = parent(parent(found));
    match is_own_store(found) {
        true => instructions_for_mainstay(data_dir, member),
        false => instructions_for_etcd(data_dir, member),
    }
}

fn instructions_for_mainstay(data_dir: &Path, member: &Path) -> String {
    if member.ends_with(MEMBER) {
        let directory = parent(member).display();
        return format!("start with --data-dir={directory} to use it");
    }
    format!(
        "move the files of the member from {} to {} to use them, or move them out of the data directory",
        member.display(),
        data_dir.join(MEMBER).display()
    )
}

fn instructions_for_etcd(data_dir: &Path, member: &Path) -> String {
    let has_database = member.join(ETCD_SNAP).join(ETCD_DB).exists();
    if !has_database {
        return "it belongs to an etcd member without its database: move it away if you do not need it".to_owned();
    }
    match (
        member.file_name().is_some_and(|name| name == MEMBER),
        member.parent(),
    ) {
        (true, Some(directory)) => format!(
            "start with --data-dir={} --import-etcd-data to import it",
            directory.display()
        ),
        _ if member == data_dir => format!(
            "move the directories snap and wal into {} and start with --import-etcd-data to import them, or move them out of the data directory",
            data_dir.join(MEMBER).display()
        ),
        _ => format!(
            "move {} to {} and start with --import-etcd-data to import it, or move it out of the data directory",
            member.display(),
            data_dir.join(MEMBER).display()
        ),
    }
}

fn has_file(dir: &Path, matches: impl Fn(&str) -> bool) -> bool {
    find_file(dir, matches).is_some()
}

pub fn find_file(dir: &Path, matches: impl Fn(&str) -> bool) -> Option<PathBuf> {
    let mut entries = fs::read_dir(dir).ok()?.flatten();
    let found = entries.find(|entry| matches(&entry.file_name().to_string_lossy()));
    found.map(|entry| entry.path())
}

/// `<sequence>-<index>.wal`
pub fn is_etcd_segment(name: &str) -> bool {
    name.strip_suffix(".wal").is_some_and(are_two_numbers)
}

/// `<sequence>.wal`
pub fn is_own_segment(name: &str) -> bool {
    name.strip_suffix(".wal").is_some_and(is_number)
}

/// `<term>-<index>.snap` and `<index>.snap.db`
fn is_etcd_snapshot(name: &str) -> bool {
    name.strip_suffix(".snap").is_some_and(are_two_numbers)
        || name.strip_suffix(".snap.db").is_some_and(is_number)
}

/// `member.<number>`: a directory with old data that was renamed because of a membership intent.
fn is_moved_data(name: &str) -> bool {
    let number = name.strip_prefix("member.");
    number.is_some_and(|number| number.parse::<u64>().is_ok())
}

fn are_two_numbers(stem: &str) -> bool {
    stem.split_once('-')
        .is_some_and(|(first, second)| is_number(first) && is_number(second))
}

fn is_number(text: &str) -> bool {
    text.len() == HEX_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: &str = "0000000000000000-0000000000000000.wal";
    const SNAPSHOT: &str = "0000000000000001-0000000000000003.snap";

    fn dir_with(files: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for file in files {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        dir
    }

    #[test]
    fn files_that_are_not_member_data_are_ignored() {
        for files in [
            &[][..],
            &["lost+found/x"],
            &["member/lock", "member/x.tmp"],
            &["backup.db", "etcd.log", "fixtures/client/cert.pem"],
            &["member.2/snap/db"],
        ] {
            let dir = dir_with(files);
            assert_eq!(find(dir.path(), None, false), None, "{files:?}");
            assert_eq!(find(&dir.path().join("new"), None, false), None);
        }
    }

    #[test]
    fn a_complete_etcd_member_can_be_imported() {
        let dir = dir_with(&["member/snap/db", &format!("member/wal/{SEGMENT}")]);
        for joins in [false, true] {
            let found = find(dir.path(), None, joins).unwrap();
            assert!(matches!(found, ForeignData::Etcd { .. }), "{found:?}");
            assert!(
                found
                    .error_message(dir.path())
                    .contains("--import-etcd-data")
            );
        }
        let separate = dir_with(&["data/member/snap/db", &format!("log/{SEGMENT}")]);
        let (data, log) = (separate.path().join("data"), separate.path().join("log"));
        let found = find(&data, Some(&log), false);
        assert!(matches!(found, Some(ForeignData::Etcd { .. })), "{found:?}");
        let message = find(&data, None, false).unwrap().error_message(&data);
        assert!(message.contains("give --wal-dir"), "{message}");
    }

    #[test]
    fn a_real_store_is_found_in_any_directory() {
        for (member, help) in [
            ("member", "the copy is incomplete"),
            ("default.etcd/member", "default.etcd to use it"),
            ("member.bak", "member.bak to "),
            ("", "move the files of the member"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let options = mainstay_mvcc::Options::new(dir.path().join(member).join(STORE));
            drop(mainstay_mvcc::Store::open(options).unwrap());
            let found = find(dir.path(), None, false).expect(member);
            let message = found.error_message(dir.path());
            assert!(message.contains(help), "{member}: {message}");
        }
    }

    #[test]
    fn data_in_unexpected_directories_is_found_and_explained() {
        let segment = |dir: &str| format!("{dir}/{SEGMENT}");
        for (files, help) in [
            (
                vec!["default.etcd/member/snap/db".to_owned()],
                "default.etcd --import-etcd-data",
            ),
            (vec!["member.bak/snap/db".into()], "member.bak to "),
            (
                vec!["snap/db".into(), segment("wal")],
                "move the directories snap and wal into",
            ),
            (
                vec!["snap/db".into(), segment("wal")],
                "and start with --import-etcd-data",
            ),
            (vec![segment("member/wal")], "a log without its database"),
            (
                vec![format!("member/snap/{SNAPSHOT}")],
                "without its database",
            ),
            (
                vec!["member/wal/0000000000000001.wal".into()],
                "a log without",
            ),
        ] {
            let names: Vec<&str> = files.iter().map(String::as_str).collect();
            let dir = dir_with(&names);
            let message = find(dir.path(), None, false)
                .unwrap()
                .error_message(dir.path());
            assert!(message.contains(help), "{files:?}: {message}");
        }
        // A member that joins a cluster gets its data from the others.
        let renamed = dir_with(&["member.bak/snap/db"]);
        assert_eq!(find(renamed.path(), None, true), None);
    }
}

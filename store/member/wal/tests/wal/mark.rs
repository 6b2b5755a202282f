//! A log that is missing, incomplete, older or that of another member does not open.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use mainstay_wal::{CheckedLog, Error, MarkOptions, Options, Wal};
use tempfile::TempDir;

use crate::support::{self, all, append, copy_dir, entries, id, segments, wait};

struct Member(TempDir);

impl Member {
    fn new() -> Member {
        Member(tempfile::tempdir().unwrap())
    }

    /// A member whose closed log has this many entries, each in a batch of its own.
    fn with_entries(count: u64) -> Member {
        let member = Member::new();
        write(&member.open().unwrap(), 0..count);
        member
    }

    fn log(&self) -> PathBuf {
        self.0.path().join("wal")
    }

    fn mark(&self) -> PathBuf {
        self.0.path().join("mark")
    }

    fn options(&self, owner: u64, accept_loss: bool) -> Options {
        let mark = MarkOptions {
            path: self.mark(),
            owner,
            accept_loss,
        };
        Options {
            mark: Some(mark),
            ..support::options(&self.log())
        }
    }

    fn open(&self) -> Result<Wal, Error> {
        Wal::open(self.options(1, false))
    }

    /// Opens the log as a release without marks does.
    fn open_without_mark(&self) -> Wal {
        support::open(&self.log())
    }

    /// The error of opening the log, which must not change a file.
    fn refusal(&self) -> Error {
        let before = files(self.0.path());
        let error = self.open().err().expect("the log was opened");
        assert!(before == files(self.0.path()), "a file was changed");
        error
    }

    fn copy_log(&self) -> TempDir {
        let copy = tempfile::tempdir().unwrap();
        copy_dir(&self.log(), copy.path());
        copy
    }

    fn replace_log(&self, with: &Path) {
        fs::remove_dir_all(self.log()).unwrap();
        copy_dir(with, &self.log());
    }
}

fn write(wal: &Wal, indices: std::ops::Range<u64>) {
    for index in indices {
        append(wal, entries(1, index..index + 1, 10));
    }
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        }
        found.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    found
}

#[test]
fn a_missing_log_is_refused_until_it_is_back() {
    let member = Member::with_entries(3);
    let unmounted = member.0.path().join("unmounted");
    fs::rename(member.log(), &unmounted).unwrap();
    assert!(matches!(member.refusal(), Error::Missing { .. }));
    fs::create_dir(member.log()).unwrap();
    assert!(matches!(member.refusal(), Error::Missing { .. }));
    fs::rename(&unmounted, member.log()).unwrap();
    assert_eq!(all(&member.open().unwrap()).len(), 3);
}

#[test]
fn no_segment_may_be_missing_or_empty() {
    let member = Member::with_entries(40);
    let complete = member.copy_log();
    assert_eq!(segments(&member.log()).len(), 3);
    for segment in segments(&member.log()) {
        fs::write(&segment, "").unwrap();
        member.refusal();
        fs::remove_file(&segment).unwrap();
        member.refusal();
        member.replace_log(complete.path());
    }
    assert_eq!(all(&member.open().unwrap()).len(), 40);
}

#[test]
fn the_oldest_segment_is_missed_even_if_no_entry_follows_it() {
    let member = Member::with_entries(5);
    let wal = member.open().unwrap();
    wait(|done| wal.purge(id(1, 1), done)).unwrap();
    while segments(&member.log()).len() < 2 {
        wait(|done| wal.save_vote(Bytes::from_static(b"vote"), done)).unwrap();
    }
    wal.close();
    fs::remove_file(&segments(&member.log())[0]).unwrap();
    let error = member.refusal().to_string();
    assert!(error.contains("with entry 4 is missing"), "{error}");
}

#[test]
fn an_older_copy_is_refused_even_if_it_lacks_only_a_vote() {
    let member = Member::with_entries(3);
    let copy = member.copy_log();
    let wal = member.open().unwrap();
    wait(|done| wal.save_vote(Bytes::from_static(b"vote"), done)).unwrap();
    wal.close();
    member.replace_log(copy.path());
    assert!(matches!(member.refusal(), Error::Incomplete { .. }));
}

#[test]
fn the_mark_follows_a_log_that_is_never_closed() {
    let member = Member::with_entries(3);
    let killed = Member::new();
    copy_dir(&member.log(), &killed.log());
    let wal = member.open().unwrap();
    write(&wal, 3..4);
    let begun = Instant::now();
    loop {
        fs::copy(member.mark(), killed.mark()).unwrap();
        let checked = CheckedLog::read(killed.options(1, false), |_, _, _| {});
        if matches!(checked, Err(Error::Incomplete { .. })) {
            return;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "no new mark");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn the_log_of_another_member_is_refused_even_if_a_loss_is_accepted() {
    for (count, purged) in [(1, None), (40, None), (60, Some(55))] {
        let (member, other) = (Member::with_entries(3), Member::with_entries(count));
        if let Some(index) = purged {
            let wal = other.open().unwrap();
            wait(|done| wal.purge(id(1, index), done)).unwrap();
        }
        member.replace_log(&other.log());
        assert!(matches!(member.refusal(), Error::Foreign { .. }));
        assert!(Wal::open(member.options(1, true)).is_err());
        fs::remove_file(member.log().join("log-id")).unwrap();
        assert!(matches!(member.refusal(), Error::Foreign { .. }));
    }
    let member = Member::with_entries(1);
    let opened = Wal::open(member.options(2, false));
    assert!(matches!(opened, Err(Error::Foreign { .. })));
}

#[test]
fn a_lost_mark_is_refused_and_a_lost_id_is_written_again() {
    let member = Member::with_entries(3);
    let id_file = member.log().join("log-id");
    fs::remove_file(&id_file).unwrap();
    drop(member.open().unwrap());
    let mark = fs::read_to_string(member.mark()).unwrap();
    for damaged in [String::new(), mark.replacen(" 0", " 1", 1)] {
        fs::write(member.mark(), damaged).unwrap();
        assert!(matches!(member.refusal(), Error::NoMark { .. }));
    }
    fs::write(member.mark(), mark.replace("mark 1", "mark 2")).unwrap();
    assert!(matches!(member.refusal(), Error::Version { found: 2, .. }));
    fs::remove_file(member.mark()).unwrap();
    assert!(matches!(member.refusal(), Error::NoMark { .. }));
    // What the error advises.
    fs::remove_file(&id_file).unwrap();
    assert_eq!(all(&member.open().unwrap()).len(), 3);
}

#[test]
fn a_release_without_marks_can_write_the_log_before_and_in_between() {
    let member = Member::new();
    write(&member.open_without_mark(), 0..3);
    write(&member.open().unwrap(), 3..6);
    let old = member.open_without_mark();
    write(&old, 6..70);
    wait(|done| old.purge(id(1, 65), done)).unwrap();
    wait(|done| old.truncate_after(Some(67), done)).unwrap();
    old.close();
    assert_eq!(all(&member.open().unwrap()), entries(1, 66..68, 10));
    assert_eq!(all(&member.open().unwrap()), entries(1, 66..68, 10));
}

#[test]
fn an_accepted_loss_is_not_reported_again() {
    let member = Member::with_entries(3);
    let copy = member.copy_log();
    write(&member.open().unwrap(), 3..40);
    member.replace_log(copy.path());
    drop(Wal::open(member.options(1, true)).unwrap());
    assert_eq!(all(&member.open().unwrap()).len(), 3);
    fs::remove_dir_all(member.log()).unwrap();
    drop(Wal::open(member.options(1, true)).unwrap());
    assert_eq!(all(&member.open().unwrap()).len(), 0);
}

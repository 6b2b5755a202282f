use std::fs;
use std::path::PathBuf;
use std::sync::mpsc::channel;

use mainstay_apply::LogPosition;
use mainstay_mvcc::Store;
use mainstay_proto::entry::Command;
use mainstay_wal::{Callback, Entry, EntryId, MarkOptions};

use super::*;
use crate::codec::KIND_COMMAND;
use crate::{InitialCluster, Peer};

/// The data of a stopped member. Its log has no mark, as with the releases before marks.
struct Data(tempfile::TempDir);

impl Data {
    fn new() -> Data {
        Data(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn open_log(&self) -> Wal {
        let options = mainstay_wal::Options {
            zero_next_segment: false,
            ..mainstay_wal::Options::new(self.path("wal"))
        };
        Wal::open(options).unwrap()
    }

    /// Writes a vote, and commands with these formats from index 0 on.
    fn with_log(self, formats: &[u32], purged: Option<u64>) -> Data {
        let wal = self.open_log();
        wait(|done| wal.save_vote(Default::default(), done));
        for (index, format) in (0..).zip(formats) {
            wait(|done| wal.append(vec![command(index, *format)], done));
        }
        if let Some(index) = purged {
            wait(|done| wal.purge(EntryId { term: 2, index }, done));
        }
        self
    }

    fn with_store(self, applied: Option<AppliedPosition>) -> Data {
        let options = mainstay_mvcc::Options::new(self.path("store"));
        let (store, mut writer) = Store::open(options).unwrap();
        if let Some(applied) = applied {
            writer.begin().commit(applied.encode()).unwrap();
            store.flush().unwrap();
        }
        self
    }

    fn options(&self, accept_loss: bool) -> mainstay_wal::Options {
        let mark = MarkOptions {
            path: self.path("mark"),
            owner: 1,
            accept_loss,
        };
        mainstay_wal::Options {
            mark: Some(mark),
            zero_next_segment: false,
            ..mainstay_wal::Options::new(self.path("wal"))
        }
    }

    /// The result without and with `--force-new-cluster`.
    fn results(&self) -> [&'static str; 2] {
        [false, true].map(
            |force| match check_data(self.options(force), &self.path("store")) {
                Ok(_) => "starts",
                Err(DataError::Lost(..)) => "lost",
                Err(DataError::Newer(_)) => "newer",
                Err(error) => panic!("{error}"),
            },
        )
    }
}

fn wait(change: impl FnOnce(Callback) -> Result<(), mainstay_wal::Error>) {
    let (done, durable) = channel();
    change(Box::new(move |result| done.send(result).unwrap())).unwrap();
    durable.recv().unwrap().unwrap();
}

fn command(index: u64, format: u32) -> Entry {
    let command = Command {
        format,
        ..Command::default()
    };
    Entry {
        id: EntryId { term: 2, index },
        kind: KIND_COMMAND,
        payload: command.encode_to_vec().into(),
    }
}

fn restored() -> Option<AppliedPosition> {
    let initial = InitialCluster {
        members: vec![Peer {
            name: "a".into(),
            peer_urls: vec!["http://a:1".into()],
            joining: false,
            lasting: false,
        }],
        token: String::new(),
    };
    Some(initial.initial_position())
}

fn applied(index: u64) -> Option<AppliedPosition> {
    let log = Some(LogPosition { term: 2, index });
    restored().map(|initial| AppliedPosition { log, ..initial })
}

#[test]
fn the_states_that_a_crash_or_a_restore_leaves_can_start() {
    let with_empty_log = |data: Data| {
        drop(data.open_log());
        data
    };
    let whole_log = || Data::new().with_log(&[1; 9], None);
    for (state, data) in [
        ("new", Data::new()),
        ("first start, before the store", with_empty_log(Data::new())),
        ("first start", with_empty_log(Data::new()).with_store(None)),
        ("restored", Data::new().with_store(restored())),
        (
            "restored, first start",
            with_empty_log(Data::new().with_store(restored())),
        ),
        (
            "imported",
            Data::new().with_log(&[], Some(7)).with_store(applied(7)),
        ),
        (
            "snapshot, before the purge",
            Data::new().with_log(&[], None).with_store(applied(70)),
        ),
        ("store never flushed", whole_log().with_store(None)),
        ("the log replaces a lost store", whole_log()),
    ] {
        assert_eq!(data.results(), ["starts"; 2], "{state}");
    }
}

#[test]
fn a_store_without_its_log_starts_only_by_force() {
    let data = Data::new().with_store(applied(5));
    assert_eq!(data.results(), ["lost", "starts"]);
    assert!(!data.path("wal").exists());
    drop(data.open_log());
    assert_eq!(data.results(), ["lost", "starts"], "a log without a vote");
}

#[test]
fn a_restored_store_needs_its_log_once_it_has_had_one() {
    let data = Data::new().with_store(restored());
    drop(Wal::open(data.options(false)).unwrap());
    fs::remove_dir_all(data.path("wal")).unwrap();
    assert_eq!(data.results(), ["lost", "starts"]);
}

#[test]
fn force_does_not_make_a_new_member_of_one_that_has_lost_everything() {
    assert_eq!(Data::new().with_store(None).results(), ["lost"; 2]);
    let data = Data::new();
    drop(Wal::open(data.options(false)).unwrap());
    fs::remove_dir_all(data.path("wal")).unwrap();
    assert_eq!(data.results(), ["lost"; 2]);
}

#[test]
fn a_store_must_have_the_entries_that_the_log_has_purged() {
    let log = || Data::new().with_log(&[1; 9], Some(5));
    assert_eq!(log().results(), ["lost"; 2]);
    assert_eq!(log().with_store(None).results(), ["lost"; 2]);
    assert_eq!(log().with_store(applied(4)).results(), ["lost"; 2]);
    assert_eq!(log().with_store(applied(5)).results(), ["starts"; 2]);
}

#[test]
fn a_log_with_a_newer_command_is_refused_unless_it_was_truncated() {
    let data = Data::new().with_log(&[1, 1, 5, 1], None);
    assert_eq!(data.results(), ["newer"; 2]);
    wait(|done| data.open_log().truncate_after(Some(1), done));
    assert_eq!(data.results(), ["starts"; 2]);
    wait(|done| data.open_log().append(vec![command(2, 1)], done));
    assert_eq!(data.results(), ["starts"; 2]);
}

#[test]
fn after_a_forced_loss_only_force_starts_until_the_member_is_alone() {
    let losses: [fn(&Path); 3] = [
        |segment| fs::remove_file(segment).unwrap(),
        |segment| fs::write(segment, "").unwrap(),
        |segment| fs::write(segment, &fs::read(segment).unwrap()[..9 * 4096]).unwrap(),
    ];
    for lose in losses {
        let data = Data::new().with_log(&[1; 9], None).with_store(applied(5));
        drop(Wal::open(data.options(false)).unwrap());
        lose(&data.path("wal/0000000000000001.wal"));
        let forced = check_data(data.options(true), &data.path("store")).unwrap();
        wait(|done| {
            Wal::open_checked(forced)
                .unwrap()
                .save_vote(Default::default(), done)
        });
        assert_eq!(data.results(), ["lost", "starts"]);
        loss::finish(&data.path("store")).unwrap();
        assert_eq!(data.results(), ["starts"; 2]);
    }
}

//! Tests of the log without crashes, damage or failures.

use bytes::Bytes;
use mainstay_wal::{Error, Options, RECORD_BYTES_MAX, Wal};
use tempfile::tempdir;

use crate::support::{
    SEGMENT, all, append, entries, entry, id, ignore, open, options, segments, wait,
};

#[test]
fn entries_vote_and_committed_hint_survive_a_restart() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    assert_eq!(wal.state().last, None);
    append(&wal, entries(1, 0..10, 100));
    append(&wal, entries(2, 10..12, 0));
    wait(|done| wal.save_vote(Bytes::from_static(b"vote"), done)).unwrap();
    wal.save_committed(Bytes::from_static(b"old hint")).unwrap();
    wal.save_committed(Bytes::from_static(b"hint")).unwrap();
    let before = wal.state();
    wal.close();

    let wal = open(dir.path());
    let state = wal.state();
    assert_eq!((state.purged, state.last), (None, Some(id(2, 11))));
    assert_eq!(
        (&state.vote, &state.committed),
        (&before.vote, &before.committed)
    );
    assert_eq!(state.committed.as_deref(), Some(&b"hint"[..]));
    assert_eq!(
        (state.recovered.entries, state.recovered.torn_tail),
        (12, None)
    );
    let mut expected = entries(1, 0..10, 100);
    expected.extend(entries(2, 10..12, 0));
    assert_eq!(all(&wal), expected);
    assert_eq!(wal.id_of(9).unwrap(), Some(id(1, 9)));
    assert_eq!(wal.id_of(10).unwrap(), Some(id(2, 10)));
    assert_eq!(wal.id_of(12).unwrap(), None);
}

#[test]
fn dropping_the_last_handle_closes_the_log() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    wal.append(entries(1, 0..5, 10), ignore()).unwrap();
    let other = wal.clone();
    drop(wal);
    assert!(other.append(entries(1, 5..6, 10), ignore()).is_ok());
    drop(other);
    assert_eq!(all(&open(dir.path())), entries(1, 0..6, 10));
}

#[test]
fn a_restart_without_changes_does_not_grow_the_log() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    append(&wal, entries(1, 0..3, 10));
    wal.close();
    let path = &segments(dir.path())[0];
    let bytes_before = std::fs::read(path).unwrap();
    for _ in 0..3 {
        open(dir.path()).close();
        assert!(std::fs::read(path).unwrap() == bytes_before);
    }
}

#[test]
fn entries_are_visible_before_they_are_durable_and_reads_respect_their_limits() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    wal.append(entries(1, 5..15, 100), ignore()).unwrap();
    assert_eq!(wal.read(5, 15, usize::MAX).unwrap(), entries(1, 5..15, 100));
    assert_eq!(wal.read(7, 9, usize::MAX).unwrap(), entries(1, 7..9, 100));
    assert_eq!(wal.read(5, 15, 250).unwrap(), entries(1, 5..7, 100));
    assert_eq!(wal.read(5, 15, 0).unwrap(), entries(1, 5..6, 100));
    assert_eq!(wal.read(4, 15, usize::MAX).unwrap(), vec![]);
    assert_eq!(wal.read(15, 20, usize::MAX).unwrap(), vec![]);
    wal.close();
    let wal = open(dir.path()); // Now the entries are read from disk.
    assert_eq!(wal.read(7, 9, usize::MAX).unwrap(), entries(1, 7..9, 100));
    assert_eq!(wal.read(5, 15, 250).unwrap(), entries(1, 5..7, 100));
    assert_eq!(wal.read(5, 15, 0).unwrap(), entries(1, 5..6, 100));
    assert_eq!(wal.read(4, 15, usize::MAX).unwrap(), vec![]);
}

#[test]
fn gaps_and_too_large_records_are_rejected() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    append(&wal, entries(1, 3..5, 10));
    for bad in [
        entries(1, 4..5, 1),
        entries(1, 6..7, 1),
        vec![entry(1, 5, 1), entry(1, 7, 1)],
    ] {
        let error = wal.append(bad, ignore()).unwrap_err();
        assert!(matches!(error, Error::Gap { .. }), "{error}");
    }
    let payload = Bytes::from(vec![0; RECORD_BYTES_MAX + 1]);
    assert!(matches!(
        wal.save_vote(payload, ignore()),
        Err(Error::TooLarge { .. })
    ));
    assert_eq!(wal.state().last, Some(id(1, 4)));
    wait(|done| wal.purge(id(1, 4), done)).unwrap();
    let error = wal.truncate_after(Some(3), ignore()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot truncate the raft log after entry 3: entries up to 4 are already purged"
    );
    let error = wal.append(entries(1, 6..7, 1), ignore()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot append entry 6 to the raft log: next index is 5"
    );
}

#[test]
fn truncation_and_append_replace_entries_that_are_still_queued() {
    let dir = tempdir().unwrap();
    let wal = Wal::open(Options {
        tail_bytes_max: 0,
        ..options(dir.path())
    })
    .unwrap();
    wal.append(entries(1, 0..10, 50), ignore()).unwrap();
    wal.truncate_after(Some(3), ignore()).unwrap();
    assert_eq!(wal.state().last, Some(id(1, 3)));
    append(&wal, entries(2, 4..8, 50));
    wait(|done| wal.truncate_after(Some(6), done)).unwrap();
    append(&wal, entries(4, 7..9, 50));
    wait(|done| wal.truncate_after(Some(100), done)).unwrap();
    let mut expected = entries(1, 0..4, 50);
    expected.extend(entries(2, 4..7, 50));
    expected.extend(entries(4, 7..9, 50));
    assert_eq!(all(&wal), expected);
    wal.close();
    let wal = open(dir.path());
    assert_eq!(all(&wal), expected);
    wait(|done| wal.truncate_after(None, done)).unwrap();
    assert_eq!(wal.state().last, None);
    append(&wal, entries(5, 0..2, 50));
    wal.close();
    assert_eq!(all(&open(dir.path())), entries(5, 0..2, 50));
}

#[test]
fn recycling_segments_keeps_the_vote_the_purge_point_and_the_committed_hint() {
    let dir = tempdir().unwrap();
    let wal = Wal::open(Options {
        tail_bytes_max: 0,
        ..options(dir.path())
    })
    .unwrap();
    wait(|done| wal.save_vote(Bytes::from_static(b"vote"), done)).unwrap();
    for index in 0..200 {
        append(&wal, entries(1, index..index + 1, 3000));
        if index % 20 == 19 {
            wait(|done| wal.purge(id(1, index - 10), done)).unwrap();
            wal.save_committed(Bytes::from(index.to_string())).unwrap();
        }
    }
    assert_eq!(all(&wal), entries(1, 190..200, 3000));
    // The writer thread releases purged segments after it has run the callbacks, so wait until the thread has ended.
    wal.close();
    let live = segments(dir.path());
    assert!(live.len() <= 3, "{live:?}");
    let files = std::fs::read_dir(dir.path()).unwrap().count();
    assert!(
        files <= 5,
        "{files} files: more than the live segments and two spares"
    );

    let wal = open(dir.path());
    assert_eq!(all(&wal), entries(1, 190..200, 3000));
    let state = wal.state();
    assert_eq!(state.purged, Some(id(1, 189)));
    assert_eq!(state.vote.as_deref(), Some(&b"vote"[..]));
    assert_eq!(state.committed.as_deref(), Some(&b"199"[..]));
    assert_eq!(state.recovered.torn_tail, None);
}

#[test]
fn a_size_limit_purges_whole_segments() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    assert_eq!(
        wal.purge_point_for_size(0),
        None,
        "an empty log has nothing to purge"
    );
    // Each batch takes one page, so fifteen entries fit into a segment.
    for index in 0..100 {
        append(&wal, entries(1, index..index + 1, 3000));
    }
    let files = segments(dir.path()).len() as u64;
    assert!(files > 3);
    assert_eq!(wal.purge_point_for_size(files * SEGMENT), None);
    let to_free_one = wal.purge_point_for_size((files - 1) * SEGMENT).unwrap();
    let to_free_two = wal.purge_point_for_size((files - 2) * SEGMENT).unwrap();
    assert!(to_free_one < to_free_two && to_free_two < 99);
    wait(|done| wal.purge(id(1, to_free_two), done)).unwrap();
    assert_eq!(wal.purge_point_for_size((files - 2) * SEGMENT), None);
    // The newest segment is always kept.
    assert!(wal.purge_point_for_size(0).is_some_and(|last| last < 99));
}

#[test]
fn a_log_that_saves_space_frees_a_large_segment_that_a_vote_began() {
    const LARGE_SEGMENT: u64 = 8 << 20;
    const LIMIT: u64 = 6 << 20;
    for saving_from in 1..=2 {
        let dir = tempdir().unwrap();
        let wal = Wal::open(Options {
            segment_bytes: LARGE_SEGMENT,
            ..options(dir.path())
        })
        .unwrap();
        append(&wal, entries(1, 0..1, 10));
        while segments(dir.path()).len() == 1 {
            wait(|done| wal.save_vote(Bytes::from_static(b"vote"), done)).unwrap();
        }
        for index in 1..4 {
            wal.save_space(index >= saving_from).unwrap();
            append(&wal, entries(1, index..index + 1, 10));
        }
        let upto = wal.purge_point_for_size(LIMIT).unwrap();
        wait(|done| wal.purge(id(1, upto), done)).unwrap();
        wal.close();
        let files = segments(dir.path()).into_iter();
        let bytes: u64 = files.map(|file| file.metadata().unwrap().len()).sum();
        assert!(bytes <= LIMIT, "{bytes}");
    }
}

#[test]
fn after_a_purge_beyond_the_last_entry_the_log_continues_there() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    append(&wal, entries(1, 0..40, 3000));
    wait(|done| wal.purge(id(3, 1000), done)).unwrap();
    wait(|done| wal.purge(id(3, 900), done)).unwrap();
    assert_eq!(wal.state().last, Some(id(3, 1000)));
    assert_eq!(wal.id_of(1000).unwrap(), Some(id(3, 1000)));
    wal.close();
    let wal = open(dir.path());
    assert_eq!(
        (wal.state().purged, wal.state().last),
        (Some(id(3, 1000)), Some(id(3, 1000)))
    );
    append(&wal, entries(3, 1001..1003, 10));
    wal.close();
    assert_eq!(all(&open(dir.path())), entries(3, 1001..1003, 10));
}

#[test]
fn an_entry_larger_than_a_segment_gets_a_larger_segment() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    let mut written = entries(1, 0..3, 10);
    written.push(entry(1, 3, 300 << 10));
    written.extend(entries(1, 4..6, 10));
    append(&wal, written.clone());
    wal.close();
    let wal = open(dir.path());
    assert_eq!(all(&wal), written);
    wait(|done| wal.purge(id(1, 5), done)).unwrap();
    append(&wal, entries(1, 6..8, 10));
    wal.close();
    assert_eq!(all(&open(dir.path())), entries(1, 6..8, 10));
}

#[test]
fn the_log_uses_the_segment_that_the_helper_thread_prepared() {
    let dir = tempdir().unwrap();
    let options = Options {
        segment_bytes: 4 << 20,
        ..Options::new(dir.path())
    };
    let wal = Wal::open(options.clone()).unwrap();
    // The first segment is 1 MiB large and is used until the helper thread has prepared the next one.
    let mut index = 0;
    while segments(dir.path()).len() < 2 {
        append(&wal, entries(1, index..index + 1, 1000));
        index += 1;
    }
    wal.close();
    let wal = Wal::open(options).unwrap();
    assert_eq!(all(&wal), entries(1, 0..index, 1000));
}

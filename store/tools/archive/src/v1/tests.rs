//! Restores from small archives of format 1, and the refusals of bad input. `mainstay-wire archive` has real clusters.

mod sample;

use jiff::Timestamp;
use mainstay_bbolt::{Form, schema};
use mainstay_proto::admin::StoreSettings;
use prost::Message;

use super::segment::Mark;
use crate::{Key, Restore, Target};
use sample::{A, B, Sample, segment};

fn revision(revision: i64) -> Target {
    Target {
        revision: Some(revision),
        ..Target::default()
    }
}

fn time(millis: i64) -> Target {
    Target {
        time: Timestamp::from_millisecond(millis).ok(),
        ..Target::default()
    }
}

#[tokio::test]
async fn a_time_never_includes_a_later_write() {
    let sample = Sample::new(None).await;
    for (millis, expected) in [(2000, 2), (4999, 4), (5000, 5), (7500, 7), (9000, 9)] {
        let restored = sample.restore(time(millis)).await.unwrap();
        assert_eq!(
            (restored.revision, restored.keys),
            (expected, usize::from(expected != 5))
        );
        assert!(restored.new_revision > 1_000_000_009);
    }
    assert_eq!(sample.get(&revision(4)).await.unwrap(), "v4");
    assert!(
        sample
            .get(&revision(5))
            .await
            .unwrap_err()
            .contains("revision 4 has its last value")
    );
}

#[tokio::test]
async fn a_target_outside_or_in_a_gap_is_refused_with_the_nearest_ones() {
    let sample = Sample::new(None).await;
    let (mut delta, mut late) = segment(10, 12, "v");
    (delta.time, late.marks) = (
        100_000,
        vec![Mark {
            time: 100_000,
            revision: 12,
            users: 1,
        }],
    );
    sample.add((delta, late)).await;
    sample.refuses(revision(13), &["revisions 1 to 12"]).await;
    sample.refuses(time(500), &["revisions 1 to 12"]).await;
    sample
        .refuses(time(50_000), &["revision 9 at", "revision 12 at"])
        .await;
    assert_eq!(sample.get(&revision(11)).await.unwrap(), "v11");
}

#[tokio::test]
async fn a_missing_or_damaged_segment_is_named_with_the_last_good_revision() {
    let sample = Sample::new(None).await;
    let name = sample.timeline.delta_name(&segment(5, 7, "v").0);
    let mut content = sample.archive.read(&name, 1 << 20).await.unwrap().to_vec();
    content[10] ^= 1;
    let other_revisions = segment(5, 6, "v").1.write().unwrap();
    for content in [content, Vec::new(), other_revisions] {
        sample.write(&name, content).await;
        sample
            .refuses(Target::default(), &[&name, "last good revision is 4"])
            .await;
    }
    sample.archive.delete(name).await.unwrap();
    sample
        .refuses(
            Target::default(),
            &["0005-* is missing", "last good revision is 4"],
        )
        .await;
    assert_eq!(sample.restore(revision(4)).await.unwrap().keys, 1);
}

#[tokio::test]
async fn overlapping_segments_must_agree() {
    let sample = Sample::new(None).await;
    sample.add(segment(3, 8, "v")).await;
    assert_eq!(sample.get(&Target::default()).await.unwrap(), "v9");
    sample.add(segment(6, 6, "other")).await;
    sample
        .refuses(Target::default(), &["differ in revision 6"])
        .await;
}

#[tokio::test]
async fn a_wrong_key_or_a_newer_format_is_refused() {
    let key = |letter: u8| Some(Key::new(&[letter; 32]).unwrap());
    let mut sample = Sample::new(key(b'a')).await;
    assert_eq!(sample.get(&Target::default()).await.unwrap(), "v9");
    for (key, word) in [(key(b'b'), "wrong key"), (None, "is encrypted")] {
        sample.archive.key = key;
        sample.refuses(Target::default(), &[word]).await;
    }
    sample
        .write("7/timeline.json", r#"{"format": 4}"#.into())
        .await;
    sample.refuses(Target::default(), &["format 4"]).await;
}

#[tokio::test]
async fn a_cluster_that_was_created_again_does_not_hide_its_predecessor() {
    let mut sample = Sample::new(None).await;
    sample.start(B, 8500).await;
    let (mut delta, segment) = segment(2, 2, "new");
    delta.time = 20_000;
    sample.add((delta, segment)).await;
    for target in [Target::default(), revision(2), time(8700)] {
        sample.refuses(target, &[A, B, "name one"]).await;
    }
    let named = Target {
        timeline: Some(A.to_owned()),
        ..Target::default()
    };
    assert_eq!(sample.get(&named).await.unwrap(), "v9");
}

#[tokio::test]
async fn status_fails_for_a_wrong_key_and_for_a_missing_file() {
    let key = |letter: u8| Some(Key::new(&[letter; 32]).unwrap());
    let mut sample = Sample::new(key(b'a')).await;
    for (key, word) in [
        (key(b'b'), "wrong key"),
        (None, "complete"),
        (key(b'a'), "complete"),
    ] {
        sample.archive.key = key;
        assert!(sample.check(false).await.starts_with(word), "{word}");
    }
    let timeline = super::catalogue::timelines(&sample.archive)
        .await
        .unwrap()
        .remove(0);
    for (name, word) in [
        (timeline.delta_name(&timeline.deltas[1]), "is missing"),
        (timeline.base_name(&timeline.bases[0]), "has no base"),
    ] {
        sample.archive.delete(name).await.unwrap();
        assert!(sample.check(false).await.contains(word), "{word}");
    }
}

#[tokio::test]
async fn changed_users_need_consent() {
    let sample = Sample::new(None).await;
    let (delta, mut late) = segment(10, 10, "v");
    late.marks[0].users = 2;
    sample.add((delta, late)).await;
    sample.refuses(Target::default(), &["older users"]).await;
    sample.restore(revision(9)).await.unwrap();
    let accepting = Restore {
        accept_older_users: true,
        ..Restore::default()
    };
    accepting
        .write(
            &sample.archive,
            &sample.dir.path().join("a.db"),
            Form::Plain,
        )
        .await
        .unwrap();
}

#[tokio::test]
async fn a_newest_timeline_without_a_base_is_not_skipped_in_silence() {
    let mut sample = Sample::new(None).await;
    sample.start(B, 8500).await;
    sample.add(segment(12, 13, "new")).await;
    let base = super::catalogue::timelines(&sample.archive).await.unwrap()[1].bases[0].clone();
    sample
        .archive
        .delete(sample.timeline.base_name(&base))
        .await
        .unwrap();
    sample.refuses(Target::default(), &[B, "has no base"]).await;
}

#[tokio::test]
async fn a_bad_description_blocks_no_restore() {
    let sample = Sample::new(None).await;
    sample
        .write(&sample.timeline.description_name(), Vec::new())
        .await;
    assert_eq!(sample.get(&Target::default()).await.unwrap(), "v9");
    assert!(sample.check(false).await.contains("timeline.json"));
}

#[tokio::test]
async fn a_name_that_was_used_again_gives_the_last_store_and_no_old_keys_to_its_client() {
    let sample = Sample::new(None).await;
    let mut store = sample.add_store().await;
    store.start(B, 8500).await;
    assert_eq!(sample.restore(Target::default()).await.unwrap().stores, 1);
    sample
        .refuses(
            Target {
                store: Some("s".into()),
                ..revision(3)
            },
            &["same name"],
        )
        .await;
    sample
        .refuses(time(3000), &["without clients", "another store"])
        .await;
    let accepting = Restore {
        target: time(3000),
        accept_older_stores: true,
        ..Restore::default()
    };
    let (file, restored) = accepting
        .build(&sample.archive, sample.dir.path())
        .await
        .unwrap();
    let settings = crate::backup::Backup::open(file)
        .unwrap()
        .table(b"store/s/settings")
        .unwrap();
    let settings = StoreSettings::decode(&settings[schema::SETTINGS][..]).unwrap();
    assert!(settings.clients.is_empty() && restored.notes[0].contains("without clients"));
}

#[tokio::test]
async fn a_later_store_counts_before_it_has_a_base_and_is_not_deleted_with_the_earlier_one() {
    let sample = Sample::new(None).await;
    let mut store = sample.add_store().await;
    store.start(B, 8500).await;
    let deleted = sample.archive.format_1().delete(A, Some("s")).await;
    assert_eq!(deleted.unwrap(), 3, "only the files of the earlier store");

    let sample = Sample::new(None).await;
    let mut store = sample.add_store().await;
    store.start(B, 8500).await;
    let timelines = super::catalogue::timelines(&store.archive).await.unwrap();
    let base = timelines[1].base_name(&timelines[1].bases[0]);
    store.archive.delete(base).await.unwrap();
    sample.refuses(time(3000), &["without clients"]).await;
}

#[tokio::test]
async fn an_ended_timeline_gets_no_store_of_the_next_cluster() {
    let mut sample = Sample::new(None).await;
    let mut store = sample.add_store().await;
    store.start("19700101T000020Z-c", 20_000).await;
    sample.start("19700101T000030Z-d", 30_000).await;
    let lost = Target {
        timeline: Some(A.to_owned()),
        ..Target::default()
    };
    let accepting = Restore {
        target: lost,
        accept_older_stores: true,
        ..Restore::default()
    };
    let (file, _) = accepting
        .build(&sample.archive, sample.dir.path())
        .await
        .unwrap();
    assert!(
        !crate::backup::Backup::open(file)
            .unwrap()
            .table(b"store/s/key")
            .unwrap()
            .is_empty()
    );
    for (id, store) in [
        ("19700101T000030Z-d", Some("s")),
        ("19700101T000030Z-d", None),
    ] {
        assert!(sample.archive.format_1().delete(id, store).await.is_err());
    }
}

#[tokio::test]
async fn a_store_that_ends_before_the_target_is_named_or_refused() {
    let sample = Sample::new(None).await;
    sample.add_store().await;
    assert!(
        sample.restore(time(9000)).await.unwrap().notes[0].contains("store s had writes after")
    );
    sample.add(segment(10, 80, "v")).await;
    for target in [time(75_000), Target::default()] {
        sample
            .refuses(target, &["requested state of the store s"])
            .await;
    }
    let without = Restore {
        without_store: vec!["s".into()],
        ..Restore::default()
    };
    assert_eq!(
        without
            .build(&sample.archive, sample.dir.path())
            .await
            .unwrap()
            .1
            .stores,
        0
    );
}

#[tokio::test]
async fn verify_reads_the_files_of_each_store() {
    let sample = Sample::new(None).await;
    let store = sample.add_store().await;
    assert_eq!(sample.check(true).await, "complete");
    store
        .write(
            &store.timeline.delta_name(&segment(2, 4, "").0),
            vec![7; 99],
        )
        .await;
    assert_eq!(sample.check(false).await, "complete");
    assert!(
        sample
            .check(true)
            .await
            .contains("store s: cannot read stores/s/")
    );
}

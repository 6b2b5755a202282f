//! Restores from small archives, and the refusals of bad input. `mainstay-wire archive` has real clusters.

use std::sync::Arc;

use jiff::Timestamp;
use mainstay_bbolt::{Writer, schema, trailer};
use mainstay_client::{Event, EventType, KeyValue};
use object_store::memory::InMemory;

use crate::catalogue::{Base, Delta, Description, FORMAT, Timeline};
use crate::segment::{Mark, Revision, Segment};
use crate::{Archive, Key, Restore, Restored, Target, commands, history};

struct Sample {
    archive: Archive,
    timeline: Timeline,
    dir: tempfile::TempDir,
}

/// Revision n is made at second n. It deletes the key `k` if n is 5, and otherwise writes `value`.
fn segment(first: i64, last: i64, value: &str) -> (Delta, Segment) {
    let mut segment = Segment::default();
    for number in first..=last {
        let value = format!("{value}{number}").into();
        let kv = KeyValue {
            key: "k".into(),
            value,
            mod_revision: number,
            create_revision: 2,
            version: 1,
            lease: 0,
        };
        let kind = if number == 5 {
            EventType::Delete
        } else {
            EventType::Put
        };
        let events = vec![Event {
            r#type: kind.into(),
            kv: Some(kv),
            prev_kv: None,
        }];
        segment.revisions.push(Revision { number, events });
        segment.marks.push(Mark {
            time: number * 1000,
            revision: number,
            users: 1,
        });
    }
    (
        Delta {
            first,
            last,
            time: last * 1000,
            bytes: 0,
        },
        segment,
    )
}

impl Sample {
    /// An empty base, and the revisions 2 to 9 in three segments.
    async fn new(key: Option<Key>) -> Sample {
        let (archive, dir) = (
            Archive::new(Arc::new(InMemory::new()), key),
            tempfile::tempdir().unwrap(),
        );
        let mut sample = Sample {
            archive,
            timeline: Timeline::default(),
            dir,
        };
        sample.start("a", 1000).await;
        for (first, last) in [(2, 4), (5, 7), (8, 9)] {
            sample.add(segment(first, last, "v")).await;
        }
        sample
    }

    async fn start(&mut self, id: &str, time: i64) {
        let key_id = self.archive.key.as_ref().map(Key::id);
        let description = Description {
            format: FORMAT,
            key_id,
            ..Description::default()
        };
        self.timeline = Timeline {
            id: id.to_owned(),
            description,
            ..Timeline::default()
        };
        let json = serde_json::to_vec(&self.timeline.description).unwrap();
        self.archive
            .write(&self.timeline.description_name(), json.into())
            .await
            .unwrap();
        let mut writer = Writer::new(tempfile::tempfile().unwrap()).unwrap();
        for name in [schema::KEY, schema::LEASE, schema::META] {
            writer.bucket(name).finish().unwrap();
        }
        let file = writer.finish().unwrap();
        trailer::append_in_place(&file).unwrap();
        let name = self.timeline.base_name(&Base {
            revision: 1,
            users: 1,
            time,
            bytes: 0,
        });
        self.archive
            .upload(&name, file, self.dir.path())
            .await
            .unwrap();
    }

    async fn add(&self, (delta, segment): (Delta, Segment)) {
        let name = self.timeline.delta_name(&delta);
        self.archive
            .write(&name, self.archive.seal(&name, &segment).unwrap())
            .await
            .unwrap();
    }

    async fn get(&self, target: &Target) -> Result<String, String> {
        let found = history::get(&self.archive, target, b"k".to_vec(), self.dir.path()).await;
        found
            .map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
            .map_err(|error| format!("{error:#}"))
    }

    /// Also checks that a failure leaves no file.
    async fn restore(&self, target: Target) -> Result<Restored, String> {
        let path = self.dir.path().join("out.db");
        let restored = Restore {
            target,
            ..Restore::default()
        }
        .write(&self.archive, &path)
        .await;
        assert_eq!(
            std::fs::read_dir(self.dir.path()).unwrap().count(),
            usize::from(restored.is_ok())
        );
        let _ = std::fs::remove_file(path);
        restored.map_err(|error| format!("{error:#}"))
    }

    async fn refuses(&self, target: Target, words: &[&str]) {
        let error = self.restore(target).await.unwrap_err();
        assert!(words.iter().all(|word| error.contains(word)), "{error}");
    }
}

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
        sample.archive.write(&name, content.into()).await.unwrap();
        sample
            .refuses(Target::default(), &[&name, "last good revision is 4"])
            .await;
    }
    sample.archive.delete(&name).await.unwrap();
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
        .archive
        .write("a/timeline.json", r#"{"format": 2}"#.into())
        .await
        .unwrap();
    sample.refuses(Target::default(), &["format 2"]).await;
}

#[tokio::test]
async fn a_cluster_that_was_created_again_does_not_hide_its_predecessor() {
    let mut sample = Sample::new(None).await;
    sample.start("b", 8500).await;
    let (mut delta, segment) = segment(2, 2, "new");
    delta.time = 20_000;
    sample.add((delta, segment)).await;
    for target in [Target::default(), revision(2), time(8700)] {
        sample
            .refuses(target, &["timeline a", "timeline b", "name one"])
            .await;
    }
    let named = Target {
        timeline: Some("a".to_owned()),
        ..Target::default()
    };
    assert_eq!(sample.get(&named).await.unwrap(), "v9");
}

#[tokio::test]
async fn status_fails_for_a_wrong_key_and_for_a_missing_file() {
    let key = |letter: u8| Some(Key::new(&[letter; 32]).unwrap());
    let mut sample = Sample::new(key(b'a')).await;
    let status = async |archive: &Archive| {
        let outcome = commands::status(archive, &mut Vec::new()).await;
        outcome.map_or_else(|error| error.to_string(), |()| "complete".to_owned())
    };
    for (key, word) in [
        (key(b'b'), "wrong key"),
        (None, "complete"),
        (key(b'a'), "complete"),
    ] {
        sample.archive.key = key;
        assert!(status(&sample.archive).await.starts_with(word), "{word}");
    }
    let timeline = sample.archive.timelines().await.unwrap().remove(0);
    for (name, word) in [
        (timeline.delta_name(&timeline.deltas[1]), "is missing"),
        (timeline.base_name(&timeline.bases[0]), "has no base"),
    ] {
        sample.archive.delete(&name).await.unwrap();
        assert!(status(&sample.archive).await.contains(word), "{word}");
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
        .write(&sample.archive, &sample.dir.path().join("a.db"))
        .await
        .unwrap();
}

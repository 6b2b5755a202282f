//! Writes small archives of format 1.

use mainstay_bbolt::{Form, Writer, schema};
use mainstay_client::{Event, EventType, KeyValue};
use mainstay_proto::admin::StoreSettings;
use prost::Message;

use crate::check::Check;
use crate::v1::catalogue::{Base, Delta, Description, FORMAT, Timeline};
use crate::v1::segment::{Mark, Revision, Segment};
use crate::v1::stores::{self, StoreRecord};
use crate::{Archive, Key, Restore, Restored, Target, history};

pub const A: &str = "19700101T000001Z-a";
pub const B: &str = "19700101T000008Z-b";

pub struct Sample {
    pub archive: Archive,
    pub timeline: Timeline,
    pub dir: tempfile::TempDir,
}

/// Revision n is made at second n. It deletes the key `k` if n is 5, and otherwise writes `value`.
pub fn segment(first: i64, last: i64, value: &str) -> (Delta, Segment) {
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
    pub async fn new(key: Option<Key>) -> Sample {
        let (archive, dir) = (
            Archive::new(mainstay_bucket::Bucket::in_memory("").unwrap(), key),
            tempfile::tempdir().unwrap(),
        );
        let mut sample = Sample {
            archive,
            timeline: Timeline::default(),
            dir,
        };
        sample.start(A, 1000).await;
        for (first, last) in [(2, 4), (5, 7), (8, 9)] {
            sample.add(segment(first, last, "v")).await;
        }
        sample
    }

    pub async fn start(&mut self, id: &str, time: i64) {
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
        self.write(&self.timeline.description_name(), json).await;
        let mut writer = Writer::new(tempfile::tempfile().unwrap(), Form::Plain).unwrap();
        for name in [schema::KEY, schema::LEASE, schema::META] {
            writer.bucket(name).finish().unwrap();
        }
        let file = writer.finish().unwrap();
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

    pub async fn write(&self, name: &str, content: Vec<u8>) {
        self.archive.delete(name.to_owned()).await.unwrap();
        self.archive.create(name, content.into()).await.unwrap();
    }

    pub async fn add(&self, (delta, segment): (Delta, Segment)) {
        let (name, plain, mut file) = (
            self.timeline.delta_name(&delta),
            segment.write().unwrap(),
            Vec::new(),
        );
        match &self.archive.key {
            Some(key) => key.encrypt(&name, &plain[..], &mut file).unwrap(),
            None => file = plain,
        }
        self.write(&name, file).await;
    }

    /// The store `s`, with the revisions 2 to 4 and a record for the client `new`.
    pub async fn add_store(&self) -> Sample {
        let archive = stores::archive_of(&self.archive, "s").unwrap();
        let mut store = Sample {
            archive,
            timeline: Timeline::default(),
            dir: tempfile::tempdir().unwrap(),
        };
        store.start(A, 1000).await;
        store.add(segment(2, 4, "old")).await;
        let settings = StoreSettings {
            name: "s".into(),
            clients: vec!["new".into()],
            ..Default::default()
        };
        let record = StoreRecord {
            settings: Some(settings),
            created: 1000,
            deleted: None,
        };
        self.write(&stores::record_name("s"), record.encode_to_vec())
            .await;
        store
    }

    pub async fn check(&self, is_deep: bool) -> String {
        let check = Check {
            scratch: is_deep.then_some(self.dir.path()),
            store: None,
            max_age: None,
            now: 0,
        };
        let outcome = check.run(&self.archive, &mut Default::default()).await;
        outcome.map_or_else(|error| error.to_string(), |()| "complete".to_owned())
    }

    pub async fn get(&self, target: &Target) -> Result<String, String> {
        let found = history::get(
            &self.archive,
            target,
            b"k".to_vec(),
            self.dir.path(),
            &mut Vec::new(),
        )
        .await;
        found
            .map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
            .map_err(|error| format!("{error:#}"))
    }

    /// Also checks that a failure leaves no file.
    pub async fn restore(&self, target: Target) -> Result<Restored, String> {
        let path = self.dir.path().join("out.db");
        let restored = Restore {
            target,
            ..Restore::default()
        }
        .write(&self.archive, &path, Form::Plain)
        .await;
        assert_eq!(
            std::fs::read_dir(self.dir.path()).unwrap().count(),
            usize::from(restored.is_ok())
        );
        let _ = std::fs::remove_file(path);
        restored.map_err(|error| format!("{error:#}"))
    }

    pub async fn refuses(&self, target: Target, words: &[&str]) {
        let error = self.restore(target).await.unwrap_err();
        assert!(words.iter().all(|word| error.contains(word)), "{error}");
    }
}

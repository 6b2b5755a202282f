//! Runs each step of a test on the store and on the reference store.

use std::{
    collections::{BTreeMap, HashMap},
    fs,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use mainstay_mvcc::{Batch, Error, LongDeleteResult, Options, Store, Writer};
use mainstay_proto::etcdserverpb::RangeRequest;

use super::{
    checks::check_range,
    reference::{ReferenceStore, is_in_range},
    steps::{Op, Step, at_revision, key},
};

/// Enough for some of the keys, so that reads mix cached records with others.
const RECORD_CACHE_BYTES: usize = 8 << 10;

pub struct Harness {
    dir: tempfile::TempDir,
    store_and_writer: Option<(Store, Writer)>,
    pub reference: ReferenceStore,
    /// The reference store after each commit, by applied position.
    commits: HashMap<Bytes, ReferenceStore>,
    /// Number of simulated crashes. It is also the name of the current directory of the store.
    crashes: usize,
}

impl Harness {
    pub fn new() -> Harness {
        let dir = tempfile::tempdir().unwrap();
        let store_and_writer = Some(Store::open(options(&dir.path().join("0"))).unwrap());
        let commits = HashMap::from([(Bytes::new(), ReferenceStore::default())]);
        Harness {
            dir,
            store_and_writer,
            reference: ReferenceStore::default(),
            commits,
            crashes: 0,
        }
    }

    pub fn store(&self) -> &Store {
        &self.store_and_writer.as_ref().unwrap().0
    }

    fn commit(&mut self, work: impl FnOnce(&mut Batch<'_>, &mut ReferenceStore)) {
        let applied = Bytes::from(self.commits.len().to_string());
        let (_, writer) = self.store_and_writer.as_mut().unwrap();
        let revision_before = self.reference.revision;
        let is_watched = self.commits.len().is_multiple_of(2);
        writer.set_want_prev(Some(std::sync::Arc::new(move |_| is_watched)));
        let mut batch = writer.begin();
        work(&mut batch, &mut self.reference);
        assert_eq!(batch.revision(), self.reference.revision);
        let logical_bytes = batch.logical_bytes();
        let changes = batch.commit(applied.clone()).unwrap();
        assert_eq!(logical_bytes, self.reference.logical_bytes());
        let mut expected = self.reference.history(revision_before + 1, i64::MAX);
        let got: Vec<_> = changes
            .into_iter()
            .map(|c| (c.revision, c.sub, c.delete, c.kv, c.prev))
            .collect();
        // A compaction in the same commit may have removed some of the changes from the reference store.
        expected.retain(|c| c.revision > self.reference.compact);
        let expected: Vec<_> = expected
            .into_iter()
            .map(|c| {
                (
                    c.revision,
                    c.sub,
                    c.delete,
                    c.kv,
                    c.prev.filter(|_| is_watched),
                )
            })
            .collect();
        let compact = self.reference.compact;
        let got: Vec<_> = got.into_iter().filter(|c| c.0 > compact).collect();
        assert_eq!(got, expected);
        assert!(self.store().record_cache_bytes() <= RECORD_CACHE_BYTES as u64);
        assert_eq!(self.store().applied().unwrap(), Some(applied.clone()));
        self.commits.insert(applied, self.reference.clone());
    }

    fn long_delete(&mut self, from: &[u8], to: &[u8]) {
        let applied = Bytes::from(self.commits.len().to_string());
        let alive = self.reference.at(self.reference.revision).into_values();
        let matching: Vec<_> = alive.filter(|kv| is_in_range(&kv.key, from, to)).collect();
        let (_, writer) = self.store_and_writer.as_mut().unwrap();
        let Some(delete) = writer.long_delete(from, to, 0) else {
            assert!(matching.is_empty());
            return;
        };
        let result = delete.commit(&applied).unwrap();
        let main = self.reference.revision + 1;
        for (sub, kv) in matching.iter().enumerate() {
            self.reference.delete(main, sub as i64, &kv.key);
        }
        self.reference.revision = main;
        let leased = matching.iter().filter(|kv| kv.lease != 0);
        let expected = LongDeleteResult {
            keys: matching.len() as i64,
            revision: main,
            leased: leased.map(|kv| (kv.key.clone(), kv.lease)).collect(),
        };
        assert_eq!(result, expected);
        self.commits.insert(applied, self.reference.clone());
    }

    pub fn run_step(&mut self, step: &Step, requests: &[(RangeRequest, u8)]) {
        match step {
            Step::Commit(mutations) => self.commit(|batch, reference| {
                for ops in mutations {
                    mutate(batch, reference, ops);
                    let (request, percent) = &requests[ops.len() % requests.len()];
                    let request = at_revision(request, *percent, reference);
                    check_range(reference, &request, batch.range(&request));
                }
            }),
            Step::LongDelete { from, to } => self.long_delete(&key(*from), &key(*to)),
            Step::Compact(percent) => {
                let (from, to) = (self.reference.compact, self.reference.revision);
                let revision = from + (to - from) * i64::from(*percent) / 100;
                self.commit(|batch, reference| {
                    assert!(matches!(batch.compact(to + 1), Err(Error::FutureRevision)));
                    match batch.compact(revision) {
                        Ok(()) => reference.compact(revision),
                        Err(Error::Compacted) => assert_eq!(revision, from),
                        Err(other) => panic!("{other}"),
                    }
                });
            }
            Step::WaitCompacted => self.store().wait_compacted(self.reference.compact).unwrap(),
            Step::Forget => self.store().limit_versions(0),
            Step::CheckpointIndex => self.store().checkpoint_index().unwrap(),
            Step::Flush => {
                self.store().flush().unwrap();
                let store = self.store();
                assert_eq!(store.flushed_applied().unwrap(), store.applied().unwrap());
            }
            Step::Reopen => {
                let dir = self.path();
                self.store_and_writer = None;
                self.store_and_writer = Some(Store::open(options(&dir)).unwrap());
            }
            Step::Crash => self.crash(),
        }
    }

    /// Checks that no record outlives its compaction.
    pub fn check_removal(mut self) {
        self.run_step(&Step::Compact(100), &[]);
        self.store().wait_compacted(self.reference.compact).unwrap();
        self.store().checkpoint_index().unwrap();
        self.store_and_writer = None;
        let expected = self.reference.history(i64::MIN, i64::MAX).len();
        assert_eq!(crate::restart::count_records(&self.path()), expected);
    }

    fn path(&self) -> std::path::PathBuf {
        self.dir.path().join(self.crashes.to_string())
    }

    fn crash(&mut self) {
        let from = self.path();
        self.crashes += 1;
        copy(&from, &self.path());
        self.store_and_writer = None;
        self.store_and_writer = Some(Store::open(options(&self.path())).unwrap());
        let applied = self.store().applied().unwrap().unwrap_or_default();
        assert_eq!(
            self.store().flushed_applied().unwrap().unwrap_or_default(),
            applied
        );
        self.reference = self.commits[&applied].clone();
    }
}

fn options(dir: &Path) -> Options {
    Options {
        record_cache_bytes: RECORD_CACHE_BYTES,
        ..Options::new(dir)
    }
}

/// Copies a directory to simulate a crash. A crash never leaves files from two points in time. So this
/// function copies again if a background task has changed a file during the copy.
fn copy(from: &Path, to: &Path) {
    loop {
        let before = listing(from);
        let copied = before.iter().all(|(path, _)| {
            let target = to.join(path.strip_prefix(from).unwrap());
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::copy(path, target).is_ok()
        });
        if copied && listing(from) == before {
            return;
        }
        fs::remove_dir_all(to).unwrap();
    }
}

/// All files below a directory with their sizes.
fn listing(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        match fs::metadata(&path) {
            Ok(meta) if meta.is_dir() => files.extend(listing(&path)),
            Ok(meta) => drop(files.insert(path, meta.len())),
            // Removed since it was listed.
            Err(_) => drop(files.insert(path, u64::MAX)),
        }
    }
    files
}

fn mutate(batch: &mut Batch<'_>, reference: &mut ReferenceStore, ops: &[Op]) {
    let (main, mut sub) = (reference.revision + 1, 0);
    let (before, mut written_keys) = (reference.clone(), Vec::new());
    let mut mutation = batch.mutate();
    for op in ops {
        match op {
            // A txn that writes a key twice is refused before it reaches the store.
            Op::Put { key: k, .. } if written_keys.contains(&key(*k)) => {}
            Op::Put {
                key: k,
                value,
                lease,
            } => {
                let value = "v".repeat(usize::from(value % 40)) + &value.to_string();
                let prev = mutation
                    .put(&key(*k), value.clone().into(), *lease, true)
                    .unwrap();
                assert_eq!(prev, reference.current_kv(&key(*k)));
                reference.put(main, sub, &key(*k), value.as_bytes(), *lease);
                written_keys.push(key(*k));
                sub += 1;
            }
            Op::Delete { from, to } => {
                let (from, to) = (key(*from), key(*to));
                let matching: Vec<_> = reference.at(main).into_values().collect();
                let matching: Vec<_> = matching
                    .into_iter()
                    .filter(|kv| is_in_range(&kv.key, &from, &to))
                    .collect();
                if matching
                    .iter()
                    .any(|kv| written_keys.contains(&kv.key.to_vec()))
                {
                    continue;
                }
                assert_eq!(mutation.delete_range(&from, &to, true).unwrap(), matching);
                for kv in matching {
                    reference.delete(main, sub, &kv.key);
                    written_keys.push(kv.key.to_vec());
                    sub += 1;
                }
            }
            Op::Abandon => {
                drop(mutation);
                *reference = before;
                return;
            }
        }
        let all_keys = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            ..Default::default()
        };
        let seen = mutation.range(&all_keys).unwrap();
        assert_eq!(
            seen.kvs,
            reference.at(main).into_values().collect::<Vec<_>>()
        );
        assert_eq!(
            mutation.current_revision(),
            if sub > 0 { main } else { main - 1 }
        );
    }
    reference.revision = if sub > 0 { main } else { main - 1 };
    assert_eq!(mutation.finish(), reference.revision);
}

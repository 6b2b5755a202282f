//! Applies random changes, clean restarts and power cuts, and compares the log with a simple model.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use mainstay_wal::{Callback, Entry, EntryId, Options, Wal, last_entry};
use proptest::prelude::*;
use tempfile::tempdir;

use crate::power_cut::PowerCut;
use crate::support::{all, entries, id, options, wait};

#[derive(Clone, Debug)]
enum Step {
    Append {
        count: u64,
        len: usize,
    },
    NewTerm,
    /// Percentage of the entries to keep. If no entry is kept, the step truncates to the purge point.
    Truncate(u64),
    TruncateAll,
    /// Percentage of the entries to remove. With a value above 100, the purge can go beyond the last entry.
    Purge(u64),
    Vote(u8),
    SaveCommitted(u8),
    /// Waits until all queued changes are durable.
    Flush,
    Restart,
    /// Cuts the power. Each bit decides whether a piece of an unsynced write reaches the disk.
    Cut(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (1..6u64, 0..3000usize).prop_map(|(count, len)| Step::Append { count, len }),
        1 => (1..3u64, 0..20_000usize).prop_map(|(count, len)| Step::Append { count, len }),
        2 => Just(Step::NewTerm),
        2 => (0..100u64).prop_map(Step::Truncate),
        1 => Just(Step::TruncateAll),
        3 => (0..110u64).prop_map(Step::Purge),
        2 => any::<u8>().prop_map(Step::Vote),
        2 => any::<u8>().prop_map(Step::SaveCommitted),
        3 => Just(Step::Flush),
        1 => Just(Step::Restart),
        2 => any::<u64>().prop_map(Step::Cut),
    ]
}

/// The expected content of the log.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    entries: Vec<Entry>,
    purged: Option<EntryId>,
    vote: Option<Bytes>,
}

impl Model {
    fn of(wal: &Wal) -> Self {
        let state = wal.state();
        Self {
            entries: all(wal),
            purged: state.purged,
            vote: state.vote,
        }
    }

    fn next_index(&self) -> u64 {
        let last = self.entries.last().map(|entry| entry.id).or(self.purged);
        last.map_or(0, |last| last.index + 1)
    }
}

struct Run {
    wal: Option<Wal>,
    power: PowerCut,
    options: Options,
    term: u64,
    /// The first element is the model after the last restart or power cut. Each later change adds one element.
    history: Vec<Model>,
    /// Number of acknowledged changes since the last restart or power cut.
    acknowledged: Arc<AtomicUsize>,
}

impl Run {
    fn open(&mut self) {
        self.power = PowerCut::new();
        self.options.storage = Arc::new(self.power.clone());
        self.wal = Some(Wal::open(self.options.clone()).unwrap());
        self.acknowledged = Arc::new(AtomicUsize::new(0));
    }

    fn wal(&self) -> &Wal {
        self.wal.as_ref().unwrap()
    }

    fn model(&self) -> &Model {
        self.history.last().unwrap()
    }

    /// Applies a change to the model and returns the callback for the log.
    fn change(&mut self, edit: impl FnOnce(&mut Model)) -> Callback {
        let mut model = self.model().clone();
        edit(&mut model);
        self.history.push(model);
        let (number, acknowledged) = (self.history.len() - 1, Arc::clone(&self.acknowledged));
        Box::new(move |result| {
            if result.is_ok() {
                assert_eq!(acknowledged.swap(number, Ordering::SeqCst), number - 1);
            }
        })
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Append { count, len } => {
                let next = self.model().next_index();
                let new = entries(self.term, next..next + count, *len);
                let done = self.change(|model| model.entries.extend(new.clone()));
                self.wal().append(new, done).unwrap();
            }
            Step::NewTerm => self.term += 1,
            Step::Truncate(percent) => {
                let count = self.model().entries.len() as u64;
                let keep = count * percent / 100;
                let last = match keep {
                    0 => self.model().purged,
                    _ => Some(self.model().entries[keep as usize - 1].id),
                };
                let Some(last) = last else { return };
                let done = self.change(|model| model.entries.truncate(keep as usize));
                self.wal().truncate_after(Some(last.index), done).unwrap();
            }
            Step::TruncateAll => {
                let done = self.change(|model| model.entries.clear());
                self.wal().truncate_after(None, done).unwrap();
            }
            Step::Purge(percent) => self.purge(*percent),
            Step::Vote(vote) => {
                let vote = Bytes::from(vec![*vote; 9]);
                let done = self.change(|model| model.vote = Some(vote.clone()));
                self.wal().save_vote(vote, done).unwrap();
            }
            Step::SaveCommitted(committed) => self
                .wal()
                .save_committed(Bytes::from(vec![*committed]))
                .unwrap(),
            Step::Flush => self.flush(),
            Step::Restart => {
                self.wal.take().unwrap().close();
                let last_on_disk = last_entry(&self.options.dir).unwrap();
                self.open();
                assert_eq!(last_on_disk, self.wal().state().last);
                let found = Model::of(self.wal());
                assert_eq!(&found, self.model(), "after a clean restart");
                self.history = vec![found];
            }
            Step::Cut(bits) => self.cut(*bits),
        }
        assert_eq!(&Model::of(self.wal()), self.model(), "after {step:?}");
    }

    fn purge(&mut self, percent: u64) {
        let count = self.model().entries.len() as u64;
        let removed = (count * percent / 100).max(1);
        let upto = match self.model().entries.get(removed as usize - 1) {
            Some(entry) => entry.id,
            None => id(self.term, self.model().next_index() + removed),
        };
        let done = self.change(|model| {
            model.entries.retain(|entry| entry.id.index > upto.index);
            model.purged = Some(upto);
        });
        self.wal().purge(upto, done).unwrap();
    }

    fn flush(&mut self) {
        let wal = self.wal.clone().unwrap();
        wait(|done| wal.append(Vec::new(), done)).unwrap();
        assert_eq!(
            self.acknowledged.load(Ordering::SeqCst),
            self.history.len() - 1
        );
    }

    /// Cuts the power. After that, the log must equal the model after one of the changes, and no acknowledged
    /// change may be missing.
    fn cut(&mut self, mut bits: u64) {
        self.power.cut_keeping(512, |_| {
            bits = bits.rotate_right(1);
            bits & 1 == 1
        });
        self.wal = None;
        let acknowledged = self.acknowledged.load(Ordering::SeqCst);
        self.open();
        let found = Model::of(self.wal());
        let matches_history = self
            .history
            .iter()
            .skip(acknowledged)
            .any(|model| *model == found);
        assert!(
            matches_history,
            "the log matches no model from change {acknowledged} on: log {found:?}, models {:?}",
            self.history
        );
        self.history = vec![found];
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn the_log_equals_the_model_after_restarts_and_power_cuts(
        steps in prop::collection::vec(step(), 1..60),
        tail_bytes_max in prop_oneof![Just(0usize), 0..20_000usize],
        segment_bytes in 16_384..100_000u64,
        zero_next_segment in any::<bool>(),
    ) {
        let dir = tempdir().unwrap();
        let options = Options {
            tail_bytes_max, segment_bytes, zero_next_segment, ..options(dir.path())
        };
        let mut run = Run {
            wal: None,
            power: PowerCut::new(),
            options,
            term: 1,
            history: vec![Model::default()],
            acknowledged: Arc::default(),
        };
        run.open();
        for step in &steps {
            run.step(step);
        }
    }
}

//! The versions of one key that the index knows. They have no gap, and end with the newest one.
//!
//! A key can have millions of versions, and the index is locked while they are read. So they form runs of limited length,
//! and a binary search finds the run of a revision.

use std::collections::VecDeque;

use super::{Latest, run::Run};
use crate::format::{progress::Progress, revision::Revision};

/// A run to which no version is added any more.
#[derive(Debug)]
pub(super) struct SealedRun {
    pub newest: Latest,
    pub older: Box<[u8]>,
}

impl SealedRun {
    pub fn run(&self) -> Run<'_> {
        Run {
            newest: self.newest,
            older: &self.older,
        }
    }

    pub fn bytes(&self) -> u64 {
        (size_of::<SealedRun>() + self.older.len()) as u64
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct History<'a> {
    /// From the oldest to the newest. Most keys have none.
    pub(super) sealed: Option<&'a VecDeque<SealedRun>>,
    /// The run with the newest version.
    pub(super) open: Run<'a>,
}

impl<'a> History<'a> {
    fn sealed_count(self) -> usize {
        self.sealed.map_or(0, VecDeque::len)
    }

    fn run(self, number: usize) -> Run<'a> {
        let sealed = self.sealed.and_then(|runs| runs.get(number));
        sealed.map_or(self.open, SealedRun::run)
    }

    /// The number of the first run that ends after `revision`, or of the last run.
    fn run_after(self, revision: Revision) -> usize {
        let is_before = |run: &SealedRun| run.newest.revision() <= revision;
        self.sealed
            .map_or(0, |runs| runs.partition_point(is_before))
    }

    /// The runs from this number on, from the oldest to the newest.
    pub fn runs(self, first: usize) -> impl Iterator<Item = Run<'a>> {
        (first..=self.sealed_count()).map(move |number| self.run(number))
    }

    /// The runs that may have versions after `revision`.
    pub fn runs_after(self, revision: Revision) -> impl Iterator<Item = Run<'a>> {
        self.runs(self.run_after(revision))
    }

    /// The versions at or before `upto`, from the newest to the oldest.
    fn upto(self, upto: Revision) -> impl Iterator<Item = Latest> + use<'a> {
        let numbers = (0..=self.run_after(upto)).rev();
        numbers
            .flat_map(move |number| self.run(number).versions())
            .skip_while(move |version| version.revision() > upto)
    }

    /// The version that is valid at `upto`. It may be a tombstone.
    pub fn at(self, upto: Revision) -> Option<Latest> {
        self.upto(upto).next()
    }

    /// The oldest version, and the one after it.
    pub fn oldest(self) -> (Latest, Option<Latest>) {
        let first = self.run(0);
        let start = (first.newest, None);
        let versions = first.versions().skip(1);
        let (oldest, next) = versions.fold(start, |(newer, _), older| (older, Some(newer)));
        let of_second_run = || self.runs(1).next()?.versions().last();
        (oldest, next.or_else(of_second_run))
    }

    /// The newest version that `goal` removes. All older ones are removed too.
    pub(super) fn cut(self, goal: Progress) -> Option<Revision> {
        let main = goal.superseded_through;
        let mut versions = self.upto(Revision::last_of(main));
        let valid = versions.next()?;
        if valid.is_tombstone() && valid.main < goal.tombstones_below {
            return Some(valid.revision());
        }
        // A watch from the compact revision needs the tombstones of that revision.
        let is_removed = |version: &Latest| !version.is_tombstone() || version.main < main;
        versions.find(is_removed).map(|version| version.revision())
    }
}

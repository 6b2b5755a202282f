//! Shares the reads of a long list among several threads.
//!
//! Records are stored by revision, so a list needs one disk read for each key. A disk completes many reads in
//! the time of one. The threads belong to the list, so apply never waits behind it.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
};

use parking_lot::Mutex;

use crate::error::Error;

/// A thread takes at least this many items at a time. Reading them takes much longer than starting a thread.
pub(crate) const PART_ITEMS: usize = 64;
/// The most helper threads of all lists together.
const HELPERS_MAX: usize = 15;

/// How many of `items` a thread takes at a time, if they form `runs` runs of neighbours. Only the first record of a run waits for
/// the disk. The others need a core, so long runs are shared among no more than `cores` threads.
pub(crate) fn part_items(items: usize, runs: usize, cores: usize) -> usize {
    let for_disk = PART_ITEMS * items / runs;
    for_disk.min(items.div_ceil(cores)).max(PART_ITEMS)
}

/// Counts the helper threads of a database.
#[derive(Debug, Default)]
pub(crate) struct Helpers(AtomicUsize);

impl Helpers {
    /// Calls `work` for all parts of `items`, on this thread and on as many helpers as are free.
    pub fn share<T: Send>(
        &self,
        items: &mut [T],
        part_items: usize,
        work: impl Fn(&mut [T]) -> Result<(), Error> + Sync,
    ) -> Result<(), Error> {
        let count = self.reserve(((items.len() + part_items / 2) / part_items).saturating_sub(1));
        let parts = Mutex::new(items.chunks_mut(part_items));
        let next_part = || parts.lock().next();
        let work_on_parts = || std::iter::from_fn(next_part).try_for_each(&work);
        let result = thread::scope(|scope| {
            let start = |_| {
                let builder = thread::Builder::new().name("scan-helper".into());
                // Without this thread, the others do its work.
                builder.spawn_scoped(scope, work_on_parts).ok()
            };
            let helpers: Vec<_> = (0..count).filter_map(start).collect();
            let own = work_on_parts();
            let results = helpers.into_iter().map(|helper| helper.join());
            results.fold(own, |all, one| all.and(one.unwrap_or(Err(Error::Failed))))
        });
        self.0.fetch_sub(count, Relaxed);
        result
    }

    /// Takes at most `wanted` of the free helpers, and returns their number.
    fn reserve(&self, wanted: usize) -> usize {
        let add = |busy: usize| HELPERS_MAX.min(busy.saturating_add(wanted));
        let (Ok(before) | Err(before)) = self
            .0
            .fetch_update(Relaxed, Relaxed, |busy| Some(add(busy)));
        add(before) - before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scattered_records_get_many_threads_and_neighbours_one_for_each_core() {
        let parts = [1000, 500, 10, 1].map(|runs| part_items(1000, runs, 2));
        assert_eq!(parts, [PART_ITEMS, 2 * PART_ITEMS, 500, 500]);
        assert_eq!(part_items(130, 1, 8), PART_ITEMS);
    }

    #[test]
    fn every_item_is_handled_once_and_an_error_of_any_part_is_returned() {
        let helpers = Helpers::default();
        for length in [0, 1, PART_ITEMS, 3 * PART_ITEMS + 1, 100 * PART_ITEMS] {
            let mut items = vec![0; length];
            let add_one = |part: &mut [u8]| {
                part.iter_mut().for_each(|item| *item += 1);
                Ok(())
            };
            helpers.share(&mut items, PART_ITEMS, add_one).unwrap();
            assert_eq!(items, vec![1; length]);
        }
        let mut items: Vec<usize> = (0..20 * PART_ITEMS).collect();
        for bad in (0..items.len()).step_by(PART_ITEMS) {
            let check = |part: &mut [usize]| match part.contains(&bad) {
                true => Err(Error::Compacted),
                false => Ok(()),
            };
            assert!(matches!(
                helpers.share(&mut items, PART_ITEMS, check),
                Err(Error::Compacted)
            ));
        }
        assert_eq!(helpers.reserve(usize::MAX), HELPERS_MAX);
        assert_eq!(helpers.reserve(1), 0);
    }
}

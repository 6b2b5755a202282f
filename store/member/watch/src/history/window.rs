//! Consecutive revisions that were read from the store. A window has no previous records (`unread.rs`).
//!
//! Usually the index lists the changes of the watched keys, and the window has only those. Otherwise it has the changes of all
//! keys. Of a long value that its first reader does not watch, it then has only the key, so that no stream waits for memory for the
//! values of other streams.

use std::{ops::ControlFlow, sync::Arc};

use mainstay_mvcc::{Change, ChangeList, Store};

use crate::{
    error::Error,
    event::{self, Event, Revision},
    large_revision::Outline,
    watched::{Fingerprint, Watched},
};

/// The most revisions of a window. A window of all keys ends before a multiple of this number, so that streams at nearby
/// revisions can share the window.
pub(crate) const WINDOW_REVISIONS: usize = 1000;

/// A window ends when its keys and values exceed this number of bytes. Its last revision is still complete.
/// Many gRPC clients accept at most 4 MiB. This limit keeps responses well below that size.
pub(crate) const WINDOW_BYTES_MAX: usize = 1 << 20;

/// A revision whose events need more memory than this is in no window (`large_revision.rs`).
pub(crate) const SHARED_REVISION_BYTES_MAX: usize = 2 << 20;

/// A window keeps a shorter value even if its first reader does not watch it, because the next stream may.
const SHARED_VALUE_BYTES_MAX: usize = 64 << 10;

/// A window ends after so many bytes of values that it leaves out, because other reads wait meanwhile.
const SKIPPED_BYTES_MAX: usize = 16 << 20;

/// Estimated memory of a window without events.
const WINDOW_OVERHEAD: usize = 4 << 10;

/// Consecutive encoded revisions.
#[derive(Debug)]
pub(crate) struct Window {
    pub from: i64,
    /// The last revision of the window, inclusive.
    pub to: i64,
    pub revisions: Vec<Arc<Revision>>,
    /// Set if the only revision of the window is left out because of its size.
    pub too_large: Option<Arc<Outline>>,
    /// The window has only the changes of these keys. `None` if it has those of all keys.
    only: Option<Fingerprint>,
    pub(super) bytes: usize,
}

impl Window {
    /// The revisions from this one on.
    pub(crate) fn since(&self, from: i64) -> &[Arc<Revision>] {
        let begin = self
            .revisions
            .partition_point(|revision| revision.main < from);
        self.revisions.get(begin..).unwrap_or(&[])
    }

    /// Whether these watches can pass the revision `from` with this window.
    pub(super) fn serves(&self, from: i64, watched: &Watched) -> bool {
        let is_incomplete =
            |first: &Arc<Revision>| first.main == from && first.lacks_event_for(&watched.scopes);
        (self.from..=self.to).contains(&from)
            && self.only.is_none_or(|only| only == watched.fingerprint)
            && !self.since(from).first().is_some_and(is_incomplete)
    }
}

/// The last revision of the window that contains `from`.
pub(crate) fn window_end(from: i64) -> i64 {
    let size = WINDOW_REVISIONS as i64;
    from.saturating_add(size - 1 - from.rem_euclid(size))
}

impl Window {
    /// Reads the changes in `list`, or those of all keys.
    pub(super) fn load(
        store: &Store,
        (from, published): (i64, i64),
        list: Option<&ChangeList>,
        memory_max: usize,
        watched: &Watched,
    ) -> Result<Window, Error> {
        let last = list
            .map_or(window_end(from), |list| *list.covers().end())
            .min(published);
        let mut to = last;
        let mut revisions: Vec<Revision> = Vec::new();
        let (mut bytes_read, mut bytes_skipped) = (0, 0);
        let mut memory = 0;
        let visit = |change: Change| {
            if change.revision > last {
                return ControlFlow::Break(());
            }
            if let Some(last) = revisions.last()
                && last.main != change.revision
            {
                memory += last.bytes;
                if bytes_read > WINDOW_BYTES_MAX
                    || bytes_skipped > SKIPPED_BYTES_MAX
                    || memory > memory_max
                    || revisions.len() == WINDOW_REVISIONS
                {
                    to = last.main;
                    return ControlFlow::Break(());
                }
            }
            let (key, value) = (&change.kv.key, &change.kv.value);
            let event = if value.len() > SHARED_VALUE_BYTES_MAX && !watched.scopes.contains(key) {
                bytes_skipped += value.len();
                Event::only_key(&change)
            } else {
                bytes_read += key.len() + value.len();
                Event::encode(&change)
            };
            event::push(&mut revisions, change.revision, event);
            if let Some(last) = revisions.pop_if(|last| last.bytes > SHARED_REVISION_BYTES_MAX) {
                to = last.main - 1;
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        match list {
            Some(list) => store.visit_changes(list, from, visit)?,
            None => store.visit_history(from, last, visit)?,
        }
        let bytes: usize = revisions.iter().map(|revision| revision.bytes).sum();
        let outline = (to < from)
            .then(|| Outline::read(&store.keep_records(), from))
            .transpose()?;
        Ok(Window {
            from,
            to: to.max(from),
            revisions: revisions.into_iter().map(Arc::new).collect(),
            bytes: WINDOW_OVERHEAD + bytes + outline.as_ref().map_or(0, Outline::bytes),
            only: (list.is_some() && outline.is_none()).then_some(watched.fingerprint),
            too_large: outline.map(Arc::new),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_revision_is_in_no_window() {
        let dir = tempfile::tempdir().expect("a directory");
        let options = mainstay_mvcc::Options::new(dir.path());
        let (store, mut writer) = Store::open(options).expect("a store");
        let key = |number: usize| format!("{number:01000}");
        let mut batch = writer.begin();
        for number in 0..10_000 {
            let mut mutation = batch.mutate();
            let put = mutation.put(key(number).as_bytes(), "v".into(), 0, false);
            put.expect("a put");
            mutation.finish();
        }
        batch.commit(Default::default()).expect("a commit");
        let delete = writer.long_delete(b"0", b"1", 1).expect("keys");
        let main = delete.commit(b"").expect("a commit").revision;

        let watched = Watched::new(Default::default(), [].into_iter());
        let load = |from| Window::load(&store, (from, main), None, usize::MAX, &watched);
        let before = load(main - 1).expect("a window");
        assert!(before.bytes < 10_000, "{} bytes", before.bytes);
        assert_eq!((before.revisions.len(), before.to), (1, main - 1));
        let window = load(main).expect("a window");
        assert!(window.bytes < 50_000, "{} bytes", window.bytes);
        assert!(window.too_large.is_some());
    }

    #[test]
    fn windows_end_before_multiples_of_their_size() {
        assert_eq!(window_end(1), 999);
        assert_eq!(window_end(999), 999);
        assert_eq!(window_end(1000), 1999);
        assert_eq!(window_end(i64::MAX), i64::MAX);
    }
}

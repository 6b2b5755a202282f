//! Reads entries: from memory if they are still there, else from disk with their checksums verified.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::record::{self, Mismatch, RECORD_HEADER, Record};
use crate::segment::Segment;
use crate::shared::{LogState, Shared};
use crate::{Entry, EntryId, Error};

/// Bytes read from disk with one call, unless one record is larger. The limit is small, because appends wait
/// while a read collects the positions of its entries.
const SPAN_BYTES_MAX: u64 = 256 << 10;

/// Consecutive entries of one segment, read with one call.
struct Span {
    segment: Arc<Segment>,
    start: u64,
    end: u64,
    /// Each entry's offset in the segment and its id.
    entries: Vec<(u64, EntryId)>,
}

/// See [`crate::Wal::read`].
pub(crate) fn read(
    shared: &Shared,
    from: u64,
    to_exclusive: u64,
    bytes_max: usize,
) -> Result<Vec<Entry>, Error> {
    let mut out: Vec<Entry> = Vec::new();
    let (mut at, mut bytes) = (from, 0);
    loop {
        let state = shared.state.lock();
        state.check_healthy()?;
        let range = state.visible.range();
        let to = to_exclusive.min(range.end);
        if !range.contains(&at) || at >= to {
            return Ok(out);
        }
        // A new leader may have replaced the entries in `out` while the lock was released. In that case stop,
        // so that the result does not mix old and new entries.
        let is_replaced = |last: &Entry| {
            let current = state.visible.id_of(last.id.index);
            current.is_some_and(|current| current != last.id)
        };
        if out.last().is_some_and(is_replaced) {
            return Ok(out);
        }
        if state.visible.tail.first().is_some_and(|first| first <= at) {
            take_cached(&state, at..to, &mut bytes, bytes_max, &mut out);
            return Ok(out);
        }
        let Some(span) = plan(&state, at, to, &mut bytes, bytes_max, !out.is_empty()) else {
            return Ok(out);
        };
        drop(state);
        match fetch(&span) {
            Ok(entries) => out.extend(entries),
            // If the entries were purged meanwhile, the segment may have been recycled during the read.
            Err(_) if !shared.state.lock().visible.range().contains(&at) => return Ok(out),
            Err(error) => return Err(error),
        }
        at = out.last().map_or(to, |entry| entry.id.index + 1);
    }
}

/// See [`crate::Wal::read_cached`].
pub(crate) fn read_cached(
    shared: &Shared,
    from: u64,
    to_exclusive: u64,
    bytes_max: usize,
) -> Result<Option<Vec<Entry>>, Error> {
    let state = shared.state.lock();
    state.check_healthy()?;
    let range = state.visible.range();
    let to = to_exclusive.min(range.end);
    let mut out = Vec::new();
    if !range.contains(&from) || from >= to {
        return Ok(Some(out));
    }
    if state.visible.tail.first().is_none_or(|first| first > from) {
        return Ok(None);
    }
    take_cached(&state, from..to, &mut 0, bytes_max, &mut out);
    Ok(Some(out))
}

/// Adds entries from memory to `out`, and counts the size of their payloads in `bytes`. Stops at the first entry
/// that does not fit into `bytes_max`. If `out` is empty, the first entry is added even if it is too large.
fn take_cached(
    state: &LogState,
    range: Range<u64>,
    bytes: &mut usize,
    bytes_max: usize,
    out: &mut Vec<Entry>,
) {
    let entries = state.visible.tail.entries_from(range.start);
    for entry in entries.take_while(|entry| entry.id.index < range.end) {
        *bytes += entry.payload.len();
        if *bytes > bytes_max && !out.is_empty() {
            break;
        }
        out.push(entry.clone());
    }
}

/// Chooses the entries to read next from disk; `None` if the next entry does not fit into `bytes_max`. If the
/// caller has no entries yet (`has_entries` is false), the first entry is chosen even if it is too large.
fn plan(
    state: &LogState,
    from: u64,
    to: u64,
    bytes: &mut usize,
    bytes_max: usize,
    has_entries: bool,
) -> Option<Span> {
    let to = state.visible.tail.first().map_or(to, |first| first.min(to));
    let mut span: Option<Span> = None;
    for index in from..to {
        let (Some(position), Some(id)) = (state.index.get(index), state.visible.id_of(index))
        else {
            break;
        };
        let end = position.offset + (RECORD_HEADER + position.payload_len) as u64;
        *bytes += position.payload_len;
        if *bytes > bytes_max && (has_entries || span.is_some()) {
            break;
        }
        match &mut span {
            None => {
                let entries = vec![(position.offset, id)];
                span = Some(Span {
                    segment: Arc::clone(position.segment),
                    start: position.offset,
                    end,
                    entries,
                });
            }
            Some(span)
                if Arc::ptr_eq(&span.segment, position.segment)
                    && end - span.start <= SPAN_BYTES_MAX =>
            {
                span.end = end;
                span.entries.push((position.offset, id));
            }
            Some(_) => {
                *bytes -= position.payload_len;
                break;
            }
        }
    }
    span
}

/// Reads the entries from disk. It never returns bytes that fail their checksum.
fn fetch(span: &Span) -> Result<Vec<Entry>, Error> {
    let Segment { path, file, header } = &*span.segment;
    let mut buf = vec![0; usize::try_from(span.end - span.start).unwrap_or(0)];
    file.read_at(&mut buf, span.start)
        .map_err(|e| Error::io("read", path, e))?;
    let buf = Bytes::from(buf);
    let mut out = Vec::with_capacity(span.entries.len());
    for &(offset, id) in &span.entries {
        let at = usize::try_from(offset - span.start).unwrap_or(usize::MAX);
        let bytes = buf.get(at..).unwrap_or_default();
        record::verify(bytes, header.generation, offset).map_err(
            |Mismatch { expected, actual }| Error::Checksum {
                file: path.clone(),
                offset,
                expected,
                actual,
            },
        )?;
        match record::decode(bytes) {
            Some(Record::Entry {
                id: found,
                kind,
                payload,
            }) if found == id => {
                out.push(Entry {
                    id,
                    kind,
                    payload: buf.slice_ref(payload),
                });
            }
            _ => {
                let what = "there is another record in place of the entry";
                return Err(Error::Malformed {
                    file: path.clone(),
                    offset,
                    what,
                });
            }
        }
    }
    Ok(out)
}

//! Rebuilds the state of the log from its records, in the order in which they were written.

use std::sync::Arc;

use bytes::Bytes;

use crate::batch::{self, BATCH_HEADER, BatchHeader, BodyError};
use crate::index::Index;
use crate::record::{Mismatch, Record};
use crate::segment::{FIRST_BATCH, Segment};
use crate::visible_log::VisibleLog;
use crate::window::Window;
use crate::writer::Meta;
use crate::{EntryId, Error};

/// The state after the records that were replayed.
#[derive(Default)]
pub(crate) struct Replay {
    pub visible: VisibleLog,
    pub index: Index,
    pub meta: Meta,
    max_index: Option<u64>,
}

/// The valid batches at the start of a segment, and what follows them.
pub(crate) struct ValidPart {
    pub end: u64,
    /// The durable offset in the newest valid batch; equal to `end` if the log was closed.
    pub recorded_durable_offset: u64,
    /// No batch proves that the bytes from here on were synced.
    pub unproved_from: u64,
    /// Why the next batch is invalid; `None` if the replay reached the end of the segment or the offset `limit`.
    pub error: Option<Error>,
    /// Size of the next batch if its header is valid, otherwise 0.
    pub torn_bytes: u64,
}

impl Replay {
    /// Applies the batches of a segment up to the first invalid one, or up to the offset `limit`. The limit
    /// comes from the header of the next segment, which says where the batches of this segment end.
    pub fn apply_segment(
        &mut self,
        segment: &Arc<Segment>,
        window: &mut Window<'_>,
        limit: Option<u64>,
        visit: &mut impl FnMut(EntryId, u8, &[u8]),
    ) -> Result<ValidPart, Error> {
        let generation = segment.header.generation;
        let mut valid = ValidPart {
            end: FIRST_BATCH,
            recorded_durable_offset: 0,
            unproved_from: FIRST_BATCH,
            error: None,
            torn_bytes: 0,
        };
        while limit.is_none_or(|limit| valid.end < limit) {
            let offset = valid.end;
            if limit.is_none() && offset + BATCH_HEADER as u64 > segment.header.capacity {
                return Ok(valid);
            }
            let header = match batch::header(window.get(offset, BATCH_HEADER)?, generation, offset)
            {
                Ok(header) => header,
                Err(mismatch) => {
                    valid.error = Some(checksum_error(segment, offset, mismatch));
                    return Ok(valid);
                }
            };
            let bytes = window.get(offset, BATCH_HEADER + header.body_len)?;
            if let Err(error) = check(segment, bytes, header, offset) {
                valid.error = Some(error);
                valid.torn_bytes = batch::padded(header.body_len) as u64;
                return Ok(valid);
            }
            self.apply_batch(segment, bytes, offset, visit)?;
            valid.end = offset + batch::padded(header.body_len) as u64;
            valid.unproved_from = header.durable_offset.max(FIRST_BATCH);
            valid.recorded_durable_offset = if header.count == 0 {
                valid.end
            } else {
                header.durable_offset
            };
        }
        if limit.is_some_and(|limit| valid.end != limit) {
            let what = "the batches do not end at the offset that the next segment names";
            return Err(malformed(segment, valid.end, what));
        }
        Ok(valid)
    }

    fn apply_batch(
        &mut self,
        segment: &Arc<Segment>,
        bytes: &[u8],
        at: u64,
        visit: &mut impl FnMut(EntryId, u8, &[u8]),
    ) -> Result<(), Error> {
        for (from, record) in batch::records(bytes) {
            let offset = at + from as u64;
            let Some(record) = record else {
                let file = segment.path.clone();
                return Err(Error::UnknownRecord { file, offset });
            };
            match record {
                Record::Entry { id, kind, payload } => {
                    visit(id, kind, payload);
                    let fits = self.visible.replay(id).is_ok()
                        && self.index.put(id.index, segment, offset, payload.len());
                    if !fits {
                        return Err(malformed(
                            segment,
                            offset,
                            "an entry does not follow the previous one",
                        ));
                    }
                    self.max_index = self.max_index.max(Some(id.index));
                }
                Record::Vote(vote) => self.meta.vote = Some(Bytes::copy_from_slice(vote)),
                Record::Committed(data) => self.meta.committed = Some(Bytes::copy_from_slice(data)),
                Record::Truncate(index) => {
                    self.index.truncate_after(index);
                    let truncated = self.visible.truncate_after(index);
                    truncated.map_err(|_| {
                        malformed(segment, offset, "a truncation below the purge point")
                    })?;
                }
                Record::Purge(upto) => {
                    if self.visible.purge(upto) {
                        self.index.purge(upto.index);
                        self.meta.purged = Some(upto);
                    }
                }
            }
        }
        Ok(())
    }

    /// The highest entry index that was replayed since the last call.
    pub fn take_max_index(&mut self) -> Option<u64> {
        self.max_index.take()
    }

    /// Checks that no entry is missing at the start of the log. Call it after the last segment.
    pub fn finish(&self, segments: &[Arc<Segment>]) -> Result<(), Error> {
        let Some(first) = segments.first() else {
            return Ok(());
        };
        let range = self.visible.range();
        let complete = match self.visible.purged() {
            Some(purged) => range.is_empty() || purged.index.checked_add(1) == Some(range.start),
            None => first.header.sequence == 1,
        };
        if complete {
            Ok(())
        } else {
            Err(malformed(
                first,
                0,
                "entries before the first segment are missing",
            ))
        }
    }
}

/// Checks the body of a batch; `bytes` may be cut short by the end of the file.
fn check(segment: &Segment, bytes: &[u8], header: BatchHeader, offset: u64) -> Result<(), Error> {
    match batch::check_body(bytes, header, segment.header.generation, offset) {
        Err(BodyError::Record(at, mismatch)) => {
            Err(checksum_error(segment, offset + at as u64, mismatch))
        }
        Err(BodyError::Count) => Err(malformed(segment, offset, "a batch lacks records")),
        Ok(()) if bytes.len() < BATCH_HEADER + header.body_len => {
            Err(malformed(segment, offset, "a batch is cut short"))
        }
        Ok(()) => Ok(()),
    }
}

fn checksum_error(
    segment: &Segment,
    offset: u64,
    Mismatch { expected, actual }: Mismatch,
) -> Error {
    Error::Checksum {
        file: segment.path.clone(),
        offset,
        expected,
        actual,
    }
}

fn malformed(segment: &Segment, offset: u64, what: &'static str) -> Error {
    Error::Malformed {
        file: segment.path.clone(),
        offset,
        what,
    }
}

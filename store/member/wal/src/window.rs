//! Reads a segment from start to end through one buffer.

use crate::Error;
use crate::segment::Segment;

/// Bytes read with one call.
const STEP: u64 = 1 << 20;

/// A buffer with a part of the segment. It moves forward as the segment is read.
pub(crate) struct Window<'a> {
    segment: &'a Segment,
    /// End of the segment: its capacity, or the length of the file if that is less.
    pub end: u64,
    start: u64,
    buf: Vec<u8>,
}

impl<'a> Window<'a> {
    pub fn new(segment: &'a Segment) -> Result<Self, Error> {
        let len = segment
            .file
            .len()
            .map_err(|e| Error::io("get the length of", &segment.path, e))?;
        let end = len.min(segment.header.capacity);
        Ok(Self {
            segment,
            end,
            start: 0,
            buf: Vec::new(),
        })
    }

    /// Returns `len` bytes at `offset`, or fewer if the segment ends earlier.
    pub fn get(&mut self, offset: u64, len: usize) -> Result<&[u8], Error> {
        let stop = offset.saturating_add(len as u64).min(self.end);
        let buffered = self.start..self.start + self.buf.len() as u64;
        if offset < buffered.start || stop > buffered.end {
            let upto = stop.max(offset.saturating_add(STEP).min(self.end));
            let bytes = usize::try_from(upto.saturating_sub(offset)).unwrap_or(0);
            self.buf.resize(bytes, 0);
            self.start = offset;
            let read = self.segment.file.read_at(&mut self.buf, offset);
            if let Err(error) = read {
                self.buf.clear();
                return Err(Error::io("read", &self.segment.path, error));
            }
        }
        let from = usize::try_from(offset - self.start).unwrap_or(usize::MAX);
        let to = usize::try_from(stop.saturating_sub(self.start)).unwrap_or(0);
        Ok(self.buf.get(from..to).unwrap_or_default())
    }
}

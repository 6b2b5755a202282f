//! A batch: the records that are written with one call and synced together. Layout in
//! `docs/internals/formats.md#the-format-of-the-log`.

use crate::bytes_at::{u32_at, u64_at};
use crate::record::{self, Mismatch, Record};

/// The offset and the size of a batch are multiples of this number of bytes. So a batch never shares a page
/// with durable bytes, and the kernel can overwrite a page of a recycled segment without reading it first.
pub(crate) const PAGE: usize = 4096;

/// Bytes in a batch before the first record.
pub(crate) const BATCH_HEADER: usize = 40;

const MAGIC: [u8; 4] = *b"MWB1";

/// A batch header with a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchHeader {
    /// Every byte of the segment below this offset was durable when the batch was written.
    pub durable_offset: u64,
    /// Length of the records in bytes, without header and padding.
    pub body_len: usize,
    /// Number of records.
    pub count: u32,
}

/// Number of bytes that a batch takes in the segment if its records have `body_len` bytes.
pub(crate) fn padded(body_len: usize) -> usize {
    (BATCH_HEADER + body_len).next_multiple_of(PAGE)
}

/// Completes a batch. `buf` holds space for the header, then the records.
pub(crate) fn seal(
    buf: &mut Vec<u8>,
    generation: u64,
    offset: u64,
    durable_offset: u64,
    count: u32,
) {
    // A batch exceeds BATCH_BYTES_MAX by at most one record, so its size is far below 4 GiB.
    let body_len = (buf.len() - BATCH_HEADER) as u32;
    buf.resize(buf.len().next_multiple_of(PAGE), 0);
    buf[4..8].copy_from_slice(&MAGIC);
    buf[8..16].copy_from_slice(&generation.to_le_bytes());
    buf[16..24].copy_from_slice(&offset.to_le_bytes());
    buf[24..32].copy_from_slice(&durable_offset.to_le_bytes());
    buf[32..36].copy_from_slice(&body_len.to_le_bytes());
    buf[36..40].copy_from_slice(&count.to_le_bytes());
    let sum = crc32c::crc32c(&buf[4..BATCH_HEADER]);
    buf[..4].copy_from_slice(&sum.to_le_bytes());
}

/// Reads the header at `offset` of a segment of `generation`. The checksum is computed with the
/// arguments `generation` and `offset` instead of the values on disk. So an intact but old batch of a
/// recycled file also fails the check.
pub(crate) fn header(bytes: &[u8], generation: u64, offset: u64) -> Result<BatchHeader, Mismatch> {
    let expected = u32_at(bytes, 0).unwrap_or(0);
    let Some(disk) = bytes.first_chunk::<BATCH_HEADER>() else {
        return Err(Mismatch {
            expected,
            actual: crc32c::crc32c(bytes),
        });
    };
    let mut correct = *disk;
    correct[4..8].copy_from_slice(&MAGIC);
    correct[8..16].copy_from_slice(&generation.to_le_bytes());
    correct[16..24].copy_from_slice(&offset.to_le_bytes());
    let actual = crc32c::crc32c(&correct[4..]);
    let same_as_disk = correct[4..] == disk[4..];
    let fields = (u64_at(disk, 24), u32_at(disk, 32), u32_at(disk, 36));
    match fields {
        (Some(durable_offset), Some(body_len), Some(count))
            if same_as_disk && actual == expected =>
        {
            Ok(BatchHeader {
                durable_offset,
                body_len: body_len as usize,
                count,
            })
        }
        // The damage is in a field that was replaced above.
        _ if actual == expected => Err(Mismatch {
            expected,
            actual: crc32c::crc32c(&disk[4..]),
        }),
        _ => Err(Mismatch { expected, actual }),
    }
}

/// Whether the bytes may start a batch: a cheap test before [`header`].
pub(crate) fn may_be_header(bytes: &[u8], generation: u64) -> bool {
    bytes.get(4..8) == Some(&MAGIC[..]) && u64_at(bytes, 8) == Some(generation)
}

/// Why the records of a batch are invalid.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BodyError {
    /// A record failed its checksum, at this offset in the batch.
    Record(usize, Mismatch),
    /// The checksums are valid, but the number of records differs from the count in the header.
    Count,
}

/// Checks every record of the batch in `bytes` (header included), which is at `offset` of its segment.
pub(crate) fn check_body(
    bytes: &[u8],
    header: BatchHeader,
    generation: u64,
    offset: u64,
) -> Result<(), BodyError> {
    let (mut at, mut count) = (BATCH_HEADER, 0);
    while at < bytes.len() {
        let rest = &bytes[at..];
        let len = record::verify(rest, generation, offset + at as u64)
            .map_err(|mismatch| BodyError::Record(at, mismatch))?;
        at += len;
        count += 1;
    }
    if count == header.count {
        Ok(())
    } else {
        Err(BodyError::Count)
    }
}

/// The records of a batch that passed [`check_body`], each with its offset in the batch; `None` for a
/// record that this version does not know.
pub(crate) fn records(bytes: &[u8]) -> impl Iterator<Item = (usize, Option<Record<'_>>)> {
    let mut at = BATCH_HEADER;
    std::iter::from_fn(move || {
        let rest = bytes.get(at..).filter(|rest| !rest.is_empty())?;
        let len = u32_at(rest, 4)? as usize;
        let item = (at, record::decode(rest));
        at += record::RECORD_HEADER + len;
        Some(item)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_valid_only_for_its_generation_and_offset() {
        let mut buf = vec![0; BATCH_HEADER];
        seal(&mut buf, 7, 8192, 4096, 0);
        assert_eq!(buf.len(), PAGE);
        let good = BatchHeader {
            durable_offset: 4096,
            body_len: 0,
            count: 0,
        };
        assert_eq!(header(&buf, 7, 8192), Ok(good));
        assert!(
            header(&buf, 8, 8192).is_err(),
            "an old batch of a recycled file was accepted"
        );
        assert!(
            header(&buf, 7, 4096).is_err(),
            "a batch at a wrong offset was accepted"
        );
        for bit in 0..BATCH_HEADER * 8 {
            let mut bad = buf.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let mismatch = header(&bad, 7, 8192).unwrap_err();
            assert_ne!(mismatch.expected, mismatch.actual, "bit {bit}");
        }
        for cut in 0..BATCH_HEADER {
            assert!(header(&buf[..cut], 7, 8192).is_err(), "only {cut} bytes");
        }
    }
}

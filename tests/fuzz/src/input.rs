//! Turns the fuzzer's input into parts, pages and streams.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};

/// Separates the parts of an input. With length prefixes instead, every inserted byte would break
/// all later parts.
const SEPARATOR: &[u8] = b"\xfdCUT";
/// The page size of bbolt files and of our log.
pub const PAGE: usize = 4096;
/// Limits the size of the file that a short input becomes.
const PAGES_MAX: usize = 64;

/// There is always at least one part.
pub fn parts(mut input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    let find = |input: &[u8]| {
        let mut windows = input.windows(SEPARATOR.len());
        windows.position(|window| window[0] == SEPARATOR[0] && window == SEPARATOR)
    };
    while let Some(at) = find(input) {
        parts.push(&input[..at]);
        input = &input[at + SEPARATOR.len()..];
    }
    parts.push(input);
    parts
}

pub fn join(parts: &[Vec<u8>]) -> Vec<u8> {
    parts.join(SEPARATOR)
}

/// The parts, each filled up with zeros to whole pages.
pub fn pages(input: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    parts(input).into_iter().take(PAGES_MAX).map(|part| {
        let mut page = vec![0; part.len().max(1).next_multiple_of(PAGE)];
        page[..part.len()].copy_from_slice(part);
        page
    })
}

/// The input for which [`pages`] returns this file.
pub fn from_pages(file: &[u8]) -> Vec<u8> {
    let without_zeros = |page: &[u8]| {
        let last = page.iter().rposition(|byte| *byte != 0);
        page[..last.map_or(0, |last| last + 1)].to_vec()
    };
    join(&file.chunks(PAGE).map(without_zeros).collect::<Vec<_>>())
}

/// Combines a field with its correct value. A field of zeros gets the correct value, and a correct
/// field becomes zeros. So seeds have zeros in place of their checksums, a changed seed still has
/// correct checksums, and the fuzzer can still make one wrong.
pub fn xor(field: &mut [u8], correct: &[u8]) {
    for (byte, correct) in field.iter_mut().zip(correct) {
        *byte ^= correct;
    }
}

/// A connection whose bytes arrive in pieces of one size.
pub struct Pieces<'a> {
    bytes: &'a [u8],
    size: usize,
    /// After the last byte, reads wait instead of reporting the end.
    pub stays_open: bool,
}

impl Pieces<'_> {
    pub fn new(bytes: &[u8], size: usize) -> Pieces<'_> {
        Pieces {
            bytes,
            size,
            stays_open: false,
        }
    }
}

impl AsyncRead for Pieces<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.bytes.is_empty() && self.stays_open {
            return Poll::Pending;
        }
        let count = self.size.min(self.bytes.len()).min(buffer.remaining());
        let (piece, rest) = self.bytes.split_at(count);
        buffer.put_slice(piece);
        self.bytes = rest;
        Poll::Ready(Ok(()))
    }
}

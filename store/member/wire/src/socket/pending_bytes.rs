//! Received bytes that cannot be passed on before more arrive.

use tokio::io::ReadBuf;

/// Usually empty, because clients send the headers of a request in one piece.
#[derive(Default)]
pub struct PendingBytes {
    bytes: Vec<u8>,
    /// How many of the pending bytes can be passed on.
    ready_bytes: usize,
}

impl PendingBytes {
    /// Passes on what is ready. Returns false if there is nothing.
    pub fn deliver(&mut self, buffer: &mut ReadBuf<'_>) -> bool {
        if self.ready_bytes == 0 {
            return false;
        }
        let count = self.ready_bytes.min(buffer.remaining());
        buffer.put_slice(self.bytes.get(..count).unwrap_or_default());
        self.bytes.drain(..count);
        self.ready_bytes -= count;
        true
    }

    /// Whether the buffer has space for the pending bytes and at least one more byte.
    pub fn fits(&self, buffer: &ReadBuf<'_>) -> bool {
        self.bytes.is_empty() || self.bytes.len() < buffer.remaining()
    }

    /// Copies the pending bytes to the buffer, so that the next read appends to them.
    /// Returns the number of copied bytes.
    pub fn copy_to(&self, buffer: &mut ReadBuf<'_>) -> usize {
        buffer.put_slice(&self.bytes);
        self.bytes.len()
    }

    /// Cuts the buffer at position `from`. The bytes that are cut off replace the pending bytes.
    pub fn take_from(&mut self, buffer: &mut ReadBuf<'_>, from: usize) {
        self.bytes.clear();
        let tail = buffer.filled().get(from..).unwrap_or_default();
        if !tail.is_empty() {
            self.bytes.extend_from_slice(tail);
            buffer.set_filled(from);
        }
    }

    /// Replaces the pending bytes, and sets how many of them can be passed on.
    pub fn set(&mut self, bytes: Vec<u8>, ready_bytes: usize) {
        (self.bytes, self.ready_bytes) = (bytes, ready_bytes);
    }

    /// The number of bytes that cannot be passed on yet.
    pub fn incomplete_bytes(&self) -> usize {
        self.bytes.len() - self.ready_bytes
    }

    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }
}

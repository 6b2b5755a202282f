//! The work of the writer thread in single steps, for a simulation.

use std::collections::VecDeque;

use crate::Error;
use crate::shared::QueuedChange;
use crate::writer::Writer;

/// Dropping this value loses all changes that it has not written, as a power cut does.
pub struct ManualWriter {
    writer: Writer,
    work: VecDeque<QueuedChange>,
}

impl ManualWriter {
    pub(crate) fn new(writer: Writer) -> Self {
        let work = VecDeque::new();
        Self { writer, work }
    }

    /// Takes the queued changes, unless earlier ones are not written yet. True if there is something to write.
    pub fn take(&mut self) -> bool {
        if self.work.is_empty() && !self.writer.shared.state.lock().queue.is_empty() {
            self.writer.take(&mut self.work);
        }
        !self.work.is_empty()
    }

    /// Writes and syncs the changes that were taken, and calls their callbacks.
    ///
    /// # Errors
    /// The errors of the storage. The log must not be used afterwards.
    pub fn write(&mut self) -> Result<(), Error> {
        while !self.work.is_empty() {
            self.writer.write_batch(&mut self.work)?;
        }
        Ok(())
    }
}

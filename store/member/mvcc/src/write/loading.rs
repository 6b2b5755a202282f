//! Fills a store of an open database with the rows of a backup.

use bytes::Bytes;

use crate::{
    error::Error,
    format::{record::Record, schema, state::State},
    shared::pending::Pending,
    write::batch::Writer,
};

impl Writer {
    /// Commits rows that a [`crate::Loader`] has made, in their order. `applied` is as in [`crate::Batch::commit`].
    pub fn load(
        &mut self,
        rows: impl Iterator<Item = (Bytes, Bytes)>,
        applied: &[u8],
    ) -> Result<(), Error> {
        self.begin_write()?;
        let (mut changes, mut state) = (self.inner().db.begin(), self.state());
        let mut pending = Pending::default();
        for (key, value) in rows {
            changes.put(&key, &value);
            match key.first() {
                Some(&schema::RECORDS) => {
                    let record = Record::decode(schema::record_revision(&key)?, value)?;
                    let value_len = u32::try_from(record.value.len()).unwrap_or(u32::MAX);
                    // The exact totals come with the state row, which is among the last rows.
                    state.accounting.put(record.key.len(), value_len, None);
                    state.revision = record.revision.main;
                    pending.push(record, None);
                }
                _ if key == schema::STATE => state = State::decode(&value)?,
                _ => {}
            }
        }
        changes.put(schema::STATE, state.encode());
        self.write(changes, applied)?;
        self.inner().publish(&state, pending.writes());
        self.end_load(state);
        Ok(())
    }

    /// Starts the background work that must wait for the last row.
    pub fn finish_loading(&mut self) {
        self.inner().compactor.finish_loading(self.state().compact);
    }
}

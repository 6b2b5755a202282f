//! Remembers the clients of deleted stores, so that their certificates do not select the default store.
//!
//! No command depends on these rows, and no hash has them. So they need no new format.

use bytes::Bytes;
use mainstay_mvcc::{Batch, Error, UNHASHED_META};
use mainstay_proto::admin::{Stamp, StandbyState};

use crate::{Tenant, Tenants, rows};

/// What the store of a client was when it was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormerStore {
    Served,
    /// It has been one side of a move, so the client may list the copy that serves.
    Moved,
}

pub(crate) fn key(client: &str) -> Bytes {
    [UNHASHED_META, b"former/", client.as_bytes()]
        .concat()
        .into()
}

pub(crate) fn remember(batch: &mut Batch<'_>, deleted: &Tenant) -> Result<(), Error> {
    let was_followed = deleted
        .store()
        .meta(&rows::stamp(&Stamp::default()).0)?
        .is_some();
    let has_moved = was_followed || deleted.standby() != StandbyState::default();
    for client in &deleted.settings().clients {
        batch.put_meta(key(client), Some(vec![u8::from(has_moved)].into()));
    }
    Ok(())
}

impl Tenants {
    /// For a common name that selects no store. It may read from the disk.
    pub fn former_store(&self, client: &str) -> Result<Option<FormerStore>, Error> {
        let row = self.default.store().meta(&key(client))?;
        Ok(row.map(|row| match *row {
            [1] => FormerStore::Moved,
            _ => FormerStore::Served,
        }))
    }
}

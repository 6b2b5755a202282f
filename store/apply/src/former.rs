//! Remembers the clients of deleted stores, so that their certificates do not select the default store.
//!
//! No command depends on these rows, and no hash has them. So they need no new format.

use bytes::Bytes;
use mainstay_mvcc::{Batch, Error, UNHASHED_META};

use crate::{Tenant, Tenants};

/// What the store of a client was when it was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormerStore {
    Served,
    /// The client may list the copy that serves.
    Standby,
}

pub(crate) fn key(client: &str) -> Bytes {
    [UNHASHED_META, b"former/", client.as_bytes()]
        .concat()
        .into()
}

pub(crate) fn remember(batch: &mut Batch<'_>, deleted: &Tenant) {
    for client in &deleted.settings().clients {
        batch.put_meta(
            key(client),
            Some(vec![u8::from(deleted.is_standby())].into()),
        );
    }
}

impl Tenants {
    /// For a common name that selects no store. It may read from the disk.
    pub fn former_store(&self, client: &str) -> Result<Option<FormerStore>, Error> {
        let row = self.default.store().meta(&key(client))?;
        Ok(row.map(|row| match *row {
            [1] => FormerStore::Standby,
            _ => FormerStore::Served,
        }))
    }
}

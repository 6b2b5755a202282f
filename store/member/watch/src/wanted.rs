//! Reads the events of one watch from a revision in the store.

use mainstay_mvcc::{Change, KeptRecords};

use crate::event::{Collected, Event};
use crate::{error::Error, matcher::Scope, watcher::Watcher};

/// What one watch wants of a large revision.
#[derive(Debug, Clone)]
pub(crate) struct Wanted {
    pub watch_id: i64,
    main: i64,
    pub scope: Scope,
    puts: bool,
    deletes: bool,
    prev_kv: bool,
    pub fragment: bool,
}

impl Wanted {
    pub(crate) fn new(watch_id: i64, watcher: &Watcher, main: i64) -> Wanted {
        Wanted {
            watch_id,
            main,
            scope: watcher.scope.clone(),
            puts: watcher.wants(main, false),
            deletes: watcher.wants(main, true),
            prev_kv: watcher.prev_kv,
            fragment: watcher.fragment,
        }
    }

    pub(crate) fn has_kind(&self, change: &Change) -> bool {
        if change.delete {
            self.deletes
        } else {
            self.puts
        }
    }

    /// The events from this sub revision on, each with its sub revision.
    pub(crate) fn events(
        &self,
        kept: &KeptRecords,
        sub: usize,
    ) -> Result<impl Iterator<Item = Result<(usize, Collected), Error>>, Error> {
        let changes = kept.changes(self.main, sub as u32)?;
        Ok(changes.filter_map(|change| match change {
            Ok(change) if !self.has_kind(&change) || !self.scope.contains(&change.kv.key) => None,
            Ok(change) => Some(Ok((
                change.sub as usize,
                Event::encode(&change).collect(self.main, self.prev_kv),
            ))),
            Err(error) => Some(Err(error.into())),
        }))
    }
}

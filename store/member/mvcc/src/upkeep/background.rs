//! The background thread of a database. Its stores take turns, with one task of `compaction.rs` each. The thread also
//! closes the stores and the database, because that can take seconds and must not delay the last reader.

use crate::{
    db::{Db, directory},
    shared::database::{Database, Turn},
    store::Store,
    upkeep::{compaction, deleted_stores},
};

impl Store {
    /// Does one task of the background thread, if there is one. Only for [`crate::Options::manual_background`].
    pub fn work_in_background(&self) {
        let database = self.inner().database();
        match database.waiting_turn() {
            Some(turn) => take_turn(database, turn),
            None => self.inner().db.merge_if_due(),
        }
    }
}

pub(crate) fn run(database: &Database, db: Db) {
    while let Some(turn) = database.next_turn() {
        take_turn(database, turn);
    }
    drop(db);
    if database.is_retired() {
        directory::remove(&database.path);
    }
}

fn take_turn(database: &Database, turn: Turn) {
    match turn {
        Turn::Work(number) => {
            let store = database.store(number);
            if store.is_some_and(|store| compaction::run_next(&store, &database.options)) {
                database.add(turn);
            }
        }
        Turn::Close(number) => {
            let store = database.remove_store(number);
            if let Some(store) = store.filter(|_| !database.is_retired()) {
                deleted_stores::remove_if_deleted(&store);
            }
        }
        Turn::FreeDeleted => deleted_stores::free_space(database),
    }
}

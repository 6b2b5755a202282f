//! Counts who loads this member, but only while a call of `Top` waits.

mod table;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use mainstay_ids::StoreId;
use mainstay_proto::admin::Load;
use parking_lot::{Mutex, RwLock};

pub use self::table::{Caller, Table};

pub const NAME_BYTES_MAX: usize = 256;
/// Each has a table of up to 3 MiB.
pub const SAMPLES_MAX: usize = 4;

#[derive(Default)]
pub struct Meter {
    is_on: AtomicBool,
    samples: RwLock<Vec<Arc<Sample>>>,
    pub open_streams: Mutex<HashMap<Caller, u64>>,
}

pub struct Sample {
    /// `None` for all stores.
    pub store: Option<StoreId>,
    pub table: Mutex<Table>,
}

impl Sample {
    pub fn add(&self, caller: &Caller, key: &[u8], load: Load) {
        if self.store.is_none_or(|store| store == caller.store) {
            self.table.lock().add(caller, key, load);
        }
    }
}

/// Ends the counting, also if the client has left.
pub struct Running<'a>(pub &'a Meter, pub Arc<Sample>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0
            .change(|samples| samples.retain(|other| !Arc::ptr_eq(other, &self.1)));
    }
}

impl Meter {
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    pub fn change(&self, change: impl FnOnce(&mut Vec<Arc<Sample>>)) {
        let mut samples = self.samples.write();
        change(&mut samples);
        self.is_on.store(!samples.is_empty(), Relaxed);
    }

    pub fn add(&self, caller: &Caller, key: &[u8], load: Load) {
        for sample in self.samples.read().iter() {
            sample.add(caller, key, load);
        }
    }
}

//! Keeps the snapshots that this member has begun to send, so that a broken connection does not cost a new one.
//!
//! For each attempt openraft asks for the current snapshot, and afterwards assumes that the receiver has reached its
//! position. So while a transfer is kept, the state machine reports the position of that transfer.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use mainstay_ids::MemberId;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::linked::LinkedSnapshot;
use super::pins::LogPin;
use crate::types::SnapshotMeta;

/// Both sides keep the files of an interrupted transfer for this time.
pub const KEEP_TIME: Duration = Duration::from_secs(120);

pub struct Transfer {
    /// What openraft asked for. The files can have later entries too.
    pub meta: SnapshotMeta,
    pub linked: LinkedSnapshot,
    pub pin: LogPin,
}

/// The transfers by their receiver, each with the end of its last attempt.
#[derive(Default)]
pub struct Transfers(Mutex<HashMap<MemberId, (Arc<Transfer>, Instant)>>);

/// An attempt to send a transfer. After it is dropped, the transfer is kept for [`KEEP_TIME`].
pub struct Attempt {
    pub transfer: Arc<Transfer>,
    transfers: Arc<Transfers>,
    member: MemberId,
}

impl Transfers {
    /// The oldest position of a transfer after which the log is still complete.
    pub fn oldest_meta(&self) -> Option<SnapshotMeta> {
        let kept = self.0.lock();
        let usable = kept.values().filter(|(transfer, _)| transfer.pin.is_held());
        let metas = usable.map(|(transfer, _)| &transfer.meta);
        metas.min_by_key(|meta| meta.last_log_id).cloned()
    }

    /// Continues the transfer to this member, if it has the entries up to `asked`.
    pub fn resume(self: &Arc<Self>, member: MemberId, asked: &SnapshotMeta) -> Option<Attempt> {
        let (transfer, _) = self.0.lock().remove(&member)?;
        let is_usable = transfer.pin.is_held() && transfer.meta.last_log_id >= asked.last_log_id;
        is_usable.then(|| self.begin(member, transfer))
    }

    pub fn begin(self: &Arc<Self>, member: MemberId, transfer: Arc<Transfer>) -> Attempt {
        let kept = (transfer.clone(), Instant::now());
        self.0.lock().insert(member, kept);
        Attempt {
            transfer,
            transfers: self.clone(),
            member,
        }
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }

    fn remove_expired(&self) {
        self.0.lock().retain(|_, (transfer, ended_at)| {
            let has_attempt = Arc::strong_count(transfer) > 1;
            has_attempt || ended_at.elapsed() < KEEP_TIME
        });
    }
}

impl Attempt {
    /// The transfer is complete, or its files are of no use.
    pub fn end_transfer(self) {
        self.transfers.0.lock().remove(&self.member);
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut kept = self.transfers.0.lock();
        let (Some((_, ended_at)), Ok(runtime)) =
            (kept.get_mut(&self.member), Handle::try_current())
        else {
            return;
        };
        *ended_at = Instant::now();
        let transfers = self.transfers.clone();
        runtime.spawn(async move {
            sleep(KEEP_TIME).await;
            transfers.remove_expired();
        });
    }
}

//! Stops the writes of a source. For etcd that is the alarm CORRUPT, and a store of Mainstay is closed.
//!
//! A fence has the number of the standby for which it was raised. So no command lifts the fence of another move, or
//! disarms a real alarm, and two standbys of one source cannot both open.

use anyhow::{Result, ensure};

use mainstay_proto::admin::{StandbyState, standby_state::Phase};
use mainstay_proto::phases::Step;

use crate::etcd::Etcd;
use crate::planted::Fault;
use crate::source::Source;
use crate::store::{Store, next};

pub enum Fence<'a> {
    /// The number takes the place of a member's id in the alarm.
    Alarm {
        etcd: &'a Etcd,
        number: u64,
        is_listed: bool,
    },
    /// The store must still have the state `seen` to get the state `closed`.
    Closed {
        store: &'a Store,
        seen: StandbyState,
        closed: StandbyState,
    },
}

impl Fence<'_> {
    /// Call this before you change the phase of the standby. Of two commands, only one can then change a store.
    pub async fn read(source: &Source, number: u64) -> Result<Fence<'_>> {
        Ok(match source {
            Source::Etcd(etcd) => {
                let is_listed = number != 0
                    && etcd
                        .alarms()
                        .await?
                        .iter()
                        .any(|alarm| alarm.member_id == number);
                Fence::Alarm {
                    etcd,
                    number,
                    is_listed,
                }
            }
            Source::Mainstay(store) => Fence::Closed {
                store,
                seen: store.view().await?.state,
                closed: next(StandbyState::default(), Step::Close { fence: number })?,
            },
        })
    }

    pub fn is_of(state: StandbyState, number: u64) -> bool {
        state.phase() == Phase::Closed && number != 0 && state.fence == number
    }

    /// Whether an earlier command had raised it when it was read.
    pub fn was_raised(&self) -> bool {
        match *self {
            Fence::Alarm { is_listed, .. } => is_listed,
            Fence::Closed { seen, closed, .. } => Fence::is_of(seen, closed.fence),
        }
    }

    /// It can be repeated.
    pub async fn raise(&self, may_have_3_5: bool) -> Result<()> {
        match *self {
            _ if Fault::NoFence.is_planted() => {}
            Fence::Alarm { etcd, number, .. } => {
                etcd.raise_fence(number, may_have_3_5).await?;
            }
            Fence::Closed {
                store,
                seen,
                closed,
            } => {
                ensure!(
                    !seen.is_standby() || self.was_raised(),
                    "the source is closed for another move"
                );
                store.set(seen, closed).await?;
            }
        }
        Ok(())
    }

    /// Lifts the fence that was read, or that [`Fence::raise`] has raised. It can be repeated.
    pub async fn lift(&self) -> Result<()> {
        match *self {
            Fence::Alarm { etcd, number, .. } => {
                etcd.lift_fence(number).await?;
            }
            Fence::Closed {
                store,
                seen,
                closed,
            } => {
                let now = store.view().await?.state;
                if now == closed || (now == seen && self.was_raised()) {
                    store.step(now, Step::Reopen).await?;
                    return Ok(());
                }
                ensure!(
                    !now.is_standby(),
                    "the source is a standby, but not by the fence of this switch; see `migrate status`. If no copy serves after a restore, run `migrate open` at the one with the last writes"
                );
                if now == seen && closed.fence != 0 {
                    // A request to close the store may still be on its way. The new version makes it fail.
                    store.step(now, Step::Hold).await?;
                }
            }
        }
        Ok(())
    }
}

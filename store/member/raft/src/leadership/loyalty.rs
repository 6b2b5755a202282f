//! Whom this follower supports: its leader, or one candidate. No safety rests on this.

use std::sync::Arc;
use std::time::Duration;

use mainstay_ids::MemberId;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::types::{LogId, Vote};

/// A control connection on which this member gets requests.
pub struct Channel {
    pub closed: CancellationToken,
}

/// The heartbeats of one term on one connection.
#[derive(Clone)]
pub struct Heartbeats {
    pub vote: Vote,
    pub channel: Arc<Channel>,
}

/// The greater one is preferred.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Candidate {
    pub last_log: Option<LogId>,
    pub id: MemberId,
}

pub struct Loyalty {
    heartbeats: watch::Sender<Option<Heartbeats>>,
    /// Those whose sender this member has last taken for dead.
    given_up: Mutex<Option<Heartbeats>>,
    backed: Mutex<Option<(Candidate, Instant)>>,
    backing_time: Duration,
}

impl Heartbeats {
    fn is(&self, vote: Vote, channel: &Arc<Channel>) -> bool {
        self.vote == vote && Arc::ptr_eq(&self.channel, channel)
    }
}

impl Loyalty {
    pub fn new(election_timeout: Duration) -> Loyalty {
        Loyalty {
            heartbeats: watch::Sender::new(None),
            given_up: Mutex::default(),
            backed: Mutex::default(),
            backing_time: election_timeout / 5,
        }
    }

    pub fn record_heartbeat(&self, vote: Vote, channel: &Arc<Channel>) {
        if !self
            .heartbeats
            .borrow()
            .as_ref()
            .is_some_and(|last| last.is(vote, channel))
        {
            *self.backed.lock() = None;
            self.heartbeats.send_replace(Some(Heartbeats {
                vote,
                channel: channel.clone(),
            }));
        }
    }

    pub fn heartbeats(&self) -> watch::Receiver<Option<Heartbeats>> {
        self.heartbeats.subscribe()
    }

    pub fn give_up(&self, heartbeats: &Heartbeats) {
        *self.given_up.lock() = Some(heartbeats.clone());
    }

    /// True if this leader was taken for dead, and has sent a heartbeat since.
    pub fn has_returned(&self, vote: Vote) -> bool {
        match (&*self.given_up.lock(), &*self.heartbeats.borrow()) {
            (Some(old), Some(last)) => old.vote == vote && !last.is(vote, &old.channel),
            _ => false,
        }
    }

    /// The candidate that has just got the pre-vote of this member. A lesser one gets none, so that the votes do not split.
    pub fn backed(&self) -> Option<Candidate> {
        let (candidate, since) = (*self.backed.lock())?;
        (since.elapsed() < self.backing_time).then_some(candidate)
    }

    /// A candidate that asks again gets no more time, because it may be unable to win.
    pub fn back(&self, candidate: Candidate) {
        if self.backed() < Some(candidate) {
            *self.backed.lock() = Some((candidate, Instant::now()));
        }
    }
}

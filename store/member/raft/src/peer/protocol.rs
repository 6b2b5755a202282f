//! The version of the peer protocol, and the members that are too old for it.
//!
//! The member that connects offers its version in its preamble. The other member responds with its own version, and closes
//! the connection if the offer is older than that.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use mainstay_ids::{ClusterId, MemberId};
use mainstay_intent::reason::{Cause, OLDER_MEMBER, Reason};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::frame::Preamble;

/// The last release has this version too. A release that raises it must still know this one, for rolling upgrades.
pub const PROTOCOL: u8 = 6;

/// An older member counts as stopped if it was not met for this long. Running members connect more often.
const MEMORY: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// A member of this cluster that does not know [`PROTOCOL`].
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{OLDER_MEMBER}: member {member} at {address} uses peer protocol {version}, and this member needs {PROTOCOL}. Stop \
     all members, upgrade them, and start them again. Or start this member with its previous release. \
     See docs/upgrade.md#upgrade-with-a-full-stop"
)]
pub struct OlderMember {
    member: MemberId,
    address: String,
    version: u8,
}

impl OlderMember {
    pub fn reason(&self) -> Reason {
        Cause::OlderMember.with_text(self)
    }
}

/// Remembers that an older member runs. Such a member answers no question, so whoever concludes something from the silence
/// of the other members must also ask here. Clones share the state.
#[derive(Clone, Default)]
pub struct OlderMembers(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    meetings: BTreeMap<MemberId, Meeting>,
    logged_at: Option<Instant>,
}

struct Meeting {
    /// As it was first met, so that the message stays the same.
    member: OlderMember,
    at: Instant,
}

impl OlderMembers {
    pub fn running(&self) -> Option<OlderMember> {
        let state = self.0.lock();
        let recent = state
            .meetings
            .values()
            .find(|it| it.at.elapsed() < MEMORY)?;
        Some(recent.member.clone())
    }

    /// Fails if the sender of `other` is too old. It is remembered only if it belongs to `cluster`; 0 stands for any cluster.
    pub(crate) fn check(
        &self,
        other: &Preamble,
        cluster: ClusterId,
        address: &str,
    ) -> io::Result<()> {
        if other.version >= PROTOCOL {
            return Ok(());
        }
        let member = OlderMember {
            member: other.from,
            address: address.to_owned(),
            version: other.version,
        };
        if cluster == ClusterId(0) || cluster == other.cluster {
            self.record(member.clone());
        }
        Err(io::Error::new(io::ErrorKind::Unsupported, member))
    }

    fn record(&self, member: OlderMember) {
        let (mut state, now) = (self.0.lock(), Instant::now());
        if state.logged_at.is_none_or(|at| now - at >= LOG_INTERVAL) {
            state.logged_at = Some(now);
            tracing::error!("{member}");
        }
        state
            .meetings
            .retain(|_, meeting| now - meeting.at < MEMORY);
        let known = state.meetings.entry(member.member);
        known.or_insert(Meeting { member, at: now }).at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::frame::ConnectionKind;

    fn preamble(version: u8, cluster: ClusterId) -> Preamble {
        Preamble {
            version,
            kind: ConnectionKind::Control,
            cluster,
            from: MemberId(0xa),
            to: MemberId(0xb),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_older_member_of_the_same_cluster_is_remembered_while_it_runs() {
        let older = OlderMembers::default();
        for version in [PROTOCOL, PROTOCOL + 1] {
            older
                .check(&preamble(version, ClusterId(1)), ClusterId(1), "there")
                .unwrap();
        }
        assert!(
            older
                .check(&preamble(4, ClusterId(2)), ClusterId(1), "there")
                .is_err()
        );
        assert!(older.running().is_none());

        for version in 1..PROTOCOL {
            let error = older
                .check(&preamble(version, ClusterId(1)), ClusterId(1), "there")
                .unwrap_err();
            let expected = format!("member a at there uses peer protocol {version},");
            assert!(error.to_string().contains(&expected), "{error}");
            tokio::time::advance(MEMORY / 2).await;
            older
                .check(
                    &preamble(version, ClusterId(1)),
                    ClusterId(1),
                    "another port",
                )
                .unwrap_err();
            tokio::time::advance(MEMORY / 2).await;
            assert_eq!(older.running().unwrap().to_string(), error.to_string());
            tokio::time::advance(MEMORY / 2).await;
            assert!(older.running().is_none());
        }
    }
}

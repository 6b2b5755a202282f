//! How two members choose the version of the peer protocol for a connection.
//!
//! The member that connects offers its newest version in its preamble. The other member responds
//! with the version closest to the offer that it knows. If both know that version, they use it.
//! Otherwise both log the two versions and close the connection.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The versions of the peer protocol that a release knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocols {
    pub oldest: u8,
    pub newest: u8,
}

/// Increase `newest` when an older member would misread a frame. Keep `oldest` at most as high as
/// `newest` of the previous release, or a rolling upgrade is not possible.
pub const PROTOCOLS: Protocols = Protocols {
    oldest: 1,
    newest: 5,
};

/// From this version on, append and snapshot connections have signs of life while bytes arrive, and an append connection
/// stays open after a refused append.
pub const SIGNS_OF_LIFE: u8 = 2;
/// From this version on, the members compare the marks of `first_data.rs`.
pub const FIRST_DATA: u8 = 3;
/// From this version on, a leader appends forwarded commands only in their term, and may be replaced at any moment.
pub const FAST_FAILOVER: u8 = 4;
/// From this version on, a member knows `ConnectionKind::SplitOff`.
pub const SPLIT_OFF: u8 = 4;
/// From this version on, an append with the id `COMMIT_NOTICE` gets no response.
pub const COMMIT_NOTICES: u8 = 5;

/// Members connect several times per second, so each version is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

impl Protocols {
    /// The version for the response to an offer. `peer` describes the other side for the log.
    /// The connection can be used unless the result is higher than the offer.
    pub fn respond(self, offer: u8, peer: &str) -> u8 {
        let version = offer.clamp(self.oldest, self.newest);
        if version != offer && may_log(offer) {
            let (Protocols { oldest, newest }, is_usable) = (self, version < offer);
            tracing::warn!(
                peer,
                theirs = offer,
                oldest,
                newest,
                is_usable,
                "another member offers peer protocol version {offer}, but this member uses version {version}"
            );
        }
        version
    }

    /// Fails if this member cannot use the version in the response to its offer.
    pub fn accept(self, offer: u8, response: u8, peer: &str) -> io::Result<()> {
        if (self.oldest..=offer).contains(&response) {
            return Ok(());
        }
        let Protocols { oldest, newest } = self;
        let reason = format!(
            "the other member uses peer protocol version {response}, but this member knows only \
             versions {oldest} to {newest}; upgrade the older member"
        );
        if may_log(response) {
            tracing::warn!(peer, theirs = response, oldest, newest, "{reason}");
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, reason))
    }
}

fn may_log(version: u8) -> bool {
    static LOGGED: Mutex<BTreeMap<u8, Instant>> = Mutex::new(BTreeMap::new());
    let mut logged = LOGGED.lock();
    let is_recent = logged
        .get(&version)
        .is_some_and(|at| at.elapsed() < LOG_INTERVAL);
    if !is_recent {
        logged.insert(version, Instant::now());
    }
    !is_recent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_members_use_the_newest_version_that_both_know() {
        let releases =
            (1..=4).flat_map(|oldest| (oldest..=4).map(move |newest| Protocols { oldest, newest }));
        for ours in releases.clone() {
            for theirs in releases.clone() {
                let knows = |release: Protocols, version| {
                    (release.oldest..=release.newest).contains(&version)
                };
                let expected =
                    (1..=4).rfind(|version| knows(ours, *version) && knows(theirs, *version));
                let response = theirs.respond(ours.newest, "a");
                let accepted = ours.accept(ours.newest, response, "b");
                assert_eq!(
                    accepted.ok().map(|()| response),
                    expected,
                    "{ours:?} {theirs:?}"
                );
            }
        }
    }
}

//! Decides whether a forced start may go ahead, from what the person has said and what the other members answer.

use std::path::Path;
use std::time::Duration;

use jiff::SignedDuration;
use mainstay_proto::peer::{MembersResponse, Membership, Node};
use mainstay_wal::EntryId;

use super::others::{self, Place};
use crate::peer::rehearsal::is_rehearsal;
use crate::requests::lag::saved_age;
use crate::start::{Parts, Settings, StartError};

/// What a forced start is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Force {
    /// `--force-new-cluster` alone.
    Plain,
    /// A program that manages all members has ordered it in the intent file.
    Ordered,
    /// The identity in the settings must have a [new cluster id](crate::rehearsal_id).
    Rehearsal,
    Failover,
}

impl Force {
    pub fn flag(self) -> &'static str {
        match self {
            Force::Plain | Force::Ordered => "--force-new-cluster",
            Force::Rehearsal => "--force-as=rehearsal",
            Force::Failover => "--force-as=failover",
        }
    }
}

/// A forced start that has changed nothing yet.
pub struct Start<'a> {
    pub force: Force,
    /// The last one in the log.
    pub membership: &'a Membership,
    pub own: &'a Node,
    pub last: EntryId,
    pub was_voter: bool,
    /// The forced start of another member has stopped this one.
    pub was_stopped: bool,
    /// The revision of that recovery, if it is known.
    pub superseded_by: Option<i64>,
    /// The member's directory.
    pub dir: &'a Path,
}

impl Start<'_> {
    /// Returns [`Place::Copy`] if the member must never work with its old cluster again, and must not stop it either.
    pub async fn check(&self, settings: &Settings, parts: &Parts) -> Result<Place, StartError> {
        let age = describe_age(saved_age(self.dir));
        let place = self.decide(settings, parts, &age).await?;
        if matches!(self.force, Force::Rehearsal | Force::Failover) {
            tracing::warn!(
                "{age}. This cluster lacks all later writes. Later changes of users, roles and passwords are undone too, so \
                 repeat them"
            );
        }
        Ok(place)
    }

    async fn decide(
        &self,
        settings: &Settings,
        parts: &Parts,
        age: &str,
    ) -> Result<Place, StartError> {
        let refuse = |reason: String| Err(StartError::ForceRefused(self.force, reason));
        let is_alone = self.membership.nodes.len() == 1;
        match self.force {
            Force::Plain if self.was_stopped => {
                return refuse("another member has taken over from this one, and may have served since. To stop its cluster, and to \
                            lose that cluster's writes, start this member with --force-as=failover. Nothing was changed"
                    .to_owned());
            }
            Force::Plain if !self.was_voter => {
                return refuse(format!(
                    "this member was no voter, so its cluster may still serve; {age}. For a drill that leaves the cluster alone, \
                     start it with --force-as=rehearsal. If the voters are lost, start it with --force-as=failover, which stops \
                     them as soon as it reaches them. Nothing was changed"
                ));
            }
            Force::Rehearsal if !self.was_voter => return Ok(Place::Copy),
            Force::Failover if is_alone && is_rehearsal(settings.identity.cluster) => {
                return refuse("this data directory was used for a rehearsal, so it has other data than production, and cannot \
                            stop it. Fail over to a replica, or restore a backup"
                    .to_owned());
            }
            _ => {}
        }
        let found = others::ask_all(self, settings, parts).await;
        match (self.force, found.place, found.objection) {
            (Force::Rehearsal | Force::Plain | Force::Ordered, Place::Copy, _) => Ok(Place::Copy),
            (Force::Rehearsal, ..) => refuse("this member is a voter, and a rehearsal would take it from its cluster. Rehearse on a \
                                          replica, or on a copy of this data directory with other peer URLs"
                .to_owned()),
            (.., Some(objection)) => Err(StartError::ForceOpposed(self.force, objection)),
            (_, Place::Copy, None) => Ok(Place::Assumed),
            (_, place, None) => Ok(place),
        }
    }

    /// Whether the person means to stop the member with this answer, although it serves: it belongs to the recovery that has
    /// stopped this voter. A replica, or a second voter after a revival, was probably forced by mistake.
    pub fn overrules(&self, answer: &MembersResponse) -> bool {
        let has_taken_over =
            answer.forced_process.is_none() && answer.members.iter().all(|it| it.id != self.own.id);
        let is_known = answer.recovery <= self.superseded_by.unwrap_or(0);
        self.force == Force::Failover
            && self.was_stopped
            && self.was_voter
            && has_taken_over
            && is_known
    }

    /// Where the new cluster looks for the old members. A process that may be a copy must not stop them, and a program that
    /// manages all members stops them itself.
    pub fn urls_to_call(&self, place: Place) -> Vec<String> {
        let calls = self.force == Force::Failover
            || (self.force, place) == (Force::Plain, Place::Confirmed);
        let others = self
            .membership
            .nodes
            .iter()
            .filter(|node| calls && node.id != self.own.id);
        others.flat_map(|node| node.peer_urls.clone()).collect()
    }
}

fn describe_age(age: Option<Duration>) -> String {
    match age {
        Some(age) => {
            let seconds = age.as_secs().saturating_add(1).cast_signed();
            format!(
                "the data of this member is {:#} old",
                SignedDuration::from_secs(seconds)
            )
        }
        None => "the data of this member is of unknown age".to_owned(),
    }
}

//! etcd's rules for membership changes, as pure functions.
//!
//! As in etcd, a member has started once it has published its name. Two rules protect the quorum
//! (`--strict-reconfig-check`). First, the voters that have started must be enough for a quorum of the
//! changed cluster. Second, the member that receives the client's request must have been connected to
//! enough voters for a while. The leader adds a rule of our own (`change/majority.rs`).

use mainstay_ids::MemberId;

use crate::member_lists::{Member, Role};

/// A change of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    Add {
        id: MemberId,
        peer_urls: Vec<String>,
        role: Role,
    },
    Remove {
        id: MemberId,
    },
    Update {
        id: MemberId,
        peer_urls: Vec<String>,
    },
    Promote {
        id: MemberId,
    },
    /// Turns a learner or a voter into a replica.
    MakeReplica {
        id: MemberId,
    },
}

/// Why a change was refused. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipRefusal {
    #[error("member not found")]
    NotFound,
    #[error("a member with this id already exists")]
    IdExists,
    #[error("a member with this id was removed, and ids are never reused")]
    IdRemoved,
    #[error("a member with this peer URL already exists")]
    UrlExists,
    #[error("the member is not a learner")]
    NotLearner,
    #[error("the learner has not caught up with the leader's log")]
    NotReady,
    #[error("the cluster has the maximum number of learners")]
    TooManyLearners,
    #[error("too few members have started for the quorum after the change")]
    NotEnoughStarted,
    #[error("this member has not been connected to enough members for long enough")]
    Unhealthy,
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

fn voters(members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| !member.learner)
}

fn count_started<'a>(voters: impl Iterator<Item = &'a Member>) -> usize {
    voters.filter(|member| !member.name.is_empty()).count()
}

/// Checks the rules of `--strict-reconfig-check` on the member that receives the request. `is_healthy` returns
/// whether another member was reachable for long enough. `is_reachable` returns whether it is reachable now.
pub fn check_quorum_is_safe(
    members: &[Member],
    own_id: MemberId,
    change: &MembershipChange,
    is_healthy: impl Fn(MemberId) -> bool,
    is_reachable: impl Fn(MemberId) -> bool,
) -> Result<(), MembershipRefusal> {
    let voter_count = voters(members).count();
    let healthy_voters = || {
        let connected =
            voters(members).filter(|member| member.id == own_id || is_healthy(member.id));
        connected.count()
    };
    match change {
        MembershipChange::Add { role, .. } => {
            let is_single = voter_count == 1;
            let enough_started = count_started(voters(members)) >= quorum(voter_count + 1);
            // Without this exception, a cluster of one could never grow.
            let may_grow = is_single && count_started(voters(members)) == 1;
            if !(*role != Role::Voter || enough_started || may_grow) {
                return Err(MembershipRefusal::NotEnoughStarted);
            }
            match is_single || healthy_voters() >= quorum(voter_count + 1) {
                true => Ok(()),
                false => Err(MembershipRefusal::Unhealthy),
            }
        }
        MembershipChange::Remove { id } => {
            // Two requests at once can add two members to a cluster of one. If neither starts, both must be able to go.
            let has_no_vote =
                |member: &Member| member.learner || (!member.is_voter && member.name.is_empty());
            if members
                .iter()
                .any(|member| member.id == *id && has_no_vote(member))
            {
                return Ok(());
            }
            let remaining = || voters(members).filter(|member| member.id != *id);
            if count_started(remaining()) < quorum(remaining().count()) {
                return Err(MembershipRefusal::NotEnoughStarted);
            }
            // A member that is down does not help to reach a quorum, so removing it cannot endanger the quorum.
            if *id != own_id && !is_reachable(*id) {
                return Ok(());
            }
            match healthy_voters().saturating_sub(1) > voter_count.saturating_sub(1) / 2 {
                true => Ok(()),
                false => Err(MembershipRefusal::Unhealthy),
            }
        }
        MembershipChange::Update { .. }
        | MembershipChange::Promote { .. }
        | MembershipChange::MakeReplica { .. } => Ok(()),
    }
}

/// Checks a change on the leader, against its current members.
pub fn check(
    members: &[Member],
    change: &MembershipChange,
    is_removed: impl Fn(MemberId) -> bool,
    learners_max: usize,
) -> Result<(), MembershipRefusal> {
    let find = |id: MemberId| members.iter().find(|member| member.id == id);
    let in_use = |urls: &[String], except: Option<MemberId>| {
        let mut others = members.iter().filter(|member| Some(member.id) != except);
        others.any(|member| member.peer_urls.iter().any(|url| urls.contains(url)))
    };
    match change {
        MembershipChange::Add {
            id,
            peer_urls,
            role,
        } => {
            if is_removed(*id) {
                return Err(MembershipRefusal::IdRemoved);
            }
            if find(*id).is_some() {
                return Err(MembershipRefusal::IdExists);
            }
            if in_use(peer_urls, None) {
                return Err(MembershipRefusal::UrlExists);
            }
            let learners = members.iter().filter(|it| it.learner && !it.replica);
            match *role == Role::Learner && learners.count() >= learners_max {
                true => Err(MembershipRefusal::TooManyLearners),
                false => Ok(()),
            }
        }
        MembershipChange::Remove { id } | MembershipChange::MakeReplica { id } => {
            find(*id).map(drop).ok_or(MembershipRefusal::NotFound)
        }
        MembershipChange::Update { id, peer_urls } => {
            find(*id).ok_or(MembershipRefusal::NotFound)?;
            match in_use(peer_urls, Some(*id)) {
                true => Err(MembershipRefusal::UrlExists),
                false => Ok(()),
            }
        }
        MembershipChange::Promote { id } => {
            match find(*id).ok_or(MembershipRefusal::NotFound)?.learner {
                true => Ok(()),
                false => Err(MembershipRefusal::NotLearner),
            }
        }
    }
}

/// Checks that a learner has 90% of the leader's log, as in etcd.
pub fn check_caught_up(matched: u64, last: u64) -> Result<(), MembershipRefusal> {
    match u128::from(matched) * 10 >= u128::from(last) * 9 {
        true => Ok(()),
        false => Err(MembershipRefusal::NotReady),
    }
}

/// True if the change is visible in these members.
pub fn is_applied(members: &[Member], change: &MembershipChange) -> bool {
    let find = |id: MemberId| members.iter().find(|member| member.id == id);
    match change {
        MembershipChange::Add { id, .. } => find(*id).is_some(),
        MembershipChange::Remove { id } => find(*id).is_none(),
        MembershipChange::Update { id, peer_urls } => {
            find(*id).is_some_and(|member| member.peer_urls == *peer_urls)
        }
        MembershipChange::Promote { id } => find(*id).is_some_and(|member| !member.learner),
        MembershipChange::MakeReplica { id } => find(*id).is_some_and(|member| member.replica),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, started: bool) -> Member {
        Member {
            id: MemberId(id),
            name: if started {
                format!("m{id}")
            } else {
                String::new()
            },
            peer_urls: vec![format!("http://m{id}:2380")],
            client_urls: Vec::new(),
            learner: false,
            replica: false,
            is_voter: started,
        }
    }

    fn learner(id: u64) -> Member {
        Member {
            learner: true,
            is_voter: false,
            ..member(id, true)
        }
    }

    fn role(learner: bool) -> Role {
        if learner { Role::Learner } else { Role::Voter }
    }

    fn add(learner: bool) -> MembershipChange {
        MembershipChange::Add {
            id: MemberId(9),
            peer_urls: vec!["http://m9:2380".into()],
            role: role(learner),
        }
    }

    /// Checks a change on member 1, which is connected to the members in `healthy`.
    fn check_on_1(
        members: &[Member],
        change: &MembershipChange,
        healthy: &[u64],
    ) -> Result<(), MembershipRefusal> {
        check_quorum_is_safe(
            members,
            MemberId(1),
            change,
            |id| healthy.contains(&id.0),
            |id| healthy.contains(&id.0),
        )
    }

    #[test]
    fn a_cluster_of_one_can_grow_and_then_waits_for_the_second_member() {
        let one = [member(1, true)];
        assert_eq!(check_on_1(&one, &add(false), &[]), Ok(()));
        let two = [member(1, true), member(2, false)];
        let expected = Err(MembershipRefusal::NotEnoughStarted);
        assert_eq!(check_on_1(&two, &add(false), &[]), expected);
        assert_eq!(
            check_on_1(&two, &add(true), &[]),
            Err(MembershipRefusal::Unhealthy)
        );
    }

    #[test]
    fn no_member_is_added_while_one_of_three_is_down() {
        let three = [1, 2, 3].map(|id| member(id, true));
        for learner in [false, true] {
            assert_eq!(check_on_1(&three, &add(learner), &[2, 3]), Ok(()));
            let result = check_on_1(&three, &add(learner), &[2]);
            assert_eq!(result, Err(MembershipRefusal::Unhealthy));
        }
    }

    #[test]
    fn a_running_member_is_removed_only_if_enough_others_remain() {
        let three = [1, 2, 3].map(|id| member(id, true));
        assert_eq!(
            check_on_1(&three, &MembershipChange::Remove { id: MemberId(3) }, &[2]),
            Ok(())
        );
        let result = check_on_1(&three, &MembershipChange::Remove { id: MemberId(2) }, &[2]);
        assert_eq!(result, Err(MembershipRefusal::Unhealthy));
        assert_eq!(
            check_on_1(
                &three,
                &MembershipChange::Remove { id: MemberId(2) },
                &[2, 3]
            ),
            Ok(())
        );
        let two = [member(1, true), member(2, false)];
        let result = check_on_1(&two, &MembershipChange::Remove { id: MemberId(1) }, &[]);
        assert_eq!(result, Err(MembershipRefusal::NotEnoughStarted));
        assert_eq!(
            check_on_1(&two, &MembershipChange::Remove { id: MemberId(2) }, &[]),
            Ok(())
        );
        let unstarted = [member(1, true), member(2, false), member(3, false)];
        assert_eq!(
            check_on_1(
                &unstarted,
                &MembershipChange::Remove { id: MemberId(2) },
                &[]
            ),
            Ok(())
        );
        let with_learner = [member(1, true), learner(4)];
        let result = check_on_1(
            &with_learner,
            &MembershipChange::Remove { id: MemberId(4) },
            &[],
        );
        assert_eq!(result, Ok(()));
    }

    #[test]
    fn ids_and_urls_must_be_unique() {
        let two = [member(1, true), learner(2)];
        let is_removed = |id| id == MemberId(7);
        let result = |change: &MembershipChange| check(&two, change, is_removed, 1);
        let add = |id, url: &str, learner| MembershipChange::Add {
            id,
            peer_urls: vec![url.into()],
            role: role(learner),
        };
        assert_eq!(
            result(&add(MemberId(7), "http://x:1", false)),
            Err(MembershipRefusal::IdRemoved)
        );
        assert_eq!(
            result(&add(MemberId(2), "http://x:1", false)),
            Err(MembershipRefusal::IdExists)
        );
        let duplicate_url = result(&add(MemberId(3), "http://m1:2380", false));
        assert_eq!(duplicate_url, Err(MembershipRefusal::UrlExists));
        let second_learner = result(&add(MemberId(3), "http://x:1", true));
        assert_eq!(second_learner, Err(MembershipRefusal::TooManyLearners));
        assert_eq!(result(&add(MemberId(3), "http://x:1", false)), Ok(()));
        let update = |id, url: &str| MembershipChange::Update {
            id,
            peer_urls: vec![url.into()],
        };
        assert_eq!(result(&update(MemberId(1), "http://m1:2380")), Ok(()));
        assert_eq!(
            result(&update(MemberId(1), "http://m2:2380")),
            Err(MembershipRefusal::UrlExists)
        );
        assert_eq!(
            result(&update(MemberId(5), "http://x:1")),
            Err(MembershipRefusal::NotFound)
        );
        assert_eq!(
            result(&MembershipChange::Promote { id: MemberId(1) }),
            Err(MembershipRefusal::NotLearner)
        );
        assert_eq!(
            result(&MembershipChange::Promote { id: MemberId(2) }),
            Ok(())
        );
        assert_eq!(
            result(&MembershipChange::Remove { id: MemberId(5) }),
            Err(MembershipRefusal::NotFound)
        );
    }

    #[test]
    fn replicas_and_learners_do_not_share_their_slots() {
        let add = |role| MembershipChange::Add {
            id: MemberId(9),
            peer_urls: vec!["http://x:1".to_owned()],
            role,
        };
        let replica = Member {
            replica: true,
            ..learner(2)
        };
        let with_replica = [member(1, true), replica];
        assert_eq!(
            check(&with_replica, &add(Role::Learner), |_| false, 1),
            Ok(())
        );
        let with_learner = [member(1, true), learner(2)];
        assert_eq!(
            check(&with_learner, &add(Role::Replica), |_| false, 1),
            Ok(())
        );
    }

    #[test]
    fn a_learner_needs_nine_tenths_of_the_log() {
        assert_eq!(check_caught_up(9, 10), Ok(()));
        assert_eq!(check_caught_up(8, 9), Err(MembershipRefusal::NotReady));
        assert_eq!(
            check_caught_up(0, u64::MAX),
            Err(MembershipRefusal::NotReady)
        );
        assert_eq!(check_caught_up(u64::MAX, u64::MAX), Ok(()));
    }
}

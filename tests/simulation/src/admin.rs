//! The administrator: changes the members, and moves the leadership.

use std::collections::BTreeSet;

use futures::FutureExt;
use mainstay_ids::MemberId;
use mainstay_raft::{Member, MembershipChange, Refusal, Role, SwitchError, WriteError};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::climate::{Climate, HOSTS, pick};
use crate::cluster::Cluster;
use crate::member::member_id;
use crate::network::socket::peer_url;
use crate::trace;

const MEMBERS_MAX: usize = 5;

pub struct Admin {
    ids: [MemberId; HOSTS],
    /// The newest applied list, with its log index.
    members: (u64, Vec<Member>),
    next_spare: usize,
    /// A change that may still be applied. No other one begins until then.
    change: Option<MembershipChange>,
    attempt: Option<JoinHandle<Result<(), WriteError>>>,
    has_failed_attempt: bool,
}

impl Admin {
    pub fn new(climate: &Climate) -> Admin {
        Admin {
            ids: std::array::from_fn(|host| member_id(climate, host)),
            members: (0, Vec::new()),
            next_spare: climate.initial_members,
            change: None,
            attempt: None,
            has_failed_attempt: false,
        }
    }

    /// Notices the changes that were applied, and starts the members that were added.
    pub fn step(&mut self, cluster: &mut Cluster) {
        for machine in &cluster.machines {
            let index = machine
                .member()
                .map_or(0, |member| member.state.applied_index());
            if index > self.members.0
                && let Some(members) = machine.ask(|node| node.members())
            {
                self.members = (index, members);
            }
        }
        if self.next_spare < HOSTS && self.find(self.next_spare).is_some() {
            cluster.machines[self.next_spare].is_in_use = true;
            self.next_spare += 1;
        }
        if let Some(result) = self.attempt.as_mut().and_then(FutureExt::now_or_never) {
            trace::record(&format!("membership change: {:?}", result.as_ref().ok()));
            self.attempt = None;
            match result {
                Ok(Err(WriteError::NotApplied(Refusal::Membership(_))))
                    if !self.has_failed_attempt =>
                {
                    self.change = None
                }
                _ => self.has_failed_attempt = true,
            }
        }
        if self.attempt.is_none() && self.change.as_ref().is_some_and(|it| self.is_applied(it)) {
            self.change = None;
        }
    }

    pub fn change_members(&mut self, cluster: &Cluster, random: &mut StdRng) {
        if self.change.is_none() {
            self.change = self.draw_change(random);
            self.has_failed_attempt = false;
        }
        self.request_change(cluster, pick(random, &cluster.hosts()));
    }

    pub fn add_voter(&mut self, cluster: &Cluster) {
        self.change = Some(self.addition(Role::Voter));
        self.request_change(cluster, 0);
    }

    pub fn add_replica(&mut self, cluster: &Cluster) {
        self.change = Some(self.addition(Role::Replica));
        self.request_change(cluster, 0);
    }

    /// Asks the member on the host `at` to make the members on the hosts `to` the voters.
    pub fn switch(
        &self,
        cluster: &Cluster,
        at: usize,
        to: &[usize],
    ) -> Option<JoinHandle<Result<(), SwitchError>>> {
        let targets = to.iter().map(|host| self.ids[*host]).collect();
        trace::record(&format!("m{at} switches the voters to {to:?}"));
        cluster.machines[at].spawn(|node| async move { node.switch_voters(targets, false).await })
    }

    fn addition(&self, role: Role) -> MembershipChange {
        MembershipChange::Add {
            id: self.ids[self.next_spare],
            peer_urls: vec![peer_url(self.next_spare)],
            role,
        }
    }

    fn request_change(&mut self, cluster: &Cluster, host: usize) {
        let (Some(change), None) = (self.change.clone(), &self.attempt) else {
            return;
        };
        let limit = cluster.climate.timeout * 7;
        trace::record(&format!("m{host} gets {change:?}"));
        let machine = &cluster.machines[host];
        self.attempt =
            machine.spawn(|node| async move { node.change(change, Instant::now() + limit).await });
    }

    pub fn move_leader(&self, cluster: &Cluster, to: usize) {
        let id = self.ids[to];
        if let Some(leader) = cluster.leader() {
            trace::record(&format!("m{leader} moves its leadership to m{to}"));
            cluster.machines[leader].spawn(|node| async move { node.move_leader(id).await });
        }
    }

    pub fn resign(&self, cluster: &Cluster) {
        if let Some(leader) = cluster.leader() {
            trace::record(&format!("m{leader} resigns"));
            cluster.machines[leader].spawn(|node| async move { node.resign().await });
        }
    }

    pub fn is_idle(&self) -> bool {
        self.attempt.is_none() && self.joining().is_none()
    }

    /// The hosts of all members, including learners.
    pub fn members(&self) -> Vec<usize> {
        (0..HOSTS)
            .filter(|host| self.find(*host).is_some())
            .collect()
    }

    pub fn voters(&self) -> BTreeSet<usize> {
        let votes = |host: &usize| self.find(*host).is_some_and(|member| member.is_voter);
        (0..HOSTS).filter(votes).collect()
    }

    /// The voters, and what the changes that are under way would make of them.
    pub fn possible_voters(&self) -> Vec<BTreeSet<usize>> {
        let changed = match &self.change {
            Some(
                MembershipChange::Remove { id }
                | MembershipChange::Promote { id }
                | MembershipChange::MakeReplica { id },
            ) => Some(*id),
            _ => None,
        };
        let mut lists = vec![self.voters()];
        for id in changed.into_iter().chain(self.joining()) {
            let host = BTreeSet::from_iter((0..HOSTS).filter(|host| self.ids[*host] == id));
            lists.extend(Vec::from_iter(lists.iter().map(|voters| voters ^ &host)));
        }
        lists.retain(|voters| !voters.is_empty());
        lists
    }

    fn draw_change(&self, random: &mut StdRng) -> Option<MembershipChange> {
        let members = &self.members.1;
        if let Some(learner) = members.iter().find(|member| member.learner)
            && (!learner.replica || random.random_bool(0.3))
        {
            return Some(MembershipChange::Promote { id: learner.id });
        }
        if members.len() < MEMBERS_MAX && self.next_spare < HOSTS && random.random_bool(0.6) {
            return self.joining().is_none().then(|| {
                self.addition(pick(
                    random,
                    &[Role::Voter, Role::Voter, Role::Learner, Role::Replica],
                ))
            });
        }
        let id = self.ids[pick(random, &self.members())];
        let votes = members.iter().any(|it| it.id == id && it.is_voter);
        (self.voters().len() > 1).then_some(match votes && random.random_bool(0.4) {
            true => MembershipChange::MakeReplica { id },
            false => MembershipChange::Remove { id },
        })
    }

    fn is_applied(&self, change: &MembershipChange) -> bool {
        let find = |id: &MemberId| self.members.1.iter().find(|member| member.id == *id);
        match change {
            MembershipChange::Add { id, .. } | MembershipChange::Update { id, .. } => {
                find(id).is_some()
            }
            MembershipChange::Remove { id } => find(id).is_none(),
            MembershipChange::Promote { id } => find(id).is_some_and(|member| member.is_voter),
            MembershipChange::MakeReplica { id } => find(id).is_some_and(|member| member.replica),
        }
    }

    fn joining(&self) -> Option<MemberId> {
        let mut members = self.members.1.iter();
        members
            .find(|member| !member.is_voter && !member.learner)
            .map(|member| member.id)
    }

    fn find(&self, host: usize) -> Option<&Member> {
        self.members
            .1
            .iter()
            .find(|member| member.id == self.ids[host])
    }
}

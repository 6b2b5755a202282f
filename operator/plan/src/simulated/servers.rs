//! What the servers do with their intents, and the state that they replicate.

use std::collections::BTreeSet;

use mainstay_ids::{ClusterId, MemberId};
use mainstay_intent::reason::{self, Cause, Reason};
use mainstay_intent::{Decision, Intent, Mode, SavedData};

use crate::observed::{Member, NO_SPACE};
use crate::record::{Position, SNAPSHOT_PATH};
use crate::simulated::world::{Data, Raft, SimPod, World};

impl World {
    /// Lets each running server apply its intent.
    pub fn run_servers(&mut self) {
        let ordinals: Vec<u32> = self.pods.keys().copied().collect();
        for ordinal in ordinals {
            let Some(pod) = self.pods.get(&ordinal).filter(|pod| pod.running) else {
                continue;
            };
            let reason = match pod.intent.clone() {
                _ if self.meets_older_member(ordinal) => {
                    Some(Cause::OlderMember.with_text(reason::OLDER_MEMBER))
                }
                None => Some("there is no intent".to_owned().into()),
                Some(intent) => self.apply_intent(ordinal, &intent).err(),
            };
            if let Some(pod) = self.pods.get_mut(&ordinal) {
                pod.reason = reason;
            }
        }
    }

    /// Whether the server at `ordinal` is new, while another one runs a version that is too old for it.
    fn meets_older_member(&self, ordinal: u32) -> bool {
        let is_too_old = |pod: &SimPod| {
            let mut versions = self.too_old_versions.iter();
            versions.any(|version| pod.revision.starts_with(version))
        };
        let mut running = self.pods.values().filter(|pod| pod.running);
        !is_too_old(&self.pods[&ordinal]) && running.any(is_too_old)
    }

    fn data(&self, ordinal: u32) -> Option<&Data> {
        self.volumes
            .get(&ordinal)
            .and_then(|volume| volume.data.as_ref())
    }

    fn set_data(&mut self, ordinal: u32, data: Option<Data>) {
        if let Some(volume) = self.volumes.get_mut(&ordinal) {
            volume.data = data;
        }
    }

    fn is_too_small_to_restore(&self, ordinal: u32) -> bool {
        let volume = self.volumes.get(&ordinal);
        volume.is_some_and(|volume| volume.capacity < self.restore_bytes)
    }

    /// Applies the intent once: the server joins the cluster, or returns why it does not.
    fn apply_intent(&mut self, ordinal: u32, intent: &Intent) -> Result<(), Reason> {
        let data = self.data(ordinal).cloned();
        let decision = intent.decide(data.as_ref().map(|data| SavedData {
            cluster_id: data.cluster,
            incarnation: data.incarnation,
            removed: data.removed,
        }));
        match (decision, data) {
            (Decision::Wait(reason), _) => Err(reason),
            (Decision::StartOver, _) => {
                self.set_data(ordinal, None);
                Err("the data of a former member was moved to another directory"
                    .to_owned()
                    .into())
            }
            (Decision::Start, Some(data)) => self.continue_with(ordinal, data),
            (Decision::ForceNew, Some(data)) => {
                self.force_new(ordinal, intent, &data);
                Ok(())
            }
            (Decision::Join, None) => self.join(ordinal, intent),
            (Decision::Restore, None) if intent.snapshot != Some(SNAPSHOT_PATH.into()) => {
                Err(Cause::CannotRestore.with_text("snapshot /none: no such file"))
            }
            (Decision::Restore, None) if self.is_too_small_to_restore(ordinal) => {
                Err(Cause::CannotRestore.with_text(format!("snapshot /a.db: {NO_SPACE}")))
            }
            (Decision::FormCluster | Decision::Restore, None) => self.form(ordinal, intent),
            (decision, data) => unreachable!("{decision:?} with {data:?}"),
        }
    }

    /// Continues with existing data. A removed member learns about its removal from the others.
    fn continue_with(&mut self, ordinal: u32, mut data: Data) -> Result<(), Reason> {
        let Some(raft) = &self.raft else {
            return Err("no cluster".to_owned().into());
        };
        if data.cluster != raft.cluster {
            return Err("the other members belong to another cluster"
                .to_owned()
                .into());
        }
        if raft.list.iter().any(|member| member.id == data.id) {
            return Ok(());
        }
        data.removed = true;
        self.set_data(ordinal, Some(data));
        Err(Cause::Removed.with_text(reason::REMOVED))
    }

    fn initial_members(intent: &Intent) -> Vec<(String, String)> {
        let list = intent
            .initial_cluster
            .as_deref()
            .unwrap_or_default()
            .split(',');
        let pairs = list.filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(name, url)| (name.to_owned(), url.to_owned()))
            .collect()
    }

    /// Forms the cluster as soon as all initial members are ready to form it. If the cluster exists already, a
    /// member can join only if it has never started in that cluster.
    fn form(&mut self, ordinal: u32, intent: &Intent) -> Result<(), Reason> {
        let initial_members = Self::initial_members(intent);
        let own_url = self.cluster.peer_url(ordinal);
        let is_formed = self
            .active_members()
            .values()
            .any(|other| *other != ordinal);
        if is_formed {
            let raft = self.raft.as_ref().expect("there are active members");
            let listed = raft
                .list
                .iter()
                .find(|member| member.peer_urls.contains(&own_url));
            let never_started = listed
                .filter(|member| !raft.started.contains(&member.id))
                .cloned();
            let Some(member) = never_started else {
                return Err("another member belongs to a formed cluster"
                    .to_owned()
                    .into());
            };
            self.start_member(ordinal, intent, &member);
            return Ok(());
        }
        let ready_members = initial_members.iter().filter(|(_, url)| {
            (0..16).any(|other| {
                let pod = self.pods.get(&other).filter(|pod| pod.running);
                let wants_to_form = pod
                    .and_then(|pod| pod.intent.as_ref())
                    .is_some_and(|intent| matches!(intent.mode, Mode::Bootstrap | Mode::Restore));
                wants_to_form && *url == self.cluster.peer_url(other) && self.data(other).is_none()
            })
        });
        if ready_members.count() < initial_members.len() {
            return Err("it waits for the others to form a cluster"
                .to_owned()
                .into());
        }
        self.clusters_formed += 1;
        // A second cluster is a violation only if the record has the id of the first. Until then, no client knows the first.
        let recorded_id = self
            .stored_record
            .as_ref()
            .and_then(|stored| stored.record.cluster_id.as_ref());
        if let Some(recorded_id) = recorded_id {
            self.violations
                .push(format!("a second cluster is formed next to {recorded_id}"));
        }
        let alarms = match intent.mode {
            Mode::Restore => self.restore_alarms.clone(),
            _ => BTreeSet::new(),
        };
        let cluster = 0xc0 + self.next_number();
        let mut list = Vec::new();
        for (name, url) in initial_members {
            let id = 0x100 + self.next_number();
            list.push(Member {
                id: MemberId(id),
                name,
                peer_urls: vec![url],
                ..Member::default()
            });
        }
        let raft = Raft {
            cluster: ClusterId(cluster),
            list,
            applied: 10,
            alarms,
            ..Raft::default()
        };
        let member = raft
            .list
            .iter()
            .find(|member| member.peer_urls.contains(&own_url))
            .cloned();
        self.raft = Some(raft);
        self.start_member(ordinal, intent, &member.expect("it is an initial member"));
        Ok(())
    }

    fn start_member(&mut self, ordinal: u32, intent: &Intent, member: &Member) {
        let raft = self.raft.as_mut().expect("the cluster exists");
        raft.started.insert(member.id);
        let name = self.cluster.member(ordinal);
        let data = Data {
            id: member.id,
            cluster: raft.cluster,
            incarnation: intent.incarnation,
            ..Data::default()
        };
        for row in &mut raft.list {
            if row.id == member.id {
                row.name.clone_from(&name);
            }
        }
        self.set_data(ordinal, Some(data));
    }

    fn join(&mut self, ordinal: u32, intent: &Intent) -> Result<(), Reason> {
        let own_url = self.cluster.peer_url(ordinal);
        let others_are_active = self
            .active_members()
            .values()
            .any(|other| *other != ordinal);
        let Some(raft) = self.raft.clone().filter(|_| others_are_active) else {
            return Err(Cause::NoClusterFound.with_text("no other member answers"));
        };
        if raft.list.len() != Self::initial_members(intent).len() {
            return Err(Cause::MembersDiffer.with_text("member count is unequal"));
        }
        let has_own_url = |member: &&Member| member.peer_urls.contains(&own_url);
        let Some(member) = raft.list.iter().find(has_own_url) else {
            return Err(Cause::MembersDiffer.with_text("this member is not among them"));
        };
        if !member.learner || raft.started.contains(&member.id) {
            return Err(Cause::DataLost.with_text(reason::DATA_LOST));
        }
        self.start_member(ordinal, intent, &member.clone());
        Ok(())
    }

    fn force_new(&mut self, ordinal: u32, intent: &Intent, data: &Data) {
        let url = self.cluster.peer_url(ordinal);
        let name = self.cluster.member(ordinal);
        let member = Member {
            id: data.id,
            name,
            peer_urls: vec![url],
            ..Member::default()
        };
        let former = self.raft.take().unwrap_or_default();
        let raft = Raft {
            cluster: data.cluster,
            list: vec![member],
            started: [data.id].into(),
            leader: MemberId::NONE,
            applied: data.applied,
            ..former
        };
        self.raft = Some(raft);
        // The members that the operator has stopped no longer belong to the cluster.
        self.stopped_by_operator.clear();
        self.set_data(
            ordinal,
            Some(Data {
                incarnation: intent.incarnation,
                ..data.clone()
            }),
        );
    }

    /// Elects a leader if a majority of voters is running, and adds entries to the logs.
    pub fn elect(&mut self) {
        let active = self.active_members();
        let slow_learners = self.slow_learners;
        let Some(raft) = &mut self.raft else {
            return;
        };
        let voters: Vec<MemberId> = raft
            .list
            .iter()
            .filter(|member| !member.learner)
            .map(|member| member.id)
            .collect();
        let running_voters: Vec<MemberId> = voters
            .iter()
            .copied()
            .filter(|id| active.contains_key(id))
            .collect();
        if running_voters.len() <= voters.len() / 2 {
            raft.leader = MemberId::NONE;
            return;
        }
        if !running_voters.contains(&raft.leader) {
            raft.term += 1;
            raft.leader = running_voters.first().copied().unwrap_or(MemberId::NONE);
        }
        raft.applied += 5;
        let (applied, leader) = (raft.applied, raft.leader);
        let learners: Vec<MemberId> = raft
            .list
            .iter()
            .filter(|member| member.learner)
            .map(|member| member.id)
            .collect();
        for (id, ordinal) in active {
            let lags = slow_learners && learners.contains(&id);
            if let Some(data) = self
                .volumes
                .get_mut(&ordinal)
                .and_then(|volume| volume.data.as_mut())
            {
                data.applied = if let Some(position) = self.behind.get(&ordinal) {
                    match position {
                        Position::RemainingBytes(_) => data.applied,
                        Position::Applied(index) => applied.min(*index),
                    }
                } else if lags {
                    0
                } else if id == leader {
                    applied
                } else {
                    data.applied + applied.saturating_sub(data.applied).div_ceil(2)
                };
            }
        }
    }
}

//! The continuous corruption check: the leader walks through the keys of all stores, and compares one small part at a time.
//!
//! It pauses in proportion to the CPU time of each part, so its share of a core is the same at any size. One walk is a *pass*.

use std::time::Duration;

use mainstay_ids::{MemberId, StoreId};
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use mainstay_threads::Work;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::corruption::HashComparison;
use crate::corruption::parts::{ComparedPart, Position, Subject, Verdict};
use crate::start::stored_data::difference;

/// How often a member looks whether a pass is due, and repeats a part that differs.
const TICK: Duration = Duration::from_secs(2);
/// The pause after a part, in times its CPU time: a pass takes 1 % of a core.
const PART_PAUSE_FACTOR: u32 = 100;
/// Pays for the messages of a part, whose time is not measured.
const PART_PAUSE_MIN: Duration = Duration::from_millis(200);
/// The rest after a pass, in times its CPU time, while clients write. It is at most [`LONG_REST`].
const REST_FACTOR: u32 = 1_000;
/// The same while nothing changes. It is at least [`LONG_REST`].
const IDLE_REST_FACTOR: u32 = 10_000;
const LONG_REST: Duration = Duration::from_secs(3600);
/// How long a voter that could decide between different hashes may be absent, for example for a restart.
const UNDECIDED_MAX: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// The member id in the alarm if it is unknown which member has the wrong data.
const UNKNOWN_MEMBER: MemberId = MemberId::NONE;

/// What happens to a member whose data differs from that of a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDifference {
    /// It stops, and the others go on.
    Stop,
    /// It gets the alarm CORRUPT, as in etcd.
    Alarm,
}

struct Pass {
    /// As they were when the pass began.
    member_changes: u64,
    revisions: Vec<(StoreId, i64)>,
    /// All keys were equal on all members.
    is_clean: bool,
    cpu: Duration,
    ended_at: Instant,
}

impl Pass {
    /// A member that has started may have other files than before, so it is compared at once.
    fn is_outdated(&self, member_changes: u64, revisions: &[(StoreId, i64)]) -> bool {
        let rest = match self.is_clean && self.revisions == revisions {
            true => (self.cpu * IDLE_REST_FACTOR).max(LONG_REST),
            false => (self.cpu * REST_FACTOR).min(LONG_REST),
        };
        self.member_changes != member_changes || self.ended_at.elapsed() >= rest
    }
}

impl Node {
    /// Compares the members while this one leads, and stops this one if its data differs. Call it once the member serves.
    pub fn spawn_patrol(&self, on_difference: OnDifference) {
        let tasks = &self.0.tasks;
        tasks.spawn(
            "compare parts of the data",
            self.clone().patrol(on_difference),
        );
        tasks.spawn_until_done("stop if the data differs", self.clone().stop_if_outvoted());
    }

    /// Raises the alarm CORRUPT for each of these members that does not have it yet.
    pub async fn raise_corrupt(&self, members: &[MemberId], found: &HashComparison) {
        let alarms = self.0.applied_state.alarms();
        let corrupt = alarms.iter().filter(|it| it.alarm() == AlarmType::Corrupt);
        let known = Vec::from_iter(corrupt.map(|alarm| alarm.member_id));
        for member in members.iter().filter(|member| !known.contains(&member.0)) {
            self.log_difference(*member, found);
            let request = AlarmRequest {
                action: AlarmAction::Activate.into(),
                member_id: member.0,
                alarm: AlarmType::Corrupt.into(),
            };
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            if let Err(error) = self.propose(Body::Alarm(request), deadline).await {
                tracing::error!(%error, "cannot raise the CORRUPT alarm");
            }
        }
    }

    fn log_difference(&self, member: MemberId, found: &HashComparison) {
        let tenants = self.0.applied_state.tenants();
        let other = tenants.get(found.store).filter(|it| !it.is_default());
        tracing::error!(
            member = member.to_string(),
            store = found.store.0,
            store_name = other.map(|tenant| tenant.settings().name.clone()),
            revision = found.revision,
            hashes = format!("{:x?}", found.hashes),
            "members have different data"
        );
    }

    async fn stop_if_outvoted(self) {
        let place = self.0.corruption.hasher.difference.wait().await.clone();
        let dir = self.0.store_dir.clone();
        let recorded = Work::Write.spawn(move || difference::record(&dir, &place));
        let recorded = recorded.await.unwrap_or_else(|error| Err(error.into()));
        self.0.tasks.report_failure(match recorded {
            Ok(refusal) => refusal.to_string(),
            Err(error) => format!(
                "the data of this member differs from that of a majority, and it cannot record that: {error}. Replace it"
            ),
        });
    }

    async fn patrol(self, on_difference: OnDifference) {
        let mut last: Option<Pass> = None;
        loop {
            sleep(TICK).await;
            if !self.is_leader() || self.0.corruption.members.others().is_empty() {
                continue;
            }
            let (member_changes, revisions) =
                (self.0.applied_state.member_changes(), self.revisions());
            if last
                .as_ref()
                .is_none_or(|last| last.is_outdated(member_changes, &revisions))
            {
                let (is_clean, cpu) = self.walk(on_difference).await;
                last = self.is_leader().then(|| Pass {
                    member_changes,
                    revisions,
                    is_clean,
                    cpu,
                    ended_at: Instant::now(),
                });
            }
        }
    }

    /// The id and the revision of each store.
    fn revisions(&self) -> Vec<(StoreId, i64)> {
        let tenants = self.0.applied_state.tenants();
        Vec::from_iter(tenants.all().map(|it| (it.id, it.store().revision())))
    }

    /// Begins where the last leader has stopped, so that changes of the leader do not keep a large store from being compared,
    /// and ends when it is there again. Returns whether all was equal, and the CPU time.
    async fn walk(&self, on_difference: OnDifference) -> (bool, Duration) {
        let first = self.0.corruption.hasher.position.lock().clone();
        let (mut position, mut has_wrapped) = (first.clone(), false);
        let (mut is_clean, mut cpu) = (true, Duration::ZERO);
        while self.is_leader() && !(has_wrapped && position >= first) {
            let mut next_key = None;
            let compared = self.settle(&position, Subject::Keys, on_difference).await;
            is_clean &= compared.is_some();
            if let Some(part) = compared {
                is_clean &= part.is_clean();
                cpu += part.cpu;
                sleep((part.cpu * PART_PAUSE_FACTOR).max(PART_PAUSE_MIN)).await;
                if part.next_key.is_none() {
                    let latest = Subject::LatestRevision(part.found.revision);
                    let compared = self.settle(&position, latest, on_difference).await;
                    is_clean &= compared.is_some_and(|part| part.is_clean());
                }
                next_key = part.next_key;
            }
            match self.position_after(position.store, next_key) {
                Some(next) => position = next,
                None if has_wrapped => break,
                None => (position, has_wrapped) = (Position::default(), true),
            }
        }
        (is_clean, cpu)
    }

    /// `None` at the end of the last store.
    fn position_after(&self, store: StoreId, next_key: Option<bytes::Bytes>) -> Option<Position> {
        if let Some(from) = next_key {
            return Some(Position { store, from });
        }
        let ids = self.revisions().into_iter().map(|(id, _)| id);
        Some(Position {
            store: ids.filter(|id| *id > store).min()?,
            ..Position::default()
        })
    }

    fn is_comparable(&self, store: StoreId, subject: Subject) -> bool {
        let Subject::LatestRevision(revision) = subject else {
            return true;
        };
        let tenants = self.0.applied_state.tenants();
        tenants
            .get(store)
            .is_some_and(|it| it.store().revision() == revision)
    }

    /// Compares a part, and acts on a difference. `None` if the store does not exist, or a difference cannot be confirmed.
    async fn settle(
        &self,
        position: &Position,
        subject: Subject,
        on_difference: OnDifference,
    ) -> Option<ComparedPart> {
        let (checker, began) = (&self.0.corruption, Instant::now());
        let mut is_repetition = false;
        while self.is_comparable(position.store, subject) {
            let part = checker.compare_part(position, subject).await?;
            if part.verdict != Verdict::Agree {
                self.read_barrier(Instant::now() + REQUEST_TIMEOUT)
                    .await
                    .ok()?;
                if !self.is_comparable(position.store, subject) || !self.is_leader() {
                    return None;
                }
                // A refill replaces a store under its id, so two members can hash different stores for one request. After the
                // barrier they cannot.
                if !std::mem::replace(&mut is_repetition, true) {
                    continue;
                }
            }
            checker.count(&part);
            match (&part.verdict, on_difference) {
                (Verdict::Agree, _) => return Some(part),
                (Verdict::Outvoted { hash, members }, OnDifference::Stop) => {
                    for member in members {
                        self.log_difference(*member, &part.found);
                    }
                    checker.announce_majority(&part, *hash, members).await;
                }
                (Verdict::Outvoted { members, .. }, OnDifference::Alarm) => {
                    self.raise_corrupt(members, &part.found).await;
                    return Some(part);
                }
                (Verdict::Undecided, _) if began.elapsed() < UNDECIDED_MAX => {}
                (Verdict::Undecided | Verdict::Split, _) => {
                    self.raise_corrupt(&[UNKNOWN_MEMBER], &part.found).await;
                    return Some(part);
                }
            }
            sleep(TICK).await;
        }
        None
    }
}

//! Gives the answers of the service `Archive` for a cluster that has only etcd's API, from a watch of all keys.
//!
//! A *session* is one watch without an interruption, and its id takes the place of a stamp. A new session continues a timeline
//! only if the cluster has the same id, and the same events in the last revision.

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures::{StreamExt, TryStreamExt, stream};
use mainstay_bbolt::Form;
use mainstay_cli::progress;
use mainstay_client::{Client, FeedError, Revision};
use mainstay_proto::admin::{
    ChangesRequest, ChangesResponse, GrantedLease, Stamp, StoreChanges, StoreCursor, Users,
};
use mainstay_proto::etcdserverpb::ResponseHeader;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::{Answer, End, save};
use crate::segment::{Evidence, HistoryHash, sha256};
use crate::state::{DEFAULT_STORE, UNKNOWN_USERS};

/// Of the revisions that wait for the next call.
const WAITING_BYTES_MAX: u32 = 32 << 20;
/// The memory of an event, besides its key and value.
const EVENT_BYTES: usize = 300;
/// A restored cluster has no events in its first revision, so they may never come.
const FIRST_EVENTS_LIMIT: Duration = Duration::from_secs(1);
/// A member may write the whole backup before it sends the first piece.
const PIECE_LIMIT: Duration = Duration::from_secs(3600);
const PROOF_LIMIT: Duration = Duration::from_secs(60);
/// The hash of a larger cluster costs it too much.
const HASHED_REVISIONS_MAX: i64 = 10_000;
const HASHED_BYTES_MAX: i64 = 4 << 20;
const PARALLEL_LEASES: usize = 64;

pub struct FeedSource {
    client: Client,
    /// Each call takes it out, so it ends with a call that fails or is cancelled.
    session: Mutex<Option<Session>>,
    /// The id of the session, and the number of its answers.
    answered: watch::Sender<Stamp>,
}

/// The events of one revision.
struct Arrival {
    number: i64,
    encoded: Vec<u8>,
    leases: BTreeSet<i64>,
    _room: OwnedSemaphorePermit,
}

struct Session {
    id: u64,
    evidence: Evidence,
    /// The last revision that an answer has had.
    revision: i64,
    /// That of the cluster.
    newest: watch::Sender<i64>,
    arrivals: mpsc::UnboundedReceiver<Result<Arrival, FeedError>>,
    next: Option<Arrival>,
    _task: AbortOnDropHandle<()>,
}

impl Session {
    /// The first arrival is `revision` itself, if the cluster has its events.
    fn open(client: &Client, cluster: u64, revision: i64) -> Session {
        let mut feed = client
            .feed(Revision {
                number: revision,
                events: Vec::new(),
            })
            .without_reconnect();
        let ((sender, arrivals), room) = (
            mpsc::unbounded_channel(),
            Arc::new(Semaphore::new(WAITING_BYTES_MAX as usize)),
        );
        let (newest, wanted) = watch::channel(revision);
        let task = tokio::spawn(async move {
            loop {
                let newest = *wanted.borrow();
                let revisions = match feed.next_towards(newest).await {
                    Ok(revisions) => revisions,
                    Err(error) => return sender.send(Err(error)).unwrap_or_default(),
                };
                for Revision { number, events } in revisions {
                    let encoded = Vec::from_iter(
                        events
                            .iter()
                            .flat_map(Message::encode_length_delimited_to_vec),
                    );
                    let leases = events
                        .iter()
                        .filter_map(|event| Some(event.kv.as_ref()?.lease))
                        .filter(|id| *id != 0)
                        .collect();
                    let bytes = u32::try_from(encoded.len() + EVENT_BYTES)
                        .unwrap_or(u32::MAX)
                        .min(WAITING_BYTES_MAX);
                    let Ok(_room) = room.clone().acquire_many_owned(bytes).await else {
                        return;
                    };
                    if sender
                        .send(Ok(Arrival {
                            number,
                            encoded,
                            leases,
                            _room,
                        }))
                        .is_err()
                    {
                        return;
                    }
                }
            }
        });
        Session {
            id: rand::random(),
            evidence: Evidence {
                cluster,
                ..Evidence::default()
            },
            newest,
            revision,
            arrivals,
            next: None,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Waits until `deadline` for the next arrival. Events of the revision that the session already has become its evidence.
    async fn peek(&mut self, deadline: Instant) -> Result<(), FeedError> {
        if self.next.is_none()
            && let Ok(arrival) = timeout_at(deadline, self.arrivals.recv()).await
        {
            self.next = Some(arrival.ok_or(FeedError::Interrupted)??);
        }
        if let Some(same) = self.next.take_if(|next| next.number == self.revision) {
            self.evidence.hash = sha256(&[&same.encoded]).into();
        }
        Ok(())
    }

    /// Takes the revisions up to `last`, but stops at the size or at the deadline.
    async fn take(
        &mut self,
        last: i64,
        bytes_max: usize,
        deadline: Instant,
    ) -> Result<(Vec<u8>, BTreeSet<i64>), FeedError> {
        let (mut events, mut leases, mut last_begins) = (Vec::new(), BTreeSet::new(), None);
        self.newest.send_replace(last);
        // An error must show even if no revision is due.
        self.peek(Instant::now()).await?;
        while self.revision < last && events.len() < bytes_max && Instant::now() < deadline {
            self.peek(deadline).await?;
            if let Some(arrival) = self.next.take() {
                (self.revision, last_begins) = (arrival.number, Some(events.len()));
                events.extend(arrival.encoded);
                leases.extend(arrival.leases);
            }
        }
        if let Some(begins) = last_begins {
            self.evidence.hash = sha256(&[&events[begins..]]).into();
        }
        Ok((events, leases))
    }
}

impl FeedSource {
    pub fn new(client: Client) -> FeedSource {
        FeedSource {
            client,
            session: Mutex::new(None),
            answered: watch::Sender::default(),
        }
    }

    pub fn close(&self) {
        *self.session.lock() = None;
    }

    pub async fn changes(
        &self,
        request: &ChangesRequest,
        evidence: Option<&Evidence>,
        patience: Duration,
    ) -> Result<Answer> {
        let outcome = self.read(request, evidence, patience).await;
        outcome.or_else(|error| match error.downcast()? {
            FeedError::Compacted(_) => Ok(Answer::End(End::Compacted)),
            FeedError::Diverged(_) => Ok(Answer::End(End::NoProof)),
            FeedError::Refused(error) => Err(error.into()),
            error => Err(error.into()),
        })
    }

    async fn read(
        &self,
        request: &ChangesRequest,
        evidence: Option<&Evidence>,
        patience: Duration,
    ) -> Result<Answer> {
        let (session, known) = (
            self.session.lock().take(),
            request.stores.first().filter(|_| request.proof.is_some()),
        );
        let (revision, users_version) = self
            .revisions(known.map(|known| known.users_version))
            .await?;
        let status = self.client.maintenance().status().await?;
        let cluster = status.cluster_id;
        let mut changes = StoreChanges::default();
        let (deadline, bytes_max) = (Instant::now() + patience, request.bytes_max as usize);
        let mut session = match (known, evidence) {
            (None, _) => {
                let mut session = Session::open(&self.client, cluster, revision);
                session
                    .peek(Instant::now() + FIRST_EVENTS_LIMIT * u32::from(revision > 1))
                    .await?;
                changes.has_gap = true;
                session
            }
            (Some(_), Some(evidence)) if evidence.cluster != cluster => {
                return Ok(Answer::End(End::OtherCluster));
            }
            (Some(known), Some(evidence))
                if known.revision <= revision
                    && (known.users_version <= users_version || users_version == UNKNOWN_USERS) =>
            {
                let is_same = |it: &Session| {
                    request.proof.is_some_and(|proof| proof.id == it.id)
                        && it.revision == known.revision
                };
                let mut session = match session.filter(is_same) {
                    Some(session) => session,
                    None => {
                        self.continue_after(known, evidence, revision, deadline)
                            .await?
                    }
                };
                let (events, leases) = session.take(revision, bytes_max, deadline).await?;
                (changes.events, changes.leases) = (events.into(), self.leases(leases).await?);
                session
            }
            (Some(_), _) => return Ok(Answer::End(End::NoProof)),
        };
        session.evidence.history = match known {
            Some(known) if known.revision == session.revision => {
                evidence.and_then(|evidence| evidence.history)
            }
            _ if revision <= HASHED_REVISIONS_MAX && status.db_size <= HASHED_BYTES_MAX => {
                self.history_hash(session.revision).await?
            }
            _ => None,
        };
        changes.is_behind = session.revision < revision;
        let is_slow = changes.is_behind && changes.events.len() < bytes_max;
        if is_slow && changes.events.is_empty() {
            bail!(
                "the member has not sent revision {} within {patience:?}",
                session.revision + 1
            );
        }
        let users_version = known
            .filter(|_| changes.is_behind)
            .map_or(users_version, |known| known.users_version);
        let cursor = StoreCursor {
            id: DEFAULT_STORE,
            revision: session.revision,
            users_version,
            ..StoreCursor::default()
        };
        changes.cursor = Some(cursor);
        let response = ChangesResponse {
            header: Some(ResponseHeader {
                cluster_id: cluster,
                ..ResponseHeader::default()
            }),
            proof: Some(Stamp {
                id: session.id,
                number: 0,
            }),
            stores: Vec::from_iter((known != Some(&cursor)).then_some(changes)),
            ..ChangesResponse::default()
        };
        self.answered.send_modify(|answered| {
            (answered.id, answered.number) = (session.id, answered.number + 1)
        });
        let answer = Answer::Changes(response, Some(session.evidence.clone()));
        match is_slow {
            true => self.client.change_member(),
            false => *self.session.lock() = Some(session),
        }
        Ok(answer)
    }

    /// The revision, and the version that the users had at that time.
    async fn revisions(&self, mut users_before: Option<u64>) -> Result<(i64, u64)> {
        for _ in 0..10 {
            let revision = self.client.get([0]).count_only().await?.revision;
            let users = match self.client.access().status().await {
                // Before 3.5.
                Err(error) if error.is_unimplemented() => UNKNOWN_USERS,
                status => status.map(|status| Users::version(status.revision, status.enabled))?,
            };
            if users_before.replace(users) == Some(users) {
                return Ok((revision, users));
            }
        }
        bail!("the users or roles change all the time")
    }

    async fn continue_after(
        &self,
        known: &StoreCursor,
        evidence: &Evidence,
        revision: i64,
        deadline: Instant,
    ) -> Result<Session> {
        let mut session = Session::open(&self.client, evidence.cluster, known.revision);
        // Any history begins with the empty store.
        if known.revision == 1
            && known.users_version <= StoreCursor::of_new_store(DEFAULT_STORE).users_version
        {
            return Ok(session);
        }
        if !evidence.hash.is_empty() {
            session.peek(deadline).await?;
            let is_silent = session.evidence.hash.is_empty() && session.next.is_none();
            // A slow member must not end a timeline. But a cluster without these events stays silent while it is idle.
            if is_silent && (revision > known.revision || self.has_events_of(revision).await?) {
                bail!(
                    "the member has not sent revision {} in time",
                    known.revision
                );
            }
        }
        if let Some(before) = evidence.history
            && let Some(now) = self.history_hash(known.revision).await?
            && now.compact_revision == before.compact_revision
            && now.hash != before.hash
        {
            return Err(FeedError::Diverged(known.revision).into());
        }
        match !evidence.hash.is_empty() && session.evidence.hash == evidence.hash {
            true => Ok(session),
            false => Err(FeedError::Diverged(known.revision).into()),
        }
    }

    /// `None` if the member refuses.
    async fn history_hash(&self, revision: i64) -> Result<Option<HistoryHash>> {
        match self.client.maintenance().hash(revision).await {
            Ok(found) => Ok(Some(HistoryHash {
                hash: found.hash,
                compact_revision: found.compact_revision,
            })),
            Err(error)
                if error.code().is_some()
                    || matches!(error, mainstay_client::Error::Compacted { .. }) =>
            {
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the revision before this one is not compacted, so that a watch gets the events of this one.
    async fn has_events_of(&self, revision: i64) -> Result<bool> {
        match self
            .client
            .get([0])
            .count_only()
            .at_revision(revision - 1)
            .await
        {
            Err(error)
                if error.code().is_some()
                    || matches!(error, mainstay_client::Error::Compacted { .. }) =>
            {
                Ok(false)
            }
            read => Ok(read.map(|_| revision > 1)?),
        }
    }

    async fn leases(&self, ids: BTreeSet<i64>) -> Result<Vec<GrantedLease>> {
        let ask = |id| async move {
            let ttl = self.client.granted_ttl(id).await?;
            anyhow::Ok(ttl.map(|ttl| GrantedLease {
                id,
                ttl: ttl.as_secs().cast_signed(),
            }))
        };
        let answers = stream::iter(ids).map(ask).buffer_unordered(PARALLEL_LEASES);
        answers
            .try_filter_map(async |lease| Ok(lease))
            .try_collect()
            .await
    }

    /// The backup belongs to the session if that began before it, and answers a call that begins after it.
    pub async fn export(&self, to: &File) -> Result<Stamp> {
        let id = self.answered.borrow().id;
        let pieces = self
            .client
            .maintenance()
            .within(PIECE_LIMIT)
            .snapshot()
            .await;
        let pieces = pieces.context("cannot get a backup")?;
        save(pieces, to, Form::Compressed, progress::download()).await?;
        Ok(Stamp {
            id,
            number: self.answered.borrow().number + 2,
        })
    }

    pub async fn proves(&self, stamps: &[Stamp]) -> Vec<bool> {
        let mut answered = self.answered.subscribe();
        let is_decided = |now: &Stamp| {
            stamps
                .iter()
                .all(|stamp| stamp.id != now.id || stamp.number <= now.number)
        };
        timeout(PROOF_LIMIT, answered.wait_for(is_decided))
            .await
            .map(drop)
            .unwrap_or_default();
        let now = *answered.borrow();
        stamps
            .iter()
            .map(|stamp| stamp.id == now.id && stamp.number <= now.number)
            .collect()
    }
}

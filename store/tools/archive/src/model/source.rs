//! How the model answers an archiver: with stamps like Mainstay, or with sessions and evidence like etcd.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::rc::Rc;

use anyhow::{Context as _, Result, ensure};
use mainstay_proto::admin::{
    ChangesRequest, ChangesResponse, GrantedLease, Stamp, StoreChanges, StoreCursor,
};
use mainstay_proto::etcdserverpb::ResponseHeader;
use prost::Message;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::cluster::{Cluster, Store, World};
use super::image;
use crate::archiver::source::{Answer, End, Source};
use crate::segment::{Evidence, sha256};

pub struct ModelSource {
    world: Rc<RefCell<World>>,
    random: RefCell<StdRng>,
    /// For etcd: the id of the session, and the epoch in which it began.
    session: Cell<Option<(u64, u64)>>,
    next_export: Cell<u64>,
}

fn has(cluster: &Cluster, stamp: &Stamp) -> bool {
    cluster
        .stamps
        .get(&stamp.id)
        .is_some_and(|number| *number >= stamp.number)
}

/// A `whole` answer ends only with a revision.
fn changes_of(
    id: u64,
    store: &Store,
    known: Option<StoreCursor>,
    bytes_left: &mut usize,
    whole: bool,
) -> StoreChanges {
    let is_first = known.is_none();
    let (known, users_version) = (
        known.unwrap_or(StoreCursor::of_new_store(id)),
        store.users_version(),
    );
    let mut cursor = StoreCursor {
        settings_version: store.settings_version,
        ..known
    };
    let mut changes = StoreChanges {
        has_gap: (is_first && id == 0)
            || (known.revision != store.revision
                && !store.history.contains_key(&(known.revision + 1))),
        ..StoreChanges::default()
    };
    let mut events = Vec::new();
    while !changes.has_gap && !changes.is_behind && cursor.revision < store.revision {
        let revision = &store.history[&(cursor.revision + 1)];
        changes.is_behind = events.len() >= *bytes_left && !(whole && cursor.events > 0);
        if let Some(event) = revision
            .get(cursor.events as usize)
            .filter(|_| !changes.is_behind)
        {
            events.extend(event.encode_length_delimited_to_vec());
            let lease = store
                .leases
                .get_key_value(&event.kv.as_ref().map_or(0, |kv| kv.lease));
            changes
                .leases
                .extend(lease.map(|(id, ttl)| GrantedLease { id: *id, ttl: *ttl }));
            cursor.events += 1;
        }
        if cursor.events as usize >= revision.len() {
            (cursor.revision, cursor.events) = (cursor.revision + 1, 0);
        }
    }
    if changes.has_gap {
        (cursor.revision, cursor.events) = (store.revision, 0);
    }
    if !changes.is_behind && users_version != known.users_version {
        (cursor.users_version, changes.users) =
            (users_version, (!whole).then(|| store.users.clone()));
    }
    if known.settings_version != store.settings_version {
        changes.settings = store.settings.encode_to_vec().into();
    }
    *bytes_left = bytes_left.saturating_sub(events.len());
    StoreChanges {
        cursor: Some(cursor),
        events: events.into(),
        ..changes
    }
}

fn response(cluster: &Cluster, request: &ChangesRequest, whole: bool) -> ChangesResponse {
    let (mut stores, mut bytes_left) = (Vec::new(), request.bytes_max as usize);
    for (id, store) in &cluster.stores {
        let known = request
            .stores
            .iter()
            .find(|cursor| cursor.id == *id)
            .copied();
        let mut store = Store::clone(store);
        if request.proof.is_none() {
            store.history.clear();
        }
        let changes = changes_of(*id, &store, known, &mut bytes_left, whole);
        if changes.cursor != known || changes.is_behind {
            stores.push(changes);
        }
    }
    let deleted = Vec::from_iter(
        request
            .stores
            .iter()
            .map(|cursor| cursor.id)
            .filter(|id| !cluster.stores.contains_key(id)),
    );
    ChangesResponse {
        header: Some(ResponseHeader {
            cluster_id: cluster.id,
            ..ResponseHeader::default()
        }),
        proof: request
            .proof
            .filter(|_| stores.is_empty() && deleted.is_empty())
            .or(request.stamp),
        last_store_id: cluster.last_store_id,
        applied: None,
        stores,
        deleted,
    }
}

fn evidence(cluster: &Cluster, revision: i64) -> Evidence {
    let events = cluster.stores[&0].history.get(&revision);
    let hash = events.map(|events| sha256(&[format!("{events:?}").as_bytes()]).into());
    Evidence {
        cluster: cluster.id,
        hash: hash.unwrap_or_default(),
        history: None,
    }
}

impl ModelSource {
    pub fn new(world: Rc<RefCell<World>>, seed: u64) -> ModelSource {
        let mut random = StdRng::seed_from_u64(seed);
        ModelSource {
            world,
            session: Cell::new(None),
            next_export: Cell::new(random.random::<u64>() / 2),
            random: RefCell::new(random),
        }
    }

    /// Reads a state, and later commits the stamp that `read` returns.
    async fn call<T>(&self, read: impl FnOnce(&World) -> Result<(T, Option<Stamp>)>) -> Result<T> {
        let pass = |writes| {
            self.world
                .borrow()
                .health
                .pass(self.random.borrow_mut().random(), writes)
        };
        pass(false).await?;
        let (epoch, (outcome, stamp)) = (self.world.borrow().epoch, read(&self.world.borrow())?);
        pass(stamp.is_some()).await?;
        ensure!(
            epoch == self.world.borrow().epoch,
            "the connection has ended"
        );
        self.world
            .borrow_mut()
            .now
            .stamps
            .extend(stamp.map(|stamp| (stamp.id, stamp.number)));
        pass(false).await.map(|()| outcome)
    }

    fn session_of(&self, world: &World) -> Option<u64> {
        self.session
            .get()
            .filter(|(_, epoch)| *epoch == world.epoch)
            .map(|(id, _)| id)
    }

    fn like_etcd(
        &self,
        world: &World,
        request: &ChangesRequest,
        known: Option<&Evidence>,
    ) -> Answer {
        let (cluster, store) = (&world.now, &world.now.stores[&0]);
        let session = self
            .session_of(world)
            .filter(|id| request.proof.is_some_and(|proof| proof.id == *id));
        if let Some((cursor, known)) = request
            .stores
            .first()
            .zip(known)
            .filter(|_| request.proof.is_some())
        {
            let is_empty =
                (cursor.revision, cursor.users_version, known.cluster) == (1, 2, cluster.id);
            let is_same = !known.hash.is_empty() && *known == evidence(cluster, cursor.revision);
            if session.is_none()
                && !(cursor.users_version <= store.users_version() && (is_empty || is_same))
            {
                return Answer::End(End::NoProof);
            }
        }
        let mut response = response(cluster, request, true);
        if request.proof.is_some() && response.stores.iter().any(|changes| changes.has_gap) {
            return Answer::End(End::Compacted);
        }
        let id = session.unwrap_or_else(|| self.random.borrow_mut().random());
        self.session.set(Some((id, world.epoch)));
        response.proof = Some(Stamp { id, number: 0 });
        let cursor = response.stores.first().and_then(|changes| changes.cursor);
        let evidence = cursor
            .map(|cursor| evidence(cluster, cursor.revision))
            .or(known.cloned());
        Answer::Changes(response, evidence)
    }
}

impl Source for ModelSource {
    async fn changes(
        &self,
        request: &ChangesRequest,
        evidence: Option<&Evidence>,
    ) -> Result<Answer> {
        let answer = self.call(|world| {
            if world.is_etcd {
                return Ok((self.like_etcd(world, request, evidence), None));
            } else if request.proof.is_some_and(|proof| !has(&world.now, &proof)) {
                return Ok((Answer::End(End::NoProof), None));
            }
            let response = response(&world.now, request, false);
            let stamp = response.proof.filter(|proof| Some(*proof) != request.proof);
            Ok((Answer::Changes(response, None), stamp))
        });
        answer.await.inspect_err(|_| self.session.set(None))
    }

    async fn export(&self, store: u64, to: &File) -> Result<Stamp> {
        self.call(|world| {
            image::export(world.now.stores.get(&store).context("no such store")?, to)?;
            if world.is_etcd {
                return Ok((
                    Stamp {
                        id: self.session_of(world).unwrap_or(0),
                        number: 0,
                    },
                    None,
                ));
            }
            let stamp = Stamp {
                id: self.next_export.replace(self.next_export.get() + 1),
                number: 1,
            };
            Ok((stamp, Some(stamp)))
        })
        .await
    }

    async fn proves(&self, stamps: &[Stamp]) -> Result<Vec<bool>> {
        self.call(|world| {
            let is_proved = |stamp: &Stamp| match world.is_etcd {
                true => self.session_of(world) == Some(stamp.id),
                false => has(&world.now, stamp),
            };
            Ok((stamps.iter().map(is_proved).collect(), None))
        })
        .await
    }
}

//! A cluster that remembers every state that it has had, in all its histories.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use mainstay_client::{Event, EventType, KeyValue};
use mainstay_proto::admin::{StoreSettings, Users};
use mainstay_proto::authpb::User;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use tokio::time::Instant;

use super::bucket::Health;
use crate::{Millis, millis};

const FIRST_TIME: Millis = 1_800_000_000_000;

#[derive(Clone, Default)]
pub struct Store {
    pub settings: StoreSettings,
    pub settings_version: u64,
    pub revision: i64,
    /// With the place of each in its revision.
    pub keys: BTreeMap<Bytes, (KeyValue, i64)>,
    /// The revisions that are not compacted.
    pub history: BTreeMap<i64, Rc<[Event]>>,
    pub leases: BTreeMap<i64, i64>,
    pub users: Users,
}

#[derive(Clone, Default)]
pub struct Cluster {
    pub id: u64,
    pub stores: BTreeMap<u64, Rc<Store>>,
    pub last_store_id: u64,
    /// The highest number of each id.
    pub stamps: BTreeMap<u64, u64>,
    index: u64,
}

pub struct World {
    pub is_etcd: bool,
    pub health: Health,
    pub now: Cluster,
    /// Counts the forks. A call fails if one happens meanwhile.
    pub epoch: u64,
    /// Each state, with the time since the start at which it began.
    pub states: Vec<(Millis, Cluster)>,
    /// From each time since the start, what the archiver's clock adds to it.
    pub offsets: Vec<(Millis, Millis)>,
    start: Instant,
    counter: i64,
}

impl Store {
    fn new(settings: StoreSettings, settings_version: u64) -> Store {
        let users = Users {
            revision: 1,
            ..Users::default()
        };
        Store {
            settings,
            settings_version,
            revision: 1,
            users,
            ..Store::default()
        }
    }

    pub fn users_version(&self) -> u64 {
        Users::version(self.users.revision, self.users.enabled)
    }

    /// A write without a value is a delete.
    fn commit(&mut self, writes: BTreeMap<Bytes, Option<(i64, i64)>>) {
        self.revision += 1;
        let mut events = Vec::new();
        for (key, put) in writes {
            let old = self.keys.remove(&key).map(|(kv, _)| kv);
            let mut kv = KeyValue {
                key: key.clone(),
                mod_revision: self.revision,
                ..KeyValue::default()
            };
            let Some((value, lease)) = put else {
                events.extend(old.map(|_| Event {
                    r#type: EventType::Delete.into(),
                    kv: Some(kv),
                    prev_kv: None,
                }));
                continue;
            };
            (kv.value, kv.lease) = (value.to_string().into(), lease);
            (kv.create_revision, kv.version) = old.map_or((self.revision, 1), |old| {
                (old.create_revision, old.version + 1)
            });
            self.keys.insert(key, (kv.clone(), events.len() as i64));
            events.push(Event {
                kv: Some(kv),
                ..Event::default()
            });
        }
        self.history.insert(self.revision, events.into());
    }

    fn raise(&mut self, by: i64) {
        self.revision += by;
        self.history.clear();
    }
}

impl World {
    pub fn new(is_etcd: bool) -> World {
        let (now, start) = (World::empty(1), Instant::now());
        let (states, offsets) = (vec![(0, now.clone())], vec![(0, FIRST_TIME)]);
        World {
            is_etcd,
            health: Health::Good,
            now,
            epoch: 0,
            states,
            offsets,
            start,
            counter: 0,
        }
    }

    /// Another cluster that is restored from this one now.
    pub fn restored(&self) -> World {
        let mut now = self.now.clone();
        now.stamps.clear();
        let revision =
            mainstay_intent::revision_after_restore(0, crate::timestamp(self.clock()).into());
        now.stores
            .values_mut()
            .for_each(|store| Rc::make_mut(store).raise(revision));
        World {
            states: vec![(self.elapsed(), now.clone())],
            now,
            offsets: self.offsets.clone(),
            ..*self
        }
    }

    /// Another cluster that runs on a copy of this one's volumes.
    pub fn copied(&self) -> World {
        World {
            now: self.now.clone(),
            states: vec![(self.elapsed(), self.now.clone())],
            offsets: self.offsets.clone(),
            ..*self
        }
    }

    fn empty(id: u64) -> Cluster {
        Cluster {
            id,
            stores: [(0, Rc::new(Store::new(StoreSettings::default(), 0)))].into(),
            ..Cluster::default()
        }
    }

    pub fn elapsed(&self) -> Millis {
        millis(self.start.elapsed())
    }

    pub fn clock(&self) -> Millis {
        self.elapsed() + self.offsets[self.offsets.len() - 1].1
    }

    pub fn jump_clock(&mut self, random: &mut StdRng) {
        let jumps = [
            0,
            0,
            0,
            20_000,
            -20_000,
            86_400_000,
            -86_400_000,
            40_000_000_000,
        ];
        let offset = FIRST_TIME + jumps.choose(random).copied().unwrap_or(0);
        self.offsets.push((self.elapsed(), offset));
    }

    pub fn fork(&mut self, random: &mut StdRng) {
        let recent = self.states.len().saturating_sub(random.random_range(1..8));
        let earlier = if random.random() {
            recent
        } else {
            random.random_range(0..self.states.len())
        };
        self.now = self.states[earlier].1.clone();
        match random.random_range(0..6) {
            0 => self.now = World::empty(self.now.id),
            1 => self.now = World::empty(self.now.id + 1),
            // A restore of a backup, which has no stamps.
            2 | 3 => {
                self.now.stamps.clear();
                let by = [0, 3, 1_000_000_000].choose(random).copied().unwrap_or(0);
                self.now
                    .stores
                    .values_mut()
                    .filter(|_| by > 0)
                    .for_each(|store| Rc::make_mut(store).raise(by));
            }
            // Older copies of the volumes.
            _ => {}
        }
        self.epoch += 1;
        self.states.push((self.elapsed(), self.now.clone()));
        for _ in 0..random.random_range(0..3) * 5 {
            self.change(random);
        }
    }

    pub fn change(&mut self, random: &mut StdRng) {
        self.now.index += 1;
        self.counter += 1;
        match random.random_range(0..100) {
            0..9 if !self.is_etcd => self.change_stores(random),
            _ => self.change_store(random),
        }
        self.states.push((self.elapsed(), self.now.clone()));
    }

    /// A change of one key in each store.
    pub fn put(&mut self) {
        self.now.index += 1;
        self.counter += 1;
        for store in self.now.stores.values_mut().map(Rc::make_mut) {
            store.commit([(Bytes::from("k0"), Some((self.counter, 0)))].into());
        }
        self.states.push((self.elapsed(), self.now.clone()));
    }

    fn change_stores(&mut self, random: &mut StdRng) {
        let name = ["a", "a-b", "c"][random.random_range(0..3)].to_owned();
        let (cluster, clients) = (&mut self.now, vec![format!("client {}", self.counter)]);
        let settings = StoreSettings {
            name,
            clients,
            ..StoreSettings::default()
        };
        let old = cluster
            .stores
            .iter()
            .find(|(_, store)| store.settings.name == settings.name)
            .map(|(id, _)| *id);
        let (mut id, mut store) = (
            cluster.last_store_id + 1,
            Store::new(settings.clone(), cluster.index),
        );
        if let Some((old_id, old)) = old.and_then(|id| cluster.stores.remove_entry(&id)) {
            let same_data = Store {
                settings,
                settings_version: cluster.index,
                ..Store::clone(&old)
            };
            match random.random_range(0..6) {
                0 => return,
                1 => {}
                2 => {
                    store = same_data;
                    store.raise(1000);
                }
                _ => (id, store) = (old_id, same_data),
            }
        }
        cluster.last_store_id = cluster.last_store_id.max(id);
        cluster.stores.insert(id, Rc::new(store));
    }

    fn change_store(&mut self, random: &mut StdRng) {
        // The first stores get fewer changes, so that some are quiet for long.
        let count = self.now.stores.len();
        let place = random
            .random_range(0..count)
            .max(random.random_range(0..count));
        let Some(store) = self.now.stores.values_mut().nth(place).map(Rc::make_mut) else {
            return;
        };
        // With etcd, two histories with the same last revision, or the same version of users, cannot be told apart.
        let unique = if self.is_etcd {
            store.users.revision.cast_signed()
        } else {
            self.counter
        };
        let key = |number: u32| Bytes::from(format!("k{number}"));
        let mut writes =
            BTreeMap::from([(key(random.random_range(0..8)), Some((self.counter, 0)))]);
        match random.random_range(0..100) {
            0..3 => {
                store.history = store
                    .history
                    .split_off(&(store.revision - random.random_range(0..5)))
            }
            3..7 => {
                let name = format!("user {unique}").into();
                store.users.users = vec![User {
                    name,
                    ..User::default()
                }];
                (store.users.revision, store.users.enabled) = (
                    store.users.revision + 1,
                    store.users.enabled && random.random(),
                );
            }
            7..9 => store.users.enabled = true,
            9..14 => {
                let id = if self.is_etcd {
                    self.counter
                } else {
                    random.random_range(1..4)
                };
                store.leases.entry(id).or_insert(self.counter + 100);
            }
            14..18 => {
                let ended = store.leases.pop_first().map_or(-1, |(id, _)| id);
                let keys = store.keys.iter().filter(|(_, (kv, _))| kv.lease == ended);
                let deletes = keys.map(|(key, _)| (key.clone(), None));
                store.commit(deletes.chain(writes).collect());
            }
            choice => {
                for _ in 0..if choice < 25 {
                    20
                } else {
                    random.random_range(0..3)
                } {
                    let lease = store
                        .leases
                        .keys()
                        .choose(random)
                        .copied()
                        .filter(|_| random.random());
                    let put = random
                        .random_ratio(3, 4)
                        .then_some((self.counter, lease.unwrap_or(0)));
                    writes.entry(key(random.random_range(0..20))).or_insert(put);
                }
                store.commit(writes);
            }
        }
    }
}

//! Generates random requests. They use only a few keys, so that clients conflict with each other.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use mainstay_model::{
    Body, Compare, KeyValue, Outcome, Put, Range, Relation, Request, Target, Txn,
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tokio::sync::watch;

use crate::client::Client;

/// The number of shared keys: `k0` to `k9`.
const KEYS: u32 = 10;

/// Clients attach keys only to this many of the newest leases.
const SHARED_LEASES: usize = 8;

/// Which clients run, and how busy they are.
#[derive(Clone, Copy, Debug)]
pub struct LoadConfig {
    pub clients: u32,
    /// Mean pause of a client between two calls, in milliseconds.
    pub pause: u64,
    /// How long a client waits for a response.
    pub timeout: Duration,
    pub watchers: u32,
    pub leases: bool,
    pub compaction: bool,
    /// Additional bytes in each value.
    pub padding: usize,
}

impl Default for LoadConfig {
    fn default() -> LoadConfig {
        LoadConfig {
            clients: 8,
            pause: 12,
            timeout: Duration::from_millis(600),
            watchers: 6,
            leases: true,
            compaction: true,
            padding: 0,
        }
    }
}

impl LoadConfig {
    /// Needs so little CPU time that many clusters can run side by side.
    #[must_use]
    pub fn light() -> LoadConfig {
        LoadConfig {
            clients: 4,
            pause: 250,
            timeout: Duration::from_millis(1500),
            watchers: 0,
            leases: false,
            ..LoadConfig::default()
        }
    }
}

/// Leases that any client may attach keys to.
#[derive(Clone, Debug, Default)]
pub struct SharedLeases(Arc<Mutex<Vec<i64>>>);

impl SharedLeases {
    pub fn add(&self, lease: i64) {
        let mut leases = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        leases.push(lease);
        let surplus = leases.len().saturating_sub(SHARED_LEASES);
        leases.drain(..surplus);
    }

    fn pick(&self, random: &mut StdRng) -> Option<i64> {
        let leases = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        leases.choose(random).copied()
    }
}

/// Sends requests until `stop` is true.
pub async fn run(
    mut client: Client,
    config: LoadConfig,
    seed: u64,
    leases: SharedLeases,
    stop: watch::Receiver<bool>,
) {
    let mut generator = Generator::new(client.id, config, seed, leases);
    while !*stop.borrow() {
        let request = generator.next(client.recorder.revision());
        let outcome = client.call(request).await;
        generator.learn(&outcome);
        let pause = generator.random.random_range(0..=2 * config.pause);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}

/// Generates the requests of one client. All values of a run are different.
struct Generator {
    client: u32,
    config: LoadConfig,
    random: StdRng,
    sequence: u64,
    /// For each key, the last value that the client has read. Compare-and-swap uses these values.
    seen: HashMap<String, KeyValue>,
    leases: SharedLeases,
}

impl Generator {
    fn new(client: u32, config: LoadConfig, seed: u64, leases: SharedLeases) -> Generator {
        Generator {
            client,
            config,
            random: StdRng::seed_from_u64(seed ^ (u64::from(client) << 32)),
            sequence: 0,
            seen: HashMap::new(),
            leases,
        }
    }

    fn next(&mut self, revision: i64) -> Request {
        match self.random.random_range(0..100) {
            0..30 => self.put(),
            30..50 => Request::get(&self.key()),
            50..58 => self.range(0, true),
            58..64 => self.range(0, false),
            64..68 => {
                let read_revision = revision - self.random.random_range(-2..200);
                self.range(read_revision.max(1), false)
            }
            68..75 => self.delete(),
            75..93 => self.compare_and_swap(),
            93..97 => self.nested_txn(),
            _ => self.put_with_lease(),
        }
    }

    /// Remembers the key-values of a read.
    fn learn(&mut self, outcome: &Outcome) {
        if let Outcome::Ok(response) = outcome
            && let Body::Range { kvs, .. } = &response.body
        {
            let newer = kvs.iter().map(|kv| (kv.key.clone(), kv.clone()));
            self.seen.extend(newer);
        }
    }

    fn key(&mut self) -> String {
        format!("k{}", self.random.random_range(0..KEYS))
    }

    fn value(&mut self) -> String {
        self.sequence += 1;
        let value = format!("c{}-{}", self.client, self.sequence);
        match self.config.padding {
            0 => value,
            padding => format!("{value}+{padding}"),
        }
    }

    fn put(&mut self) -> Request {
        Request::Put(Put {
            key: self.key(),
            value: self.value(),
            lease: 0,
            prev_kv: self.random.random_bool(0.3),
        })
    }

    fn range(&mut self, revision: i64, serializable: bool) -> Request {
        let (key, range_end) = match self.random.random_range(0..4) {
            0 => ("\0".to_owned(), "\0"),
            1 => ("k".to_owned(), "l"),
            2 => ("k3".to_owned(), "k7"),
            _ => (self.key(), ""),
        };
        Request::Range(Range {
            key,
            range_end: range_end.to_owned(),
            revision,
            limit: if self.random.random_bool(0.3) { 3 } else { 0 },
            serializable,
        })
    }

    fn delete(&mut self) -> Request {
        let range_end = match self.random.random_bool(0.15) {
            true => "k9\0",
            false => "",
        };
        let prev_kv = self.random.random_bool(0.3);
        Request::delete(&self.key(), range_end, prev_kv)
    }

    /// Compares with the last value that this client has read. If the comparison fails, the
    /// transaction reads the key.
    fn compare_and_swap(&mut self) -> Request {
        let key = self.key();
        let seen = self.seen.get(&key);
        let target = match (self.random.random_range(0..4), seen) {
            (0, _) => Target::Version(seen.map_or(0, |kv| kv.version)),
            (1, _) => Target::Create(seen.map_or(0, |kv| kv.create_revision)),
            (2, Some(kv)) => Target::Value(kv.value.clone()),
            _ => Target::Mod(seen.map_or(0, |kv| kv.mod_revision)),
        };
        let mut success = vec![Request::put(&key, &self.value())];
        if self.random.random_bool(0.4) {
            let other = format!("t{}", self.random.random_range(0..4));
            success.push(Request::put(&other, &self.value()));
            success.push(Request::get(&other));
        }
        Request::Txn(Txn {
            failure: vec![Request::get(&key)],
            compare: vec![Compare {
                key,
                relation: Relation::Equal,
                target,
            }],
            success,
        })
    }

    /// A transaction that has no condition and contains a nested transaction.
    fn nested_txn(&mut self) -> Request {
        let first = self.random.random_range(0..4u32);
        let (first, second) = (format!("t{first}"), format!("t{}", (first + 1) % 4));
        let put = Request::put(&first, &self.value());
        let nested = Request::Txn(Txn {
            compare: vec![Compare {
                key: second.clone(),
                relation: Relation::Greater,
                target: Target::Version(0),
            }],
            success: vec![Request::delete(&second, "", true)],
            failure: vec![Request::put(&second, &self.value())],
        });
        Request::Txn(Txn {
            success: vec![put, nested, Request::get(&second)],
            ..Txn::default()
        })
    }

    /// Attaches a key to a lease. If there is no lease yet, this is a plain put.
    fn put_with_lease(&mut self) -> Request {
        let Some(lease) = self.leases.pick(&mut self.random) else {
            return self.put();
        };
        let key = format!("l{}", self.random.random_range(0..6));
        Request::put_with_lease(&key, &self.value(), lease)
    }
}

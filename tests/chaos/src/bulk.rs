//! Writes large amounts of data, and runs steady writers. A steady writer remembers its last
//! acknowledged write, to check later that none was lost. These requests are not part of the
//! recorded history.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, bail};
use bytes::Bytes;
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};
use tokio::task::JoinHandle;

use crate::{connection::Connection, convert};

/// The size of one value. Values are random, so that RocksDB cannot compress them.
pub const VALUE_BYTES: usize = 8 << 10;

const POOL_BYTES: usize = 4 << 20;

/// How many puts [`fill`] sends at the same time.
const FILLERS: u64 = 32;

/// The size of the random part of a steady writer's value.
const STEADY_BYTES: usize = 1 << 10;

const PUT_TIMEOUT: Duration = Duration::from_secs(10);

/// A steady writer waits this long after an error.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);

/// A buffer of random bytes. The values of puts are slices of this buffer.
#[derive(Clone, Debug)]
pub struct ValuePool(Bytes);

impl ValuePool {
    #[must_use]
    pub fn new(seed: u64) -> ValuePool {
        let mut bytes = vec![0; POOL_BYTES];
        StdRng::seed_from_u64(seed).fill_bytes(&mut bytes);
        ValuePool(bytes.into())
    }

    /// The first 1024 bytes, for values whose content does not matter.
    #[must_use]
    pub fn kibibyte(&self) -> Bytes {
        self.0.slice(..1 << 10)
    }

    /// A random part of the buffer.
    pub fn value(&self, length: usize, random: &mut StdRng) -> Bytes {
        let at = random.random_range(0..POOL_BYTES - length);
        self.0.slice(at..at + length)
    }
}

/// Puts `count` keys below `prefix`, with random values, and distributes the puts over the connections.
///
/// # Errors
/// If a put fails.
pub async fn fill(
    connections: &[Connection],
    pool: &ValuePool,
    prefix: &str,
    count: u64,
) -> anyhow::Result<()> {
    let counter = Arc::new(AtomicU64::new(0));
    let mut tasks = Vec::new();
    for filler in 0..FILLERS {
        let connection = &connections[filler as usize % connections.len()];
        let (mut kv, pool, counter) = (connection.kv(), pool.clone(), Arc::clone(&counter));
        let (prefix, mut random) = (prefix.to_owned(), StdRng::seed_from_u64(filler));
        tasks.push(tokio::spawn(async move {
            loop {
                let number = counter.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    return anyhow::Ok(());
                }
                let key = format!("{prefix}/{number:09}");
                let put = convert::put_bytes(key, pool.value(VALUE_BYTES, &mut random));
                tokio::time::timeout(PUT_TIMEOUT, kv.put(put)).await??;
            }
        }));
    }
    for task in tasks {
        task.await?
            .context("a put failed while filling the store")?;
    }
    Ok(())
}

/// Writers that continue during faults. Each has its own key.
#[derive(Debug)]
pub struct SteadyWriters {
    /// The sequence number of each writer's last acknowledged put.
    acknowledged: Vec<Arc<AtomicU64>>,
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

impl SteadyWriters {
    /// Starts one writer for each connection. Each writer waits `pause` between its puts.
    #[must_use]
    pub fn spawn(connections: &[Connection], pool: &ValuePool, pause: Duration) -> SteadyWriters {
        let mut writers = SteadyWriters {
            acknowledged: Vec::new(),
            stop: Arc::default(),
            tasks: Vec::new(),
        };
        for (writer, connection) in connections.iter().enumerate() {
            let acknowledged = Arc::<AtomicU64>::default();
            writers.acknowledged.push(Arc::clone(&acknowledged));
            let stop = Arc::clone(&writers.stop);
            let (mut kv, pool) = (connection.kv(), pool.clone());
            writers.tasks.push(tokio::spawn(async move {
                let mut random = StdRng::seed_from_u64(writer as u64);
                let mut number = 0;
                while !stop.load(Ordering::Relaxed) {
                    number += 1;
                    let mut value = format!("{number} ").into_bytes();
                    value.extend_from_slice(&pool.value(STEADY_BYTES, &mut random));
                    let put = convert::put_bytes(steady_key(writer), value);
                    let result = tokio::time::timeout(PUT_TIMEOUT, kv.put(put)).await;
                    let succeeded = matches!(result, Ok(Ok(_)));
                    if succeeded {
                        acknowledged.store(number, Ordering::Relaxed);
                    }
                    tokio::time::sleep(if succeeded { pause } else { PAUSE_AFTER_ERROR }).await;
                }
            }));
        }
        writers
    }

    /// Adds up the sequence numbers of the last acknowledged put of each writer. So the result includes earlier puts that
    /// failed.
    #[must_use]
    pub fn put_count(&self) -> u64 {
        let writers = self.acknowledged.iter();
        writers.map(|last| last.load(Ordering::Relaxed)).sum()
    }

    /// Checks on one member that every key has its last acknowledged value or a later one.
    ///
    /// # Errors
    /// If an acknowledged write is missing.
    pub async fn check_no_loss(&self, connection: &Connection) -> anyhow::Result<()> {
        for (writer, acknowledged) in self.acknowledged.iter().enumerate() {
            let acknowledged = acknowledged.load(Ordering::Relaxed);
            let key = steady_key(writer);
            let get = convert::range(&key, "", 0, 0, false);
            let kvs = connection.kv().range(get).await?.into_inner().kvs;
            let value = kvs.first().map(|kv| kv.value.clone()).unwrap_or_default();
            let head = value.split(|byte| *byte == b' ').next().unwrap_or_default();
            let found: u64 = std::str::from_utf8(head)?.parse().unwrap_or(0);
            if found < acknowledged {
                bail!("{key} has value {found}, but {acknowledged} was acknowledged");
            }
        }
        Ok(())
    }

    /// Stops the writers and waits for their last responses.
    ///
    /// # Errors
    /// If a writer panicked.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks.drain(..) {
            task.await?;
        }
        Ok(())
    }
}

fn steady_key(writer: usize) -> String {
    format!("steady/{writer}")
}

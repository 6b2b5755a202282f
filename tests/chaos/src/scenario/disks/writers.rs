//! Writers that send each put again until it succeeds, and measure how long that takes in all.

use std::time::Duration;

use anyhow::{bail, ensure};
use futures::future::try_join_all;
use mainstay_proto::etcdserverpb as pb;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};

use crate::{bulk::ValuePool, connection::Connection, convert};

const WRITERS: usize = 8;
const LARGE_VALUE_BYTES: usize = 128 << 10;
const SMALL_VALUE_BYTES: usize = 100;

/// The pause of a writer between two small puts, and after an error.
const PAUSE: Duration = Duration::from_millis(100);

/// The writers together send at most 32 MiB a second. Otherwise a fast machine would write far more
/// than the log's limit between two checks of its size.
const LARGE_PUT_INTERVAL: Duration = Duration::from_millis(31);

/// The first writer compacts after this many of its puts, so that the store stays small.
const PUTS_PER_COMPACTION: u64 = 32;

/// The load ends with an error if one put has waited this long.
const GIVE_UP: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
pub enum Load {
    /// Large puts, until this many MiB are written.
    Mebibytes(u64),
    /// Small puts, for this many seconds.
    Seconds(u64),
}

/// What one writer has done. Each writer has its own key.
#[derive(Debug)]
pub struct Written {
    key: String,
    /// The revision of the last acknowledged put.
    revision: i64,
    pub puts: u64,
    /// From the first attempt of a put to its success.
    pub longest_wait: Duration,
}

pub async fn write(
    connections: &[Connection],
    load: Load,
    seed: u64,
) -> anyhow::Result<Vec<Written>> {
    let pool = ValuePool::new(seed);
    let writers = connections.iter().cycle().take(WRITERS).enumerate();
    try_join_all(writers.map(|(number, connection)| write_one(number, connection, &pool, load)))
        .await
}

async fn write_one(
    number: usize,
    connection: &Connection,
    pool: &ValuePool,
    load: Load,
) -> anyhow::Result<Written> {
    let (bytes, interval, puts, seconds) = match load {
        Load::Mebibytes(mib) => {
            let puts = (mib << 20) / (WRITERS * LARGE_VALUE_BYTES) as u64;
            (LARGE_VALUE_BYTES, LARGE_PUT_INTERVAL, puts, u64::MAX)
        }
        Load::Seconds(seconds) => (SMALL_VALUE_BYTES, PAUSE, u64::MAX, seconds),
    };
    let mut written = Written {
        key: format!("writer/{number}"),
        revision: 0,
        puts: 0,
        longest_wait: Duration::ZERO,
    };
    let (begin, mut random) = (Instant::now(), StdRng::seed_from_u64(number as u64));
    while written.puts < puts && begin.elapsed().as_secs() < seconds {
        let put = convert::put_bytes(written.key.clone(), pool.value(bytes, &mut random));
        let start = Instant::now();
        let Ok(revision) = timeout(GIVE_UP, put_until_success(connection, put)).await else {
            let mib = (written.puts * (WRITERS * bytes) as u64) >> 20;
            bail!(
                "a write through m{} waited for {GIVE_UP:?}, after about {mib} MiB",
                connection.member
            );
        };
        written.longest_wait = written.longest_wait.max(start.elapsed());
        (written.revision, written.puts) = (revision, written.puts + 1);
        if number == 0 && written.puts.is_multiple_of(PUTS_PER_COMPACTION) {
            let (mut kv, physical) = (connection.kv(), false);
            // If this compaction fails, the next one does its work.
            let _ = timeout(
                GIVE_UP,
                kv.compact(pb::CompactionRequest { revision, physical }),
            )
            .await;
        }
        tokio::time::sleep_until(start + interval).await;
    }
    Ok(written)
}

/// Returns the revision of the put.
async fn put_until_success(connection: &Connection, put: pb::PutRequest) -> i64 {
    loop {
        match connection.kv().put(put.clone()).await {
            Ok(response) => {
                return response
                    .into_inner()
                    .header
                    .map_or(0, |header| header.revision);
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
}

/// Checks that a member has the last acknowledged put of each writer, or a later one.
pub async fn check_no_loss(connection: &Connection, written: &[Written]) -> anyhow::Result<()> {
    for Written { key, revision, .. } in written {
        let get = convert::range(key, "", 0, 0, false);
        let kvs = connection.kv().range(get).await?.into_inner().kvs;
        let (found, member) = (
            kvs.first().map_or(0, |kv| kv.mod_revision),
            connection.member,
        );
        ensure!(
            found >= *revision,
            "{key} has revision {found} on m{member}, but {revision} was acknowledged"
        );
    }
    Ok(())
}

//! A seeded run of three replicas, whose leaders are frozen, killed and cut off. The history of the store shows who has led at each
//! revision, and who has written it.

mod replica;

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use mainstay_client::watch::{Watch, WatchUpdate};
use mainstay_client::{Client, EventType};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::links::State;
use super::outages::Number;
use super::{Fixture, needs_retry, poll, put_with_retries, wait_for};
use replica::{COPIES, ELECTION, Fence, Replica};

const OBJECTS: u32 = 8;
const LATE_WRITE: &str = "a deposed leader has written";

#[derive(Clone, Copy, Debug)]
enum Fault {
    Freeze,
    Kill,
    Cut(State),
}

/// What ends the leadership during a fault.
#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Nothing,
    Lease,
    DeletedKey,
}

pub async fn search(fixture: &mut Fixture<'_>, seed: u64) -> Result<()> {
    run(fixture, seed, Fence::Whole).await
}

pub async fn planted(fixture: &mut Fixture<'_>) -> Result<()> {
    match run(fixture, 1, Fence::Planted).await {
        Ok(()) => bail!("the run has not found the fault"),
        Err(error) if format!("{error:#}").contains(LATE_WRITE) => Ok(()),
        other => other,
    }
}

async fn run(fixture: &Fixture<'_>, seed: u64, fence: Fence) -> Result<()> {
    let mut random = StdRng::seed_from_u64(seed);
    let client = fixture.client()?;
    let mut history = History {
        watch: client.watch("").prefix().await?,
        candidates: Vec::new(),
        writer: String::new(),
    };
    put_with_retries(&client, "numbers/busy", "0").await?;
    let mut started = (0_u32..).map(|number| Replica::start(fixture, format!("r{number}"), fence));
    let mut replicas: Vec<Replica> = started.by_ref().take(3).collect::<Result<_>>()?;
    let faults = [
        Fault::Freeze,
        Fault::Kill,
        Fault::Cut(State::Closed),
        Fault::Cut(State::Stalled),
        Fault::Cut(State::Deaf),
    ];
    let mut rounds = [End::Nothing, End::Lease, End::DeletedKey]
        .map(|end| faults.map(|fault| (fault, end)))
        .concat();
    rounds.shuffle(&mut random);
    let mut wanted: BTreeMap<String, u64> = BTreeMap::new();
    for (fault, end) in rounds {
        let round = async {
            history.wait_for_writes(1, "").await?;
            let leader = history.writer.clone();
            let at = replicas
                .iter()
                .position(|replica| leader.starts_with(&format!("{}.", replica.name)))
                .unwrap_or(0);
            let mut frozen = None;
            match fault {
                Fault::Freeze => frozen = Some(replicas[at].freeze()?),
                Fault::Kill => replicas[at] = started.next().context("no name")??,
                Fault::Cut(state) => replicas[at].links.set([state; 3]),
            }
            change_objects(&client, &mut wanted, &mut random).await?;
            if let Some((key, _)) = history
                .candidates
                .first()
                .filter(|_| end == End::DeletedKey)
            {
                while needs_retry(client.delete(key).await)? {}
            }
            if end != End::Nothing {
                history.wait_for_writes(10, &leader).await?;
            }
            needs_retry(client.compact(history.catch_up(&client).await?).await)?;
            replicas[at].links.set([State::Whole; 3]);
            drop(frozen);
            poll("all objects converge", async || {
                Ok(has_converged(&client, &wanted).await?.then_some(()))
            })
            .await?;
            history.catch_up(&client).await
        };
        round
            .await
            .with_context(|| format!("{fault:?}, ended by {end:?}"))?;
    }
    Ok(())
}

async fn change_objects(
    client: &Client,
    wanted: &mut BTreeMap<String, u64>,
    random: &mut StdRng,
) -> Result<()> {
    for _ in 0..OBJECTS {
        let name = random.random_range(0..OBJECTS).to_string();
        let key = format!("numbers/{name}");
        if random.random_bool(0.3) {
            while needs_retry(client.delete(&key).await)? {}
            wanted.remove(&name);
        } else {
            let number: u64 = random.random();
            put_with_retries(client, &key, &number.to_string()).await?;
            wanted.insert(name, number);
        }
    }
    Ok(())
}

async fn has_converged(client: &Client, wanted: &BTreeMap<String, u64>) -> Result<bool> {
    let objects = client
        .resources::<Number>()
        .list()
        .await?
        .into_iter()
        .flatten();
    let statuses = objects
        .filter(|object| object.name != "busy")
        .map(|object| (object.name, object.status));
    let copies = client.namespaced(COPIES).get("0").until("busy").await?.kvs;
    let copies = copies.iter().map(|kv| {
        (
            text(&kv.key),
            text(&kv.value)
                .split_once(' ')
                .and_then(|(_, number)| number.parse::<u64>().ok()),
        )
    });
    let wanted = wanted
        .iter()
        .map(|(name, number)| (name.clone(), Some(*number)));
    Ok(wanted.clone().eq(statuses) && wanted.eq(copies))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

struct History {
    watch: Watch,
    /// The keys and identities in the election, the leader first.
    candidates: Vec<(Bytes, String)>,
    /// Who has written the last copy.
    writer: String,
}

impl History {
    /// Checks the next events, and returns whether one of them has written a copy.
    async fn read(&mut self) -> Result<bool> {
        let WatchUpdate::Events { events, .. } =
            self.watch.next().await.context("the watch has ended")??
        else {
            return Ok(false);
        };
        let mut has_written = false;
        for event in events {
            let is_put = event.r#type() == EventType::Put;
            let kv = event.kv.context("an event has no key")?;
            if !is_put {
                self.candidates.retain(|(key, _)| *key != kv.key);
            } else if kv.key.starts_with(ELECTION.as_bytes()) {
                self.candidates.push((kv.key, text(&kv.value)));
            } else if kv.key.starts_with(COPIES.as_bytes()) {
                self.writer = text(&kv.value).split(' ').take(1).collect();
                let leader = self.candidates.first().map(|(_, identity)| identity);
                ensure!(
                    leader == Some(&self.writer),
                    "{LATE_WRITE} {kv:?} while {leader:?} led"
                );
                has_written = true;
            }
        }
        Ok(has_written)
    }

    async fn wait_for_writes(&mut self, count: usize, not_by: &str) -> Result<()> {
        for _ in 0..count {
            let write = async {
                while !self.read().await? || self.writer == not_by {}
                anyhow::Ok(())
            };
            wait_for("a write of the leader", write).await??;
        }
        Ok(())
    }

    /// Checks all revisions so far, and returns the last.
    async fn catch_up(&mut self, client: &Client) -> Result<i64> {
        let revision = client.get(ELECTION).await?.revision;
        while self.watch.next_revision() <= revision {
            wait_for("the history", self.read()).await??;
        }
        Ok(revision)
    }
}

//! Writes into 50 stores while leaders, archivers and the bucket are killed. A restore to a random time must equal one state
//! of the model in all stores, with their users and leases.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::{SignedDuration, Timestamp};
use mainstay_client::kv::{Compare, Op};
use mainstay_client::{Client, Lease};
use mainstay_harness::process::wait_async;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

use super::faults::{begin_fault, end_fault};
use super::fixture::{Fixture, WAIT};
use crate::operations::stores::hosting::{self, Hosting};
use crate::support::options::Options;

const STORES: usize = 50;
/// The writes of each fault take this long.
const ROUND: Duration = Duration::from_millis(1000);
const CUT_AGE_MAX: SignedDuration = SignedDuration::from_secs(5);
/// Every write also changes this key. So a write can be repeated, and happens only once.
const COUNTER: &str = "counter";

#[derive(Clone, Debug, Default, PartialEq)]
struct Store {
    /// The value, the revision and the TTL of the lease.
    keys: BTreeMap<String, (String, i64, Option<Duration>)>,
    users: BTreeSet<String>,
}

/// All stores after a change, which happened between the two times.
struct State {
    stores: Vec<Rc<Store>>,
    sent: Timestamp,
    confirmed: Timestamp,
}

struct Writer {
    clients: Vec<Client>,
    leases: Vec<Lease>,
    random: StdRng,
    states: Vec<State>,
}

fn name(number: usize) -> String {
    format!("s{number}")
}

pub async fn run(options: &Options, rounds: usize, restores: usize) -> Result<()> {
    let names = Vec::from_iter((0..STORES).map(name));
    let mut fixture = Fixture::host(
        options,
        &hosting::plan(options, 3),
        &Vec::from_iter(names.iter().map(String::as_str)),
    )
    .await?;
    fixture.use_bucket(options).await?;
    let now = Timestamp::now();
    let mut writer = Writer {
        clients: names
            .iter()
            .map(|name| fixture.tenant(name))
            .collect::<Result<_>>()?,
        leases: Vec::new(),
        random: StdRng::seed_from_u64(options.flags.seed.unwrap_or(1)),
        states: vec![State {
            stores: vec![Rc::default(); STORES],
            sent: now,
            confirmed: now,
        }],
    };
    writer.write().await?;
    let mut archivers = vec![fixture.archiver().await?];
    let first = Timestamp::now();
    for round in 0..rounds {
        begin_fault(&mut fixture, &mut archivers, round, &mut writer.random).await?;
        writer.write().await?;
        end_fault(&mut fixture, &mut archivers).await?;
    }
    let last = Timestamp::now();
    fixture
        .wait_archived(fixture.client.put("end", "").await?.revision)
        .await?;
    let report = fixture.output(&["verify"]).await?;
    ensure!(report.matches("timeline ").count() == 1, "{report}");

    let (mut exact, mut refused) = (0, 0);
    while exact < restores {
        let time = first + last.duration_since(first).mul_f64(writer.random.random());
        match fixture
            .restore_host(&[&format!("--time={time}"), "--keep-revision"])
            .await
        {
            Ok(restored) => exact += writer.compare(restored, time).await.map(|()| 1)?,
            // Without a leader or an archiver, there are no cuts.
            Err(error)
                if error.to_string().contains("does not know the state") && refused < restores =>
            {
                refused += 1
            }
            Err(error) => return Err(error),
        }
    }
    let changes = writer.states.len();
    println!(
        "      {exact} restores of {STORES} stores with {changes} changes equal the model; {refused} times were refused"
    );
    Ok(())
}

async fn read(client: &Client) -> Result<Store> {
    let mut store = Store {
        users: client.access().users().await?.into_iter().collect(),
        ..Store::default()
    };
    for kv in client.get("").prefix().await?.kvs {
        let ttl = match kv.lease {
            0 => None,
            id => Some(
                client
                    .granted_ttl(id)
                    .await?
                    .context("a key has lost its lease")?,
            ),
        };
        store.keys.insert(
            kv.key.escape_ascii().to_string(),
            (kv.value.escape_ascii().to_string(), kv.mod_revision, ttl),
        );
    }
    Ok(store)
}

impl Writer {
    async fn compare(&self, mut restored: Hosting, time: Timestamp) -> Result<()> {
        let mut found = Vec::new();
        for number in 0..STORES {
            found.push(Rc::new(read(&restored.client(&name(number))?).await?));
        }
        let at = self.states.iter().position(|state| state.stores == found);
        let at = at.with_context(|| {
            format!("the restore of {time} has a state that never existed: {found:?}")
        })?;
        let (began, ended) = (
            self.states[at].sent,
            self.states.get(at + 1).map_or(time, |next| next.confirmed),
        );
        ensure!(
            began <= time && time <= ended + CUT_AGE_MAX,
            "the restore of {time} has the state from {began} to {ended}"
        );
        Ok(())
    }

    async fn write(&mut self) -> Result<()> {
        // The first write waits for a leader.
        self.change().await?;
        let began = Instant::now();
        while began.elapsed() < ROUND {
            self.change().await?;
        }
        Ok(())
    }

    async fn change(&mut self) -> Result<()> {
        let (at, sent) = (self.random.random_range(0..STORES), Timestamp::now());
        let mut stores = self.states.last().context("no state")?.stores.clone();
        match self.random.random_range(0..12) {
            0 => self.change_users(at, Rc::make_mut(&mut stores[at])).await?,
            _ => self.change_keys(at, Rc::make_mut(&mut stores[at])).await?,
        }
        self.states.push(State {
            stores,
            sent,
            confirmed: Timestamp::now(),
        });
        Ok(())
    }

    /// Deletes no user, so that no state comes twice.
    async fn change_users(&self, at: usize, store: &mut Store) -> Result<()> {
        let (access, user) = (
            self.clients[at].access(),
            format!("user-{}", self.states.len()),
        );
        let add = async || {
            let added = access.add_user_without_password(&user).await;
            Ok(added.is_ok()
                || access
                    .users()
                    .await
                    .is_ok_and(|users| users.contains(&user)))
        };
        wait_async("a new user", WAIT, sleep, add).await?;
        store.users.insert(user);
        Ok(())
    }

    async fn change_keys(&mut self, at: usize, store: &mut Store) -> Result<()> {
        let (client, value) = (&self.clients[at], self.states.len().to_string());
        let before = store
            .keys
            .get(COUNTER)
            .map_or(0, |(_, revision, _)| *revision);
        let (key, revision) = (
            format!("k/{}", self.random.random_range(0..5)),
            before.max(1) + 1,
        );
        let ttl = self
            .random
            .random_ratio(1, 10)
            .then(|| Duration::from_secs(3000 + self.leases.len() as u64));
        let mut lease = 0;
        if let Some(ttl) = ttl {
            let grant = async || {
                Ok(client
                    .lease(ttl)
                    .await
                    .map(|lease| self.leases.push(lease))
                    .is_ok())
            };
            wait_async("a lease", WAIT, sleep, grant).await?;
            lease = self.leases.last().map_or(0, Lease::id);
        }
        store
            .keys
            .insert(COUNTER.to_owned(), (String::new(), revision, None));
        let operation = if self.random.random_ratio(1, 4) {
            store.keys.remove(&key);
            Op::delete(&*key)
        } else {
            store
                .keys
                .insert(key.clone(), (value.clone(), revision, ttl));
            Op::put_leased(&*key, value, lease)
        };
        let write = async || {
            let txn = client.txn().when(Compare::unchanged_since(COUNTER, before));
            Ok(txn
                .then(Op::put(COUNTER, ""))
                .then(operation.clone())
                .await
                .is_ok())
        };
        wait_async("a write", WAIT, sleep, write).await.map(drop)
    }
}

//! The common steps of a run: start a cluster and the clients, record the history, wait until the
//! members agree, and check the history.

use std::{
    fs,
    io::{BufWriter, Write},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, bail};
use mainstay_harness::process::wait_async;
use mainstay_model::{History, MemberLog, Outcome, Range, Request, Rule, Violation};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{sync::watch, task::JoinHandle, time::sleep};

use crate::{
    checkers,
    client::Client,
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    collector::{self, Collector},
    connection::Connection,
    lease_load, load,
    load::{LoadConfig, SharedLeases},
    options::Options,
    recorder::Recorder,
    route::Routes,
    tally::Tally,
    watch_load,
};

/// Pause between two compactions.
const COMPACTION_MILLIS: std::ops::Range<u64> = 500..2500;

/// How many of the newest revisions a compaction leaves readable. Each compaction picks a random number.
const COMPACTION_DISTANCE: std::ops::Range<i64> = 5..250;

/// After the load, all leases must have expired and all events must have arrived within this time.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Ids of clients with a special task.
const COMPACTOR: u32 = 50;
const LEASE_CLIENTS: std::ops::Range<u32> = 60..62;
const FIRST_WATCHER: u32 = 70;
const FINAL_READER: u32 = 90;

/// The results of a finished run.
#[derive(Debug)]
pub struct Findings {
    pub history: History,
    pub violations: Vec<Violation>,
    /// Whether all members served requests and had the same data at the end.
    pub converged: bool,
}

/// A running cluster under load.
#[derive(Debug)]
pub struct Session {
    pub cluster: Cluster,
    pub recorder: Arc<Recorder>,
    pub directory: PathBuf,
    config: LoadConfig,
    /// `None` if the clients use only `cluster`.
    routes: Option<Routes>,
    excused_rules: Vec<Rule>,
    collectors: Vec<Collector>,
    tasks: Vec<JoinHandle<()>>,
    stop_load: watch::Sender<bool>,
    stop_collectors: watch::Sender<bool>,
}

impl Drop for Session {
    /// After an early error, the clients must not go on: another cluster may get the same ports.
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        self.stop_load.send_replace(true);
        self.stop_collectors.send_replace(true);
    }
}

impl Session {
    /// Starts a cluster in `<directory>/<name>`, and then starts the clients.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub async fn start(
        options: &Options,
        name: &str,
        setup: &Setup,
        config: LoadConfig,
        random: &mut StdRng,
    ) -> anyhow::Result<Session> {
        let directory = options.directory.join(name);
        let cluster = Cluster::start(options, setup, &directory).await?;
        let recorder = Recorder::default();
        Session::on(cluster, options, directory, recorder, config, random)
    }

    /// Starts the clients for a cluster that runs.
    ///
    /// # Errors
    /// See [`Cluster::connect`].
    pub fn on(
        cluster: Cluster,
        options: &Options,
        directory: PathBuf,
        recorder: Recorder,
        config: LoadConfig,
        random: &mut StdRng,
    ) -> anyhow::Result<Session> {
        Session::with_routes(cluster, None, options, directory, recorder, config, random)
    }

    /// Like [`Session::on`]. With routes, the clients use two clusters, and [`Session::cluster`] must be the one that serves at the end.
    ///
    /// # Errors
    /// See [`Cluster::connect`].
    pub fn with_routes(
        cluster: Cluster,
        routes: Option<Routes>,
        options: &Options,
        directory: PathBuf,
        recorder: Recorder,
        config: LoadConfig,
        random: &mut StdRng,
    ) -> anyhow::Result<Session> {
        let (stop_load, _) = watch::channel(false);
        let (stop_collectors, _) = watch::channel(false);
        let mut session = Session {
            cluster,
            recorder: Arc::new(recorder),
            directory,
            config,
            routes,
            excused_rules: options.excused_rules(),
            collectors: Vec::new(),
            tasks: Vec::new(),
            stop_load,
            stop_collectors,
        };
        for member in 0..session.cluster.members.len() {
            let connections = session.connect(Some(member))?;
            let stop = session.stop_collectors.subscribe();
            session.collectors.push(Collector::spawn(connections, stop));
        }
        session.start_load(random.random())?;
        Ok(session)
    }

    /// Creates a client with its own connections, to one member or to all.
    ///
    /// # Errors
    /// See [`Cluster::connect`].
    pub fn client(&self, id: u32, member: Option<usize>) -> anyhow::Result<Client> {
        let connections = self.connect(member)?;
        let (recorder, timeout) = (Arc::clone(&self.recorder), self.config.timeout);
        Ok(Client::new(id, recorder, connections, timeout))
    }

    fn connect(&self, member: Option<usize>) -> anyhow::Result<Vec<Connection>> {
        match (&self.routes, member) {
            (Some(routes), _) => routes.connect(member),
            (None, Some(member)) => Ok(vec![self.cluster.connect()?.swap_remove(member)]),
            (None, None) => self.cluster.connect(),
        }
    }

    /// The last revision that all collectors have.
    #[must_use]
    pub fn collected_revision(&self) -> i64 {
        let revisions = self.collectors.iter().map(Collector::last_revision);
        revisions
            .map(|one| one.load(Ordering::Relaxed))
            .min()
            .unwrap_or(0)
    }

    /// Starts a task. [`Session::finish`] waits for it.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.push(tokio::spawn(task));
    }

    /// Starts all clients. Three of every four ordinary clients send to only one member. The others send
    /// to all members in turn.
    fn start_load(&mut self, seed: u64) -> anyhow::Result<()> {
        let (config, leases) = (self.config, SharedLeases::default());
        for id in 0..config.clients {
            let member = (id % 4 != 3).then_some(id as usize % self.cluster.members.len());
            let (client, stop) = (self.client(id, member)?, self.stop_load.subscribe());
            self.spawn(load::run(client, config, seed, leases.clone(), stop));
        }
        if config.leases {
            for id in LEASE_CLIENTS {
                let (client, stop) = (self.client(id, None)?, self.stop_load.subscribe());
                self.spawn(lease_load::run(client, seed, leases.clone(), stop));
            }
        }
        for id in FIRST_WATCHER..FIRST_WATCHER + config.watchers {
            let (connections, stop) = (self.connect(None)?, self.stop_load.subscribe());
            let recorder = Arc::clone(&self.recorder);
            self.spawn(watch_load::run(id, connections, recorder, seed, stop));
        }
        if config.compaction {
            let (client, stop) = (self.client(COMPACTOR, None)?, self.stop_load.subscribe());
            let collectors = self.collectors.iter();
            let collected_revisions = collectors.map(Collector::last_revision).collect();
            self.spawn(compact(client, collected_revisions, seed, stop));
        }
        Ok(())
    }

    /// Becomes true when the clients must stop.
    #[must_use]
    pub fn load_stop(&self) -> watch::Receiver<bool> {
        self.stop_load.subscribe()
    }

    pub fn stop_load(&self) {
        self.stop_load.send_replace(true);
    }

    /// Heals the cluster, stops the load, waits until all members agree, and checks the history. Failed
    /// checks go into `tally`.
    ///
    /// # Errors
    /// If a task of the load panicked or a file cannot be written.
    pub async fn finish(&mut self, tally: &mut Tally) -> anyhow::Result<Findings> {
        self.cluster.heal()?;
        let health_result = self.cluster.wait_healthy(HEAL_TIMEOUT).await;
        let healed = tally.outcome(
            "every member serves requests after the faults",
            health_result,
        );
        self.stop_load.send_replace(true);
        for task in self.tasks.drain(..) {
            task.await.context("a task of the load panicked")?;
        }
        let mut reread_logs = Vec::new();
        let mut converged = healed;
        if healed {
            let settle_result = self.settle(&mut reread_logs, tally).await;
            converged = tally.outcome("all members have equal events and hashes", settle_result);
        }
        self.stop_collectors.send_replace(true);
        let end = self.recorder.now();
        let mut history = self.recorder.take();
        history.end = end;
        for collector in self.collectors.drain(..) {
            history.members.push(collector.finish().await?);
        }
        history.members.extend(reread_logs);
        let no_panic = tally.check("no member panicked or differs", &self.cluster.fatal_lines());
        let violations = checkers::report(&history, &self.excused_rules, tally);
        if !no_panic || !converged || !violations.is_empty() {
            self.save_failure(&history, &violations)?;
            tally.note(format!(
                "history and logs are in {}",
                self.directory.display()
            ));
        }
        Ok(Findings {
            history,
            violations,
            converged,
        })
    }

    /// Waits until all leases have expired and every collector has the last revision. Then compares
    /// the HashKV of the members, reads all events again, and adds them to `reread_logs`.
    async fn settle(
        &mut self,
        reread_logs: &mut Vec<MemberLog>,
        tally: &mut Tally,
    ) -> anyhow::Result<()> {
        if self.config.leases {
            let what = "all leases expire after the load has ended";
            wait_async(what, SETTLE_TIMEOUT, sleep, async || {
                Ok(self.cluster.leases(0).await?.is_empty())
            })
            .await?;
        }
        let last = self.last_revision().await?;
        for (member, collector) in self.collectors.iter().enumerate() {
            let collected_revision = collector.last_revision();
            let what = format!("member {member} sends its events up to revision {last}");
            wait_async(&what, SETTLE_TIMEOUT, sleep, async || {
                Ok(collected_revision.load(Ordering::Relaxed) >= last)
            })
            .await?;
        }
        let hashes = self.cluster.hashes(last).await?;
        tally.note(format!(
            "(HashKV at revision {last}, compacted revision) of each member: {hashes:?}"
        ));
        if hashes.iter().any(|hash| *hash != hashes[0]) {
            bail!("HashKV differs at revision {last}: {hashes:?}");
        }
        for (index, (_, compacted)) in hashes.iter().enumerate() {
            let probe = self.cluster.probe(index);
            let from = compacted.max(&1) + 1;
            reread_logs.push(collector::read_again(probe, from, last, SETTLE_TIMEOUT).await?);
        }
        Ok(())
    }

    /// The current revision. Fails if members report different ones.
    async fn last_revision(&self) -> anyhow::Result<i64> {
        let mut revisions = Vec::new();
        for member in 0..self.cluster.members.len() {
            let connection = vec![self.cluster.probe(member).clone()];
            let recorder = Arc::clone(&self.recorder);
            let mut client = Client::new(FINAL_READER, recorder, connection, SETTLE_TIMEOUT);
            let read_all = Request::Range(Range {
                key: "\0".to_owned(),
                range_end: "\0".to_owned(),
                ..Range::default()
            });
            match client.call(read_all).await {
                Outcome::Ok(response) => revisions.push(response.revision),
                other => bail!("member {member} does not answer a read at the end: {other:?}"),
            }
        }
        match revisions.iter().max() {
            Some(last) if revisions.iter().all(|revision| revision == last) => Ok(*last),
            _ => bail!("members have different revisions without load: {revisions:?}"),
        }
    }

    /// Writes `history.jsonl` and `violations.txt`.
    fn save_failure(&self, history: &History, violations: &[Violation]) -> anyhow::Result<()> {
        let file = fs::File::create(self.directory.join("history.jsonl"))?;
        let mut file = BufWriter::new(file);
        history.write(&mut file)?;
        file.flush()?;
        let lines = violations.iter().map(|violation| format!("{violation}\n"));
        let lines: String = lines.collect();
        fs::write(self.directory.join("violations.txt"), lines)?;
        Ok(())
    }
}

/// Compacts at random intervals. It never compacts events that a collector has not received yet.
/// Otherwise the recorded events would have gaps.
async fn compact(
    mut client: Client,
    collected_revisions: Vec<Arc<AtomicI64>>,
    seed: u64,
    mut stop: watch::Receiver<bool>,
) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut compacted = 0;
    while !*stop.borrow() {
        let pause = Duration::from_millis(random.random_range(COMPACTION_MILLIS));
        tokio::select! {
            () = sleep(pause) => {}
            _ = stop.changed() => return,
        }
        let revisions = collected_revisions
            .iter()
            .map(|one| one.load(Ordering::Relaxed));
        let revision = revisions.min().unwrap_or(0) - random.random_range(COMPACTION_DISTANCE);
        if revision > compacted {
            client.call(Request::Compact { revision }).await;
            compacted = revision;
        }
    }
}

//! Runs the scheduler of `tests/demo` through a seeded order of faults. After each, every job must run on exactly one live worker,
//! according to both the store and the output of the workers. No job may leave a worker whose registration lasts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::Client;
use mainstay_harness::background::Background;
use mainstay_harness::process::{self, wait_async};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use xtask::server;

use crate::clients::mainstay_client::{needs_retry, put_with_retries};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

const WORKERS: usize = 3;
const SCHEDULERS: usize = 2;
const BATCHES: usize = 5;
const JOBS_SHORT: usize = 500;
const JOBS_LONG: usize = 5000;
const ROUNDS_LONG: usize = 2;
const TTL_SECONDS: &str = "4";
const SETTLE_LIMIT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillMember,
    FreezeMember,
    KillScheduler,
    FreezeScheduler,
    KillWorker,
    FreezeWorker,
    /// The leases expire one after the other, so jobs are assigned to workers that are about to disappear.
    KillAllWorkers,
    Restore,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct WorkerId {
    name: String,
    created: i64,
}

type Assignments = BTreeMap<String, WorkerId>;

struct Part {
    name: String,
    log: PathBuf,
    process: Background,
    is_frozen: bool,
}

impl Part {
    fn set_frozen(&mut self, is_frozen: bool) -> Result<()> {
        self.is_frozen = is_frozen;
        let signal = if is_frozen {
            Signal::STOP
        } else {
            Signal::CONT
        };
        Ok(kill_process(Pid::from_child(&self.process.child), signal)?)
    }

    /// The jobs that a worker runs, according to its output.
    fn jobs(&self) -> Result<BTreeSet<String>> {
        let mut jobs = BTreeSet::new();
        for line in std::fs::read_to_string(&self.log)?.lines() {
            match Vec::from_iter(line.split(' '))[..] {
                [_, "starts", "without", "jobs"] => jobs.clear(),
                [_, "runs", job] => drop(jobs.insert(job.to_owned())),
                [_, "stops", job] => drop(jobs.remove(job)),
                _ => {}
            }
        }
        Ok(jobs)
    }
}

struct Run<'o> {
    options: &'o Options,
    program: PathBuf,
    cluster: Cluster,
    client: Client,
    schedulers: Vec<Part>,
    workers: Vec<Part>,
    started: usize,
    jobs_per_batch: usize,
    batches: Vec<String>,
    assignments: Assignments,
}

pub async fn run(options: &Options, seed: u64) -> Result<()> {
    run_program(options, server::quick_program("mainstay-fleet")?, seed).await
}

pub async fn run_program(options: &Options, program: PathBuf, seed: u64) -> Result<()> {
    use Fault::*;
    let mut random = StdRng::seed_from_u64(seed);
    let (jobs, rounds) = if options.flags.long {
        (JOBS_LONG, ROUNDS_LONG)
    } else {
        (JOBS_SHORT, 1)
    };
    let mut run = Run::start(options, program, jobs).await?;
    let mut faults = [
        KillMember,
        FreezeMember,
        KillScheduler,
        FreezeScheduler,
        KillWorker,
        FreezeWorker,
        KillAllWorkers,
        Restore,
    ]
    .repeat(rounds);
    faults.shuffle(&mut random);
    for fault in faults {
        let began = Instant::now();
        run.inflict(fault, &mut random)
            .await
            .with_context(|| format!("{fault:?}"))?;
        println!(
            "{fault:?}: {} jobs are in place after {:.1?}",
            run.assignments.len(),
            began.elapsed()
        );
    }
    Ok(())
}

impl<'o> Run<'o> {
    async fn start(options: &'o Options, program: PathBuf, jobs: usize) -> Result<Run<'o>> {
        let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
        let mut run = Run {
            options,
            program,
            client: Client::builder()
                .endpoints(cluster.endpoints().split(','))
                .build()?,
            cluster,
            schedulers: Vec::new(),
            workers: Vec::new(),
            started: 0,
            jobs_per_batch: jobs / BATCHES,
            batches: Vec::new(),
            assignments: Assignments::new(),
        };
        run.workers = (0..WORKERS)
            .map(|_| run.start_part("worker"))
            .collect::<Result<_>>()?;
        run.schedulers = (0..SCHEDULERS)
            .map(|_| run.start_part("scheduler"))
            .collect::<Result<_>>()?;
        for _ in 0..BATCHES {
            run.add_batch().await?;
        }
        run.settle().await?;
        Ok(run)
    }

    fn new_name(&mut self, kind: &str) -> String {
        self.started += 1;
        format!("{kind}{}", self.started)
    }

    fn start_part(&mut self, role: &str) -> Result<Part> {
        let name = self.new_name(role);
        let log = self.cluster.dir().join(format!("{name}.log"));
        let mut command = Command::new(&self.program);
        command
            .args([role, &name, "--ttl", TTL_SECONDS])
            .env("MAINSTAY_ENDPOINTS", self.cluster.endpoints());
        Ok(Part {
            process: Background::start(&mut command, &log)?,
            name,
            log,
            is_frozen: false,
        })
    }

    async fn add_batch(&mut self) -> Result<()> {
        let name = self.new_name("batch");
        put_with_retries(
            &self.client,
            &format!("fleet/batches/{name}"),
            &format!("jobs: {}", self.jobs_per_batch),
        )
        .await?;
        self.batches.push(name);
        Ok(())
    }

    /// Gives the scheduler work during a fault, and compacts the events that a frozen process has missed.
    async fn replace_batch(&mut self) -> Result<()> {
        let oldest = format!("fleet/batches/{}", self.batches.remove(0));
        while needs_retry(self.client.delete(&oldest).await)? {}
        self.add_batch().await?;
        self.settle().await?;
        needs_retry(
            self.client
                .compact(self.client.get("now").await?.revision)
                .await,
        )
        .map(drop)
    }

    async fn leading_scheduler(&self) -> Result<usize> {
        let leader = self
            .client
            .election("fleet/leader")
            .leader()
            .await?
            .map(|leader| leader.value);
        Ok(self
            .schedulers
            .iter()
            .position(|part| leader.as_deref() == Some(part.name.as_bytes()))
            .unwrap_or(0))
    }

    async fn inflict(&mut self, fault: Fault, random: &mut StdRng) -> Result<()> {
        let member = random.random_range(0..self.cluster.members.len());
        let (scheduler, worker) = (
            self.leading_scheduler().await?,
            random.random_range(0..WORKERS),
        );
        match fault {
            Fault::KillMember => self.cluster.members[member].kill()?,
            Fault::FreezeMember => self.cluster.members[member].pause()?,
            Fault::KillScheduler => self.schedulers[scheduler] = self.start_part("scheduler")?,
            Fault::FreezeScheduler => self.schedulers[scheduler].set_frozen(true)?,
            Fault::KillWorker => self.workers[worker] = self.start_part("worker")?,
            Fault::FreezeWorker => self.workers[worker].set_frozen(true)?,
            Fault::KillAllWorkers => {
                self.workers = (0..WORKERS)
                    .map(|_| self.start_part("worker"))
                    .collect::<Result<_>>()?
            }
            Fault::Restore => return self.restore(scheduler, worker).await,
        }
        self.replace_batch().await?;
        match fault {
            Fault::KillMember => self.cluster.members[member].start()?,
            Fault::FreezeMember => self.cluster.members[member].resume()?,
            Fault::FreezeScheduler => self.schedulers[scheduler].set_frozen(false)?,
            Fault::FreezeWorker => self.workers[worker].set_frozen(false)?,
            Fault::KillScheduler | Fault::KillWorker | Fault::KillAllWorkers | Fault::Restore => {}
        }
        self.cluster.wait_ready().await?;
        self.settle().await
    }

    /// The backup has a leader that is deposed later, a worker that dies, and a batch that is deleted.
    async fn restore(&mut self, scheduler: usize, worker: usize) -> Result<()> {
        let (backup, batches) = (self.cluster.dir().join("backup.db"), self.batches.clone());
        let command = |action: &str| {
            let mut command = tokio::process::Command::new(self.options.subject());
            command.args(["snapshot", action]).arg(&backup);
            command
        };
        let (mut save, restores) = (command("save"), [(); 3].map(|()| command("restore")));
        if backup.exists() {
            std::fs::remove_file(&backup)?;
        }
        command::output(save.args(["--endpoints", &self.cluster.members[0].client_url()])).await?;
        self.schedulers[scheduler].set_frozen(true)?;
        self.workers[worker] = self.start_part("worker")?;
        self.replace_batch().await?;
        self.cluster.kill_all()?;
        for (member, mut restore) in restores.into_iter().enumerate() {
            self.cluster.fill(member, &mut restore).await?;
        }
        self.cluster.start_all().await?;
        self.schedulers[scheduler].set_frozen(false)?;
        self.batches = batches;
        self.assignments.clear();
        self.settle().await
    }

    async fn settle(&mut self) -> Result<()> {
        let mut last = Err(anyhow::anyhow!("no check has ended"));
        let pause = |_| tokio::time::sleep(10 * process::POLL);
        let waited = wait_async("all jobs are in place", SETTLE_LIMIT, pause, async || {
            self.schedulers
                .iter_mut()
                .chain(&mut self.workers)
                .try_for_each(|part| {
                    part.process
                        .check_running()
                        .with_context(|| part.process.log_tail())
                })?;
            last = self.check().await;
            Ok(last.is_ok())
        });
        let waited = waited.await;
        let (live, assignments) = match (waited, last) {
            (Ok(_), Ok(state)) => state,
            (waited, last) => bail!("{waited:?}: {:?}", last.err()),
        };
        for (job, before) in &self.assignments {
            let has_moved = assignments.get(job).is_some_and(|now| now != before);
            ensure!(
                !(has_moved && live.contains(before)),
                "{job} has left {before:?}, which lives"
            );
        }
        self.assignments = assignments;
        Ok(())
    }

    /// The registered workers and their jobs, if everything is in place.
    async fn check(&self) -> Result<(BTreeSet<WorkerId>, Assignments)> {
        #[derive(Deserialize)]
        struct Record {
            status: Option<WorkerId>,
        }
        let (mut live, mut assignments, mut jobs) =
            (BTreeSet::new(), Assignments::new(), BTreeSet::new());
        for kv in self.client.get("fleet/").prefix().await?.kvs {
            match Vec::from_iter(str::from_utf8(&kv.key)?.split('/'))[..] {
                [_, "workers", name] => drop(live.insert(WorkerId {
                    name: name.to_owned(),
                    created: kv.create_revision,
                })),
                [_, "jobs", name] => drop(jobs.insert(name.to_owned())),
                [_, "jobs.status", name] => assignments.extend(
                    serde_json::from_slice::<Record>(&kv.value)?
                        .status
                        .map(|id| (name.to_owned(), id)),
                ),
                _ => {}
            }
        }
        let wanted = self.batches.iter().flat_map(|batch| {
            (0..self.jobs_per_batch).map(move |number| format!("{batch}.{number}"))
        });
        ensure!(
            jobs == BTreeSet::from_iter(wanted),
            "{} jobs exist",
            jobs.len()
        );
        ensure!(
            assignments.keys().eq(&jobs),
            "{} jobs are assigned",
            assignments.len()
        );
        ensure!(
            assignments.values().all(|id| live.contains(id)),
            "a job is on a worker that is gone"
        );
        let workers = Vec::from_iter(self.workers.iter().filter(|part| !part.is_frozen));
        ensure!(live.len() == workers.len(), "the workers are {live:?}");
        for worker in workers {
            ensure!(
                live.iter().any(|id| id.name == worker.name),
                "{} is not registered",
                worker.name
            );
            let assigned = assignments
                .iter()
                .filter(|(_, id)| id.name == worker.name)
                .map(|(job, _)| job);
            ensure!(
                assigned.eq(&worker.jobs()?),
                "{} runs other jobs than it was assigned",
                worker.name
            );
        }
        Ok((live, assignments))
    }
}

//! The two clusters of a move, with clients that use both.

use std::{
    mem::{swap, take},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, ensure};
use mainstay_harness::process::wait_async;
use mainstay_model::{Body, History, Outcome, Request, Rule, Violation};
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use super::{
    LIMIT,
    command::{Command, STOP_COMMAND},
    gate::{Gate, Hold},
    plan::{Move, Victim},
    side::{STORE, Side},
};
use crate::{
    checkers,
    client::Client,
    load::LoadConfig,
    options::Options,
    recorder::Recorder,
    route::Routes,
    scenario::stores::create,
    session::{Findings, Session},
    tally::Tally,
};

/// The clients write this many revisions between two faults.
const REVISIONS: i64 = 6;
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Pair {
    /// It gets its cluster in [`Pair::finish`].
    pub session: Session,
    pub source: Side,
    pub target: Side,
    pub random: StdRng,
    /// For the commands.
    pub environment: Vec<(String, String)>,
    /// A line for each kill and race.
    pub report: Vec<String>,
    pub has_turned: bool,
    program: PathBuf,
    command_count: u32,
}

impl Pair {
    /// Starts the source and the clients. The standby does not exist yet.
    pub async fn start(options: &Options, etcd: &Path, kind: Move, members: u32) -> Result<Pair> {
        let mut of_source = options.clone();
        if kind != Move::StoreToStore {
            of_source.bin = etcd.to_owned();
        }
        let source = async {
            let mut source =
                Side::new(&of_source, "first", members, kind == Move::StoreToStore).await?;
            if source.is_host() {
                create(&source.cluster, STORE).await?;
            }
            source.recover().await.map(|()| source)
        };
        let target = Side::new(options, "second", members, kind != Move::EtcdToCluster);
        let (mut source, mut target) = tokio::try_join!(source, target)?;
        target.route.first_member = members;
        if let Some(identity) = &target.route.identity {
            identity.set_withheld(true);
        }
        let config = LoadConfig {
            clients: members + 1,
            pause: 40,
            watchers: 2,
            timeout: CLIENT_TIMEOUT,
            // A compaction while no command follows the source would end the move.
            compaction: false,
            ..LoadConfig::default()
        };
        let mut random = StdRng::seed_from_u64(options.seed ^ kind as u64);
        let routes = Routes([source.route.clone(), target.route.clone()]);
        let mut session = Session::with_routes(
            take(&mut source.cluster),
            Some(routes),
            &of_source,
            options.directory.clone(),
            Recorder::default(),
            config,
            &mut random,
        )?;
        source.cluster = take(&mut session.cluster);
        Ok(Pair {
            session,
            source,
            target,
            random,
            environment: Vec::new(),
            report: Vec::new(),
            has_turned: false,
            program: options.bin.clone(),
            command_count: 0,
        })
    }

    /// Starts `mainstay migrate <verb>`.
    pub async fn command(&mut self, verb: &str, hold: Option<Hold>) -> Result<Command> {
        self.command_count += 1;
        let log = self
            .session
            .directory
            .join(format!("{:03}-{verb}.log", self.command_count));
        let gate = Gate::start(&self.target.route.ports, log.clone(), hold).await?;
        let mut command = std::process::Command::new(&self.program);
        command
            .args(["migrate", verb])
            .args(self.target.flags("", &gate.ports))
            .envs(self.environment.clone());
        if self.target.is_host() {
            command.args(["--store", STORE]);
        }
        if verb != "open" {
            command.args(self.source.flags("from-", &self.source.route.ports));
        }
        command.args(match verb {
            "run" if self.target.is_host() => ["--client", STORE].as_slice(),
            "switch" => &[
                "--stop-command",
                STOP_COMMAND,
                "--copy-timeout=100",
                "--stop-timeout=600",
            ],
            "open" => &["--force", "--keep-revision"],
            _ => &[],
        });
        Command::start(command, log, gate)
    }

    pub fn note(&mut self, line: &str) {
        let time = Duration::from_nanos(self.session.recorder.now());
        self.report
            .push(format!("{:5.1} s  {line}", time.as_secs_f64()));
    }

    pub async fn kill(&mut self, victim: Victim, command: &mut Command, step: &str) -> Result<()> {
        command.ensure_running()?;
        match victim {
            Victim::Command => command.kill().await?,
            Victim::SourceLeader => self.source.kill_leader().await?,
            Victim::TargetLeader => self.target.kill_leader().await?,
        }
        self.note(&format!("{step}: killed {victim}"));
        Ok(())
    }

    pub async fn recover(&mut self) -> Result<()> {
        tokio::try_join!(self.source.recover(), self.target.recover()).map(drop)
    }

    /// A recorded client of only one cluster.
    pub fn client(&self, side: &Side) -> Result<Client> {
        let recorder = self.session.recorder.clone();
        Ok(Client::new(
            recorder.new_client(),
            recorder,
            side.route.connect()?,
            CLIENT_TIMEOUT,
        ))
    }

    pub async fn wait_for_writes(&self) -> Result<()> {
        let recorder = &self.session.recorder;
        let goal = recorder.revision() + REVISIONS;
        wait_async("the clients write", LIMIT, sleep, async || {
            Ok(recorder.revision() >= goal)
        })
        .await
        .map(drop)
    }

    pub async fn ensure_refuses_writes(&self, side: &Side) -> Result<()> {
        let mut client = self.client(side)?;
        for _ in &side.route.ports {
            let outcome = client
                .call_without_pause(Request::put("probe", &client.next_value()))
                .await;
            ensure!(
                !matches!(outcome, Outcome::Ok(_)),
                "a copy that must be closed takes writes: {outcome:?}"
            );
        }
        Ok(())
    }

    pub async fn ensure_only_source_writes(&self) -> Result<()> {
        self.client(&self.source)?
            .insist(|value| Request::put("probe", value))
            .await?;
        self.wait_for_writes().await?;
        self.ensure_refuses_writes(&self.target).await
    }

    /// After a switch, the cluster that serves becomes the source.
    pub fn turn(&mut self) {
        self.has_turned = true;
        swap(&mut self.source, &mut self.target);
        self.note("the standby has opened");
    }

    /// Checks the history, after [`Pair::turn`].
    pub async fn finish(mut self, tally: &mut Tally) -> Result<Findings> {
        // No lease expires behind a fence, and each opening gives the leases their full time.
        self.session.recorder.add_fault("migration", 0);
        if self.source.is_host() {
            self.source.cluster.act_as(STORE)?;
        }
        self.session.cluster = self.source.cluster;
        let mut findings = self.session.finish(tally).await?;
        if self.target.is_etcd {
            let denials = denials_from(self.source.route.first_member, findings.history.clone());
            tally.check("Mainstay denies no lease that was renewed", &denials);
            findings.violations.extend(denials);
        } else {
            tally.check(
                "no member of the old cluster panicked or differs",
                &self.target.cluster.fatal_lines(),
            );
        }
        Ok(findings)
    }
}

/// [`Options::excused_rules`] excuses etcd's wrong responses to renewals. This checks the rule without them.
fn denials_from(first_member: u32, mut history: History) -> Vec<Violation> {
    history.operations.retain(|operation| {
        let body = operation.response().map(|response| &response.body);
        operation.member >= first_member || body != Some(&Body::LeaseKeepAlive { ttl: 0 })
    });
    let violations = checkers::run(&history)
        .into_iter()
        .flat_map(|check| check.violations);
    violations
        .filter(|violation| violation.rule == Rule::LeaseDenied)
        .collect()
}

//! A cluster, and spare members that can join it.

use std::collections::VecDeque;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use mainstay_harness::cluster::form;
use mainstay_harness::command::CommandOutput;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_network::distances::Distances;
use mainstay_network::relay::Relay;
use tokio::process::Command;

use crate::clients::mainstay_client::poll;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command::{self, ETCDCTL_TIMEOUTS};
use crate::support::options::Options;

pub struct Scene {
    spares: VecDeque<Member>,
    /// Its members are the founders, and the spares that have joined.
    pub cluster: Cluster,
    etcdctl: PathBuf,
    distances: Option<Distances>,
    _relays: Vec<Relay>,
}

impl Scene {
    /// The first members of the plan found the cluster, and the others are spares.
    pub async fn start(options: &Options, plan: &Plan, founders: usize) -> Result<Scene> {
        Scene::start_apart(options, plan, founders, None).await
    }

    /// Like [`Scene::start`], with delays between the members.
    pub async fn start_apart(
        options: &Options,
        plan: &Plan,
        founders: usize,
        distances: Option<Distances>,
    ) -> Result<Scene> {
        let mut cluster = Cluster::new(plan)?;
        let mut relays = Vec::new();
        if let Some(distances) = &distances {
            for (at, member) in cluster.members.iter_mut().enumerate() {
                let port = free_port()?;
                relays.push(distances.relay(at, port, member.peer_port)?);
                member.advertised_peer_url = Some(format!("http://127.0.0.1:{port}"));
            }
        }
        let spares = cluster.members.split_off(founders).into();
        form(&mut cluster.members);
        let mut scene = Scene {
            spares,
            cluster,
            etcdctl: options.program("etcdctl")?,
            distances,
            _relays: relays,
        };
        (0..founders).try_for_each(|at| scene.start_member(at))?;
        scene.cluster.wait_ready().await?;
        Ok(scene)
    }

    pub fn start_member(&mut self, at: usize) -> Result<()> {
        let member = &mut self.cluster.members[at];
        member.start()?;
        if let Some(distances) = &self.distances {
            distances.set_process(at, member.pid().context("the member does not run")?);
        }
        Ok(())
    }

    /// Returns the position of the replica, once it has logged that it serves.
    pub async fn add_replica(&mut self) -> Result<usize> {
        self.join("mainstay replica add").await
    }

    pub async fn add_learner(&mut self) -> Result<usize> {
        self.join("etcdctl member add --learner").await
    }

    /// Announces the next spare with this command, and starts it with the printed settings.
    async fn join(&mut self, announce: &str) -> Result<usize> {
        let mut spare = self.spares.pop_front().context("no spare is left")?;
        let url = spare.advertised_peer_url.clone();
        let url = url.unwrap_or_else(|| spare.peer_url());
        let line = format!("{announce} {} --peer-urls={url}", spare.name);
        // The cluster refuses a new member until its voters have been connected for some seconds.
        let printed = poll(&line, async || {
            let output = self.run(0, &line).await?;
            let is_early = output.stderr.contains("unhealthy cluster");
            ensure!(output.success() || is_early, "{line}: {output:?}");
            Ok(output.success().then_some(output.stdout))
        });
        for (name, value) in printed.await?.lines().filter_map(|it| it.split_once('=')) {
            let flag = name.trim_start_matches("ETCD_").replace('_', "-");
            let (flag, value) = (flag.to_lowercase(), value.trim_matches('"'));
            spare.set_flags([format!("--{flag}={value}")]);
        }
        let at = self.cluster.members.len();
        self.cluster.members.push(spare);
        self.start_member(at)?;
        self.wait_until_serving(at).await?;
        Ok(at)
    }

    pub async fn wait_until_serving(&mut self, at: usize) -> Result<()> {
        let member = &mut self.cluster.members[at];
        poll("the member serves", async || match member.exit_report() {
            Some(report) => anyhow::bail!(report),
            None => Ok(member.is_serving()?.then_some(())),
        })
        .await
    }

    /// Runs a line that begins with `mainstay` or `etcdctl`, connected to one member.
    pub async fn run(&self, at: usize, line: &str) -> Result<CommandOutput> {
        let member = &self.cluster.members[at];
        let (program, arguments) = line.split_once(' ').context("no arguments")?;
        let mut command = Command::new(&member.program);
        if program == "etcdctl" {
            command = Command::new(&self.etcdctl);
            command.args(ETCDCTL_TIMEOUTS);
        }
        command.args(arguments.split(' '));
        if !arguments.contains("--endpoints") {
            command.arg(format!("--endpoints={}", member.client_url()));
        }
        let certificates = self.cluster.certificates.iter();
        command.args(certificates.flat_map(|it| it.command_flags()));
        command::run(&mut command, "", command::LIMIT).await
    }

    /// The line must succeed. Returns its standard output.
    pub async fn output(&self, at: usize, line: &str) -> Result<String> {
        let output = self.run(at, line).await?;
        ensure!(output.success(), "{line}: {output:?}");
        Ok(output.stdout)
    }

    /// The line must fail with this text.
    pub async fn expect_refusal(&self, at: usize, line: &str, text: &str) -> Result<()> {
        let output = self.run(at, line).await?;
        ensure!(
            !output.success() && output.stderr.contains(text),
            "{line} must fail with {text:?}: {output:?}"
        );
        Ok(())
    }

    /// The member list must have exactly these voters, in any order.
    pub async fn expect_voters(&self, at: usize, expected: &[&str]) -> Result<()> {
        let list = self.output(at, "etcdctl member list").await?;
        let voters = list.lines().filter(|row| row.ends_with("false"));
        let mut names = Vec::from_iter(voters.filter_map(|row| row.split(", ").nth(2)));
        names.sort_unstable();
        ensure!(names == expected, "the voters are not {expected:?}: {list}");
        Ok(())
    }
}

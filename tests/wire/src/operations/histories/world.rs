//! Three machines, a watcher, a backup and old copies, with the procedures of the manual.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::cluster::initial_cluster;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use rand::Rng;
use rand::rngs::StdRng;
use tokio::process::Command;
use tokio::time::sleep;

use super::acts::Left;
use super::judge::{self, FIRST_KEY, Watcher, call, eventually};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

pub const ALL: [usize; 3] = [0, 1, 2];
pub const FORCE: &str = "--force-new-cluster";
pub const WAIT: Duration = Duration::from_secs(60);
/// The time that members get to do something wrong. No test passes because of it.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// What the usual flags of the machines say.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Beginning {
    /// Each names all three.
    Listed,
    /// As with kubeadm, the first names only itself, and the others join.
    Grown,
}

impl Beginning {
    pub fn draw(random: &mut StdRng) -> Beginning {
        if random.random() {
            Beginning::Grown
        } else {
            Beginning::Listed
        }
    }
}

pub struct World<'a> {
    options: &'a Options,
    pub cluster: Cluster,
    pub beginning: Beginning,
    watcher: Watcher,
    writes: u32,
}

pub async fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    command::output(
        Command::new("cp")
            .args(["-a", "--sparse=always", "-T"])
            .args([from, to]),
    )
    .await
    .map(drop)
}

fn remove_directory(dir: &Path) -> Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    Ok(())
}

impl<'a> World<'a> {
    pub async fn begin(options: &'a Options, beginning: Beginning) -> Result<World<'a>> {
        let plan = Plan::new(options.subject(), "subject", 3)
            .flag("--strict-reconfig-check=false")
            .flag("--heartbeat-interval=50")
            .flag("--election-timeout=500");
        let cluster = Cluster::new(&plan)?;
        let mut world = World {
            options,
            cluster,
            beginning,
            watcher: Watcher::default(),
            writes: 0,
        };
        let founders = if beginning == Beginning::Grown {
            &ALL[..1]
        } else {
            &ALL
        };
        founders
            .iter()
            .try_for_each(|machine| world.empty(*machine))?;
        world.start(founders)?;
        judge::put(&world.cluster.members[0], FIRST_KEY).await?;
        world.save(founders).await?;
        for machine in &ALL[founders.len()..] {
            world.replace(*machine, 0).await?;
        }
        world.write(0).await?;
        world.cluster.wait_ready().await?;
        Ok(world)
    }

    fn backup(&self) -> PathBuf {
        self.cluster.dir().join("backup.db")
    }

    pub fn old_copy(&self, machine: usize) -> PathBuf {
        self.cluster.dir().join(format!("old-copy-{machine}"))
    }

    /// Saves a backup, and copies the directories of these machines, which form the cluster.
    async fn save(&mut self, machines: &[usize]) -> Result<()> {
        self.write(machines[0]).await?;
        self.kill(machines)?;
        self.log_end(machines[0], &self.backup()).await?;
        for machine in ALL {
            let source = if machines.contains(&machine) {
                machine
            } else {
                machines[0]
            };
            remove_directory(&self.old_copy(machine))?;
            copy_directory(
                &self.cluster.members[source].data(),
                &self.old_copy(machine),
            )
            .await?;
        }
        self.start(machines)
    }

    /// Saves a backup of a stopped member. Returns the term and the index that the command prints.
    async fn log_end(&self, machine: usize, file: &Path) -> Result<(u64, u64)> {
        let mut save = Command::new(self.options.subject());
        save.args(["snapshot", "save"]).arg(file);
        let output = command::output(
            save.arg("--data-dir")
                .arg(self.cluster.members[machine].data()),
        )
        .await?;
        let number = |word: &str| {
            output
                .split_once(word)?
                .1
                .split_whitespace()
                .next()?
                .parse()
                .ok()
        };
        Ok((
            number("of term ").unwrap_or(0),
            number("log index ").context("no index")?,
        ))
    }

    pub fn kill(&mut self, machines: &[usize]) -> Result<()> {
        machines
            .iter()
            .try_for_each(|machine| self.cluster.members[*machine].kill())
    }

    pub fn start(&mut self, machines: &[usize]) -> Result<()> {
        machines
            .iter()
            .try_for_each(|machine| self.cluster.members[*machine].start())
    }

    /// Follows the warning about a flag that has taken effect before.
    pub fn start_forced(&mut self, machine: usize) -> Result<()> {
        let member = &mut self.cluster.members[machine];
        fs::remove_file(member.data().join("member/forced")).unwrap_or_default();
        member.set_flags([FORCE.to_owned()]);
        member.start()
    }

    /// A member with its own URLs and no data, which is not one of the three.
    pub fn outsider(&self) -> Result<Member> {
        let ports = (free_port()?, free_port()?);
        let name = format!("outsider-{}", ports.0);
        Ok(Member::local(
            &self.cluster.members[0].program,
            name,
            ports,
            self.cluster.dir(),
        ))
    }

    /// A copy of a stopped member, with other URLs in its flags.
    pub async fn copy(&self, machine: usize) -> Result<Member> {
        let mut copy = self.outsider()?;
        copy_directory(&self.cluster.members[machine].data(), &copy.data()).await?;
        // If the original has kept the flag, its copy knows that the flag has taken effect.
        fs::remove_file(copy.data().join("member/forced")).unwrap_or_default();
        copy.set_cluster_flags(&format!("{}={}", copy.name, copy.peer_url()));
        Ok(copy)
    }

    /// Kills the member, deletes its data, and gives it its usual flags.
    pub fn empty(&mut self, machine: usize) -> Result<()> {
        self.kill(&[machine])?;
        self.cluster.members[machine].drop_flag(FORCE);
        self.set_usual_flags(machine);
        remove_directory(&self.cluster.members[machine].data())
    }

    fn set_usual_flags(&mut self, machine: usize) {
        let is_grown = self.beginning == Beginning::Grown;
        let listed = initial_cluster(&self.cluster.members[..=if is_grown { machine } else { 2 }]);
        let state = if is_grown && machine > 0 {
            "existing"
        } else {
            "new"
        };
        let flags = [
            format!("--initial-cluster={listed}"),
            format!("--initial-cluster-state={state}"),
        ];
        self.cluster.members[machine].set_flags(flags);
    }

    fn next_key(&mut self) -> String {
        self.writes += 1;
        format!("key-{}", self.writes)
    }

    /// Writes at a member that must serve. The watcher sees the write.
    pub async fn write(&mut self, machine: usize) -> Result<()> {
        let key = self.next_key();
        let member = &self.cluster.members[machine];
        eventually(async || judge::list(member, 0).await).await?;
        self.watcher = eventually(async || self.watcher.follow(member, &key).await).await?;
        Ok(())
    }

    /// A member that has started alone learns of the others only when they connect, so the judgement may be repeated.
    pub async fn judge(&mut self, may_found: bool) -> Result<()> {
        sleep(SETTLE_TIME).await;
        let key = self.next_key();
        let judge = async || {
            judge::one_history(&self.cluster.members, &self.watcher, &key, may_found).await
        };
        self.watcher = eventually(judge).await?;
        Ok(())
    }

    pub fn restore_command(&self) -> Command {
        let mut restore = Command::new(self.options.subject());
        restore
            .args(["snapshot", "restore", "--mark-compacted"])
            .arg(self.backup());
        restore.arg(format!("--bump-revision={}", self.watcher.revision));
        restore
    }

    /// Restores a majority with the flags of all three, which become their usual flags.
    pub async fn restore_cluster(&mut self, machines: &[usize]) -> Result<()> {
        self.beginning = Beginning::Listed;
        self.kill(machines)?;
        for machine in machines {
            self.empty(*machine)?;
            let mut restore = self.restore_command();
            self.cluster.fill(*machine, &mut restore).await?;
        }
        self.start(machines)?;
        self.save(machines).await?;
        self.write(machines[0]).await
    }

    /// Makes all three serve one history again.
    pub async fn take_way_out(&mut self, left: &Left) -> Result<()> {
        let good = match left.good[..] {
            _ if left.has_quorum => left.good.clone(),
            [] => {
                self.restore_cluster(&ALL).await?;
                ALL.to_vec()
            }
            _ => vec![self.force_newest(&left.good).await?],
        };
        for machine in ALL.into_iter().filter(|machine| !good.contains(machine)) {
            self.kill(&[machine])?;
        }
        self.write(good[0]).await?;
        for machine in ALL.into_iter().filter(|machine| !good.contains(machine)) {
            self.replace(machine, good[0]).await?;
        }
        self.cluster.wait_ready().await?;
        let key = self.next_key();
        let judge =
            async || judge::one_history(&self.cluster.members, &self.watcher, &key, false).await;
        self.watcher = eventually(judge).await?;
        Ok(())
    }

    async fn force_newest(&mut self, machines: &[usize]) -> Result<usize> {
        self.kill(&ALL)?;
        let mut ends = Vec::new();
        for machine in machines {
            ends.push((
                self.log_end(*machine, &self.cluster.dir().join("newest.db"))
                    .await?,
                *machine,
            ));
        }
        let (_, newest) = ends.into_iter().max().context("no machine")?;
        self.start_forced(newest)?;
        self.cluster.members[newest].drop_flag(FORCE);
        Ok(newest)
    }

    /// Removes the member of this machine if the cluster has one, and adds an empty one.
    async fn replace(&mut self, machine: usize, at: usize) -> Result<()> {
        self.empty(machine)?;
        let (url, members) = (
            self.cluster.members[machine].peer_url(),
            &self.cluster.members,
        );
        let add = async |client: &mut etcd_client::Client| {
            let listed = client.member_list().await?;
            if let Some(old) = listed
                .members()
                .iter()
                .find(|member| member.peer_urls().contains(&url))
            {
                client.member_remove(old.id()).await?;
            }
            client.member_add([url.clone()], None).await
        };
        let added = eventually(async || call(&members[at], &add).await).await?;
        let urls = Vec::from_iter(
            added
                .member_list()
                .iter()
                .flat_map(|member| member.peer_urls()),
        );
        let listed = members
            .iter()
            .filter(|member| urls.contains(&&member.peer_url()));
        let listed =
            Vec::from_iter(listed.map(|member| format!("{}={}", member.name, member.peer_url())))
                .join(",");
        let member = &mut self.cluster.members[machine];
        member.set_flags([
            format!("--initial-cluster={listed}"),
            "--initial-cluster-state=existing".to_owned(),
        ]);
        member.start()?;
        eventually(async || judge::list(member, 0).await).await?;
        self.set_usual_flags(machine);
        Ok(())
    }

    /// The end of each log, for the report of a failure.
    pub fn logs(&self) -> String {
        let tails = self
            .cluster
            .members
            .iter()
            .map(|member| format!("{}:\n{}\n", member.name, member.log_tail(8)));
        tails.collect()
    }
}

//! Three machines at home and three in a far region, a watcher, a backup and old copies, with the procedures of the manual.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::slice;
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::cluster::{self, initial_cluster};
use mainstay_harness::command::{self, copy_directory};
use mainstay_harness::member::Member;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::acts::Left;
use super::judge::{self, FIRST_KEY, Watcher, eventually};
use super::membership::{self, Role};
use super::network::Network;
use crate::options::Options;

/// The machines at home. Between two acts, they form the cluster.
pub const ALL: [usize; 3] = [0, 1, 2];
/// The machines in the far region. They run only during an act.
pub const FAR: [usize; 3] = [3, 4, 5];
pub const FORCE: &str = "--force-new-cluster";
pub const FORCE_AS: &str = "--force-as";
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
    pub members: Vec<Member>,
    pub beginning: Beginning,
    watcher: Watcher,
    writes: u32,
    /// After `members`, so that the ports stay reserved until the members are dead.
    pub network: Network,
}

fn remove_directory(dir: &Path) -> Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    Ok(())
}

impl<'a> World<'a> {
    pub async fn begin(options: &'a Options, beginning: Beginning) -> Result<World<'a>> {
        World::begin_in(options, beginning, Network::direct()?).await
    }

    pub async fn begin_in(
        options: &'a Options,
        beginning: Beginning,
        mut network: Network,
    ) -> Result<World<'a>> {
        let count = ALL.len() + FAR.len();
        let mut members = cluster::new_members(&options.bin, &options.directory, count, || {
            network.free_port()
        })?;
        cluster::form(&mut members);
        network.connect(&mut members)?;
        for member in &mut members {
            member.set_flags(
                [
                    "--strict-reconfig-check=false",
                    "--heartbeat-interval=50",
                    "--election-timeout=500",
                ]
                .map(str::to_owned),
            );
        }
        let mut world = World {
            options,
            members,
            beginning,
            watcher: Watcher::default(),
            writes: 0,
            network,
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
        judge::put(&world.members[0], FIRST_KEY).await?;
        world.save(founders).await?;
        for machine in &ALL[founders.len()..] {
            world.replace(*machine, 0).await?;
        }
        world.write(0).await?;
        world.wait_ready().await?;
        Ok(world)
    }

    fn backup(&self) -> PathBuf {
        self.options.directory.join("backup.db")
    }

    pub fn old_copy(&self, machine: usize) -> PathBuf {
        self.options.directory.join(format!("old-copy-{machine}"))
    }

    /// Saves a backup, and copies the directories of these machines, which form the cluster.
    async fn save(&mut self, machines: &[usize]) -> Result<()> {
        self.write(machines[0]).await?;
        self.kill(machines)?;
        self.log_end(machines[0], &self.backup())?;
        for machine in ALL {
            let source = if machines.contains(&machine) {
                machine
            } else {
                machines[0]
            };
            remove_directory(&self.old_copy(machine))?;
            copy_directory(&self.members[source].data(), &self.old_copy(machine))?;
        }
        self.start(machines)
    }

    /// Saves a backup of a stopped member. Returns the term and the index that the command prints.
    fn log_end(&self, machine: usize, file: &Path) -> Result<(u64, u64)> {
        let mut save = Command::new(&self.options.bin);
        save.args(["snapshot", "save"]).arg(file);
        let output = command::output(save.arg("--data-dir").arg(self.members[machine].data()))?;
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
            .try_for_each(|machine| self.members[*machine].kill())
    }

    pub fn start(&mut self, machines: &[usize]) -> Result<()> {
        machines
            .iter()
            .try_for_each(|machine| self.members[*machine].start())
    }

    /// Waits until the member says that it waits for this machine, which is off.
    pub async fn wait_for_absent(&self, machine: usize, absent: usize) -> Result<()> {
        let only_absent = format!(r#""absent":"{}="#, self.members[absent].name);
        let names_it =
            |line: &str| line.contains(&only_absent) && line.matches("=http").count() == 1;
        let member = &self.members[machine];
        eventually(async || {
            let log = member.log_since_start()?;
            let has_decided = log.lines().any(names_it) || log.contains("ready to serve");
            has_decided.then_some(()).context(log)
        })
        .await
    }

    pub fn start_forced(&mut self, machine: usize) -> Result<()> {
        self.start_forced_with(machine, FORCE)
    }

    /// Follows the warning about a flag that has taken effect before.
    pub fn start_forced_with(&mut self, machine: usize, flag: &str) -> Result<()> {
        self.network.links.set_stranger(machine);
        let member = &mut self.members[machine];
        fs::remove_file(member.data().join("member/forced")).unwrap_or_default();
        member.set_flags([flag.to_owned()]);
        member.start()
    }

    pub fn drop_force_flags(&mut self, machine: usize) {
        self.members[machine].drop_flag(FORCE);
        self.members[machine].drop_flag(FORCE_AS);
    }

    /// A member with its own URLs and no data, which is on none of the machines.
    pub fn outsider(&mut self) -> Result<Member> {
        let ports = (self.network.free_port()?, self.network.free_port()?);
        let name = format!("outsider-{}", ports.0);
        Ok(Member::local(
            &self.members[0].program,
            name,
            ports,
            &self.options.directory,
        ))
    }

    /// A copy of a stopped member, with other URLs in its flags.
    pub fn copy(&mut self, machine: usize) -> Result<Member> {
        let mut copy = self.outsider()?;
        copy_directory(&self.members[machine].data(), &copy.data())?;
        // If the original has kept the flag, its copy knows that the flag has taken effect.
        fs::remove_file(copy.data().join("member/forced")).unwrap_or_default();
        copy.set_cluster_flags(&format!("{}={}", copy.name, copy.peer_url()));
        Ok(copy)
    }

    /// Kills the member, deletes its data, and gives it its usual flags.
    pub fn empty(&mut self, machine: usize) -> Result<()> {
        self.kill(&[machine])?;
        self.drop_force_flags(machine);
        self.set_usual_flags(machine);
        remove_directory(&self.members[machine].data())
    }

    /// A far machine keeps the flags with which it has joined.
    fn set_usual_flags(&mut self, machine: usize) {
        if FAR.contains(&machine) {
            return;
        }
        let is_grown = self.beginning == Beginning::Grown;
        let listed = initial_cluster(&self.members[..=if is_grown { machine } else { 2 }]);
        let state = if is_grown && machine > 0 {
            "existing"
        } else {
            "new"
        };
        let flags = [
            format!("--initial-cluster={listed}"),
            format!("--initial-cluster-state={state}"),
        ];
        self.members[machine].set_flags(flags);
    }

    fn next_key(&mut self) -> String {
        self.writes += 1;
        format!("key-{}", self.writes)
    }

    /// Writes at a member that must serve. The watcher sees the write. Returns the key and its revision.
    pub async fn write(&mut self, machine: usize) -> Result<(String, i64)> {
        let key = self.next_key();
        let member = &self.members[machine];
        eventually(async || judge::list(member, 0).await).await?;
        self.watcher = eventually(async || self.watcher.follow(member, &key).await).await?;
        Ok((key, self.watcher.revision))
    }

    /// A member that has started alone learns of the others only when they connect, so the judgement may be repeated.
    pub async fn judge(&mut self, may_found: bool) -> Result<()> {
        sleep(SETTLE_TIME).await;
        let key = self.next_key();
        let judge =
            async || judge::one_history(&self.members, &self.watcher, &key, may_found).await;
        self.watcher = eventually(judge).await?;
        Ok(())
    }

    pub fn restore_command(&self) -> Command {
        let mut restore = Command::new(&self.options.bin);
        restore.args(["snapshot", "restore"]).arg(self.backup());
        restore
    }

    /// Runs a restore with the flags of this machine in a cluster of all three. Its directory must not exist.
    pub fn fill(&self, machine: usize, restore: &mut Command) -> Result<()> {
        let member = &self.members[machine];
        restore.arg(format!(
            "--initial-cluster={}",
            initial_cluster(&self.members[..ALL.len()])
        ));
        restore.args([
            "--name",
            &member.name,
            "--initial-advertise-peer-urls",
            &member.peer_url(),
        ]);
        command::output(restore.arg("--data-dir").arg(member.data())).map(drop)
    }

    async fn wait_ready(&mut self) -> Result<()> {
        let serves = async |_, member: &Member| judge::list(member, 0).await.is_ok();
        cluster::wait_ready(&mut self.members[..ALL.len()], WAIT, sleep, serves).await
    }

    /// Restores a majority with the flags of all three, which become their usual flags.
    pub async fn restore_cluster(&mut self, machines: &[usize]) -> Result<()> {
        self.beginning = Beginning::Listed;
        self.kill(machines)?;
        for machine in machines {
            self.empty(*machine)?;
            let mut restore = self.restore_command();
            self.fill(*machine, &mut restore)?;
        }
        self.start(machines)?;
        self.save(machines).await?;
        self.write(machines[0]).await.map(drop)
    }

    /// Makes all three serve one history again.
    pub async fn take_way_out(&mut self, left: &Left) -> Result<()> {
        let good = match left.good[..] {
            _ if left.has_quorum => left.good.clone(),
            [] => {
                self.restore_cluster(&ALL).await?;
                ALL.to_vec()
            }
            _ => vec![self.force_newest(&left.good)?],
        };
        for machine in ALL.into_iter().filter(|machine| !good.contains(machine)) {
            self.kill(&[machine])?;
        }
        self.write(good[0]).await?;
        for machine in ALL.into_iter().filter(|machine| !good.contains(machine)) {
            self.replace(machine, good[0]).await?;
        }
        self.wait_ready().await?;
        let key = self.next_key();
        let judge = async || judge::one_history(&self.members, &self.watcher, &key, false).await;
        self.watcher = eventually(judge).await?;
        Ok(())
    }

    fn force_newest(&mut self, machines: &[usize]) -> Result<usize> {
        self.kill(&ALL)?;
        let mut ends = Vec::new();
        for machine in machines {
            ends.push((
                self.log_end(*machine, &self.options.directory.join("newest.db"))?,
                *machine,
            ));
        }
        let (_, newest) = ends.into_iter().max().context("no machine")?;
        self.start_forced(newest)?;
        self.members[newest].drop_flag(FORCE);
        Ok(newest)
    }

    async fn replace(&mut self, machine: usize, at: usize) -> Result<()> {
        self.join(machine, at, Role::Voter).await
    }

    /// Removes the member of this machine if the cluster has one, and deletes its data.
    pub async fn dismiss(&mut self, machine: usize, at: usize) -> Result<()> {
        self.empty(machine)?;
        membership::remove(&self.members[at], &self.members[machine]).await
    }

    /// Dismisses the member of this machine, and adds an empty one.
    pub async fn join(&mut self, machine: usize, at: usize, role: Role) -> Result<()> {
        self.dismiss(machine, at).await?;
        let added = membership::add(&self.members[at], &self.members[machine], role).await?;
        let mut listed = Vec::new();
        for (index, member) in self.members.iter().enumerate() {
            if let Some(id) = membership::id_of(&added, member) {
                self.network.links.add_id(index, id);
                listed.push(format!("{}={}", member.name, member.peer_url()));
            }
        }
        self.network.links.set_stranger(machine);
        let member = &mut self.members[machine];
        member.set_flags([
            format!("--initial-cluster={}", listed.join(",")),
            "--initial-cluster-state=existing".to_owned(),
        ]);
        member.start()?;
        let serves = async |_, member: &Member| match role {
            // A learner refuses linearizable reads.
            Role::Learner => member.is_serving().is_ok_and(|is_serving| is_serving),
            _ => judge::list(member, 0).await.is_ok(),
        };
        cluster::wait_ready(slice::from_mut(member), WAIT, sleep, serves).await?;
        self.set_usual_flags(machine);
        Ok(())
    }
}

//! A cluster that can grow and shrink. The first member is the leader.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, MemberAddOptions};
use mainstay_harness::member::Member;
use mainstay_harness::memory_limit::MemoryLimit;
use mainstay_harness::ports::free_port;
use mainstay_harness::{cluster, process};
use tokio::time::{Instant, sleep};

use super::machine;
use super::{Options, block_on, wait_until_idle_within};
use crate::product::{Product, clear_folder};

/// A cluster refuses a change of its members until all have been connected for a few seconds. This is the pause between the attempts.
const CHANGE_PAUSE: Duration = Duration::from_millis(200);

pub struct Members {
    pub list: Vec<Member>,
    pub folder: PathBuf,
    /// The time limit of a step.
    pub limit: Duration,
    /// The most resident memory of any member that has ended.
    peak_resident: u64,
    /// They are dropped after the processes.
    limits: Vec<MemoryLimit>,
    created: usize,
    program: PathBuf,
    flags: Vec<String>,
    memory_mib: Option<u64>,
}

impl Members {
    /// Deletes the data of the last run, and returns its folder, which is now empty.
    pub fn new_folder(product: &Product) -> Result<PathBuf> {
        let folder = clear_folder(&format!("large-{}", product.name))?;
        fs::create_dir_all(&folder)?;
        Ok(std::path::absolute(folder)?)
    }

    pub fn start(product: &Product, options: &Options, limit: Duration) -> Result<Members> {
        let mut members = Members {
            list: Vec::new(),
            folder: Members::new_folder(product)?,
            limit,
            peak_resident: 0,
            limits: Vec::new(),
            created: 0,
            program: product.program.clone(),
            flags: [
                vec!["--quota-backend-bytes=-1".to_owned()],
                options.flag.clone(),
            ]
            .concat(),
            memory_mib: options.memory_mib,
        };
        members.form(options.members)?;
        members.list.iter_mut().try_for_each(Member::start)?;
        cluster::wait_until_serving(&mut members.list, limit)?;
        members.put_leader_first()?;
        Ok(members)
    }

    pub fn first(&self) -> &Member {
        &self.list[0]
    }

    pub fn last_index(&self) -> usize {
        self.list.len() - 1
    }

    pub fn urls(&self) -> Vec<String> {
        self.list.iter().map(Member::client_url).collect()
    }

    pub fn pid(&self, member: usize) -> Result<u32> {
        let member = &self.list[member];
        member
            .pid()
            .with_context(|| format!("{} does not run", member.name))
    }

    pub fn wait_until_idle(&self) -> Result<()> {
        (0..self.list.len())
            .try_for_each(|member| wait_until_idle_within(self.limit, self.pid(member)?))
    }

    /// The most resident memory that any member has had so far.
    pub fn peak_resident(&self) -> Result<u64> {
        let mut running = self.list.iter().filter_map(Member::pid);
        running.try_fold(self.peak_resident, |peak, pid| {
            Ok(peak.max(process::peak_resident(pid)?))
        })
    }

    /// The files of a member without its raft log.
    pub fn store_bytes(&self, member: usize) -> u64 {
        let dir = self.list[member].data().join("member");
        machine::bytes_in(&dir.join("store")) + machine::bytes_in(&dir.join("snap"))
    }

    /// Creates the members of a new cluster, and does not start them.
    fn form(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            let port = free_port()?;
            self.create(port, port)?;
        }
        let initial_cluster = cluster::initial_cluster(&self.list);
        for member in &mut self.list {
            member.set_flags([
                format!("--initial-cluster={initial_cluster}"),
                "--initial-cluster-state=new".to_owned(),
            ]);
        }
        Ok(())
    }

    /// Creates the only member of a new cluster, and gives `restore` the flags for its data directory.
    pub fn create_for_restore(&mut self, restore: &mut Command) -> Result<()> {
        ensure!(self.list.is_empty(), "the old cluster still has members");
        self.form(1)?;
        let member = self.first();
        restore.arg("--data-dir").arg(member.data()).args([
            format!("--name={}", member.name),
            format!("--initial-cluster={}", cluster::initial_cluster(&self.list)),
            format!("--initial-advertise-peer-urls={}", member.peer_url()),
        ]);
        Ok(())
    }

    fn create(&mut self, peer_port: u16, advertised_port: u16) -> Result<()> {
        self.created += 1;
        let name = format!("m{}", self.created);
        let ports = (free_port()?, peer_port);
        let mut member = Member::local(&self.program, name, ports, &self.folder);
        member.advertised_peer_url = Some(format!("http://127.0.0.1:{advertised_port}"));
        let index = self.list.len();
        self.list.push(member);
        let initial_cluster = cluster::initial_cluster(&self.list);
        let member = &mut self.list[index];
        member.set_cluster_flags(&initial_cluster);
        if index > 0 {
            member.set_flags(["--initial-cluster-state=existing".to_owned()]);
        }
        member.set_flags(self.flags.clone());
        if let Some(mebibytes) = self.memory_mib {
            let limit = MemoryLimit::new(&member.name, mebibytes)?;
            member.wrapper = limit.wrapper.clone();
            self.limits.push(limit);
        }
        Ok(())
    }

    pub fn start_and_wait(&mut self, member: usize) -> Result<()> {
        self.list[member].start()?;
        cluster::wait_until_serving(&mut self.list[member..=member], self.limit).map(drop)
    }

    /// Starts a voting member, and waits until it has answered a linearizable read.
    pub fn start_and_read(&mut self, member: usize) -> Result<()> {
        self.start_and_wait(member)?;
        block_on(self.wait_until_current(&self.list[member])).map(drop)
    }

    /// A linearizable read waits until the member has applied everything. It fails while the member is far behind, has
    /// no leader, or has not applied its own promotion.
    async fn wait_until_current(&self, member: &Member) -> Result<Client> {
        let (mut client, began) = (
            Client::connect([member.endpoint()], None).await?,
            Instant::now(),
        );
        while let Err(error) = client.get("missing", None).await {
            let has_ended = member
                .pid()
                .is_none_or(|pid| process::resident(pid).is_err());
            ensure!(
                !has_ended && began.elapsed() < self.limit,
                "{} answers no read: {error}",
                member.name
            );
            sleep(process::POLL).await;
        }
        Ok(client)
    }

    pub fn stop(&mut self, member: usize) -> Result<()> {
        self.peak_resident = self.peak_resident()?;
        self.list[member].terminate()?;
        block_on(self.list[member].wait_exit(self.limit, sleep)).map(drop)
    }

    pub fn kill(&mut self, member: usize) -> Result<()> {
        self.peak_resident = self.peak_resident()?;
        self.list[member].kill()
    }

    /// The id of a member, and the id of its leader.
    fn ids(&self, member: usize) -> Result<(u64, u64)> {
        block_on(async {
            let status = self
                .wait_until_current(&self.list[member])
                .await?
                .status()
                .await?;
            Ok((
                status.header().context("no header")?.member_id(),
                status.leader(),
            ))
        })
    }

    pub fn put_leader_first(&mut self) -> Result<()> {
        for member in 0..self.list.len() {
            let (own, leader) = self.ids(member)?;
            if own == leader {
                self.list.swap(0, member);
                return Ok(());
            }
        }
        bail!("the cluster has no leader")
    }

    /// Adds a learner, starts it and promotes it. Returns the seconds from its start until it serves.
    pub fn add(&mut self, peer_port: u16, advertised_port: u16) -> Result<f64> {
        let urls = [format!("http://127.0.0.1:{advertised_port}")];
        let learner = || Some(MemberAddOptions::new().with_is_learner());
        let added = self.change(async |client| client.member_add(urls.clone(), learner()).await)?;
        let id = added.member().context("no member was added")?.id();
        self.create(peer_port, advertised_port)?;
        let seconds = super::timed(|| self.start_and_wait(self.last_index()))?;
        self.change(async |client| client.member_promote(id).await)?;
        Ok(seconds)
    }

    pub fn remove_last(&mut self) -> Result<()> {
        let (id, _) = self.ids(self.last_index())?;
        // A member that is removed exits by itself.
        self.peak_resident = self.peak_resident()?;
        let member = self.list.pop().context("no member")?;
        self.change(async |client| client.member_remove(id).await)?;
        wipe(member)
    }

    fn change<T>(
        &self,
        call: impl AsyncFn(&mut Client) -> Result<T, etcd_client::Error>,
    ) -> Result<T> {
        block_on(async {
            let (mut client, began) = (
                Client::connect([self.first().endpoint()], None).await?,
                Instant::now(),
            );
            let is_early = |text: String| {
                text.contains("unhealthy cluster") || text.contains("in sync with leader")
            };
            loop {
                match call(&mut client).await {
                    Err(error) if is_early(error.to_string()) && began.elapsed() < self.limit => {
                        sleep(CHANGE_PAUSE).await
                    }
                    result => return Ok(result?),
                }
            }
        })
    }

    pub fn term(&self) -> Result<u64> {
        Ok(self
            .change(async |client| client.status().await)?
            .raft_term())
    }

    /// Fails unless all members have the same HashKV. No writes may be running.
    pub fn equal_hash(&self) -> Result<u32> {
        let hash = async |member: &Member| {
            let mut client = self.wait_until_current(member).await?;
            anyhow::Ok(client.hash_kv(0).await?.hash())
        };
        let hashes = block_on(futures::future::try_join_all(self.list.iter().map(hash)))?;
        ensure!(
            hashes.iter().all(|hash| *hash == hashes[0]),
            "the members have different hashes: {hashes:?}"
        );
        Ok(hashes[0])
    }

    /// Removes all members but the leader.
    pub fn shrink(&mut self) -> Result<()> {
        self.put_leader_first()?;
        while self.list.len() > 1 {
            self.remove_last()?;
        }
        Ok(())
    }

    /// Ends the members and deletes their data. Their logs stay.
    pub fn remove_all(&mut self) -> Result<()> {
        self.peak_resident = self.peak_resident()?;
        self.list.drain(..).try_for_each(wipe)
    }
}

fn wipe(mut member: Member) -> Result<()> {
    member.kill()?;
    Ok(fs::remove_dir_all(member.data())?)
}

//! A cluster that begins with one member and can grow. The first member stays the leader.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, MemberAddOptions};
use mainstay_harness::cluster;
use mainstay_harness::member::Member;
use mainstay_harness::memory_limit::MemoryLimit;
use mainstay_harness::ports::free_port;
use tokio::time::{Instant, sleep};

use super::machine;
use super::{Options, block_on};
use crate::product::{Product, clear_folder};

const START_LIMIT: Duration = Duration::from_secs(3600);
/// A cluster refuses a change of its members until all have been connected for a few seconds.
const CHANGE_LIMIT: Duration = Duration::from_secs(600);
const CHANGE_PAUSE: Duration = Duration::from_millis(200);

pub struct Members {
    pub list: Vec<Member>,
    pub folder: PathBuf,
    /// The id of each member.
    ids: Vec<u64>,
    /// They are dropped after the processes.
    limits: Vec<MemoryLimit>,
    created: usize,
    program: PathBuf,
    flags: Vec<String>,
    memory_mib: Option<u64>,
}

impl Members {
    pub fn start(product: &Product, options: &Options) -> Result<Members> {
        let folder = clear_folder(&format!("large-{}", product.name))?;
        fs::create_dir_all(&folder)?;
        let mut members = Members {
            list: Vec::new(),
            folder,
            ids: Vec::new(),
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
        let port = free_port()?;
        members.create(0, port, port)?;
        members.start_and_wait(0)?;
        Ok(members)
    }

    pub fn first(&self) -> &Member {
        &self.list[0]
    }

    pub fn pid(&self) -> Result<u32> {
        self.first().pid().context("the first member does not run")
    }

    /// The files of a member without its raft log.
    pub fn store_bytes(&self, member: usize) -> u64 {
        let dir = self.list[member].data().join("member");
        machine::bytes_in(&dir.join("store")) + machine::bytes_in(&dir.join("snap"))
    }

    fn create(&mut self, id: u64, peer_port: u16, advertised_port: u16) -> Result<()> {
        self.created += 1;
        let name = format!("m{}", self.created);
        let ports = (free_port()?, peer_port);
        let mut member = Member::local(&self.program, name, ports, &self.folder);
        member.advertised_peer_url = Some(format!("http://127.0.0.1:{advertised_port}"));
        let index = self.list.len();
        self.list.push(member);
        self.ids.push(id);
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
        cluster::wait_until_serving(&mut self.list[member..=member], START_LIMIT).map(drop)
    }

    /// Adds a learner, starts it and promotes it. Returns the seconds from its start until it serves.
    pub fn add(&mut self, peer_port: u16, advertised_port: u16) -> Result<f64> {
        let urls = [format!("http://127.0.0.1:{advertised_port}")];
        let learner = || Some(MemberAddOptions::new().with_is_learner());
        let added = self.change(async |client| client.member_add(urls.clone(), learner()).await)?;
        let id = added.member().context("no member was added")?.id();
        self.create(id, peer_port, advertised_port)?;
        let seconds = super::timed(|| self.start_and_wait(self.list.len() - 1))?;
        self.change(async |client| client.member_promote(id).await)?;
        Ok(seconds)
    }

    pub fn remove_last(&mut self) -> Result<()> {
        let (id, mut member) = self.ids.pop().zip(self.list.pop()).context("no member")?;
        self.change(async |client| client.member_remove(id).await)?;
        member.kill()?;
        Ok(fs::remove_dir_all(member.data())?)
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
                    Err(error) if is_early(error.to_string()) && began.elapsed() < CHANGE_LIMIT => {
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
            let mut client = Client::connect([member.endpoint()], None).await?;
            // A new member may not have applied its promotion yet, and a learner refuses reads.
            let began = Instant::now();
            while client.status().await?.is_learner() {
                ensure!(
                    began.elapsed() < CHANGE_LIMIT,
                    "{} stays a learner",
                    member.name
                );
                sleep(CHANGE_PAUSE).await;
            }
            // A linearizable read waits until the member has applied everything.
            client.get("missing", None).await?;
            anyhow::Ok(client.hash_kv(0).await?.hash())
        };
        let hashes = block_on(futures::future::try_join_all(self.list.iter().map(hash)))?;
        ensure!(
            hashes.iter().all(|hash| *hash == hashes[0]),
            "the members have different hashes: {hashes:?}"
        );
        Ok(hashes[0])
    }

    /// Ends the members and deletes their data. Their logs stay.
    pub fn remove_all(mut self) -> Result<()> {
        for member in &mut self.list {
            member.kill()?;
            fs::remove_dir_all(member.data())?;
        }
        Ok(())
    }
}

//! Runs the application in `tests/kubernetes/go` on this machine, where no fault hits it, and judges its writes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use mainstay_harness::background::Background;
use mainstay_harness::{command, process};
use serde::Deserialize;

use super::site::{MEMBERS, Site};
use super::store::Store;
use crate::addresses::IPV4;
use crate::cgroup::Group;
use crate::operator::cluster::LIMIT;
use crate::operator::times;

/// Builds the application in `folder`, and returns its path.
pub fn build(folder: &Path) -> Result<PathBuf> {
    let program = folder.join("application");
    let arguments = ["build".as_ref(), "-o".as_ref(), program.as_os_str()];
    command::output(&mut xtask::peers::go_on_client(
        "kubernetes/go",
        &arguments,
    )?)?;
    Ok(program)
}

#[derive(Debug, Deserialize)]
struct Write {
    client: u32,
    key: String,
    began: Timestamp,
    ended: Timestamp,
    error: Option<String>,
}

#[derive(Clone, Copy, Debug)]
pub enum Clients {
    /// One client stays connected to each of this many members behind the Service.
    Staying(u32),
    /// Each write has a new client.
    Visiting,
}

pub struct Writer<'a> {
    store: &'a Store,
    /// Also the prefix of its keys.
    name: String,
    client_count: u32,
    log: PathBuf,
    process: Background,
}

impl<'a> Writer<'a> {
    /// One client for each member, through the Service for clients.
    pub fn start(site: &Site, store: &'a Store) -> Result<Self> {
        Self::start_at(site, store, &store.service, Clients::Staying(MEMBERS))
    }

    /// Returns when each client has written.
    pub fn start_at(
        site: &Site,
        store: &'a Store,
        service: &str,
        clients: Clients,
    ) -> Result<Self> {
        let (name, members) = match clients {
            Clients::Staying(members) => (format!("clients-of-{service}"), members),
            Clients::Visiting => (format!("visitors-of-{service}"), 0),
        };
        let endpoint = format!("https://{service}.{}.svc.cluster.local:2379", site.name);
        let mut application = Command::new(&site.application);
        application
            .envs(store.password.iter().map(|it| ("ROOT_PASSWORD", it)))
            .args(["-endpoint", &endpoint, "-prefix", &format!("{name}/")])
            .args(["-name-server", &format!("{}:53", IPV4.node)])
            .args(["-members", &members.to_string(), "-certificates"])
            .arg(store.certificates.path());
        let log = site.folder.logs().join(format!("{}-{name}.log", site.name));
        let process = Background::start(&mut application, &log)?;
        Group::cluster().add(process.child.id())?;
        let writer = Writer {
            store,
            name,
            client_count: members.max(1),
            log,
            process,
        };
        writer.wait_served()?;
        Ok(writer)
    }

    fn writes(&self) -> Result<Vec<Write>> {
        let log = fs::read_to_string(&self.log)?;
        // The other lines are messages, or are not yet complete.
        let is_write = |line: &&str| line.starts_with('{') && line.ends_with('\n');
        let lines = log.split_inclusive('\n').filter(is_write);
        lines.map(|line| Ok(serde_json::from_str(line)?)).collect()
    }

    fn acknowledged(&self) -> Result<Vec<Write>> {
        let mut writes = self.writes()?;
        writes.retain(|write| write.error.is_none());
        Ok(writes)
    }

    /// Waits until each client has made a new write.
    pub fn wait_served(&self) -> Result<()> {
        self.wait_writes_after(Timestamp::now(), 1)
    }

    /// Waits until each client has made `count` writes that began after this time.
    pub fn wait_writes_after(&self, time: Timestamp, count: usize) -> Result<()> {
        let what = format!("the {} can write", self.name);
        let served = process::wait_until(&what, LIMIT, || {
            let mut writes = self.acknowledged()?;
            writes.retain(|write| write.began > time);
            let count_of = |client| writes.iter().filter(|it| it.client == client).count();
            Ok((0..self.client_count).all(|client| count_of(client) >= count))
        });
        served.map(drop).with_context(|| self.process.log_tail())
    }

    /// No write may have failed that began more than `limit` after `since`.
    pub fn expect_recovery(&self, site: &Site, since: Timestamp, limit: Duration) -> Result<()> {
        let writes = self.writes()?.into_iter();
        let failures = writes.filter(|write| write.error.is_some());
        let last = failures.max_by_key(|write| write.began);
        let began = last.as_ref().map_or(since, |write| write.began.max(since));
        let took = began.duration_since(since).unsigned_abs();
        let what = format!("{}: the last failure of the {}", site.name, self.name);
        times::record(&what, took);
        ensure!(took <= limit, "{what} came after {took:?}: {last:?}");
        Ok(())
    }

    /// No client may have been without a successful write for longer than `limit`.
    pub fn expect_pauses(&self, site: &Site, limit: Duration) -> Result<()> {
        self.wait_served()?;
        let mut writes = self.acknowledged()?;
        writes.sort_by_key(|write| (write.client, write.ended));
        let pairs = writes.iter().zip(writes.iter().skip(1));
        let pairs = pairs.filter(|(earlier, later)| earlier.client == later.client);
        let pauses = pairs.map(|(earlier, later)| later.ended.duration_since(earlier.ended));
        let pause = pauses.max().unwrap_or_default().unsigned_abs();
        let what = format!("{}: the longest pause of the {}", site.name, self.name);
        times::record(&what, pause);
        ensure!(pause <= limit, "{what} was {pause:?}");
        Ok(())
    }

    /// Like [`Writer::finish`], but no write may have failed.
    pub fn finish_without_failures(self) -> Result<()> {
        self.wait_served()?;
        let mut failures = self.writes()?;
        failures.retain(|write| write.error.is_some());
        let name = &self.name;
        ensure!(failures.is_empty(), "the {name} failed: {failures:?}");
        self.finish()
    }

    /// Stops the clients. They must be able to write, and the store must have each write that it has acknowledged.
    pub fn finish(self) -> Result<()> {
        self.wait_served()?;
        let mut lost = self.acknowledged()?;
        let keys = BTreeSet::from_iter(self.store.keys(&format!("{}/", self.name))?);
        lost.retain(|write| !keys.contains(&write.key));
        ensure!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
        Ok(())
    }
}

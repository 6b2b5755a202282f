//! Snapshots. A member is so far behind that the leader must send it a snapshot. Meanwhile there are writes,
//! the member is killed while it receives the snapshot and while it installs it, and clients have open watches
//! on the member. No acknowledged write may be lost.

mod leader_memory;
mod log_compaction;
mod receiver;
mod watches;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use mainstay_proto::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::Instant;

use crate::{
    bulk::{self, SteadyWriters, ValuePool},
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    connection::Connection,
    convert,
    options::Options,
    progress,
    tally::Tally,
};

/// The log keeps only this many entries, so that a stopped member needs a snapshot after a short time.
const LOG_ENTRIES: &str = "1000";

/// The number of puts between two compactions while the store is filled.
const COMPACT_EVERY: u64 = 2000;

/// How many of the newest revisions a compaction leaves readable.
const COMPACT_DISTANCE: i64 = 500;

/// The interval for checks of a member's log file or directory.
const POLL: Duration = Duration::from_millis(2);

/// The lowest accepted speed of a snapshot transfer. The time limit `Run::timeout` is computed from it.
const SLOWEST_MEGABYTES_PER_SECOND: u64 = 4;

/// The time to live of the leases, in seconds.
const TTL: i64 = 3600;

/// # Errors
/// If the scenario cannot run on this machine.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let random = StdRng::seed_from_u64(options.seed);
    let flags = [
        ("--snapshot-count", LOG_ENTRIES),
        ("--snapshot-catchup-entries", LOG_ENTRIES),
        ("--quota-backend-bytes", "17179869184"),
    ];
    let setup = Setup {
        flags: flags.map(|(name, value)| format!("{name}={value}")).into(),
        ..Setup::without_mounts(3)
    };
    let directory = options.directory.join("snapshot");
    let cluster = Cluster::start(options, &setup, &directory).await?;
    let (_, leader) = progress::wait_for_leader(&cluster).await?;
    let megabytes = options.flags.megabytes;
    let mut run = Run {
        connections: cluster.connect()?,
        cluster,
        receiver: (leader + 1) % 3,
        others: [leader, (leader + 2) % 3],
        pool: ValuePool::new(options.seed),
        timeout: HEAL_TIMEOUT + Duration::from_secs(megabytes / SLOWEST_MEGABYTES_PER_SECOND),
        random,
    };
    let outcome = run.run_steps(megabytes, tally).await;
    tally.check("no member panicked or differs", &run.cluster.fatal_lines());
    outcome.with_context(|| format!("logs are in {}", directory.display()))
}

/// The state of the scenario.
struct Run {
    cluster: Cluster,
    connections: Vec<Connection>,
    /// The member that gets snapshots.
    receiver: usize,
    /// The other two members, which are the quorum.
    others: [usize; 2],
    pool: ValuePool,
    timeout: Duration,
    random: StdRng,
}

impl Run {
    async fn run_steps(&mut self, megabytes: u64, tally: &mut Tally) -> anyhow::Result<()> {
        let others = self.others.map(|member| self.connections[member].clone());
        let leases = self.create_leases_and_alarm().await?;
        let last_entry = self.last_index(self.receiver).await?;
        self.cluster.members[self.receiver].kill()?;
        self.revoke_lease_and_alarm(&leases).await?;

        let started = Instant::now();
        let puts = (megabytes << 20) / bulk::VALUE_BYTES as u64;
        let mut written = 0;
        while written < puts {
            let count = COMPACT_EVERY.min(puts - written);
            bulk::fill(&others, &self.pool, &format!("fill/{written}"), count).await?;
            written += count;
            self.compact(self.others[0], COMPACT_DISTANCE).await?;
        }
        println!("{puts} puts of 8 KiB in {:.1?}", started.elapsed());

        let mut steady_writers =
            SteadyWriters::spawn(&others, &self.pool, Duration::from_millis(2));
        let memory = self.monitor_leader_memory().await?;
        // The receiver needs a snapshot only after the other members have deleted `last_entry` from their logs.
        self.wait_log_compacted(last_entry).await?;
        let result = self.kill_while_receiving(megabytes).await;
        tally.outcome("the receiver is killed while it gets a snapshot", result);
        let writes_before = steady_writers.put_count();
        let result = self.catch_up().await;
        tally.outcome("the receiver then installs a snapshot", result);
        let progress = check_progress(writes_before, steady_writers.put_count());
        tally.outcome("writes continued while the receiver caught up", progress);
        tally.outcome("the leader used little memory", memory.finish());
        steady_writers.stop().await?;
        tally.outcome("all members have equal data", self.check_hashes().await);
        let no_loss = self.check_no_loss(&steady_writers).await;
        tally.outcome("no acknowledged write is lost", no_loss);
        let result = self.check_leases_and_alarms(&leases).await;
        tally.outcome("the receiver has the current leases and alarms", result);
        let watches = self.check_old_watches().await;
        tally.outcome("watches from old revisions are correct", watches);

        let result = watches::check_during_install(self).await;
        tally.outcome("open watches are correct after a snapshot", result);
        // If that check failed, the receiver may still be paused, and a request to it would never return.
        self.cluster.recover().await?;
        let result = self.check_hashes().await;
        tally.outcome("all members have equal data after that snapshot", result);

        let steady_writers = SteadyWriters::spawn(&others, &self.pool, Duration::ZERO);
        let name = "no write is lost when all members die right after a log compaction";
        tally.outcome(name, self.kill_after_compaction(steady_writers).await);
        let result = self.check_hashes().await;
        tally.outcome("all members have equal data at the end", result);
        tally.check("no temporary files remain", &self.remaining_files());
        Ok(())
    }

    /// Creates two leases with a key each, and activates an alarm. The second lease and the alarm are removed
    /// while the receiver is down.
    async fn create_leases_and_alarm(&self) -> anyhow::Result<[i64; 2]> {
        let connection = &self.connections[self.receiver];
        let mut ids = [0; 2];
        for id in &mut ids {
            let grant = pb::LeaseGrantRequest { ttl: TTL, id: 0 };
            *id = connection.lease().lease_grant(grant).await?.into_inner().id;
            let put = convert::put(&format!("leased/{id}"), "yes", *id, false);
            connection.kv().put(put).await?;
        }
        self.alarm(self.receiver, AlarmAction::Activate).await?;
        Ok(ids)
    }

    async fn revoke_lease_and_alarm(&mut self, leases: &[i64; 2]) -> anyhow::Result<()> {
        let others = self.others;
        self.cluster.wait_serving(&others, HEAL_TIMEOUT).await?;
        let first = others[0];
        self.alarm(first, AlarmAction::Deactivate).await?;
        let revoke = pb::LeaseRevokeRequest { id: leases[1] };
        self.connections[first].lease().lease_revoke(revoke).await?;
        Ok(())
    }

    async fn alarm(
        &self,
        member: usize,
        action: AlarmAction,
    ) -> anyhow::Result<Vec<pb::AlarmMember>> {
        let request = pb::AlarmRequest {
            action: action as i32,
            member_id: 1,
            alarm: pb::AlarmType::Nospace as i32,
        };
        let mut maintenance = self.connections[member].maintenance();
        Ok(maintenance.alarm(request).await?.into_inner().alarms)
    }

    async fn revision(&self, member: usize) -> anyhow::Result<i64> {
        let get = convert::range("health", "", 0, 0, false);
        let response = self.connections[member].kv().range(get).await?.into_inner();
        Ok(response.header.context("no header")?.revision)
    }

    async fn compact(&self, member: usize, distance: i64) -> anyhow::Result<i64> {
        let revision = self.revision(member).await? - distance;
        let physical = false;
        let compaction = pb::CompactionRequest { revision, physical };
        self.connections[member].kv().compact(compaction).await?;
        Ok(revision)
    }

    /// Checks that all members have the same HashKV at the newest revision.
    async fn check_hashes(&self) -> anyhow::Result<()> {
        let revision = self.revision(self.others[0]).await?;
        for member in 0..self.connections.len() {
            // A linearizable read waits until the member has applied this revision.
            self.revision(member).await?;
        }
        let hashes = self.cluster.hashes(revision).await?;
        println!("hashes at revision {revision}: {hashes:x?}");
        if hashes.iter().any(|hash| *hash != hashes[0]) {
            bail!("hashes at revision {revision} differ: {hashes:?}");
        }
        Ok(())
    }

    async fn check_no_loss(&self, steady_writers: &SteadyWriters) -> anyhow::Result<()> {
        for connection in &self.connections {
            steady_writers.check_no_loss(connection).await?;
        }
        Ok(())
    }

    async fn check_leases_and_alarms(&self, leases: &[i64; 2]) -> anyhow::Result<()> {
        let &[kept, revoked] = leases;
        let found = self.cluster.leases(self.receiver).await?;
        ensure!(found == [kept], "the leases are {found:?}, not [{kept}]");
        let connection = &self.connections[self.receiver];
        let (id, keys) = (kept, true);
        let request = pb::LeaseTimeToLiveRequest { id, keys };
        let lease = connection.lease().lease_time_to_live(request).await?;
        let lease = lease.into_inner();
        if lease.keys != [format!("leased/{kept}")] || lease.ttl <= 0 {
            bail!("unexpected time to live or keys of the remaining lease: {lease:?}");
        }
        let key = convert::range(&format!("leased/{revoked}"), "", 0, 0, true);
        if connection.kv().range(key).await?.into_inner().count != 0 {
            bail!("the key of the revoked lease still exists");
        }
        let alarms = self.alarm(self.receiver, AlarmAction::Get).await?;
        ensure!(alarms.is_empty(), "there are active alarms: {alarms:?}");
        Ok(())
    }

    /// A watch that starts below the compacted revision must be cancelled. A watch that starts at the compacted
    /// revision must send the same events as on another member.
    async fn check_old_watches(&self) -> anyhow::Result<()> {
        let [receiver, other] = [self.receiver, self.others[0]];
        let compacted = self.compact(other, COMPACT_DISTANCE).await?;
        let newest = self.revision(receiver).await?;
        let (receiver, other) = (&self.connections[receiver], &self.connections[other]);
        watches::check_cancelled(receiver, 2, compacted).await?;
        let events = watches::events(receiver, compacted, newest).await?;
        let expected = watches::events(other, compacted, newest).await?;
        if events != expected || events.is_empty() {
            bail!("members send different events from revision {compacted} to {newest}");
        }
        Ok(())
    }

    /// The index of a member's last log entry.
    async fn last_index(&self, member: usize) -> anyhow::Result<u64> {
        let mut maintenance = self.connections[member].maintenance();
        let status = maintenance.status(pb::StatusRequest {}).await?;
        Ok(status.into_inner().raft_index)
    }

    /// The directory of incomplete snapshots.
    fn transfer_directory(&self, member: usize) -> PathBuf {
        self.cluster.members[member].data().join("member/transfer")
    }

    /// Incomplete snapshots and old stores that the members should have deleted.
    fn remaining_files(&self) -> Vec<String> {
        let mut remaining = Vec::new();
        for (index, member) in self.cluster.members.iter().enumerate() {
            remaining.extend(folders(&self.transfer_directory(index)));
            let mut stores = folders(&member.data().join("member/store"));
            stores.retain(|name| name.starts_with("db-"));
            if stores.len() != 1 {
                remaining.push(format!("member {index}: {stores:?}"));
            }
        }
        remaining
    }
}

/// The names of the folders in a directory.
fn folders(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.path().is_dir());
    let names = folders.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.collect()
}

fn check_progress(before: u64, after: u64) -> anyhow::Result<()> {
    ensure!(
        after > before,
        "no write succeeded: the count was {before} and is now {after}"
    );
    Ok(())
}
